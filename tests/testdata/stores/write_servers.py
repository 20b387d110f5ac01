"""Lets single servers write ``tests/releases/contents.py`` and an MQTT session to each store, and
to backups. Run it in a built checkout of a release, with PostgreSQL installed::

    PYTHONPATH=. .venv/bin/python /path/to/write_servers.py /path/to/servers-VERSION.tar.gz
"""

import json
import sys
import tarfile
import tempfile
from functools import partial
from pathlib import Path

from tests.jetstream.store.postgresql.dumps import dump
from tests.mqtt.device import PUBREC, Device, Nats
from tests.releases import contents
from tests.releases.stored import SocketClient, server_for
from tests.support.databases import database
from tests.support.patience import wait_for


def back_up(port, name, directory):
    directory.mkdir(exist_ok=True)
    with Nats(port) as reader, (directory / f"{name}.s2").open("wb") as file:
        reader.subscribe("chunks")
        body = {"deliver_subject": "chunks"}
        answer = SocketClient(port, "A").request(f"STREAM.SNAPSHOT.{name}", body)
        while (chunk := reader.receive())[3]:
            file.write(chunk[3])
            reader.publish(chunk[1], b"")
    described = {key: answer[key] for key in ("config", "state")}
    (directory / f"{name}.json").write_text(json.dumps(described))


def write(root, backend, url=""):
    with server_for(root, backend, url) as server:
        contents.fill(partial(SocketClient, server.port), wait_for, 1)
        SocketClient(server.port, "A").stream("MQTT", num_replicas=1)
        # Without PUBREL, the session keeps the reservation of the message id.
        device = Device(server.mqtt_port).connect("sender", clean=False)
        device.offer("MQTT/a", b"once", 0x04)
        device.expect(PUBREC)
        device.leave()
        for name in contents.STREAMS if backend == "file" else ():
            back_up(server.port, name, root / "backups")


with tempfile.TemporaryDirectory() as temporary, tarfile.open(sys.argv[1], "w:gz") as archive:
    root, url = Path(temporary), database().url_of(database().new_database())
    write(root, "file")
    write(root, "sqlite")
    write(root, "postgresql", url)
    (root / "postgresql.sql").write_bytes(dump(url))
    for name in ("file/jetstream", "sqlite/jetstream", "postgresql.sql", "backups"):
        archive.add(root / name, name, filter=lambda it: None if "reserve" in it.name else it)
