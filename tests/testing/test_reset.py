"""``reset()`` returns each kind of test server to its state after the start."""

import asyncio
import json
import os
import signal
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from urllib.request import urlopen

import nats
import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from pubsub.config.blocks.operator.options import ResolverOptions
from pubsub.config.flags import parse_command_line
from pubsub.config.options import Options
from pubsub.consensus import library
from pubsub.testing.child import ChildServer, ServerFailed
from pubsub.testing.cluster import ChildCluster
from pubsub.testing.inprocess import InProcessServer
from pubsub.testing.stores import CannotReset, stored_state
from tests.mqtt.device import Device
from tests.support.client import Client
from tests.support.patience import PATIENCE, wait_for

posix = pytest.mark.skipif(sys.platform == "win32", reason="needs links, workers or clusters")
needs_raft = pytest.mark.skipif(library.missing() is not None, reason="needs the Raft library")
needs_nats = pytest.mark.skipif(not os.environ.get("NATS_SERVER"), reason="set NATS_SERVER")

DECLARED = """
streams { ORDERS { subjects: [orders], num_replicas: 1, consumers { billing {} } } }
buckets { carts {} }
"""
FRESH = {"streams": ["KV_carts", "ORDERS"], "order": (1, False), "delivered": 1, "revision": 1}


def use(url):
    """Report what a test finds, and leave state of each kind behind."""

    async def run():
        async with await nats.connect(url) as client:
            js = client.jetstream(timeout=PATIENCE)
            names = [each.config.name for each in await js.streams_info()]
            ack = await js.publish("orders", b"tea", headers={"Nats-Msg-Id": "first"})
            await js.publish("orders", b"cake")
            billing = await js.pull_subscribe_bind("billing", "ORDERS")
            (order,) = await billing.fetch(timeout=PATIENCE)
            await order.ack_sync(PATIENCE)
            revision = await (await js.key_value("carts")).put("joe", b"tea")
            await js.add_stream(name="FILE")
            await js.add_stream(name="MEMORY", storage="memory")
            await js.create_key_value(bucket="other")
            return {
                "streams": sorted(name for name in names if not name.startswith("$MQTT")),
                "order": (ack.seq, bool(ack.duplicate)),
                "delivered": order.metadata.sequence.stream,
                "revision": revision,
            }

    return asyncio.run(run())


def varz(server):
    with urlopen(f"{server.http_url}/varz", timeout=PATIENCE) as page:
        return json.load(page)


def has_session(server):
    with closing(Device(server.mqtt_port, 4)) as device:
        return device.connect("sensor", clean=False).present


def read_until_closed(client):
    with client:
        client.wait_for_close()


@pytest.fixture(scope="module")
def shared(pubsub_module_server_factory):
    return pubsub_module_server_factory(DECLARED, ["-m", "-1"], mqtt=True)


@pytest.fixture
def server(shared):
    yield shared
    shared.reset()


def test_only_what_is_declared_remains_and_is_empty(server):
    urls = server.url, server.mqtt_url
    assert (use(server.url), has_session(server)) == (FRESH, False)
    # The control: a restart keeps all of it.
    server.restart()
    kept = use(server.url)
    assert [key for key in FRESH if kept[key] == FRESH[key]] == []
    assert has_session(server)
    urls += (server.http_url,)
    client = Client(server.port).connect()
    server.reload(f"{DECLARED}max_payload: 4096")
    server.reset()
    read_until_closed(client)
    assert (server.url, server.mqtt_url, server.http_url) == urls
    assert [varz(server)[key] for key in ("connections", "max_payload")] == [0, 2**20]
    assert (use(server.url), has_session(server)) == (FRESH, False)
    assert "Reloaded" not in server.log
    assert "Reloaded" in server.log_path.read_text()


@pytest.mark.parametrize("fault", ["kill", "stop", "pause", "lame_duck"])
def test_server_is_revived(server, fault):
    use(server.url)
    getattr(server, fault)()
    server.reset()
    assert use(server.url) == FRESH


