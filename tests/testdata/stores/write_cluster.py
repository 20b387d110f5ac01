"""Writes the stores of a simulated cluster after a power cut, with the code of a release. Run it in
a built checkout of that release::

    PYTHONPATH=. .venv/bin/python /path/to/write_cluster.py /path/to/NAME.tar.gz SEED

=========  ========  ====
NAME       COMMIT    SEED
=========  ========  ====
cluster-1  7773f4eb  4
cluster-2  bde7eefa  4
cluster-3  0.3.0rc1  7
cluster-4  0.4.0rc1  7
cluster-5  0.5.0     7
cluster-6  0.6.0     1
cluster-7  0.7.0     1
=========  ========  ====

The servers restart once, so one part of the state is in their stores, and one only in their Raft
logs. ``tests/releases/test_stored_cluster.py`` says what they have. Each release has the
version of this script that wrote its level.
"""

import io
import sys
import tarfile
from functools import partial

from twisted.internet.defer import Deferred

from pubsub.jetstream.replicas.replica import Replica
from tests.mqtt.device import text
from tests.releases import contents
from tests.releases.stored import poll
from tests.simulation.cluster import Cluster
from tests.simulation.mqtt.connection import MqttConnection


def mqtt(cluster, name, *packets, clean=False):
    """Send packets of MQTT 3.1.1, and acknowledge nothing. A clean session stays connected."""
    flags = b"\x04%c\0\0" % (0xC0 + 2 * clean)
    got, hello = [], text("MQTT") + flags + text(name) + text("A") + text("secret")
    device = MqttConnection(cluster["n1"], hello, lambda *packet: got.append(packet))
    cluster.until(lambda: got)
    for packet in packets:
        device.send(*packet)
        cluster.advance(0.1)
    if not clean:
        device.leave(silently=False)


def fill(cluster, name):
    client = cluster.client()
    client.stream(name, retention="workqueue")
    for number, key in enumerate("aaabbc", 1):
        client.publish(f"{name}.{key}", b"%d" % number, f"Nats-Msg-Id: {number}")
    in_order = {"pubsub.max_ack_pending_per_key": "1"}
    client.consumer(stream=name, metadata=in_order, ack_wait=3600 * 10**9)
    pulled = client.pull({"batch": 3}, stream=name)
    cluster.until(lambda: len(pulled) == 3)
    for message in pulled[1:]:
        client.send(message.reply)
    topic = text(f"to/{name}")
    mqtt(cluster, name, (0x82, b"\0\1" + topic + b"\1"), (0x32, topic + b"\0\2in flight"))
    mqtt(cluster, f"{name}-sender", (0x33, topic + b"\0\1retained"), (0x34, topic + b"\0\2once"))


def begin_handover(cluster):
    """Let the session store commit its checkpoint and the record for a successor, and no more."""
    cluster.patch.setattr(Replica, "transfer", lambda *_, **__: Deferred())
    cluster.client().begin("$JS.API.STREAM.LEADER.STEPDOWN.$MQTT_state")
    cluster.advance(0.2)


# The seed decides which unsynced writes survive. A test needs one with which no segment does.
cluster = Cluster(seed=int(sys.argv[2]), more="mqtt { port: 1883 }")
for machine in cluster:
    machine.config = machine.config.replace("{user: A,", contents.USERS + "{user: A,")
with cluster, tarfile.open(sys.argv[1], "w:gz") as archive:
    contents.fill(partial(cluster.client, "n1"), partial(poll, cluster), 3)
    cluster.client().stream("MQTT")
    fill(cluster, "STORED")
    mqtt(cluster, "reserving", (0x34, text("MQTT/a") + b"\0\7once"))
    for machine in cluster:
        machine.stop()
    cluster.until(lambda: not any(each.is_up for each in cluster))
    for machine in cluster:
        machine.start()
    cluster.settle()
    cluster.advance(3)
    mqtt(cluster, "member", (0x82, b"\0\1" + text("$share/g/shared") + b"\1"), clean=True)
    fill(cluster, "LOGGED")
    begin_handover(cluster)
    for machine in cluster:
        machine.power_cut()
        for path, file in sorted(machine.disk.tree.items()):
            member = tarfile.TarInfo(machine.name + path)
            member.type = tarfile.DIRTYPE if file is None else tarfile.REGTYPE
            data = b"" if file is None else bytes(file.data)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
