"""Hosts and ports, and the text ``host:port`` with IPv6 addresses in brackets."""

from __future__ import annotations

import re

__all__ = [
    "host_port",
    "is_address",
    "is_loopback",
    "matches_host",
    "split_advertised",
    "split_host_port",
]

_MAX_PORT = 65535

_HOST_PORT = re.compile(r"(?:\[([^\[\]]*)\]|([^:\[\]]*)):([^:\[\]]*)")
#: matches names, and addresses with an optional zone
_HOST = re.compile(r"[^\s/@?#]+")


def host_port(host: str, port: int) -> str:
    """Format host and port: ``127.0.0.1:4222`` or ``[::1]:4222``."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_host_port(text: str) -> tuple[str, str]:
    """Split ``host:port`` into its parts, without brackets.

    :raises ValueError: the text has another form.
    """
    match = _HOST_PORT.fullmatch(text)
    if match is None:
        raise ValueError(f'could not parse address string "{text}"')
    return match[1] or match[2] or "", match[3]


def is_address(host: str) -> bool:
    """Whether the host is an IP address, not a name."""
    import ipaddress  # imported here, because a plain server does not need it

    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach a host."""
    import ipaddress  # imported here, because a plain server does not need it

    try:
        return host.lower() == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def matches_host(pattern: str, host: str) -> bool:
    """Whether a DNS name in a certificate stands for a host, without regard to case. A ``*``
    matches the whole first label, and nothing else (RFC 6125, 6.4.3)."""
    (first, *parents), (label, *others) = pattern.lower().split("."), host.lower().split(".")
    return bool(label) and first in (label, "*") and parents == others


def split_advertised(text: str, port: int) -> tuple[str, int]:
    """Parse an ``advertise`` option: ``host`` or ``host:port``.

    :param port: replaces a port that is missing, 0 or -1.
    :raises ValueError: the text is neither.
    """
    text = text.strip()
    try:
        host, digits = split_host_port(text if ":" in text.rpartition("]")[2] else f"{text}:{port}")
        number = int(digits)
    except ValueError:
        host, number = "", 0
    if not _HOST.fullmatch(host) or host.isdigit() or not -1 <= number <= _MAX_PORT:
        raise ValueError("write host or host:port")
    return host, number if number > 0 else port
