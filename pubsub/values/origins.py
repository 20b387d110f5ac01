"""Origins of web pages, and what the headers of a request show about its sender."""

from __future__ import annotations

from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import urlsplit

__all__ = ["PROXY_HEADERS", "Origin", "is_loopback", "is_page_of_host", "names_this_machine"]

#: Each of these shows that a request has passed a proxy.
PROXY_HEADERS = (
    "forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip",
)  # fmt: skip

_PORTS = {"http": 80, "https": 443}


class Origin(NamedTuple):
    """Scheme, host and port of a page, in lower case and with the default port."""

    scheme: str
    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Origin:
        """Read ``https://example.com`` or ``http://localhost:8080``; a path is ignored.

        :raises ValueError: the text is not an absolute URL, or has neither of these schemes.
        """
        parts = urlsplit(text)
        scheme = parts.scheme.lower()
        if scheme not in _PORTS:
            raise ValueError("allowed origins must be absolute URLs with http or https scheme")
        if not parts.hostname:
            raise ValueError("host is required")
        return cls(scheme, parts.hostname, parts.port or _PORTS[scheme])


def is_loopback(host: str) -> bool:
    """Whether a text is an IP address of the loopback interface."""
    try:
        address = ip_address(host)
    except ValueError:
        return False
    return bool((getattr(address, "ipv4_mapped", None) or address).is_loopback)


def names_this_machine(host: str) -> bool:
    """Whether the value of the header ``Host`` always means this machine. Any name but
    ``localhost`` may belong to another site, which lets it resolve to loopback (DNS rebinding)."""
    try:
        name = Origin.parse(f"http://{host}").host
    except ValueError:
        return False
    # The log has the wildcard addresses in its URLs.
    return name in ("localhost", "0.0.0.0", "::") or is_loopback(name)


def is_page_of_host(origin: str, host: str) -> bool:
    """Whether the headers ``Origin`` and ``Host`` have the same host name, on any port."""
    try:
        return Origin.parse(origin).host == Origin.parse(f"http://{host}").host
    except ValueError:
        # Some libraries build both from their URL, with its scheme or a bare IPv6 address.
        return bool(host) and origin.partition("://")[2] == host
