"""MQTT with workers, clusters and leaf nodes."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest

from pubsub.consensus.library import missing
from pubsub.testing.child import OWN_COMMAND
from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import PUBACK, PUBREC, PUBREL, SUBACK, LastWill
from tests.support import databases
from tests.support.patience import wait_for


def _check_one_broker(sites: list[Site]) -> None:
    """A session, retained messages, and streams are the same at each of the servers."""
    config = {"name": "S", "subjects": ["full"], "max_msg_size": 1}
    assert "error" not in sites[0].nats().request("$JS.API.STREAM.CREATE.S", config)
    device = sites[-1].session("roamer", 5)
    device.subscribe("t", options=2)
    for number, site in enumerate(sites):
        sender, payload = site.device(version=5), b"%d" % number * 100_000
        wait_for(lambda: sender.publish("full") == 0x80, "the stream's refusal")  # noqa: B023
        assert sender.publish("t", payload, 2, retain=True) == 0
        message = device.receive(acknowledge=False)
        earlier, device = device, site.session("roamer", 5)
        assert (earlier.end(), device.present) == (0x8E, True)
        assert (device.receive(), device.unread()) == (message._replace(dup=True), 0)
        sender.subscribe("t")
        assert sender.payloads(1) == [payload] == [message.payload]
        sender.leave()


def _check_will_precedes(site: Site, earlier_site: Site) -> None:
    """A connected session hears a device's will before the QoS 0 of its next connection."""
    watcher, will = site.session("live"), LastWill("plug", b"off", 1, retain=True)
    watcher.subscribe("plug")
    for number in range(6):
        earlier = earlier_site.device("plug", will=will)
        if number % 2:
            earlier.close()
        device = site.device("plug")
        device.publish("plug", b"on", 0)
        assert watcher.payloads(2) == [b"off", b"on"]
        device.leave()


def test_a_will_precedes_the_next_connection_on_one_server(site: Site) -> None:
    _check_will_precedes(site, site)


@pytest.mark.skipif(bool(missing()), reason="needs the Raft library")
def test_the_streams_get_a_replica_on_each_server_however_routes_are_written(
    start: Start, free_port: Callable[[], int]
) -> None:
    ports = [free_port() for _ in range(3)]
    config = "server_name: s{0}, cluster {{ name: C, listen: 127.0.0.1:{0}, routes: [{1}] }}"
    routes = [f"nats://127.0.0.1:{port}" for port in (ports[1], ports[0], ports[0])]
    sites = [start(config.format(*each)) for each in zip(ports, routes, strict=True)]
    wait_for(lambda: all(site.is_healthy() for site in sites), "the cluster")
    wait_for(sites[2].has_sessions, "the session store")
    for name in ("$MQTT_state", "$MQTT_rmsgs"):
        info = sites[2].nats().request(f"$JS.API.STREAM.INFO.{name}")
        assert info["config"]["num_replicas"] == 3
    wait_for(sites[0].has_sessions, "the session store")
    _check_will_precedes(sites[0], sites[2])


@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
def test_workers_are_one_broker(start: Start) -> None:
    _check_one_broker([start("workers: 2")] * 10)


@pytest.mark.slow
def test_a_cluster_is_one_broker_and_outlives_its_servers(cluster: list[Site]) -> None:
    _check_one_broker(cluster)
    first, second, leader = sorted(cluster, key=lambda site: "sessions" in site.figures())
    first.device(will=LastWill("will")).subscribe("$share/g/sync")
    watcher = second.device()
    watcher.subscribe("will", "live")
    first.server.kill()
    assert watcher.receive().topic == "will"
    leader.server.kill()
    second.session("roamer", code=3)
    sender = second.device(version=5)
    assert (sender.publish("t"), sender.publish("live", qos=0)) == (0x80, 0)
    assert watcher.receive().topic == "live"
    assert "$G" in second.page("mqttz")["unavailable"]


