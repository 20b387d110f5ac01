"""A check of a certificate that raises an exception refuses the peer, and the log says so."""

from dataclasses import replace

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet import reactor, ssl
from twisted.internet.task import Clock
from twisted.logger import formatEvent, globalLogPublisher
from twisted.web.resource import Resource
from twisted.web.server import Site

from pubsub.config.options import (
    RANDOM_PORT,
    CertificatePair,
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    OcspCacheOptions,
    OcspPeerOptions,
    TlsOptions,
)
from pubsub.transport.http_agent import HttpsPolicy, create_agent, failure_cause
from pubsub.transport.http_body import read_body
from pubsub.transport.tls import ServerTls
from tests.interop.certificate_table import URN, Row, issue
from tests.support.certs import Authority
from tests.support.ocsp_responder import OcspResponder
from tests.support.patience import until
from tests.support.tls_peer import Conversation, client_context

VERIFICATION = "pubsub.transport.verification"
PINS = "pubsub.connection.handshake_settings.TlsDetails.is_pinned"
RECHECK = f"{VERIFICATION}.Authorities.refusal"


def broken(*arguments, **keywords):
    raise ZeroDivisionError("broken check")


@pytest.fixture
def log(logged_failures):
    events = []
    globalLogPublisher.addObserver(events.append)
    yield lambda: "\n".join(f"{formatEvent(each)} {each.get('log_failure')!r}" for each in events)
    globalLogPublisher.removeObserver(events.append)
    logged_failures.flush(ZeroDivisionError)


@pytest.fixture
def start_pair(serve, tmp_path):
    """Starts a hub and a leaf node, which verify, pin and ask OCSP about each other."""

    async def start(**leaf_tls):
        own = responder.issue("own", both=True)
        tls = own.options(
            ca_file=responder.authority.cert_file,
            verify=True,
            pinned_certs=frozenset([own.spki_sha256]),
            ocsp_peer=OcspPeerOptions(),
        )
        listener = LeafNodeOptions(present=True, host="127.0.0.1", port=RANDOM_PORT, tls=tls)
        hub = await serve(leafnodes=listener, ocsp_cache=OcspCacheOptions("none"))
        url = LeafUrl("127.0.0.1", hub.server.leafs.port)
        remote = LeafRemoteOptions((url,), tls=replace(tls, **leaf_tls))
        remotes = LeafNodeOptions(present=True, remotes=(remote,), reconnect=0.05)
        return hub, await serve(leafnodes=remotes, ocsp_cache=OcspCacheOptions("none"))

    with OcspResponder(Authority(tmp_path)) as responder:
        yield start


@pytest.mark.parametrize(
    "check",
    [
        f"{VERIFICATION}.covers",
        "pubsub.transport.tls_details.describe_certificate",
        "pubsub.transport.checked_handshake.verified_chain",
        "pubsub.ocsp.peers.PeerChecks.check",
        "pubsub.ocsp.peers.read_response",
        PINS,
        RECHECK,
    ],
)
@ensureDeferred
async def test_handshake_fails_while_a_check_raises(start_pair, log, check):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(check, broken)
        pair = await start_pair()
        await until(lambda: log().count("broken check") > 2, "several attempts")
        assert [each.server.leafs.linked() for each in pair] == [[], []]
    await until(lambda: all(each.server.leafs.linked() for each in pair), "the connection")


@pytest.mark.parametrize("side", [0, 1])
@pytest.mark.parametrize("check", [PINS, RECHECK])
@ensureDeferred
async def test_reload_closes_what_it_cannot_check(start_pair, log, monkeypatch, check, side):
    served = (await start_pair())[side]
    await until(served.server.leafs.linked, "the connection")
    served.reload()
    assert served.server.leafs.linked()
    monkeypatch.setattr(check, broken)
    served.reload()
    assert not served.server.leafs.linked()
    assert "could not be checked: ZeroDivisionError" in log()


@ensureDeferred
async def test_hub_refuses_a_chain_that_it_cannot_check(start_pair, log, monkeypatch):
    monkeypatch.setattr(f"{VERIFICATION}._check_chain", broken)
    hub, _ = await start_pair(ocsp_peer=None)
    await until(lambda: "remote error: tls: bad certificate" in log(), "the leaf node's reason")
    assert "could not be checked: ZeroDivisionError" in log()
    assert not hub.server.leafs.linked()


def test_handshake_fails_if_no_certificate_can_be_chosen(tmp_path, monkeypatch):
    ca, clock = Authority(tmp_path), Clock()
    own = ca.issue("own")
    tls = ServerTls(TlsOptions(certs=(CertificatePair(own.cert_file, own.key_file),) * 2), clock)
    assert Conversation(tls, clock, client_context(ca.cert_file)).handshake().server.handshakes
    monkeypatch.setattr("pubsub.transport.tls.covers", broken)
    server = Conversation(tls, clock, client_context(ca.cert_file)).handshake().server
    assert (server.handshakes, bool(server.lost)) == (0, True)


async def fetch(key_file, cert_file, policy=None):
    """Return the page of an HTTPS server with this certificate, or the error."""
    page = Resource()
    page.isLeaf, page.render = True, lambda request: b"page"
    tls = ssl.DefaultOpenSSLContextFactory(key_file, cert_file)
    port = reactor.listenSSL(0, Site(page, timeout=None), tls, interface="127.0.0.1")
    url = b"https://127.0.0.1:%d/" % port.getHost().port
    response = create_agent(reactor, policy=policy).request(b"GET", url)
    found = await response.addCallback(read_body, 100).addCallbacks(bytes.decode, failure_cause)
    await port.stopListening()
    return found


@pytest.mark.parametrize("insecure", [False, True])
@ensureDeferred
async def test_https_refuses_a_pin_that_it_cannot_check(tmp_path, monkeypatch, insecure):
    ca = Authority(tmp_path)
    own = ca.issue("own")
    pinned = frozenset([own.spki_sha256])
    policy = HttpsPolicy(TlsOptions(ca_file=ca.cert_file, pinned_certs=pinned, insecure=insecure))
    assert await fetch(own.key_file, own.cert_file, policy) == "page"
    monkeypatch.setattr(f"{VERIFICATION}.describe_certificate", broken)
    assert "broken check" in await fetch(own.key_file, own.cert_file, policy)


@pytest.mark.parametrize(("address", "result"), [("127.0.0.1", "page"), ("127.0.0.2", "not for")])
@ensureDeferred
async def test_https_without_a_tls_block_checks_the_host(tmp_path, monkeypatch, address, result):
    own, trusted = issue(Row(names=f"IP:{address} {URN}", issuer="root", sent=""), 0)
    (pem := tmp_path / "own.pem").write_bytes(own)
    (tmp_path / "system.pem").write_bytes(trusted)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    assert result in await fetch(str(pem), str(pem))