def test_failure_is_reported_once_and_the_next_test_has_a_server(server):
    os.kill(server.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
    wait_for(lambda: not server.running, "its end")
    with pytest.raises(ServerFailed, match="died with code"):
        server.reset()
    # On Windows, the server would overwrite this text with its next line.
    server.pause()
    with server.log_path.open("a") as log:
        log.write("Traceback (most recent call last):\n")
    with pytest.raises(ServerFailed, match="logged an exception"):
        server.reset()
    assert use(server.url) == FRESH


def test_first_environment_and_directory_are_used(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("SHOP_PAYLOAD", "4096")
        patch.chdir(tmp_path)
        config = "max_payload: $SHOP_PAYLOAD, http: '127.0.0.1:-1', jetstream { store_dir: '.' }"
        server = ChildServer(tmp_path, config + DECLARED).start()
    try:
        use(server.url)
        (tmp_path / "notes.txt").write_text("the user's")
        server.reset()
        assert (varz(server)["max_payload"], use(server.url)) == (4096, FRESH)
        assert (tmp_path / "notes.txt").exists()
    finally:
        server.stop()


@pytest.mark.skipif(sys.platform == "win32", reason="cannot remove a process's directory")
def test_first_directory_may_be_gone(tmp_path, monkeypatch):
    (tmp_path / "gone").mkdir()
    with monkeypatch.context() as patch:
        patch.chdir(tmp_path / "gone")
        server = ChildServer(tmp_path, DECLARED, jetstream=True).start()
    try:
        use(server.url)
        (tmp_path / "gone").rmdir()
        server.reset()
        assert use(server.url) == FRESH
    finally:
        server.stop()


def test_production_configuration_gets_its_first_jwts_and_keeps_its_ports(tmp_path):
    text = "jetstream { backend: sqlite }, websocket { port: 8080, no_tls: true }" + DECLARED
    (tmp_path / "p.conf").write_text(text)
    jwt = tmp_path / "own" / "jwt"
    jwt.mkdir(parents=True)
    (jwt / "A.jwt").write_text("first")
    with ChildServer(jwt.parent, tmp_path / "p.conf") as server:
        listeners = server.listeners
        use(server.url)
        for name in ("A.jwt", "B.jwt", "C.jwt.deleted"):
            (jwt / name).write_text("pushed")
        server.reset()
        assert (server.listeners, use(server.url)) == (listeners, FRESH)
        assert {each.name: each.read_text() for each in jwt.iterdir()} == {"A.jwt": "first"}


@pytest.mark.slow
@posix
def test_server_with_workers(tmp_path):
    with ChildServer(tmp_path, f"workers: 2{DECLARED}", jetstream=True) as server:
        use(server.url)
        server.reset()
        assert use(server.url) == FRESH


@needs_nats
@pytest.mark.slow
def test_nats_server(tmp_path):
    async def publish(url):
        async with await nats.connect(url) as client:
            await client.jetstream().add_stream(name="S")
            return (await client.jetstream().publish("S", b"")).seq

    with ChildServer(tmp_path, command=[os.environ["NATS_SERVER"]], jetstream=True) as server:
        assert [asyncio.run(publish(server.url)) for _ in range(2)] == [1, 2]
        server.reset()
        assert asyncio.run(publish(server.url)) == 1


def test_store_outside_the_directory_is_refused_and_kept(tmp_path):
    (tmp_path / "own").mkdir()
    flags = ["-js", "-sd", str(tmp_path / "own-not")]
    server = ChildServer(tmp_path / "own", DECLARED, flags)
    with pytest.raises(ServerFailed, match="never started"):
        server.reset()
    with server:
        use(server.url)
        pid = server.pid
        with pytest.raises(ServerFailed, match="own-not is outside the fixture's directory"):
            server.reset()
        assert server.pid == pid
        server.restart()
        assert use(server.url)["order"] == (1, True)


def options_of(text):
    return parse_command_line(["-c", "test.conf"], {}, lambda _: text.encode()).options


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("jetstream {}", "default directory is outside"),
        ("jetstream { store_dir: '..' }", "is outside"),
        ("jetstream { store_dir: 'a/../../b' }", "is outside"),
        ("jetstream { store_dir: a, backend: postgresql }", "'postgresql' is outside"),
        ("jetstream { store_dir: a, backend: b, backend_options { url: c } }", "may name a place"),
        ("jetstream { store_dir: a, archive { plugin: directory } }", "archive is outside"),
    ],
)
def test_other_places_are_refused(tmp_path, text, reason):
    with pytest.raises(CannotReset, match=reason):
        stored_state(options_of(text), tmp_path, tmp_path)