def test_a_server_that_does_not_confirm_a_changed_stream_is_logged(cluster: list[Site]) -> None:
    def can_pause(site: Site) -> bool:
        page = site.page("jsz")
        leads = page["meta_cluster"]["leader"] == site.page("varz")["server_name"]
        return not leads and "sessions" not in site.figures()

    *others, silent = sorted(cluster, key=can_pause)
    nats, avoided = others[0].nats(), silent.page("varz")["server_name"]
    created = (nats.request(f"$JS.API.STREAM.CREATE.S{n}", {"name": f"S{n}"}) for n in range(50))
    config = next(each["config"] for each in created if each["cluster"]["leader"] != avoided)
    silent.server.pause()
    subject = f"$JS.API.STREAM.UPDATE.{config['name']}"
    assert "error" not in nats.request(subject, config | {"subjects": ["new"]})
    wait_for(lambda: any("PUBACKs may not wait" in each.server.log for each in others), "the line")
    silent.server.resume()


def test_a_device_stays_connected_while_its_store_restarts(
    start: Start, free_port: Callable[[], int]
) -> None:
    hub = _hub(start, port := free_port())
    leaf = start(_remote(port), "js_domain: hub", jetstream=False)
    device, member = leaf.session("a"), leaf.device(version=5)
    assert device.subscribe("t", options=2) + member.subscribe("$share/g/t") == [2, 1]
    for qos in (1, 2):
        hub.device().publish("t", b"%d" % qos, qos)
    first, second = (device.receive(acknowledge=False) for _ in range(2))
    hub.server.kill()
    assert member.end() == 0x89
    device.answer(PUBACK, first.packet_id)
    device.answer(PUBREC, second.packet_id)
    device.send(0x82, b"\x00\x01\x00\x01u\x01")
    hub.server.start()
    release = device.expect(PUBREL)
    assert device.expect(SUBACK) == b"\x00\x01\x01"
    hub.device().publish("u", b"next")
    assert device.unread() == 0, "its window has a packet id of the earlier store"
    device.send(0x70, release)
    assert (device.payloads(1), device.unread()) == ([b"next"], 0)


@pytest.mark.slow
def test_a_gateway_leads_to_the_store(start: Start, free_port: Callable[[], int]) -> None:
    ports = {"A": free_port(), "B": free_port()}
    listed = ", ".join(f'{{name: {n}, url: "nats://127.0.0.1:{p}"}}' for n, p in ports.items())
    config = "server_name: {0}, gateway {{ name: {0}, listen: 127.0.0.1:{1}, gateways: [{2}] }}"
    sites = [
        start(config.format(*each, listed), "js_api_timeout: 5s", jetstream=each[0] == "A")
        for each in ports.items()
    ]
    wait_for(lambda: all(site.has_sessions() for site in sites), "the session store")
    _check_one_broker(sites)


@pytest.mark.slow
def test_sessions_move_with_the_streams_of_a_database(start: Start) -> None:
    if reason := databases.missing():
        pytest.skip(reason)
    url = databases.database().url_of(databases.database().new_database())
    config = f'jetstream {{ backend: postgresql, backend_options {{ url: "{url}" }} }}'
    first, second = start(config), start(config)
    first.offline("a", "t", options=2)
    first.session("sender").publish("t", b"kept", 2)
    first.server.kill()
    assert second.session("a").payloads(1) == [b"kept"]


@pytest.mark.slow
def test_a_clean_start_without_the_store_discards_later(
    start: Start, free_port: Callable[[], int]
) -> None:
    hub = _hub(start, port := free_port())
    for name in "abc":
        hub.offline(name, "t")
    leaf = start(_remote(port), "js_domain: hub, js_api_timeout: 2s", jetstream=False)
    wait_for(leaf.has_sessions, "the session store")
    # two ticks of the store pass, which announce its commits
    assert leaf.device(keepalive=2).end() is None
    hub.server.stop()
    leaf.device("a").leave()
    leaf.device("b").leave()
    leaf.server.pause()
    hub.server.start()
    hub.offline("b", "newer")
    leaf.server.resume()
    wait_for(leaf.has_sessions, "the session store")
    assert [leaf.session(each).present for each in "abc"] == [False, True, True]


