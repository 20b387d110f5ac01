"""The fixture ``pubsub_cluster``, and the failures that a test can cause with it."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

import nats
import pytest

from pubsub.consensus import library
from pubsub.testing.child import ServerFailed
from pubsub.testing.cluster import ChildCluster
from tests.support.client import Client
from tests.support.patience import PATIENCE, wait_for

pytestmark = pytest.mark.skipif(library.missing() is not None, reason="needs the Raft library")
needs_proc = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

EXAMPLE = Path(__file__).parents[2] / "examples" / "failover"


def call(server, work, **credentials):
    """Return the result of ``work(jetstream)``, with a client of this server."""

    async def run():
        async with await nats.connect(server.url, **credentials) as client:
            return await work(client.jetstream(timeout=PATIENCE))

    return asyncio.run(run())


def create(cluster, name="S", replicas=3, **credentials):
    call(
        cluster.servers[0],
        lambda js: js.add_stream(name=name, num_replicas=replicas),
        **credentials,
    )


def store(server, **options) -> int:
    return call(server, lambda js: js.publish("S", b"x", **options)).seq


@pytest.fixture
def cluster(pubsub_cluster):
    """With one message in the stream ``S``. Nothing is tried twice, as the cluster is ready."""
    create(pubsub_cluster)
    assert store(pubsub_cluster.servers[2]) == 1
    return pubsub_cluster


def test_stream_survives_the_death_of_its_leader(cluster):
    urls, old = cluster.urls, cluster.leader("S")
    assert len(set(urls)) == 3
    assert call(old, lambda js: js.stream_info("S")).cluster.leader == old.name
    old.kill()
    assert store(cluster.leader("S")) == 2
    with pytest.raises(ServerFailed, match=f"{old.name} is not running"):
        cluster.wait_until_ready()
    with pytest.raises(ServerFailed, match="not running"):
        old.pause()
    old.restart()
    cluster.wait_until_ready()
    assert cluster.urls == urls
    # the restarted server is a part of the next majority
    next(server for server in cluster.servers if server is not old).kill()
    assert store(cluster.leader("S")) == 3


def test_paused_leader_is_replaced(cluster):
    old = cluster.leader("S")
    old.pause()
    new = cluster.leader("S")
    assert new is not old
    assert store(new) == 2
    old.resume()
    cluster.wait_until_ready()
    assert store(old) == 3
    # the end of the test copes with this
    new.pause()


def test_only_the_majority_of_a_partition_stores(cluster):
    old = cluster.leader("S")
    cluster.partition(old)
    new = cluster.leader("S")
    assert new is not old
    assert store(new) == 2
    # The same id, since this request may arrive after the partition.
    same = {"Nats-Msg-Id": "third"}
    with pytest.raises(nats.errors.Error):
        store(old, timeout=0.3, headers=same)
    with pytest.raises(ServerFailed, match="before heal"):
        cluster.wait_until_ready()
    cluster.heal()
    cluster.wait_until_ready()
    assert store(old, headers=same) == 3
    cluster.partition(new)


def test_lame_duck_warns_its_clients_and_hands_over(cluster):
    old = cluster.leader("S")
    with Client(old.port).connect(protocol=1) as client:
        old.lame_duck()
        new = cluster.leader("S")
        assert b'"ldm":true' in client.read()
    assert new is not old
    old.wait()
    assert store(new) == 2
    old.restart()
    cluster.wait_until_ready()
    assert store(old) == 3


def test_mistakes_of_a_test_are_named(cluster):
    with pytest.raises(ServerFailed, match=r"'T' has no leader after 0 s: no running server has"):
        cluster.leader("T", timeout=0)
    for servers in ([], cluster.servers, ["n1"]):
        with pytest.raises(ValueError, match="partition"):
            cluster.partition(*servers)
    with pytest.raises(ServerFailed, match="already running"):
        cluster.start()
    leader = cluster.leader("S")
    with pytest.raises(ServerFailed, match="did not end within 0 s"):
        leader.wait(0)
    for server in {*cluster.servers} - {leader}:
        server.kill()
    with pytest.raises(ServerFailed, match=rf"(?s)no leader.*{leader.name} names.*n1/server.log"):
        cluster.leader("S", timeout=0)


def test_factory_takes_a_configuration_and_a_size(pubsub_cluster_factory):
    account = "%s { jetstream: enabled, users: [{user: %s, password: p}] }"
    config = f"accounts {{ {account % ('A', 'a')}, {account % ('B', 'b')} }}\n"
    cluster = pubsub_cluster_factory("\ufeff" + config, size=5)
    create(cluster, replicas=5, user="a", password="p")
    create(cluster, replicas=1, user="b", password="p")
    with pytest.raises(ValueError, match="pass account"):
        cluster.leader("S")
    first = cluster.servers[0]
    first.reload(config + "max_payload: 4096")
    for user in "ab":
        info = call(first, lambda js: js.stream_info("S"), user=user, password="p")
        assert cluster.leader("S", account=user.upper()).name == info.cluster.leader


@pytest.mark.parametrize(
    ("config", "message"),
    [("prot: 1", 'conf:1:1: unknown field "prot"'), ("http_base_path: x", "cannot have http_")],
)
def test_failed_start_leaves_nothing(tmp_path, config, message):
    threads, cluster = set(threading.enumerate()), ChildCluster(tmp_path, config)
    with pytest.raises(ServerFailed, match=message):
        cluster.start()
    assert [server.running for server in cluster.servers] == [False] * 3
    assert set(threading.enumerate()) <= threads


def test_missing_raft_library_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(library, "_PATH", tmp_path / "libraft.so")
    with pytest.raises(ServerFailed, match="install Go"):
        ChildCluster(tmp_path).start()


def test_server_that_died_fails_the_test(pubsub_cluster):
    first = pubsub_cluster.servers[0]
    os.kill(first.pid, signal.SIGKILL)
    first.wait()
    with pytest.raises(ServerFailed, match="died with code -9"):
        pubsub_cluster.stop()
    assert not any(server.running for server in pubsub_cluster.servers)


def status(pid: int, field: str) -> str:
    try:
        return re.search(rf"{field}:\s+(\w+)", Path(f"/proc/{pid}/status").read_text())[1]
    except FileNotFoundError, ProcessLookupError:
        return ""


def has_raft(pid: int) -> bool:
    return "libraft.so" in Path(f"/proc/{pid}/maps").read_text()


@needs_proc
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=lambda each: each.name)
def test_interrupted_run_leaves_no_process(pytester, number):
    """It needs no privileges, and only the forks load the Raft library."""
    pytester.makepyfile("""
        import signal

        def test_long(pubsub_cluster):
            signal.signal(signal.SIGINT, signal.default_int_handler)
            one, two, three = pubsub_cluster.servers
            one.pause()
            pubsub_cluster.partition(two)
            print(f"\\n{[one.pid, two.pid, three.pid]}", flush=True)
            # so the signal arrives during a request to the process that forks
            while three.running:
                pass
    """)
    command = [sys.executable, "-m", "pytest", "-s", "-p", "no:twisted"]
    if os.geteuid() == 0 and shutil.which("setpriv"):
        command = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", *command]
    with subprocess.Popen(command, cwd=pytester.path, stdout=subprocess.PIPE, text=True) as run:
        try:
            servers = json.loads(next(line for line in run.stdout if line.startswith("[")))
            parent = int(status(servers[0], "PPid"))
            assert [*map(has_raft, [run.pid, parent, *servers])] == [False] * 2 + [True] * 3
            run.send_signal(number)
            assert "ServerFailed" not in run.communicate(timeout=PATIENCE)[0]
        finally:
            run.kill()
    wait_for(lambda: {status(pid, "State") for pid in (parent, *servers)} <= {"", "Z"}, "their end")


@pytest.mark.slow
def test_example_passes_and_catches_a_missing_message_id(pytester):
    worker, test = ((EXAMPLE / name).read_text() for name in ("billing.py", "test_billing.py"))
    pytester.makepyfile(
        billing=worker,
        test_billing=test,
        careless=worker.replace(" headers=headers,", ""),
        test_careless=test.replace("from billing", "from careless"),
    )
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["E *At index ? diff: b'*' != b'*'", "FAILED test_careless.py*"])


@pytest.mark.interop
@pytest.mark.slow
@pytest.mark.skipif(not os.environ.get("NATS_SERVER"), reason="set NATS_SERVER")
def test_cluster_may_consist_of_nats_servers(tmp_path):
    with ChildCluster(tmp_path, command=[os.environ["NATS_SERVER"]]) as cluster:
        create(cluster)
        old = cluster.leader("S")
        cluster.partition(old)
        assert cluster.leader("S", timeout=PATIENCE) is not old
        cluster.heal()
        cluster.wait_until_ready()
        assert store(old) == 1
