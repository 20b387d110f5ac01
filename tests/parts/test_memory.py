"""Which limits of memory give JetStream a budget."""

from types import SimpleNamespace

import pytest

from pubsub.config.build import configure
from pubsub.errors import ConfigError
from pubsub.jetstream.store.compressed import server_cache
from pubsub.jetstream.streams.config import FILE, MEMORY
from pubsub.jetstream.usage import Usage
from pubsub.monitor import usage
from pubsub.parts.memory import limit_memory
from pubsub.process import limits
from pubsub.runtime import container
from tests.jetstream.catalog.kit import logged
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

_MIB = 1 << 20
_HARD = {"memory.max": 704 * _MIB}


@pytest.mark.parametrize(
    ("files", "text", "is_embedded", "most"),
    [
        (_HARD, "", False, 448 * _MIB),
        ({"memory.limit_in_bytes": 704 * _MIB}, "", False, 448 * _MIB),
        (_HARD, "workers: 6", False, 224 * _MIB),
        (_HARD, "memory_limit: 384MB", False, 224 * _MIB),
        (_HARD, "memory_limit: -1", False, -1),
        (_HARD, "", True, -1),
        (_HARD, "memory_limit: 384MB", True, 224 * _MIB),
        ({"memory.max": "max", "memory.high": 704 * _MIB}, "", False, -1),
        ({"memory.limit_in_bytes": 2**63 - 4096}, "", False, -1),
    ],
)
def test_only_a_hard_limit_gives_a_budget(monkeypatch, tmp_path, files, text, is_embedded, most):
    mounts = f"30 25 0:26 / {tmp_path} rw - cgroup2 cgroup2 rw"
    for name, content in {**files, "cgroup": "0::/", "mountinfo": mounts}.items():
        (tmp_path / name).write_text(f"{content}\n")
    monkeypatch.setattr(container, "_PROCESS", tmp_path)
    monkeypatch.setattr(limits._Memory, "is_claimed", not is_embedded)
    monkeypatch.setenv("GOMEMLIMIT", "100MiB")
    service = SimpleNamespace(usage=Usage({}), memory=SimpleNamespace(), stores={FILE: None})
    limit_memory(service, configure(text=text, path="f").options)
    assert service.usage.memory.most == most


@pytest.mark.parametrize(("value", "text"), [("512", "at least 64MB"), ("-2", "memory_limit")])
def test_a_limit_without_a_unit_is_an_error(value, text):
    with pytest.raises(ConfigError, match=text):
        configure(text=f"memory_limit: {value}", path="f")


@needs_engine
def test_a_start_logs_the_budget_and_names_a_large_stream(monkeypatch):
    monkeypatch.setattr("pubsub.jetstream.store.files.startup._LARGE", 3)
    with Cluster(3, more="memory_limit: 384MB") as cluster:
        client = cluster.client()
        for name, count in ("S", 5), ("T", 2):
            client.stream(name, num_replicas=3)
            for _ in range(count):
                client.publish(f"{name}.a")
        cluster["n2"].stop()
        cluster.until(lambda: not cluster["n2"].is_up)
        cluster["n2"].start()
        cluster.settle()
        assert logged(cluster, "have a budget of 207 MiB") == ["n1", "n2", "n2", "n3"]
        assert cluster["n2"].meta.host.limits.memory == 48 * _MIB
        assert logged(cluster, "Opening the large stream") == ["n2"]
        assert logged(cluster, "Opening the large stream A > S") == ["n2"]


@needs_engine
def test_all_follows_a_limit_that_changes_without_a_reload(monkeypatch, tmp_path):
    mounts = f"30 25 0:26 / {tmp_path} rw - cgroup2 cgroup2 rw"
    for name, content in {"memory.max": "max", "cgroup": "0::/", "mountinfo": mounts}.items():
        (tmp_path / name).write_text(f"{content}\n")
    monkeypatch.setattr(container, "_PROCESS", tmp_path)
    monkeypatch.setattr(limits._Memory, "is_claimed", True)
    monkeypatch.setattr(usage, "_SHORTEST_SPAN", 1e-9)
    monkeypatch.delenv("GOMEMLIMIT", raising=False)
    with Cluster(1, jetstream="max_memory_store: -1") as cluster:
        service = cluster["n1"].server.jetstream

        def sizes(limit):
            (tmp_path / "memory.max").write_text(f"{limit}\n")
            cluster.advance(1.5)
            found = service.usage.memory.limit, service.usage.most[MEMORY], server_cache().most
            return [each // _MIB for each in (*found, service.stores[FILE].backlog.limit)]

        unlimited = sizes("max")
        assert sizes(256 * _MIB) == [256, 192, 16, 16]
        assert service.stores[FILE].backlog.most == 128 * _MIB
        assert sizes(512 * _MIB) == [512, 384, 32, 32]
        assert sizes("max") == unlimited
        assert unlimited[::3] == [0, 64]
        assert len(logged(cluster, "under the memory limit")) == 2


@needs_engine
@pytest.mark.parametrize(("jetstream", "mib"), [("max_file_store: -1", 56), ("", 256)])
def test_the_raft_log_is_small_on_a_small_disk(monkeypatch, jetstream, mib):
    monkeypatch.setattr("pubsub.jetstream.usage.free_bytes", lambda path: 448 * _MIB)
    with Cluster(3, jetstream=jetstream) as cluster:
        assert cluster["n1"].meta.log._sizes.total == mib * _MIB


@needs_engine
@pytest.mark.parametrize(("limit", "mib"), [("-1", 300), ("6MB", 6)])
def test_the_default_disk_limit_follows_freed_space(monkeypatch, limit, mib):
    free = [8 * _MIB]
    monkeypatch.setattr("pubsub.jetstream.usage.free_bytes", lambda path: free[0])
    with Cluster(1, jetstream=f"max_file_store: {limit}") as cluster:
        usage = cluster["n1"].server.jetstream.usage
        for now, most in (8, 6), (400, mib), (100, mib), (200, mib):
            free[0] = now * _MIB
            cluster.advance(12)
            assert usage.most[FILE] // _MIB == most
        assert len(logged(cluster, "the disk has more space")) == (limit == "-1")


@needs_engine
def test_a_declared_ring_opens_even_above_the_budget():
    ring = "streams { S { account: A, storage: memory, max_bytes: 5MB } }"
    with Cluster(3, more=f"memory_limit: 64MB\n{ring}") as cluster:
        cluster.until(cluster.serving)
