"""Checks whether the current options would still accept a peer's TLS handshake after a reload.

A handshake applies ``pinned_certs``, ``min_version``, ``verify`` and ``ca_file`` once. The
connection stores the result, and :func:`tls_refusal` checks it against the current options, for
clients, routes, gateways, leaf nodes and ``https_port`` alike. Cipher suites and curves are not
checked: the peer may support others than the ones it used. Nor are the dates of certificates,
which count at the handshake.
"""

from __future__ import annotations

from collections.abc import Callable

from pubsub.config.options import TlsOptions
from pubsub.connection.handshake_settings import TlsDetails

__all__ = ["ChainRefusal", "no_chain_refusal", "tls_refusal"]

#: A function ``(details, remote)`` that returns why the configured authorities do not verify a
#: peer's certificate, ``""`` if they do. ``remote`` are the options for connecting to that server,
#: ``None`` if the peer connected to this one.
ChainRefusal = Callable[[TlsDetails, TlsOptions | None], str]


def no_chain_refusal(details: TlsDetails, remote: TlsOptions | None) -> str:
    """A :data:`ChainRefusal` for servers without TLS."""
    return ""


def tls_refusal(
    details: TlsDetails,
    options: TlsOptions | None,
    chain_refusal: ChainRefusal,
    *,
    dialled: bool = False,
    pinned: frozenset[str] = frozenset(),
) -> str:
    """Return why the handshake would fail now, ``""`` if it would succeed.

    :param details: the result of the handshake; empty for a connection in plain text.
    :param options: the ``tls`` block for such a connection, ``None`` if it needs no TLS.
    :param dialled: whether this server opened the connection.
    :param pinned: additional ``pinned_certs`` from another block.
    """
    if options is None:
        return ""
    if not details.version:
        return "TLS is required"
    try:
        if not (details.is_pinned(options.pinned_certs) and details.is_pinned(pinned)):
            return "certificate not pinned"
        if details.version < options.min_version:
            return f"tls: version {details.version} is older than min_version"
        return chain_refusal(details, options if dialled else None)
    except Exception as error:  # noqa: BLE001  otherwise a reload would keep the connection
        return f"tls: the certificate could not be checked: {error!r}"
