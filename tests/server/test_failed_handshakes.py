"""After a failed TLS handshake, the peer sees the end of the connection and no reset."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import pytest_twisted

from pubsub.config.options import (
    RANDOM_PORT,
    ClusterOptions,
    GatewayOptions,
    LeafNodeOptions,
)
from tests.server.conftest import Serve, router, serve
from tests.support.certs import Authority

__all__ = ["router", "serve"]

#: the start of a record with a ClientHello
HALF = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(60)
AT = {"host": "127.0.0.1", "port": RANDOM_PORT}


@pytest.mark.parametrize("data", [b"CONNECT {}\r\nPING\r\n", b"", HALF], ids=["plain", "", "half"])
@pytest_twisted.ensureDeferred
async def test_failed_handshake_ends_without_a_reset(
    serve: Serve, tmp_path: Path, data: bytes
) -> None:
    ca = Authority(tmp_path)
    tls = replace(ca.issue("server").options(ca_file=ca.cert_file, verify=True), timeout=0.2)
    one = await serve(
        tls=tls,
        cluster=ClusterOptions(name="A", tls=tls, **AT),
        gateway=GatewayOptions(name="A", tls=tls, **AT),
        leafnodes=LeafNodeOptions(present=True, tls=tls, **AT),
    )
    server = one.server
    ports = (server.port, server.cluster.port, server.gateways.port, server.leafs.port)
    peers = [await one.peer(port) for port in ports]
    for peer in peers:
        peer.send(data)
    for peer in peers:
        await peer.closed()
    assert [peer.reset for peer in peers] == [False] * 4
