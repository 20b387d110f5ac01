"""OCSP with servers, clients and responders on sockets."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from pubsub.config.options import (
    RANDOM_PORT,
    JetStreamOptions,
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    OcspCacheOptions,
    OcspOptions,
    OcspPeerOptions,
    WebSocketOptions,
)
from tests.server.conftest import Serve, router, serve
from tests.support.certs import Authority
from tests.support.ocsp_responder import OcspResponder
from tests.support.patience import until
from tests.support.status_client import visit

__all__ = ["router", "serve"]


@pytest.fixture
def responder(tmp_path: Path) -> Iterator[OcspResponder]:
    with OcspResponder(Authority(tmp_path)) as one:
        yield one


@pytest_twisted.ensureDeferred
async def test_client_receives_the_response_for_the_certificate(
    serve: Serve, responder: OcspResponder, tmp_path: Path
) -> None:
    ca = responder.authority
    tls = responder.issue("server").options(ca_file=ca.cert_file)
    one = await serve(
        tls=tls, ocsp=OcspOptions("always"), jetstream=JetStreamOptions(store_dir=str(tmp_path))
    )
    found = await deferToThread(visit, one.server.port, ca)
    assert found.answer.startswith(b"PONG")
    [file] = (tmp_path / "ocsp").iterdir()
    assert found.staple == file.read_bytes() != b""


@pytest.mark.parametrize(("status", "answer"), [("good", b"PONG\r\n"), ("revoked", b"")])
@pytest_twisted.ensureDeferred
async def test_revoked_client_is_refused(
    serve: Serve, responder: OcspResponder, tmp_path: Path, status: str, answer: bytes
) -> None:
    ca = responder.authority
    client = responder.issue("client", client=True)
    responder.status = status
    tls = ca.issue("server").options(ca_file=ca.cert_file, verify=True, ocsp_peer=OcspPeerOptions())
    one = await serve(tls=tls, ocsp_cache=OcspCacheOptions(local_store=str(tmp_path / "rc")))
    found = await deferToThread(visit, one.server.port, ca, client)
    assert found.answer[:6] == answer
    assert responder.requests == [("GET", client.certificate.serial_number)]


@pytest_twisted.ensureDeferred
async def test_clients_over_websocket_receive_a_response_too(
    serve: Serve, responder: OcspResponder
) -> None:
    ca = responder.authority
    tls = responder.issue("server").options(ca_file=ca.cert_file)
    websocket = WebSocketOptions(host="127.0.0.1", port=RANDOM_PORT, tls=tls)
    one = await serve(websocket=websocket, ocsp=OcspOptions("always"))
    port = one.server.websockets.port
    assert (await deferToThread(visit, port, ca, websocket=True)).staple != b""


@pytest_twisted.ensureDeferred
async def test_later_revocation_stops_the_server(serve: Serve, responder: OcspResponder) -> None:
    responder.changes = {"ends": 2.0}
    tls = responder.issue("server").options(ca_file=responder.authority.cert_file)
    one = await serve(tls=tls, ocsp=OcspOptions("always"))
    responder.status = "revoked"
    await one.ended()
    assert one.stopped == 1


@pytest.mark.parametrize("revoked", ["leaf", "hub"])
@pytest_twisted.ensureDeferred
async def test_leaf_nodes_and_hubs_check_each_other(
    serve: Serve, responder: OcspResponder, tmp_path: Path, revoked: str
) -> None:
    """Only after the certificate is good again, the connection succeeds."""
    ca = responder.authority
    certificates = {name: responder.issue(name, both=True) for name in ("leaf", "hub")}
    serial = certificates[revoked].certificate.serial_number
    responder.statuses[serial] = "revoked"
    blocks = {
        name: issued.options(ca_file=ca.cert_file, verify=True, ocsp_peer=OcspPeerOptions())
        for name, issued in certificates.items()
    }
    none = OcspCacheOptions("none")
    at = LeafNodeOptions(present=True, host="127.0.0.1", port=RANDOM_PORT, tls=blocks["hub"])
    hub = await serve(leafnodes=at, ocsp_cache=none)
    remote = LeafRemoteOptions((LeafUrl("127.0.0.1", hub.server.leafs.port),), tls=blocks["leaf"])
    remotes = LeafNodeOptions(present=True, remotes=(remote,), reconnect=0.05)
    leaf = await serve(leafnodes=remotes, ocsp_cache=none)

    def checks() -> int:
        return [number for _, number in responder.requests].count(serial)

    await until(lambda: checks() > 1, "a second attempt")
    assert hub.server.leafs.linked() == leaf.server.leafs.linked() == []
    responder.statuses.clear()
    await until(lambda: len(hub.server.leafs.linked()) == 1, "the connection")
