"""Checks of certificates between the TLS handshake and the protocol."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from pubsub.config.options import OcspPeerOptions, TlsOptions
from pubsub.transport import checked_handshake
from pubsub.transport.tls import ClientTls, ServerTls
from tests.support.certs import Authority, Issued
from tests.support.tls_peer import Closing, Conversation, Recorder, client_context


@pytest.fixture(scope="module")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def client(ca: Authority) -> Issued:
    return ca.issue("client", client=True)


class Check:
    """A check that the test completes."""

    def __init__(self) -> None:
        self.chains: list[Sequence[x509.Certificate]] = []
        self.cancelled = 0
        self.result: Deferred[str] = Deferred(self._cancel)

    def _cancel(self, deferred: Deferred[str]) -> None:
        self.cancelled += 1

    def __call__(self, chain: Sequence[x509.Certificate]) -> Deferred[str]:
        self.chains.append(chain)
        return self.result


@pytest.fixture
def check() -> Check:
    return Check()


@pytest.fixture
def conversation(ca: Authority, client: Issued, check: Check) -> Conversation:
    return converse(ca, client, check)


def converse(ca: Authority, client: Issued, check: Check, **more: Any) -> Conversation:
    options = ca.issue("server").options(
        ca_file=ca.cert_file, verify=True, ocsp_peer=OcspPeerOptions()
    )
    clock = Clock()
    tls = ServerTls(options, clock)
    tls.check_peer = check
    context = client_context(ca.cert_file, certificate=(client.cert_file, client.key_file), **more)
    return Conversation(tls, clock, context).handshake()


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_protocol_begins_after_the_check(ca, client, check, version: str) -> None:
    conversation = converse(ca, client, check, version=version)
    conversation.send(b"CONNECT")
    assert check.chains == [[client.certificate, ca.certificate]]
    assert (conversation.server.handshakes, conversation.server.received) == (0, b"")
    check.result.callback("")
    assert (conversation.server.handshakes, conversation.server.received) == (1, b"CONNECT")
    conversation.send(b" {}")
    assert conversation.server.received == b"CONNECT {}"
    conversation.transport.loseConnection()
    assert conversation.server.lost == "EOF"


def test_refused_client_is_closed_with_the_reason(conversation, check) -> None:
    conversation.send(b"CONNECT")
    check.result.callback("client not OCSP valid")
    assert conversation.transport.disconnected
    assert conversation.server.lost == "client not OCSP valid"
    assert (conversation.server.handshakes, conversation.server.received) == (0, b"")


def test_failed_check_refuses_the_client(conversation, check, logged_failures) -> None:
    check.result.errback(ValueError("a mistake"))
    assert conversation.server.lost == "the certificate could not be checked"
    assert len(logged_failures.flush(ValueError)) == 1


def test_lost_connection_cancels_the_check(conversation, check) -> None:
    conversation.transport.loseConnection()
    assert check.cancelled == 1
    assert conversation.server.lost == "EOF"


def test_server_stops_reading_from_a_client_that_sends_much(
    conversation, check, monkeypatch
) -> None:
    monkeypatch.setattr(checked_handshake, "_MOST_EARLY", 10)
    conversation.send(b"x" * 10)
    assert conversation.transport.producerState == "producing"
    conversation.send(b"y")
    assert conversation.transport.producerState == "paused"
    check.result.callback("")
    assert conversation.transport.producerState == "producing"
    assert conversation.server.received == b"xxxxxxxxxxy"


def test_resumed_sessions_are_not_possible(ca, client, check) -> None:
    """OpenSSL has no verified chain for them."""
    first = converse(ca, client, check, version="1.3")
    check.result.callback("")
    first.server.transport.write(b"INFO")
    first.receive()
    # some versions of OpenSSL still send a ticket, which refers to no session
    second = Conversation(first.tls, first.clock, first.context)
    second.client.session = first.client.session
    assert not second.handshake().client.session_reused
    assert check.chains == [[client.certificate, ca.certificate]] * 2


def test_servers_are_checked_too(ca: Authority, check: Check) -> None:
    """A leaf node checks the certificate of its hub."""
    server = ca.issue("server")
    hub, leaf = Recorder(), Recorder()
    ends = Closing(), Closing()
    for transport, protocol in zip(ends, (hub, leaf), strict=True):
        transport.protocol = protocol
        protocol.makeConnection(transport)
    ClientTls(TlsOptions(ca_file=ca.cert_file, ocsp_peer=OcspPeerOptions()), "localhost").start_tls(
        ends[1], leaf, check
    )
    ServerTls(server.options(), clock := Clock()).start_tls(ends[0], hub)
    for _ in range(5):
        for one, other in (ends, ends[::-1]):
            clock.advance(0)
            data = one.value()
            one.clear()
            if data:
                other.protocol.dataReceived(data)
    assert (hub.handshakes, leaf.handshakes) == (1, 0)
    assert check.chains == [[server.certificate, ca.certificate]]
    check.result.callback("server not OCSP valid")
    assert leaf.lost == "server not OCSP valid"


@pytest.mark.parametrize("has_root", [True, False])
def test_chain_ends_with_the_topmost_authority_of_ca_file(ca, check, tmp_path, has_root) -> None:
    """With the root there, OCSP also checks an intermediate that is itself trusted."""
    between = Authority(tmp_path, "between", issuer=ca)
    own, trusted = between.issue("own", client=True), [between, ca][: 1 + has_root]
    file = tmp_path / "trusted.pem"
    file.write_text("".join(Path(each.cert_file).read_text() for each in trusted))
    options = ca.issue("s").options(ca_file=str(file), verify=True, ocsp_peer=OcspPeerOptions())
    tls = ServerTls(options, clock := Clock())
    tls.check_peer = check
    context = client_context(ca.cert_file, certificate=(own.cert_file, own.key_file))
    conversation = Conversation(tls, clock, context).handshake()
    check.result.callback("")
    chain = [each.certificate for each in (own, *trusted)]
    assert check.chains == [chain]
    details = conversation.server.details
    assert [*map(x509.load_der_x509_certificate, details.verified_chain)] == chain
    assert tls.chain_refusal(details) == ""