@pytest.mark.skipif(sys.platform != "linux", reason="other kernels do not tell when data arrived")
def test_a_clean_start_that_has_waited_in_its_socket_spares_a_later_session(
    start: Start, free_port: Callable[[], int]
) -> None:
    hub = _hub(start, port := free_port())
    leaf = start(_remote(port), "js_domain: hub", jetstream=False)
    wait_for(leaf.has_sessions, "the session store")
    leaf.server.pause()
    (abandoned := leaf.open(5)).request("a")
    assert hub.device(keepalive=1).end() is None, "that lets the kernel's time pass"
    hub.offline("a", "t")
    hub.device().publish("t", b"acknowledged")
    leaf.server.resume()
    assert abandoned.read()[1][1] == 0x89
    assert leaf.session("a").payloads(1) == [b"acknowledged"]


def _reaches_shard(site: Site, stream: str) -> bool:
    """Whether "stream not found" comes. While a shard moves, requests are refused or lost."""
    with closing(site.nats()) as nats, suppress(TimeoutError):
        nats.socket.settimeout(2)
        answer = nats.request(f"$JS.API.STREAM.INFO.{stream}")
        return bool(answer) and answer["error"]["err_code"] == 10059
    return False


def _hub(start: Start, port: int, **more: object) -> Site:
    return start(f"jetstream {{ domain: hub }}, leafnodes {{ listen: 127.0.0.1:{port} }}", **more)


def _remote(port: int) -> str:
    return f'leafnodes {{ remotes: [{{url: "nats://127.0.0.1:{port}"}}] }}'


@pytest.mark.slow
def test_the_servers_of_a_sharded_database_are_one_broker(
    start: Start, free_port: Callable[[], int]
) -> None:
    if reason := databases.missing():
        pytest.skip(reason)
    url = databases.database().url_of(databases.database().new_database())
    ports = [free_port(), free_port()]
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    store = f'jetstream {{ backend: postgresql, backend_options {{ url: "{url}", shards: 4 }} }}'
    config = "server_name: s{0}, cluster {{ name: C, listen: 127.0.0.1:{0}, routes: [{1}] }}, {2}"
    # The will below waits for this many seconds of silence, which no option sets.
    prelude = "from pubsub.mqtt import channel; channel.SILENCE = 4"
    start = partial(start, command=(*OWN_COMMAND[:-1], f"{prelude}\n{OWN_COMMAND[-1]}"))
    sites = [start(config.format(port, routes, store), "js_api_timeout: 5s") for port in ports]
    wait_for(
        lambda: sites[1].server.log.count("has the streams now") >= 2, "its half of the shards"
    )
    # a server refuses requests about a shard that it has given up until it has seen its successor
    wait_for(lambda: all(_reaches_shard(site, "S") for site in sites), "the stream's shard")
    wait_for(lambda: all(site.has_sessions() for site in sites), "the session store")
    _check_one_broker(sites)
    other, leader = sorted(sites, key=lambda site: "sessions" in site.figures())
    other.offline("a", "kept")
    leader.device(will=LastWill("kept", qos=1)).publish("kept", b"last")
    leader.server.kill()
    wait_for(other.has_sessions, "the next store")
    assert other.session("a").payloads(2) == [b"last", b"gone"]


@pytest.mark.slow
def test_sessions_and_retained_messages_come_back_from_an_encrypted_archive(
    start: Start, tmp_path: Path
) -> None:
    (archive := tmp_path / "archive").mkdir()
    site = start(
        f'jetstream {{ key: secret, archive {{ options {{ path: "{archive}" }}, keep: 1 }} }}'
    )
    site.offline("a", "t/+")
    sender, payloads = site.device(), [bytes([number]) * 1_000_000 for number in range(85)]
    for number, payload in enumerate(payloads):
        sender.publish(f"t/{number}", payload, retain=True)

    def local_bytes() -> int:
        return sum(each.stat().st_size for each in tmp_path.glob("*/jetstream/*/streams/*/*/*.log"))

    wait_for(lambda: 0 < local_bytes() < 60_000_000, "most of both streams in the archive")
    site.crash()
    (newcomer := site.device()).subscribe("t/+")
    for device in (newcomer, site.session("a")):
        assert all(device.receive().payload == each for each in payloads)


@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
def test_a_will_precedes_the_next_connection_on_any_worker(start: Start) -> None:
    site, will = start("workers: 2"), LastWill("state", b"off", 1, retain=True)
    site.offline("watcher", "state")
    for number in range(12):
        device = site.device("a", will=will)
        device.publish("state", b"on", retain=True)
        if number % 2:
            device.leave()
    watcher = site.session("watcher")
    assert (watcher.payloads(18), watcher.unread()) == ([b"on", b"off", b"on"] * 6, 0)


