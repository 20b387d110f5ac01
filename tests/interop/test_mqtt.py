"""MQTT with real clients, and beside nats-server."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from queue import Queue
from typing import Any

import pytest
from paho.mqtt import client as paho

from pubsub.admin.main import main as admin
from tests.mqtt.conftest import Site, Start, start, unused_cluster  # noqa: F401  fixtures
from tests.mqtt.device import PUBCOMP, PUBREC, PUBREL, LastWill
from tests.support.certs import Authority
from tests.support.needs.programs import program
from tests.support.overload import Overload
from tests.support.patience import PATIENCE, wait_for

# ruff: noqa: F811

_WEBSOCKET = "websocket { listen: 127.0.0.1:-1, no_tls: true }"

_SCRIPT = """
(async () => {
  for (const [protocolVersion, path] of [[4, "/mqtt"], [5, ""]]) {
    const client = await require("mqtt").connectAsync(process.argv[1] + path, {protocolVersion});
    const got = new Promise((done) => client.on("message", (topic, data, packet) => done(packet)));
    await client.subscribeAsync("js/#", {qos: 2});
    await client.publishAsync("js/a b", "hi", {qos: 2, properties: {userProperties: {k: "v"}}});
    const {topic, payload, qos, properties} = await got;
    console.log(`${topic}|${payload}|${qos}|${properties?.userProperties.k}`);
    await client.endAsync();
  }
})();
"""


def _run(*command: str, **more: Any) -> str:
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE, check=False, **more
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def _exchange(
    port: int, protocol: Any, transport: Any, authority: str = ""
) -> set[tuple[int, int]]:
    received: Queue[Any] = Queue()
    client = paho.Client(
        paho.CallbackAPIVersion.VERSION2, "p", protocol=protocol, transport=transport
    )
    client.on_message = lambda client, data, message: received.put(message)
    if authority:
        client.tls_set(authority)
    client.connect("127.0.0.1", port)
    client.loop_start()
    try:
        wait_for(client.is_connected, "CONNACK")
        client.subscribe("größe/+", 2)
        for qos in range(3):
            client.publish("größe/1", bytes(100_000 * qos), qos).wait_for_publish(PATIENCE)
        messages = [received.get(timeout=PATIENCE) for _ in range(3)]
        return {(each.qos, len(each.payload)) for each in messages}
    finally:
        client.disconnect()
        client.loop_stop()


def test_paho_works_with_each_version_and_transport(start: Start) -> None:
    site = start(_WEBSOCKET)
    ports = {"tcp": site.port, "websockets": site.page("varz")["websocket"]["port"]}
    for protocol in (paho.MQTTv31, paho.MQTTv311, paho.MQTTv5):
        for transport, port in ports.items():
            assert _exchange(port, protocol, transport) == {(0, 0), (1, 100_000), (2, 200_000)}


def test_paho_works_with_tls(
    start: Start, authority: Authority, tls_config: Callable[..., str]
) -> None:
    site = start(f"websocket {{ listen: 127.0.0.1:-1, {tls_config()} }}", tls_config())
    ports = {"tcp": site.port, "websockets": site.page("varz")["websocket"]["port"]}
    for transport, port in ports.items():
        assert len(_exchange(port, paho.MQTTv5, transport, authority.cert_file)) == 3


@pytest.mark.slow
def test_a_backup_moves_sessions_to_an_encrypted_store(start: Start, tmp_path: Path) -> None:
    tool, old, new = program("NATS_CLI", "nats"), start(), start("jetstream { key: secret }")
    old.offline("a", "t")
    old.device().publish("t", b"moved")
    _run(tool, "-s", old.server.url, "stream", "backup", "$MQTT_state", str(tmp_path / "backup"))
    _run(tool, "-s", new.server.url, "stream", "restore", str(tmp_path / "backup"))
    assert new.session("a").payloads(1) == [b"moved"]


def test_the_clients_of_mosquitto_resume_a_session(start: Start) -> None:
    pub, sub = program("MOSQUITTO_PUB", "mosquitto_pub"), program("MOSQUITTO_SUB", "mosquitto_sub")
    site = start()
    for version in ("31", "311", "5"):
        common = ["-h", "127.0.0.1", "-p", str(site.port), "-V", version, "-q", "2", "-t", version]
        _run(sub, *common, "-c", "-i", version, "-E")
        _run(pub, *common, "-m", "while away")
        assert _run(sub, *common, "-c", "-i", version, "-C", "1") == "while away\n"


def test_mqtt_js_works_over_websocket(start: Start) -> None:
    node, packages = program("NODE", "node"), Path(os.environ.get("NATS_JS", "missing"))
    if not (packages / "node_modules" / "mqtt").exists():
        pytest.skip("NATS_JS names no directory in which npm has installed mqtt")
    port = start(_WEBSOCKET).page("varz")["websocket"]["port"]
    output = _run(node, "-e", _SCRIPT, f"ws://127.0.0.1:{port}", cwd=packages)
    assert output == "js/a b|hi|2|undefined\njs/a b|hi|2|v\n"


#: The negative controls: other subjects, and another header.
_FAULTS = (
    "topics._TOKENS[b''] = b'_'",
    "headers._STARTS[0] = headers._STARTS[0].replace(b':', b': ')",
)
_FAULTY = "from pubsub.wire.mqtt import headers, topics; {}; import pubsub.__main__ as m; m.main()"


def _observe(site: Site) -> list[object]:
    nats, device = site.nats(), site.device("id", will=LastWill("t/will", qos=1))
    nats.subscribe("t.>")
    for qos, topic in enumerate(("t/a.b", "t//", "t/./b")):
        device.publish(topic, qos=qos)
    (row,) = site.page("connz?mqtt_client=id")["connections"]
    device.close()
    varz = {**site.page("varz")["mqtt"], "port": 0}
    return [varz, row["type"], row["mqtt_client"], *(nats.receive()[:4] for _ in range(4))]


def test_nats_clients_and_pages_see_the_same_as_on_nats_server(
    start: Start, followed_server: str
) -> None:
    config = """server_name: s, jetstream {domain: d}, default_js_domain {"$G": ""}
        authorization {users: [{user: u, password: p}]}, no_auth_user: u"""
    options = """ackwait: 1m, max_inflight: 10, js_domain: d, stream_replicas: 1, no_auth_user: u
        authentication {timeout: 30}, consumer_replicas: 1, consumer_memory_storage: true
        consumer_auto_cleanup: 1h, reject_qos2_publish: false, downgrade_qos2_subscribe: true"""
    theirs = _observe(start(config, options, command=[followed_server]))
    assert _observe(start(config, options)) == theirs
    for fault in _FAULTS:
        command = [sys.executable, "-c", _FAULTY.format(fault)]
        assert _observe(start(f"{config}, router: python", options, command=command)) != theirs


@pytest.mark.parametrize("is_ours", [True, False])
def test_refusals_and_certificates_are_those_of_nats_server(
    start: Start, request: pytest.FixtureRequest, is_ours: bool
) -> None:
    more = {} if is_ours else {"command": [request.getfixturevalue("followed_server")]}
    site = start("server_name: s", "reject_qos2_publish: true", **more)
    assert site.device(will=LastWill("w", qos=2), code=0x10).end() is None
    hosts = [site.device(), site.session("host")]
    for host in hosts:
        assert host.subscribe("a/#/b", "$sparkplug/certificates/#", "r") == [0x80, 1, 1]
        assert host.unsubscribe("a/#/b") == []
    for qos in (0, 1):
        site.device().publish("spBv1.0/g/NBIRTH/n", b"born", qos)
        assert [host.receive().retain for host in hosts] == [True, True]
    site.device().publish("r", retain=True)
    assert [host.receive().retain for host in hosts] == [False, False]
    hosts[0].send(0x82, b"\0\1\0\0\0")
    assert hosts[0].end() is None
    if is_ours:
        (device := site.device(version=5)).send(0x82, b"\0\1\0\0\2a#\0")
        assert device.end() == 0x81


def test_the_log_says_that_a_domain_of_nats_server_keeps_no_sessions(
    start: Start, followed_server: str, free_port: Callable[[], int]
) -> None:
    address = f"127.0.0.1:{free_port()}"
    config = f"server_name: h, jetstream {{domain: hub}}, leafnodes {{listen: {address}}}"
    hub = start(config, command=[followed_server])
    remote = f'leafnodes {{remotes: [{{url: "nats://{address}"}}]}}'
    leaf = start(remote, "js_domain: hub, js_api_timeout: 300ms", jetstream=False)
    wait_for(lambda: leaf.session("a", code=3) and "a domain of its own" in leaf.server.log)
    assert hub.session("a").publish("t", retain=True) == 0


def test_sessions_on_both_ends_of_a_link_to_nats_server_get_messages(
    start: Start, followed_server: str, free_port: Callable[[], int]
) -> None:
    address = f"127.0.0.1:{free_port()}"
    hub = start(
        f"server_name: h, jetstream {{domain: hub}}, leafnodes {{listen: {address}}}",
        command=[followed_server],
    )
    leaf = start(
        f'jetstream {{domain: edge}}, leafnodes {{remotes: [{{url: "nats://{address}"}}]}}'
    )
    devices = [site.session("a") for site in (hub, leaf)]
    assert [device.subscribe("t") for device in devices] == [[1], [1]]
    wait_for(lambda: all("$MQTT.msgs." in str(each.page("leafz?subs=1")) for each in (hub, leaf)))
    for number, device in enumerate(devices):
        device.publish("t", b"%d" % number)
        assert [each.receive()[1:3] for each in devices] == [(b"%d" % number, 1)] * 2
    assert devices[1].unread() == 0


def _leave_sessions(theirs: Site) -> bytes:
    """Leave a message in each state; return the PUBREL that is unanswered."""
    device, sender = theirs.session("a"), theirs.session("sender")
    device.subscribe("t/#", options=2)
    sender.publish("t/1", b"done")
    device.receive()
    sender.publish("t/1", b"released", 2)
    device.answer(PUBREC, device.receive(acknowledge=False).packet_id)
    release = device.expect(PUBREL)
    sender.publish("t/1", b"in flight")
    device.receive(acknowledge=False)
    device.leave()
    sender.publish("t", b"queued", 2)
    for topic, payload in (("r/1", b"kept"), ("r/2", b"x"), ("r/2", b"")):
        sender.publish(topic, payload, retain=True)
    sender.offer("t/2", b"held", 4, 9)
    sender.expect(PUBREC)
    return release


def test_imported_sessions_and_retained_messages_go_on(
    start: Start, followed_server: str, tmp_path: Path
) -> None:
    theirs = start(name="theirs", command=[followed_server])
    release = _leave_sessions(theirs)
    theirs.server.stop()
    assert (
        admin(["import", *(str(tmp_path / each / "jetstream") for each in ("theirs", "ours"))]) == 0
    )
    overload = Overload(tmp_path, every=2)
    overload.refuse("stream_delete .*")
    ours = start(name="ours", command=overload.command)
    sender = ours.session("sender")
    assert overload.refused
    assert "was not deleted" not in ours.server.log
    sender.answer(PUBREL, 9)
    sender.expect(PUBCOMP)
    ours.crash()
    _check_sessions(ours, release)


@pytest.mark.slow
def test_sessions_are_converted_from_streams_on_several_servers(
    start: Start, unused_cluster: list[Site], followed_server: str, tmp_path: Path
) -> None:
    tool, theirs = program("NATS_CLI", "nats"), start(command=[followed_server])
    release, ours, leaders = _leave_sessions(theirs), unused_cluster[0], set()
    for name in theirs.nats().request("$JS.API.STREAM.NAMES")["streams"]:
        backup, replicas = str(tmp_path / name), "3" if name == "$MQTT_msgs" else "1"
        _run(tool, "-s", theirs.server.url, "stream", "backup", name, backup)
        _run(tool, "-s", ours.server.url, "stream", "restore", backup, "--replicas", replicas)
        leaders.add(ours.nats().request(f"$JS.API.STREAM.INFO.{name}")["cluster"]["leader"])
    assert len(leaders) > 1
    wait_for(ours.has_sessions, "the conversion")
    _check_sessions(ours, release)


def _check_sessions(ours: Site, release: bytes) -> None:
    device = ours.session("a")
    assert (device.present, device.expect(PUBREL)) == (True, release)
    expected = [("t/1", b"in flight", 1), ("t", b"queued", 2), ("t/2", b"held", 2)]
    assert [device.receive()[:3] for _ in range(3)] == expected
    device.subscribe("r/+")
    assert (device.receive()[:4], device.unread()) == (("r/1", b"kept", 1, True), 0)
    assert ours.nats().request("$JS.API.STREAM.NAMES")["streams"] == ["$MQTT_rmsgs", "$MQTT_state"]
