"""The IP addresses of this machine."""

from __future__ import annotations

import errno
import ipaddress
import socket
from types import SimpleNamespace

import psutil
from twisted.logger import capturedLogs, formatEvent

from pubsub.process import addresses


def test_local_addresses_returns_valid_addresses() -> None:
    found = addresses.local_addresses()
    assert found
    assert all(ipaddress.ip_address(each) for each in found)


def test_ipv4_comes_first_and_zones_and_hardware_addresses_are_left_out(monkeypatch):
    def interface(*pairs):
        return [SimpleNamespace(family=family, address=address) for family, address in pairs]

    interfaces = {
        "lo": interface((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")),
        "eth0": interface(
            (socket.AF_INET, "192.0.2.7"),
            (socket.AF_INET6, "fe80::1%eth0"),
            (psutil.AF_LINK, "02:fc:00:00:00:01"),
        ),
    }
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: interfaces)
    assert addresses.local_addresses() == ["127.0.0.1", "192.0.2.7", "::1", "fe80::1"]


def test_a_sandbox_without_netlink_is_logged_and_stops_no_start(monkeypatch):
    def refuse():
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

    monkeypatch.setattr(psutil, "net_if_addrs", refuse)
    with capturedLogs() as events:
        assert addresses.local_addresses() == ["127.0.0.1"]
    assert ["Allow AF_NETLINK" in formatEvent(each) for each in events] == [True]