def test_a_leaf_node_without_jetstream_uses_the_hub(
    start: Start, free_port: Callable[[], int]
) -> None:
    hub = _hub(start, port := free_port(), mqtt=None)
    leaf = start(_remote(port), "js_domain: hub", jetstream=False)
    leaf.offline("a", "t")
    payload = bytes(1024 * 1024 - 200)
    leaf.device().publish("t", bytes(1000))
    assert leaf.device().publish("t", payload, retain=True) == 0
    assert hub.figures()["messages"] == 2
    device = leaf.session("a")
    device.subscribe("t")
    assert device.payloads(3) == [bytes(1000), payload, payload], "together above max_payload"


@pytest.mark.parametrize(
    ("domain", "at_hub", "at_leaf"),
    [
        ("hub", "jetstream { domain: hub }", ""),
        ("", 'default_js_domain { "$G": "" }', ""),
        ("", 'jetstream { domain: "" }', "jetstream { domain: edge }, accounts { B {} }"),
    ],
)
def test_default_js_domain_leads_devices_and_nats_clients_to_the_hub(
    start: Start, free_port: Callable[[], int], domain: str, at_hub: str, at_leaf: str
) -> None:
    port, default = free_port(), f'default_js_domain {{ "$G": "{domain}" }}\n{at_leaf}'
    hub = start(f"{at_hub}, leafnodes {{ listen: 127.0.0.1:{port} }}")
    mqtt = domain and "js_domain: other"
    leaf = start(f"{default}\n{_remote(port)}", mqtt, jetstream=bool(at_leaf))
    leaf.offline("a", "t")
    assert hub.session("a").present
    assert leaf.nats().request("$JS.API.STREAM.NAMES")["total"] == 2


def test_messages_reach_a_store_through_mappings_imports_and_other_domains(
    start: Start, free_port: Callable[[], int]
) -> None:
    upper, lower = free_port(), free_port()
    hub = start(f"""jetstream {{ domain: hub }}, leafnodes {{ listen: 127.0.0.1:{upper} }}
        no_auth_user: a, accounts {{
          A {{ jetstream: on, users: [{{user: a}}], mappings {{ old: new }}
              imports: [{{stream: {{account: B, subject: "out.*"}}, prefix: b}}] }}
          B {{ jetstream: on, users: [{{user: b, password: b}}], exports: [{{stream: "out.*"}}] }}
        }}""")
    block = _remote(upper).replace("{", f"{{ listen: 127.0.0.1:{lower},", 1)
    site = start(f"jetstream {{ domain: site }}, {block}")
    hub.offline("a", "new")
    site.offline("a", "b/out/1")
    for each, topic in ((hub, "b.out.1"), (site, "new")):
        wait_for(lambda: f"msgs.{topic}" in str(each.page("leafz?subs=1")))  # noqa: B023
    site.device().publish("old", b"mapped")
    hub.device(user="b", password="b").publish("out/1", b"imported")
    assert hub.session("a").payloads(1) + site.session("a").payloads(1) == [b"mapped", b"imported"]
    behind = start(_remote(lower), "js_domain: hub", jetstream=False)
    assert behind.session("b", 5).publish("unwanted") == 0


def test_a_leaf_node_with_a_domain_works_without_its_hub(
    start: Start, free_port: Callable[[], int]
) -> None:
    hub = _hub(start, port := free_port())
    hub.offline("same", "up")
    leaf = start(f"jetstream {{ domain: edge }}, {_remote(port)}")
    leaf.offline("same", "up")
    wait_for(lambda: "$MQTT.msgs.up" in str(leaf.page("leafz?subs=1")), "the hub's interest")
    sender = leaf.device()
    sender.publish("local", bytes(100_000))
    sender.publish("up", b"both")
    assert hub.session("same").payloads(1) == [b"both"]
    assert hub.page("leafz")["leafs"][0]["in_bytes"] < 100_000, "no session there wants the first"
    hub.server.kill()
    sender.publish("up", b"alone")
    leaf.crash()
    leaf.device(will=LastWill("up", qos=1)).close()
    assert leaf.session("same").payloads(3) == [b"both", b"alone", b"gone"]
