"""A client that connects by TCP or TLS, sends CONNECT, and is accepted or refused."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from twisted.internet import ssl

from tests.server.conftest import Served
from tests.support.certs import Authority, Issued
from tests.support.reactor_peer import Peer

__all__ = ["accepted", "connect_line", "join", "refused", "welcomed"]


async def join(
    served: Served, authority: Authority | None = None, certificate: Issued | None = None
) -> tuple[Peer, dict[str, Any]]:
    """Open a connection, and return it with its first INFO.

    :param authority: the issuer of the server's certificate; without it, TLS is not used.
    :param certificate: the client's certificate.
    """
    peer = await served.peer()
    info = await peer.info()
    if authority is not None:
        own = None
        if certificate is not None:
            files = certificate.cert_file, certificate.key_file
            own = ssl.PrivateCertificate.loadPEM(b"".join(Path(f).read_bytes() for f in files))
        trusted = ssl.Certificate.loadPEM(Path(authority.cert_file).read_bytes())
        peer.transport.startTLS(ssl.optionsForClientTLS("localhost", trusted, own))
    return peer, info


def connect_line(fields: Mapping[str, Any]) -> bytes:
    """Return a CONNECT line."""
    return b"CONNECT " + json.dumps({"verbose": True, **fields}).encode() + b"\r\n"


async def refused(peer: Peer, fields: Mapping[str, Any]) -> bytes:
    """Send CONNECT, and return the output until the server closes the connection."""
    peer.send(connect_line(fields) + b"PING\r\n")
    return await peer.closed()


async def accepted(peer: Peer, fields: Mapping[str, Any]) -> bytes:
    """Send CONNECT and PING, and return the answers."""
    peer.send(connect_line(fields) + b"PING\r\n")
    return await peer.until(b"PONG\r\n")


async def welcomed(
    served: Served, fields: Mapping[str, Any] | Callable[[str], Mapping[str, Any]]
) -> Peer:
    """Connect an accepted client by TCP; its CONNECT may be a function of the nonce in INFO."""
    peer, info = await join(served)
    sent = fields(info.get("nonce", "")) if callable(fields) else fields
    assert await accepted(peer, {**sent, "verbose": False}) == b"PONG\r\n"
    return peer
