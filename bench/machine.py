"""Describes the machine on which results were measured."""

from __future__ import annotations

import datetime as dt
import os
import platform
import re
import sys
import sysconfig
from importlib import metadata
from pathlib import Path

__all__ = ["cpu_model", "describe", "memory_bytes", "one_line", "python_build"]


def cpu_model(cpuinfo: str) -> str:
    """Return the processor's name from the text of ``/proc/cpuinfo``, or the architecture if it
    contains none."""
    found = re.search(r"^(?:model name|Model|cpu model)\s*:\s*(.+)$", cpuinfo, re.MULTILINE)
    return found.group(1).strip() if found else platform.machine()


def memory_bytes(meminfo: str) -> int:
    """Return MemTotal from the text of ``/proc/meminfo``, 0 if it is missing."""
    found = re.search(r"^MemTotal:\s+(\d+) kB$", meminfo, re.MULTILINE)
    return 1024 * int(found.group(1)) if found else 0


def python_build(configured: str, prefix: str) -> str:
    """Describe a build, given the arguments of its ``configure`` and its prefix."""
    packager = ["conda-forge"] if "feedstock_root" in configured else []
    if "--enable-optimizations" in configured:
        return ", ".join([*packager, "PGO"])
    # Debian optimizes its interpreter, but records the arguments of its shared library
    return ", ".join([*packager, "the distribution's build" if prefix == "/usr" else "no PGO"])


def _read(path: str) -> str:
    try:
        return Path(path).read_text()
    except OSError:
        return ""


def _version(distribution: str) -> str:
    try:
        return metadata.version(distribution)
    except metadata.PackageNotFoundError:
        return ""


def describe() -> dict[str, str | int | float]:
    """Return CPU, cores, memory, kernel, Python and libraries, date, and load."""
    configured = sysconfig.get_config_var("CONFIG_ARGS") or ""
    build = python_build(configured, sys.base_prefix)
    return {
        "cpu": cpu_model(_read("/proc/cpuinfo")),
        "cores": len(os.sched_getaffinity(0)),
        "memory": memory_bytes(_read("/proc/meminfo")),
        "kernel": f"{platform.system()} {platform.release()}",
        "python": f"{platform.python_implementation()} {platform.python_version()} ({build})",
        "twisted": _version("Twisted"),
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "load_before": round(os.getloadavg()[0], 2),
    }


def one_line(machine: dict[str, str | int | float]) -> str:
    """Return the description as a sentence for the text under a table."""
    gigabytes = int(machine.get("memory", 0)) / 2**30
    return (
        f"{machine['cpu']}, {machine['cores']} cores, {gigabytes:.0f} GiB, "
        f"{machine['kernel']}, {machine['python']}"
    )
