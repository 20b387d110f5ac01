"""The IP addresses of this machine, for the ports file and the URLs that a cluster advertises."""

from __future__ import annotations

import socket

from twisted.logger import Logger

__all__ = ["local_addresses"]

_log = Logger()


def local_addresses() -> list[str]:
    """Return every IP address of every interface, IPv4 first, including loopback addresses."""
    import psutil

    try:
        found = [each for addresses in psutil.net_if_addrs().values() for each in addresses]
    except OSError as error:
        _log.error(
            "Cannot list the addresses of this machine, so none is advertised: {error}. Allow "
            "AF_NETLINK, or set client_advertise and advertise",
            error=error,
        )
        return ["127.0.0.1"]
    return [
        # The zone of a link-local address means nothing to another machine.
        each.address.partition("%")[0]
        for family in (socket.AF_INET, socket.AF_INET6)
        for each in found
        if each.family == family
    ]
