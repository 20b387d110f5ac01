"""The IP addresses of this machine, for the ports file and the URLs that a cluster advertises."""

from __future__ import annotations

import socket

__all__ = ["local_addresses"]


def local_addresses() -> list[str]:
    """Return every IP address of every interface, IPv4 first, including loopback addresses."""
    import psutil

    found = [each for addresses in psutil.net_if_addrs().values() for each in addresses]
    return [
        # The zone of a link-local address means nothing to another machine.
        each.address.partition("%")[0]
        for family in (socket.AF_INET, socket.AF_INET6)
        for each in found
        if each.family == family
    ]