def test_only_the_copy_of_a_resolver_is_accepted(tmp_path):
    def state(name):
        options = replace(Options(), resolver=ResolverOptions("full", dir=name))
        return stored_state(options, tmp_path, tmp_path)

    assert state("jwt") == []
    with pytest.raises(CannotReset, match="not the fixture's copy"):
        state("../jwt")


@posix
@pytest.mark.parametrize("link", ["store", "store/pubsub"])
def test_link_to_another_place_is_refused(tmp_path, link):
    own = tmp_path / "own"
    (own / link).parent.mkdir(parents=True)
    (own / link).symlink_to(tmp_path)
    with pytest.raises(CannotReset, match="is outside"):
        stored_state(options_of("jetstream { store_dir: store }"), own, own)


def test_factory_replaces_the_store_that_all_servers_would_share(
    pubsub_server_factory, tmp_path, monkeypatch
):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    server = pubsub_server_factory(f"jetstream {{}}{DECLARED}")
    use(server.url)
    server.reset()
    assert use(server.url) == FRESH
    assert not (tmp_path / "nats").exists()


@posix
@needs_raft
def test_cluster_revives_its_killed_paused_and_separated_servers(tmp_path):
    with ChildCluster(tmp_path, DECLARED.replace("replicas: 1", "replicas: 3")) as cluster:
        urls, (one, two, three) = cluster.urls, cluster.servers
        assert use(one.url) == FRESH
        assert use(two.url)["order"] == (1, True)
        with pytest.raises(ServerFailed, match="n1 alone"):
            one.reset()
        client = Client(three.port).connect()
        cluster.partition(three)
        one.kill()
        two.pause()
        cluster.reset()
        read_until_closed(client)
        assert (cluster.urls, cluster.servers) == (urls, [one, two, three])
        assert use(three.url) == FRESH
        # The new relays can partition, too.
        old = cluster.leader("ORDERS")
        cluster.partition(old)
        assert cluster.leader("ORDERS", timeout=PATIENCE) is not old
    with pytest.raises(ServerFailed, match="not running"):
        cluster.reset()


@pytest_twisted.ensureDeferred
async def test_server_in_the_process(tmp_path):
    options = options_of(f"jetstream {{}}, http: '127.0.0.1:-1'{DECLARED}")
    server = InProcessServer(options, directory=tmp_path)
    with pytest.raises(ServerFailed, match="never started"):
        await server.reset()
    await server.start()
    try:
        ports = server.port, server.server.monitoring_port
        for _ in range(2):
            client = await deferToThread(lambda: Client(server.port).connect())
            await server.reset()
            await deferToThread(read_until_closed, client)
            assert await deferToThread(use, server.url) == FRESH
        assert (server.port, server.server.monitoring_port) == ports
    finally:
        await server.stop()


@pytest_twisted.ensureDeferred
async def test_server_in_the_process_keeps_a_store_that_is_not_its_own(tmp_path):
    server = InProcessServer(options_of(f"jetstream {{ store_dir: '{tmp_path}' }}"))
    await server.start()
    try:
        with pytest.raises(ServerFailed, match="needs the argument directory"):
            await server.reset()
        assert not server.server.not_ready()
        assert Path(tmp_path, "pubsub").is_dir()
    finally:
        await server.stop()
