"""TCP sockets that are bound to an address in nats-server's notation, without Twisted."""

from __future__ import annotations

import errno
import socket

from pubsub.runtime.portable_sockets import allow_restart

__all__ = ["NO_IPV6", "WILDCARDS", "address_of", "bind"]

WILDCARDS = frozenset({"", "0.0.0.0", "::"})
#: errors on a machine without IPv6: not compiled in, or turned off
NO_IPV6 = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.EPROTONOSUPPORT})


def bind(host: str, port: int, *, shared: bool = False) -> socket.socket:
    """Return a socket that occupies the address and refuses connections until it listens.

    :param host: an address, a name or a wildcard, which means IPv6 and IPv4.
    :param shared: allow other processes of this user to listen on the same address. The kernel
        then distributes the connections.
    :raises OSError: the address is in use, or not one of this machine.
    """
    if host not in WILDCARDS:
        return _bound_socket(address_of(host), port, shared)
    try:
        return _bound_socket("::", port, shared)
    except OSError as error:
        if host == "::" or error.errno not in NO_IPV6:
            raise
    return _bound_socket("0.0.0.0", port, shared)


def _bound_socket(address: str, port: int, shared: bool) -> socket.socket:
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        allow_restart(made)
        if address == "::":
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        if shared:
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        made.bind((address, port))
    except BaseException:
        made.close()
        raise
    return made


def address_of(host: str) -> str:
    """Return the address to listen on for a host name; an address is returned unchanged.

    :raises OSError: the name is unknown.
    """
    # as bytes, because Python applies IDNA to a str, whose tables take a millisecond to load
    name = host.encode("ascii") if host.isascii() else host
    found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    addresses = [(family, str(target[0])) for family, _, _, _, target in found]
    four = [address for family, address in addresses if family == socket.AF_INET]
    return four[0] if four else addresses[0][1]
