"""The choice of cgroups, and their limits, on a tree of ordinary files."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from bench.cgroups import MemoryLimit, NoCgroups, delegate, find_cgroups, new_cgroup
from pubsub.runtime import container

_V1 = (
    "31 25 0:27 / @/memory rw - cgroup cgroup rw,memory\n"
    "32 25 0:28 / @/cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
    "33 25 0:29 / @/systemd rw - cgroup cgroup rw,xattr,name=systemd\n"
)
_V2 = "30 25 0:26 / @/unified rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
_IN_V1 = "3:memory:/a\n2:cpu,cpuacct:/\n1:name=systemd:/\n0::/\n"
_OF_V1 = {"memory": "memory/a", "cpu,cpuacct": "cpu", "systemd": "systemd"}
_DELEGATING = {"unified": "cpu memory", "unified/a": "memory", "unified/a/b": ""}


def _machine(tmp_path: Path, groups: str, mounts: str, controls: dict[str, str]) -> Path:
    (tmp_path / "cgroup").write_text(groups)
    (tmp_path / "mountinfo").write_text(mounts.replace("@", str(tmp_path)))
    for path, text in controls.items():
        (tmp_path / path).mkdir(parents=True, exist_ok=True)
        (tmp_path / path / "cgroup.subtree_control").write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("groups", "mounts", "version", "parents"),
    [
        (_IN_V1, _V1, 1, _OF_V1),
        (_IN_V1, _V2 + _V1, 1, _OF_V1),
        ("0::/a/b\n", _V2, 2, {"memory": "unified/a"}),
        ("0::/\n", _V2, 2, {"memory": "unified"}),
        ("2:cpu,cpuacct:/\n0::/a/b\n", _V2 + _V1, 2, {"memory": "unified/a"}),
        ("0::/pod/a/b\n", _V2.replace(" / ", " /pod "), 2, {"memory": "unified/a"}),
    ],
)
def test_the_version_with_the_memory_controller_is_chosen(
    tmp_path, groups, mounts, version, parents
) -> None:
    controls = _DELEGATING | dict.fromkeys(_OF_V1.values(), "")
    found = find_cgroups(_machine(tmp_path, groups, mounts, controls))
    assert found.version == version
    assert found.parents == {name: tmp_path / path for name, path in parents.items()}


@pytest.mark.parametrize(
    ("groups", "mounts", "reason"),
    [
        ("0::/\n", "", "no cgroups with the memory controller"),
        ("0::/../a\n", _V2, "no cgroups with the memory controller"),
        ("0::/\n", _V2, "has memory in its cgroup.subtree_control"),
        (_IN_V1, _V1, "missing or read-only"),
    ],
)
def test_an_unusable_machine_says_why(tmp_path, groups, mounts, reason) -> None:
    with pytest.raises(NoCgroups, match=reason):
        find_cgroups(_machine(tmp_path, groups, mounts, {"unified": "hugetlb"}))
    with pytest.raises(NoCgroups, match="has no cgroups"):
        find_cgroups(tmp_path / "none")


def test_a_new_cgroup_goes_with_its_children_and_is_never_an_existing_one(tmp_path) -> None:
    with new_cgroup(tmp_path, "own") as own:
        (own / "a/b").mkdir(parents=True)
        with pytest.raises(FileExistsError), new_cgroup(tmp_path, "own"):
            pass
        assert own.exists()
    assert not own.exists()


def test_processes_move_to_a_leaf_before_controllers_are_passed_on(tmp_path) -> None:
    (tmp_path / "cgroup.procs").write_text("11\n12\n")
    (tmp_path / "cgroup.controllers").write_text("cpu memory\n")
    assert (delegate(tmp_path) / "cgroup.procs").read_text() == "11\n12\n"
    assert (tmp_path / "cgroup.subtree_control").read_text() == "+cpu +memory"


@pytest.mark.skipif(sys.platform == "win32", reason="needs a shell")
@pytest.mark.parametrize(
    ("version", "line", "mounts", "events", "swap"),
    [
        (1, "3:memory:", _V1, "memory.oom_control", "memory.swappiness"),
        (2, "0::", _V2, "memory.events", "memory.swap.max"),
    ],
)
def test_a_server_reads_the_limit_that_it_is_given(
    tmp_path, monkeypatch, version, line, mounts, events, swap
) -> None:
    (own := tmp_path / ("memory" if version == 1 else "unified") / "own").mkdir(parents=True)
    for name, text in {"cgroup.procs": "", "cgroup.controllers": "memory", swap: "max"}.items():
        (own / name).write_text(text)
    limit = MemoryLimit(version, own, 4096)
    pid = subprocess.check_output([*limit.command, "sh", "-c", "echo $$"], text=True).strip()
    assert [(own / pid / name).read_text().strip() for name in ("cgroup.procs", swap)] == [pid, "0"]
    monkeypatch.setattr(container, "_PROCESS", _machine(tmp_path, f"{line}/own/{pid}", mounts, {}))
    assert (container.hard_memory_limit(), limit.kills()) == (4096, 0)
    (own / pid / events).write_text("oom_kill_disable 5\noom 3\noom_kill 1\n")
    assert limit.kills() == 1
