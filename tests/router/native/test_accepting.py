"""Accepting connections in the compiled router: addresses of peers, and errors."""

from __future__ import annotations

import errno
import os
import socket

import pytest

accepting = pytest.importorskip(
    "pubsub.router.native.accepting", reason="not compiled: pip install -e ."
)


def listen(family: int, address: str) -> socket.socket:
    """A non-blocking listening socket; an IPv6 one also accepts IPv4."""
    made = socket.socket(family)
    if family == socket.AF_INET6:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    made.bind((address, 0))
    made.listen()
    made.setblocking(False)
    return made


@pytest.mark.parametrize(
    ("family", "address", "target"),
    [
        (socket.AF_INET, "127.0.0.1", "127.0.0.1"),
        (socket.AF_INET6, "::", "::1"),
        # The log and /connz show the IPv4 address of an IPv4 peer, also if an IPv6 socket accepted
        # it.
        (socket.AF_INET6, "::", "127.0.0.1"),
    ],
)
def test_accept_returns_descriptor_and_address(family: int, address: str, target: str) -> None:
    with listen(family, address) as listening:
        port = listening.getsockname()[1]
        with socket.create_connection((target, port)) as peer:
            descriptor, seen = accepting.accept(listening.fileno())
            assert seen == peer.getsockname()
            assert not os.get_blocking(descriptor)
            assert not os.get_inheritable(descriptor)
            os.write(descriptor, b"INFO")
            assert peer.recv(10) == b"INFO"
            os.close(descriptor)


def test_without_a_waiting_connection_accept_returns_none() -> None:
    with listen(socket.AF_INET, "127.0.0.1") as listening:
        assert accepting.accept(listening.fileno()) is None


def test_error_has_the_errno_of_the_system() -> None:
    with socket.socket() as idle, pytest.raises(OSError, match="Invalid argument") as caught:
        accepting.accept(idle.fileno())
    assert caught.value.errno == errno.EINVAL


def test_waiting_connections_are_counted() -> None:
    with listen(socket.AF_INET, "127.0.0.1") as listening:
        peers = [socket.create_connection(listening.getsockname()) for _ in range(3)]
        # QEMU's user mode truncates each TCP option to an int.
        is_reported = len(listening.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32)) == 32
        assert accepting.count_waiting(listening.fileno()) == (3 if is_reported else 0)
        descriptor, _ = accepting.accept(listening.fileno())
        assert accepting.count_waiting(listening.fileno()) == (2 if is_reported else 0)
        os.close(descriptor)
        for peer in peers:
            peer.close()
    with open(__file__) as plain:
        assert accepting.count_waiting(plain.fileno()) == 0
