"""Cgroups of version 1 or 2 for processes under test, which also ``tests/containers`` uses.

No existing cgroup is changed: each function only adds one, or works on one that was added.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

__all__ = ["Cgroups", "MemoryLimit", "NoCgroups", "delegate", "find_cgroups", "new_cgroup"]

#: Seconds until the kernel has ended the processes of a cgroup.
_PATIENCE = 60


class NoCgroups(Exception):
    """This process cannot make cgroups with a memory limit."""


@dataclass(frozen=True)
class Cgroups:
    """The version that has the memory controller, and where new cgroups belong.

    :ivar parents: by the controllers of each hierarchy; version 2 has only ``memory``.
    """

    version: int
    parents: dict[str, Path]


def find_cgroups(process: Path = Path("/proc/self")) -> Cgroups:
    """Choose by what is mounted: a machine with both versions has each controller in one of them.

    :raises NoCgroups: neither can be used.
    """
    try:
        groups, mounts = (process / "cgroup").read_text(), (process / "mountinfo").read_text()
    except OSError as error:
        raise NoCgroups("this system has no cgroups") from error
    mounted = re.findall(r"(?m)^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)", mounts)
    #: by controllers, which are ``""`` in version 2: the mount, and this process's cgroup in it
    own = {
        names: (Path(mount), Path(path).relative_to(root))
        for names, path in re.findall(r"(?m)^\d+:([^:\n]*):(.*)", groups)
        for root, mount, kind, options in mounted
        if (set(names.split(",")) <= set(options.split(",")) if names else kind == "cgroup2")
        if Path(path).is_relative_to(root) and ".." not in Path(path).parts
    }
    if "memory" in own:
        parents = {name.removeprefix("name="): top / path for name, (top, path) in own.items()}
        parents.pop("", None)
        found = Cgroups(1, parents)
    elif "" in own:
        found = Cgroups(2, {"memory": _delegating(*own[""])})
    else:
        raise NoCgroups("no cgroups with the memory controller are mounted")
    for each in found.parents.values():
        if not os.access(each, os.W_OK):
            raise NoCgroups(f"the cgroup {each} is missing or read-only")
    return found


def _delegating(mount: Path, own: Path) -> Path:
    """The nearest cgroup whose children have the controller. In version 2, one with processes
    cannot have such children, so new ones are usually siblings of our own."""
    for each in (own, *own.parents):
        with contextlib.suppress(OSError):
            if "memory" in (mount / each / "cgroup.subtree_control").read_text().split():
                return mount / each
    raise NoCgroups(f"no cgroup in {mount} has memory in its cgroup.subtree_control")


@contextlib.contextmanager
def new_cgroup(parent: Path, name: str) -> Iterator[Path]:
    """Add a cgroup. Its processes must have been ended before it is removed, with its children."""
    (child := parent / name).mkdir()
    try:
        yield child
    finally:
        deadline = time.monotonic() + _PATIENCE
        while not _remove(child):
            if time.monotonic() > deadline:
                raise OSError(f"the cgroup {child} still has processes")
            time.sleep(0.05)


def _remove(cgroup: Path) -> bool:
    for directory, _, _ in os.walk(cgroup, topdown=False):
        # It is busy until the kernel has ended its processes.
        with contextlib.suppress(OSError):
            Path(directory).rmdir()
    return not cgroup.exists()


def delegate(cgroup: Path) -> Path:
    """Pass all controllers of a new cgroup of version 2 on to its children. Return the child to
    which its processes have to move for that."""
    (leaf := cgroup / "init").mkdir()
    for pid in (cgroup / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError), (leaf / "cgroup.procs").open("a") as file:
            file.write(f"{pid}\n")
    controllers = (cgroup / "cgroup.controllers").read_text().split()
    (cgroup / "cgroup.subtree_control").write_text(" ".join(f"+{each}" for each in controllers))
    return leaf


class MemoryLimit:
    """Gives each process a child of a new cgroup, with the same limit and no swap.

    :ivar command: starts the command that follows it in that way.
    """

    def __init__(self, version: int, cgroup: Path, size: int) -> None:
        self._cgroup = cgroup
        if version == 1:
            self._events = "memory.oom_control"
            settings = {"memory.limit_in_bytes": size, "memory.swappiness": 0}
        else:
            self._events = "memory.events"
            settings = {"memory.max": size}
            delegate(cgroup)
            # a kernel without swap lacks the file
            settings |= {each.name: 0 for each in cgroup.glob("memory.swap.max")}
        lines = [f"own={shlex.quote(str(cgroup))}/$$", 'mkdir -p "$own"']
        lines += [f'echo {value} >"$own/{name}"' for name, value in settings.items()]
        lines += ['echo $$ >"$own/cgroup.procs"', 'exec "$@"']
        self.command = ("sh", "-ec", "\n".join(lines), "sh")

    def kills(self) -> int:
        """The number of processes that the kernel has killed for their memory."""
        texts = "".join(each.read_text() for each in self._cgroup.glob(f"*/{self._events}"))
        return sum(map(int, re.findall(r"(?m)^oom_kill (\d+)$", texts)))
