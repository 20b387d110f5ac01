"""The memory and the processors that this process may use, which a container or a systemd unit
limits through control groups (cgroups) of version 1 or 2."""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path

__all__ = ["allowed_cores", "hard_memory_limit", "memory_limit", "parse_gomemlimit", "usable_cores"]

_PROCESS = Path("/proc/self")
_UNITS = {"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}
_last_texts: dict[Path, str] = {}


def allowed_cores() -> int:
    """The number of cores that the CPU affinity allows."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def usable_cores() -> int:
    """:func:`allowed_cores`, or the CPU quota, rounded up, if that is lower."""
    cores = allowed_cores()
    for group in _groups("cpu"):
        match _numbers(group, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"):
            case [quota, period]:
                cores = min(cores, -(-quota // period))
    return cores


def memory_limit() -> int:
    """The bytes of physical memory, or the limit of a cgroup if that is lower."""
    if sys.platform == "win32":
        import psutil

        return int(psutil.virtual_memory().total)
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    # Above ``memory.high``, the kernel stalls a process that has nothing to give back.
    return min([physical, *_memory_limits("memory.max", "memory.high")])


def hard_memory_limit() -> int:
    """The bytes at which a cgroup gets this process killed; 0 if none does."""
    # Version 1 has a number near 2**63 for no limit.
    return min((each for each in _memory_limits("memory.max") if each < 2**62), default=0)


def _memory_limits(*names: str) -> Iterator[int]:
    """The limits in these files of version 2, or those of version 1."""
    for number, group in enumerate(_groups("memory")):
        yield from _numbers(group, *names)
        if limits := _numbers(group, "memory.limit_in_bytes"):
            # Version 1 also reports the lowest limit of the ancestors, which a container cannot
            # see. That file takes the kernel longer, the more groups there are below.
            text = "" if number else _read(group / "memory.stat")
            yield from limits
            yield from map(int, re.findall(r"(?m)^hierarchical_memory_limit ([1-9]\d*)$", text))


def parse_gomemlimit(text: str) -> int | None:
    """The bytes in a value of ``GOMEMLIMIT``; ``None`` for no limit.

    :raises ValueError: Go would reject the value.
    """
    if text in ("", "off"):
        return None
    found = re.fullmatch(r"([0-9]{1,19})(\D*)", text)
    if found is None or found[2] not in _UNITS:
        raise ValueError(f"{text!r} is not a whole number of B, KiB, MiB, GiB or TiB")
    return int(found[1]) * _UNITS[found[2]]


def _groups(controller: str) -> list[Path]:
    """The directories of this process's cgroup and its visible ancestors, which all limit it."""
    return _find_groups(controller, _read(_PROCESS / "cgroup"), _read(_PROCESS / "mountinfo"))


@lru_cache(maxsize=2)
def _find_groups(controller: str, groups: str, mountinfo: str) -> list[Path]:
    paths, found = {}, list[Path]()
    for controllers, path in re.findall(r"(?m)^\d+:([^:\n]*):(.*)", groups):
        if not controllers or controller in controllers.split(","):
            paths["cgroup" if controllers else "cgroup2"] = Path(path)
    mounts = re.findall(r"(?m)^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)", mountinfo)
    for root, mount, kind, options in mounts:
        if kind not in paths or (kind == "cgroup" and controller not in options.split(",")):
            continue
        # A container has only its own part of the tree mounted.
        if paths[kind].is_relative_to(_unescape(root)):
            own = paths[kind].relative_to(_unescape(root))
            if ".." not in own.parts:
                found += (_unescape(mount) / each for each in (own, *own.parents))
    return found


def _unescape(field: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field))


def _numbers(group: Path, *names: str) -> list[int]:
    """The positive numbers in these files, in which ``max`` and -1 mean no limit."""
    words = (word for name in names for word in _read(group / name).split())
    return [int(word) for word in words if word.isdecimal() and int(word)]


def _read(path: Path) -> str:
    """The text of a file of the kernel; empty if this system lacks it. While the process has no
    free descriptor, it is the last one, since a limit must not vanish then."""
    try:
        _last_texts[path] = os.fsdecode(path.read_bytes())
    except OSError as error:
        if error.errno not in (errno.EMFILE, errno.ENFILE, errno.ENOMEM):
            _last_texts.pop(path, None)
    return _last_texts.get(path, "")
