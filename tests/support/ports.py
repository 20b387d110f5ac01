"""Free ports, for servers whose port must be known before they listen.

Prefer port 0. A port that the kernel has just chosen and released may be assigned to any other
connection before it is used. The ports in this module are outside the range from which the kernel
chooses.
"""

from __future__ import annotations

import itertools
import os
import random
import socket
from collections.abc import Iterator
from pathlib import Path

__all__ = ["free_port"]

_LOWEST, _HIGHEST = 12_000, 32_000
_KERNELS = Path("/proc/sys/net/ipv4/ip_local_port_range")


def _candidates() -> Iterator[int]:
    """Yield all ports repeatedly; each process of the test suite begins at another one."""
    highest = _HIGHEST
    if _KERNELS.exists():
        highest = min(highest, int(_KERNELS.read_text().split()[0]))
    ports = range(_LOWEST, max(highest, _LOWEST + 1000))
    # A worker of xdist can overtake another one, so each has ports of its own.
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    ports = ports[worker :: int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))]
    first = random.Random(os.getpid()).randrange(len(ports))
    return itertools.cycle([*ports[first:], *ports[:first]])


_ports = _candidates()


def free_port() -> int:
    """Return an unused TCP port of 127.0.0.1."""
    while True:
        port = next(_ports)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        return port
