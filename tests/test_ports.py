"""Free ports for tests: each is used once, and the kernel gives none of them to others."""

from __future__ import annotations

import socket
from pathlib import Path

from tests.support.ports import free_port


def test_ports_are_given_once() -> None:
    found = [free_port() for _ in range(200)]
    assert len(set(found)) == 200
    kernels = Path("/proc/sys/net/ipv4/ip_local_port_range")
    if kernels.exists():
        assert max(found) < max(int(kernels.read_text().split()[0]), 13_000)


def test_ports_in_use_are_not_given() -> None:
    taken = [socket.create_server(("127.0.0.1", free_port())) for _ in range(10)]
    ports = {each.getsockname()[1] for each in taken}
    assert not ports.intersection(free_port() for _ in range(100))
    for each in taken:
        each.close()
