"""The defaults for memory and workers follow the limits of a container."""

from __future__ import annotations

import errno
import os
import tempfile

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from pubsub.config.build import configure
from pubsub.jetstream.store.files.unchanged import UnchangedDisk
from pubsub.jetstream.usage import most_in_memory
from pubsub.launch.configured import try_out
from pubsub.launch.workers.check import count_workers
from pubsub.monitor.usage import UsageMeter
from pubsub.runtime import container
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

MIB = 1 << 20
PHYSICAL = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")

V2 = "30 25 0:26 / @ rw shared:4 - cgroup2 cgroup2 rw\n"
V1 = (
    "31 25 0:27 /docker/a\\134x2db @/memory ro - cgroup cgroup rw,memory\n"
    "32 25 0:28 /docker/a\\134x2db @/cpu ro - cgroup cgroup rw,cpu,cpuacct\n"
)
IN_V1 = "5:memory:/docker/a\\x2db\n4:cpu,cpuacct:/docker/a\\x2db\n3:cpuset:/\n0::/\n"
LIMITED = {"memory.max": 400, "cpu.max": "150000 100000"}
INHERITED = {"memory/memory.stat": "rss 8\nhierarchical_memory_limit 400\ntotal_rss 8"}


def v1(memory: int, quota: int) -> dict[str, int]:
    cpu = {"cpu/cpu.cfs_quota_us": quota, "cpu/cpu.cfs_period_us": 100_000}
    return {"memory/memory.limit_in_bytes": memory, **cpu}


#: the groups of the process, the mounts, their files, and the resulting bytes and workers
MACHINES = {
    "no cgroups": ("", "", {}, PHYSICAL, 8),
    "container": ("0::/", V2, LIMITED, 400, 2),
    "no limits": ("0::/", V2, {"memory.max": "max", "cpu.max": "max 100000"}, PHYSICAL, 8),
    "part of a core": ("0::/", V2, {"cpu.max": "1000 100000"}, PHYSICAL, 1),
    "quota above affinity": ("0::/", V2, {"cpu.max": "900 10"}, PHYSICAL, 8),
    "lower ancestor": ("0::/a/b", V2, {**LIMITED, "a/b/memory.max": 800}, 400, 2),
    "unit": ("0::/a:b", V2, {"a:b/memory.high": 200, "c/memory.max": 100}, 200, 8),
    "outside of the namespace": ("0::/../a", V2, LIMITED, PHYSICAL, 8),
    "version 1": (IN_V1, V2 + V1, v1(400, 300_000), 400, 3),
    "version 1 without limits": (IN_V1, V1, v1(2**63 - 4096, -1), PHYSICAL, 8),
    "version 1 with a hidden parent": (IN_V1, V1, {**v1(800, -1), **INHERITED}, 400, 8),
    "mount of another group": ("5:memory:/other", V1, v1(400, -1), PHYSICAL, 8),
    "garbage": ("x\n0::/", f"x\n{V2}", {"memory.max": "x", "cpu.max": "5 0"}, PHYSICAL, 8),
}


@pytest.fixture(autouse=True)
def machine_with_eight_cores(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(container, "_PROCESS", tmp_path)
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: set(range(8)), raising=False)
    monkeypatch.delenv("GOMEMLIMIT", raising=False)


@pytest.mark.parametrize("name", MACHINES)
def test_defaults_follow_the_cgroup(name, tmp_path) -> None:
    groups, mounts, files, memory, workers = MACHINES[name]
    files = {**files, "cgroup": groups, "mountinfo": mounts.replace("@", str(tmp_path))}
    for path, text in files.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(f"{text}\n")
    assert most_in_memory() == memory // 4 * 3
    assert count_workers(configure(text="workers: auto", path="f").options) == workers
    assert UsageMeter()().cores == 8
    assert UsageMeter()().memory_limit == memory


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        *[("128MiB", 128 * MIB), ("4096", 4096), ("4096B", 4096), ("4KiB", 4096), ("0", 0)],
        *[("9999TiB", PHYSICAL), ("off", PHYSICAL), ("", PHYSICAL)],
        *[("1GB", None), ("1.5GiB", None), ("-1", None), ("9" * 5000, None)],
    ],
)
def test_memory_follows_gomemlimit_or_warns(text, limit, monkeypatch) -> None:
    monkeypatch.setenv("GOMEMLIMIT", text)
    with capturedLogs() as events:
        assert most_in_memory() == (PHYSICAL if limit is None else limit) // 4 * 3
    assert any("ignores GOMEMLIMIT" in formatEvent(each) for each in events) == (limit is None)
    assert UsageMeter()().memory_limit == (limit or PHYSICAL)


@needs_engine
def test_streams_still_open_under_a_lower_default(monkeypatch) -> None:
    reserving = {"storage": "memory", "max_bytes": 50 * MIB}
    with Cluster() as cluster:
        cluster.client().stream("S", num_replicas=3, **reserving)
        cluster.client().stream("T", num_replicas=1, **reserving)
        for _ in range(10):
            cluster.client().publish("S.a", bytes(10_000))
        monkeypatch.setenv("GOMEMLIMIT", "64KiB")
        for machine in cluster:
            machine.crash()
            machine.config = machine.config.replace("max_memory_store: 1GB", "")
            machine.start()
            cluster.settle()
        client = cluster.client()
        assert client.request("STREAM.INFO.S")["state"]["messages"] == 10
        assert client.refused("STREAM.CREATE.U", {"name": "U", **reserving})
        client.request("STREAM.PURGE.S")
        cluster.advance(5)
        assert [client.publish(subject)["seq"] for subject in ("S.a", "T.a")] == [11, 1]


@pytest.mark.skipif(not os.path.isdir("/dev/shm"), reason="needs Linux")
def test_checks_need_no_temporary_directory(tmp_path, monkeypatch) -> None:
    disk = UnchangedDisk(str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(tempfile, "tempdir", None)
        patch.setattr(tempfile, "_candidate_tempdir_list", list)
        with pytest.raises(FileNotFoundError):
            tempfile.gettempdir()
        try_out(configure(text="jetstream {}", path="f").options)
        assert os.write(disk.open(f"{tmp_path}/new", create=True), b"x") == 1
    disk.release()
    assert not [*tmp_path.iterdir()]


@pytest.fixture
def limit_file(tmp_path):
    for name, text in {"cgroup": "0::/", "mountinfo": V2.replace("@", str(tmp_path))}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "memory.max").write_text("400\n")
    return tmp_path / "memory.max"


def test_the_meter_reads_the_limit_again_after_a_second(limit_file) -> None:
    clock = Clock()
    meter = UsageMeter(monotonic=clock.seconds)
    limit_file.write_text("800\n")
    assert meter().memory_limit == 400
    clock.advance(1)
    assert meter().memory_limit == 800


@pytest.mark.parametrize(("number", "limit"), [(errno.EMFILE, 400), (errno.ENOENT, 0)])
def test_a_limit_stays_while_no_descriptor_is_free(limit_file, monkeypatch, number, limit) -> None:
    def fail(path):
        raise OSError(number, "cannot open")

    assert container.hard_memory_limit() == 400
    with monkeypatch.context() as patch:
        patch.setattr(type(limit_file), "read_bytes", fail)
        found = container.hard_memory_limit()
    assert found == limit
