"""Machines on a private network, for servers whose peers must not come from loopback.

Each machine is a network namespace, and all share a file of host names. Meanwhile the thread that
made them, with the threads and processes that it starts, is on their network and on no other. This
needs Linux and root.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

__all__ = ["Machines", "why_no_machines"]

#: A network that is reserved for benchmarks (RFC 2544). The tests have its first address.
_NETWORK = "198.18.0"


def why_no_machines() -> str:
    """Return what this machine lacks, ``""`` if nothing."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "network namespaces need Linux and root"
    if not all(map(shutil.which, ("ip", "unshare", "nsenter"))):
        return "network namespaces need ip, unshare and nsenter: apt-get install iproute2"
    done = subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, text=True)
    return f"this machine refuses namespaces: {done.stderr.strip()}" if done.returncode else ""


def _ip(*commands: str, on: tuple[str, ...] = ()) -> None:
    script = "\n".join(commands) + "\n"
    subprocess.run([*on, "ip", "-batch", "-"], input=script, text=True, check=True, timeout=30)


class Machines(ExitStack):
    """The network. It ends with this process at the latest."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self._hosts = directory / "hosts"
        self._addresses: dict[str, str] = {}

    def __enter__(self) -> Machines:
        outside = self.enter_context(Path("/proc/thread-self/ns/net").open("rb"))
        os.unshare(os.CLONE_NEWNET)
        self.callback(os.setns, outside)
        self._hosts.write_text("127.0.0.1 localhost\n")
        _ip(
            "link set lo up",
            "link add lan type bridge",
            f"address add {_NETWORK}.1/24 dev lan",
            "link set lan up",
        )
        return self

    def address(self, name: str) -> str:
        """Return the address that a machine has, or will have."""
        return self._addresses.setdefault(name, f"{_NETWORK}.{len(self._addresses) + 2}")

    def add(self, name: str) -> tuple[str, ...]:
        """Create a machine, which the others find by its name from now on. Returns the words that
        run a command there."""
        address = self.address(name)
        script = 'mount --bind "$0" /etc/hosts && echo && read _'
        holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-c", script, self._hosts],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.enter_context(holder)
        assert holder.stdout is not None
        assert holder.stdout.readline(), f"cannot create the machine {name}"
        cable = f"to{address.rpartition('.')[2]}"
        _ip(
            f"link add {cable} type veth peer name eth0 netns {holder.pid}",
            f"link set {cable} master lan up",
        )
        there = "nsenter", "-t", str(holder.pid), "--net", "--mount", "--wd=."
        _ip("link set lo up", f"address add {address}/24 dev eth0", "link set eth0 up", on=there)
        with self._hosts.open("a") as hosts:
            hosts.write(f"{address} {name}\n")
        return there
