"""Certificates that fail verification: the text in the log, and the alert that the peer
receives."""

from __future__ import annotations

import re
import ssl
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from OpenSSL import SSL
from twisted.internet.task import Clock

from pubsub.config.options import TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.transport import verification
from pubsub.transport.tls import ClientTls, ServerTls
from pubsub.transport.tls_details import describe_certificate
from pubsub.transport.verification import CertificateRefused
from tests.support.certs import Authority, Issued
from tests.support.tls_peer import Conversation, client_context

UNKNOWN = "certificate signed by unknown authority"
LATE = "certificate has expired or is not yet valid"
USAGE = "certificate specifies an incompatible key usage"


@pytest.fixture(scope="module")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def refused(ca: Authority, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Issued]:
    """Certificates of clients that must be refused."""
    twin = Authority(tmp_path_factory.mktemp("twin"))
    other = Authority(tmp_path_factory.mktemp("other"), "other")
    return {
        "an authority of the same name": twin.issue("c", client=True),
        "another authority": other.issue("c", client=True),
        "expired": ca.expired("c", client=True),
        "for servers": ca.issue("s"),
    }


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize(
    ("which", "reason", "alert"),
    [
        ("an authority of the same name", UNKNOWN, "unknown ca"),
        ("another authority", UNKNOWN, "unknown ca"),
        ("expired", LATE, "certificate expired"),
        ("for servers", USAGE, "bad certificate"),
    ],
)
def test_client_gets_the_alert_of_nats_server(
    ca: Authority, refused: dict[str, Issued], version: str, which: str, reason: str, alert: str
) -> None:
    shown = refused[which]
    options = ca.issue("server").options(ca_file=ca.cert_file, verify=True)
    context = client_context(
        ca.cert_file, certificate=(shown.cert_file, shown.key_file), version=version
    )
    clock = Clock()
    conversation = Conversation(ServerTls(options, clock), clock, context).handshake()
    conversation.receive()
    assert alert in re.sub("[_ ]+", " ", str(conversation.error)).lower()
    assert str(conversation.server.lost).startswith(
        f"tls: failed to verify certificate: x509: {reason} (CN="
    )


def test_server_gets_the_alert_of_go_clients(tmp_path: Path, ca: Authority) -> None:
    """The alert is the same for all errors of the certificate."""
    (tmp_path / "other").mkdir()
    issued = Authority(tmp_path / "other", "other").issue("server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(issued.cert_file, issued.key_file)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = context.wrap_bio(to_server, to_client, server_side=True)
    client = ClientTls(TlsOptions(ca_file=ca.cert_file), "localhost").clientConnectionForTLS(None)
    client.set_connect_state()
    errors: list[Exception] = []
    for _ in range(4):
        for step, nothing_yet in (
            (client.do_handshake, SSL.WantReadError),
            (server.do_handshake, ssl.SSLWantReadError),
        ):
            try:
                step()
            except nothing_yet:
                pass
            except (SSL.Error, ssl.SSLError) as error:
                errors.append(error)
            while data := _read(client):
                to_server.write(data)
            if to_client.pending:
                client.bio_write(to_client.read())
    assert isinstance(errors[0], CertificateRefused)
    assert UNKNOWN in str(errors[0])
    assert "bad certificate" in str(errors[1]).lower().replace("_", " ")


def _read(connection: SSL.Connection) -> bytes:
    try:
        return connection.bio_read(65536)
    except SSL.WantReadError:
        return b""


def test_rare_errors_have_the_text_of_openssl() -> None:
    assert verification._words(94) == "Certificate public key has explicit ECC parameters"


def test_client_without_a_certificate_is_accepted_where_it_is_optional(ca: Authority) -> None:
    options = replace(ca.issue("server").options(ca_file=ca.cert_file), verify_optional=True)
    clock = Clock()
    conversation = Conversation(ServerTls(options, clock), clock, client_context(ca.cert_file))
    assert conversation.handshake().server.handshakes == 1


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_verified_chain_has_the_authority_and_nothing_else_that_was_sent(
    ca: Authority, tmp_path: Path, version: str
) -> None:
    """Also for a client that offers to resume its session."""
    between, other = Authority(tmp_path, "between", issuer=ca), Authority(tmp_path, "other")
    trusted = tmp_path / "trusted.pem"
    trusted.write_text(Path(ca.cert_file).read_text() + Path(other.cert_file).read_text())
    own = between.issue("device", client=True, chain=[between.certificate, other.certificate])
    files = own.cert_file, own.key_file
    context = client_context(ca.cert_file, certificate=files, version=version)
    clock, session = Clock(), None
    tls = ServerTls(ca.issue("server").options(verify=True, ca_file=str(trusted)), clock)
    for _ in range(2):
        conversation = Conversation(tls, clock, context, session=session).handshake()
        conversation.receive()
        chain = map(x509.load_der_x509_certificate, conversation.server.details.verified_chain)
        assert [*chain] == [own.certificate, between.certificate, ca.certificate]
        session = conversation.client.session


def test_chain_refusal_checks_connected_clients(
    ca: Authority, refused: dict[str, Issued], tmp_path: Path
) -> None:
    """With the same texts as for new clients."""
    between = Authority(tmp_path, "between", issuer=ca)
    behind = between.issue("behind", client=True).certificate
    certificates = {
        "": (ca.issue("known", client=True).certificate,),
        UNKNOWN: (refused["another authority"].certificate,),
    }
    tls = ServerTls(ca.issue("server").options(verify=True, ca_file=ca.cert_file))
    for reason, shown in certificates.items():
        prefix = f"tls: failed to verify certificate: x509: {reason} (CN=" if reason else ""
        assert tls.chain_refusal(details(*shown)).startswith(prefix)
        assert bool(tls.chain_refusal(details(*shown))) is bool(reason)
    assert tls.chain_refusal(details(behind, between.certificate)) == ""
    assert UNKNOWN in tls.chain_refusal(details(behind))
    assert tls.chain_refusal(details()) == "tls: client didn't provide a certificate"


def test_dates_count_only_at_the_handshake(ca: Authority, tmp_path: Path) -> None:
    tls = ServerTls(ca.issue("server").options(verify=True, ca_file=ca.cert_file), clock := Clock())
    late, stranger = ca.expired(client=True), Authority(tmp_path, "other").expired(client=True)
    assert tls.chain_refusal(details(late.certificate)) == ""
    assert UNKNOWN in tls.chain_refusal(details(stranger.certificate))
    context = client_context(ca.cert_file, certificate=(late.cert_file, late.key_file))
    assert LATE in str(Conversation(tls, clock, context).handshake().server.lost)


def test_chain_refusal_ignores_certificates_without_verify(
    ca: Authority, refused: dict[str, Issued]
) -> None:
    other_certificate = refused["another authority"].certificate
    issued = ca.issue("server")
    assert ServerTls(issued.options()).chain_refusal(details(other_certificate)) == ""
    optional = ServerTls(replace(issued.options(ca_file=ca.cert_file), verify_optional=True))
    assert optional.chain_refusal(details()) == ""
    assert UNKNOWN in optional.chain_refusal(details(other_certificate))


def details(*certificates: x509.Certificate) -> TlsDetails:
    """Return the details of a peer with these certificates."""
    return TlsDetails("1.3", "", tuple(map(describe_certificate, certificates)))
