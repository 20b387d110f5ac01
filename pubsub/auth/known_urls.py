"""Accepts other servers by the names in their certificates: with
``verify_cert_and_check_known_urls`` the host of a configured URL, with ``verify_and_map`` the
configured user.

This is for connections between servers; :mod:`pubsub.auth.tlsmap` does so for clients. The rules
are nats-server's ``dnsAltNameMatches``, which are those of RFC 6125, 6.4.1 and 6.4.3: names are
compared label by label without regard to case, and a ``*`` matches the whole first label.
"""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlsplit

from pubsub.auth.certnames import read_names
from pubsub.values.addresses import matches_host

__all__ = ["is_known_server", "matches_known_urls"]


def matches_known_urls(dns_name: str, urls: Iterable[str]) -> bool:
    """Whether the DNS name of a certificate matches the host of one of the URLs.

    :param urls: ``nats-route://host:port`` or ``host:port``; invalid ones match nothing.
    """
    return any(matches_host(dns_name, _host(url)) for url in urls)


def is_known_server(certificate: bytes, urls: Iterable[str], user: str = "") -> bool:
    """Whether a server with this certificate is accepted.

    :param certificate: DER.
    :param urls: the configured URLs; empty if they are not checked.
    :param user: another valid name in certificates; ``""`` without ``verify_and_map``.
    :raises pubsub.errors.AuthenticationFailed: the certificate cannot be read.
    """
    names = read_names(certificate)
    known = tuple(urls)
    if any(matches_known_urls(name, known) for name in names.dns_names):
        return True
    return bool(user) and user in (*names.alternative(), *names.written())


def _host(url: str) -> str:
    try:
        return (urlsplit(url if "//" in url else f"//{url}").hostname or "").lower()
    except ValueError:
        return ""
