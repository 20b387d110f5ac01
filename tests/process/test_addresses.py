"""The IP addresses of this machine."""

from __future__ import annotations

import ipaddress
import socket
import sys
from pathlib import Path

import pytest

from pubsub.process import addresses

INET6 = """\
00000000000000000000000000000001 01 80 10 80       lo
fe8000000000000000fc00fffe000001 03 40 20 80     eth0
"""


def test_local_addresses_returns_valid_addresses() -> None:
    found = addresses.local_addresses()
    assert found
    assert all(ipaddress.ip_address(each) for each in found)


def test_ipv6_addresses_are_read_from_proc() -> None:
    assert [*addresses.ipv6_of(INET6)] == ["::1", "fe80::fc:ff:fe00:1"]


def test_ipv4_addresses_are_read_from_interface_requests() -> None:
    size = addresses._IFREQ_BYTES
    lo = b"lo".ljust(16, b"\0") + socket.AF_INET.to_bytes(2, "little") + b"\0\0\x7f\0\0\x01"
    other = b"x0".ljust(16, b"\0") + socket.AF_INET6.to_bytes(2, "little")
    requests = lo.ljust(size, b"\0") + other.ljust(size, b"\0") + b"cut off"
    assert [*addresses.ipv4_of(requests)] == ["127.0.0.1"]


def test_on_other_systems_the_host_name_is_resolved(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(
        socket,
        "getaddrinfo",
        lambda *_, **__: [(socket.AF_INET, 1, 6, "", ("192.0.2.7", 0))] * 2,
    )
    assert addresses.local_addresses() == ["127.0.0.1", "192.0.2.7"]


def test_with_an_unknown_host_name_only_the_loopback_address_is_returned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unknown(*arguments: object, **more: object) -> None:
        raise socket.gaierror(-2, "Name or service not known")

    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    assert addresses.local_addresses() == ["127.0.0.1"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists its interfaces this way")
def test_kernel_without_ipv6_still_has_its_ipv4_addresses(monkeypatch, tmp_path: Path) -> None:
    expected = [each for each in addresses.local_addresses() if ":" not in each]
    monkeypatch.setattr(addresses, "_INET6_FILE", tmp_path / "missing")
    monkeypatch.setattr(addresses, "_by_name", list)
    assert addresses.local_addresses() == expected != []
