"""TLS without sockets: Python's TLS client and this package's server side exchange bytes."""

from __future__ import annotations

import contextlib
import datetime as dt
import ssl
from pathlib import Path

import pytest
from OpenSSL import SSL
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IOpenSSLServerConnectionCreator,
)
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from zope.interface.verify import verifyObject

from pubsub.config.options import CertificatePair, TlsOptions
from pubsub.errors import InvalidOption
from pubsub.transport import ciphers
from pubsub.transport.tls import ClientTls, ServerTls
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import make_response
from tests.support.tls_peer import Closing, Conversation, Recorder, client_context


@pytest.fixture(scope="module")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def server(ca: Authority) -> Issued:
    return ca.issue("server")


@pytest.fixture(scope="module")
def client(ca: Authority) -> Issued:
    return ca.issue("client", client=True)


class TlsSession:
    """Creates conversations that share a clock."""

    def __init__(self, ca: Authority) -> None:
        self.ca = ca
        self.clock = Clock()

    def server_tls(self, options: TlsOptions) -> ServerTls:
        return ServerTls(options, self.clock)

    def __call__(
        self,
        tls: ServerTls | TlsOptions,
        *,
        certificate: Issued | None = None,
        version: str = "",
        host: str = "localhost",
        step: int = 0,
        ciphers: str = "",
        curve: str = "",
    ) -> Conversation:
        shown = (certificate.cert_file, certificate.key_file) if certificate else None
        context = client_context(self.ca.cert_file, certificate=shown, version=version)
        if ciphers:
            context.set_ciphers(ciphers)
        if curve:
            context.set_ecdh_curve(curve)
        tls = tls if isinstance(tls, ServerTls) else self.server_tls(tls)
        return Conversation(tls, self.clock, context, host, step=step).handshake()


@pytest.fixture
def start_session(ca: Authority) -> TlsSession:
    return TlsSession(ca)


def test_contexts_provide_the_interfaces_of_twisted(server, ca) -> None:
    assert verifyObject(IOpenSSLServerConnectionCreator, ServerTls(server.options()))
    creator = ClientTls(TlsOptions(ca_file=ca.cert_file), "localhost")
    assert verifyObject(IOpenSSLClientConnectionCreator, creator)


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("step", [0, 1], ids=["whole", "bytes"])
def test_plaintext_passes_in_both_directions(start_session, server, version, step) -> None:
    conversation = start_session(server.options(), version=version, step=step)
    assert conversation.server.handshakes == 1
    conversation.send(b"PING\r\n")
    assert conversation.server.received == b"PING\r\n"
    conversation.server.transport.write(b"PONG\r\n")
    assert conversation.receive() == b"PONG\r\n"


def test_large_message_passes_in_both_directions(start_session, server) -> None:
    conversation = start_session(server.options())
    conversation.send(b"x" * 100_000)
    assert conversation.server.received == b"x" * 100_000
    conversation.server.transport.write(b"y" * 50_000)
    received = b""
    while piece := conversation.receive():
        received += piece
    assert received == b"y" * 50_000


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_tls_details_have_the_names_of_go(start_session, server, version) -> None:
    details = start_session(
        server.options(), version=version, ciphers="ECDHE+AESGCM"
    ).server.details
    assert details.version == version
    assert details.cipher_suite.startswith("TLS_")
    assert ("_WITH_" in details.cipher_suite) == (version == "1.2")
    assert details.peer_certificates == ()


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_verify_accepts_a_certificate_of_the_authority(
    start_session, server, client, ca, version
) -> None:
    options = server.options(ca_file=ca.cert_file, verify=True)
    details = start_session(options, certificate=client, version=version).server.details
    # Python also sends the authority's certificate
    shown = details.peer_certificates[0]
    assert shown.subject == "CN=client"
    assert shown.der == client.der
    assert shown.spki_sha256 == client.spki_sha256


def test_certificate_chain_of_the_client_is_listed_in_order(start_session, server, ca) -> None:
    middle = Authority(ca.directory, "middle", issuer=ca)
    client = middle.issue("via-middle", client=True, chain=[middle.certificate])
    options = server.options(ca_file=ca.cert_file, verify=True)
    details = start_session(options, certificate=client).server.details
    subjects = [certificate.subject for certificate in details.peer_certificates]
    assert subjects[:2] == ["CN=via-middle", "CN=middle authority"]


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_verify_refuses_a_client_without_a_certificate(start_session, server, ca, version) -> None:
    conversation = start_session(server.options(ca_file=ca.cert_file, verify=True), version=version)
    assert conversation.server.handshakes == 0
    assert conversation.server.lost == "tls: client didn't provide a certificate"
    conversation.receive()
    assert conversation.error is not None


@pytest.mark.parametrize("version", ["1.2", "1.3"])
def test_verify_refuses_a_certificate_of_another_authority(
    start_session, server, ca, tmp_path, version
) -> None:
    other_certificate = Authority(tmp_path, "other").issue("stranger", client=True)
    options = server.options(ca_file=ca.cert_file, verify=True)
    conversation = start_session(options, certificate=other_certificate, version=version)
    assert conversation.server.handshakes == 0
    assert conversation.server.lost is not None
    assert conversation.server.lost.startswith(
        "tls: failed to verify certificate: x509: certificate signed by unknown authority"
        " (CN=stranger SHA-256: "
    )
    conversation.receive()
    assert "unknown ca" in str(conversation.error).lower()


def test_optional_certificate_is_verified_if_sent(start_session, server, client, ca) -> None:
    options = server.options(ca_file=ca.cert_file, verify_optional=True)
    assert start_session(options).server.handshakes == 1
    shown = start_session(options, certificate=client)
    assert shown.server.handshakes == 1
    assert shown.server.details.peer_certificates[0].subject == "CN=client"
    refused = start_session(options, certificate=ca.expired("late-guest", client=True))
    assert refused.server.handshakes == 0


def test_authority_that_only_openssl_refuses_is_named(server, ca, tmp_path) -> None:
    path = tmp_path / "cr.pem"
    path.write_bytes(Path(ca.cert_file).read_bytes().replace(b"\n", b"\r"))
    with pytest.raises(InvalidOption, match=r"cannot use ca_file .*cr\.pem"):
        ServerTls(server.options(ca_file=str(path), verify=True), Clock())


def test_without_a_server_certificate_every_handshake_fails(start_session) -> None:
    tls = ServerTls(TlsOptions(), start_session.clock, required=False)
    assert tls.warnings == ["tls: there is no certificate: clients can only connect without TLS"]
    assert tls.not_after == 0.0
    assert start_session(tls).server.handshakes == 0
    with pytest.raises(InvalidOption, match="a listener needs 'cert_file'"):
        ServerTls(TlsOptions(), start_session.clock)


def test_verify_refuses_an_expired_certificate(start_session, server, ca) -> None:
    options = server.options(ca_file=ca.cert_file, verify=True)
    conversation = start_session(options, certificate=ca.expired("late-client", client=True))
    assert conversation.server.handshakes == 0
    assert "certificate has expired or is not yet valid" in str(conversation.server.lost)


def test_verify_refuses_a_server_certificate_from_a_client(start_session, server, ca) -> None:
    options = server.options(ca_file=ca.cert_file, verify=True)
    conversation = start_session(options, certificate=server)
    assert conversation.server.handshakes == 0
    assert "certificate specifies an incompatible key usage" in str(conversation.server.lost)


def test_without_verify_no_certificate_is_requested(start_session, server, client, ca) -> None:
    conversation = start_session(server.options(ca_file=ca.cert_file), certificate=client)
    assert conversation.server.handshakes == 1
    assert conversation.server.details.peer_certificates == ()


def test_verify_without_ca_file_uses_the_authorities_of_the_system(
    start_session, server, client
) -> None:
    conversation = start_session(server.options(verify=True), certificate=client)
    assert conversation.server.handshakes == 0
    assert "unknown authority" in str(conversation.server.lost)


def test_handshake_fails_if_the_client_distrusts_the_server(start_session, ca) -> None:
    conversation = start_session(ca.wrong_host().options())
    assert conversation.error is not None
    assert conversation.server.handshakes == 0
    assert str(conversation.server.lost).startswith("remote error: tls: ")


def test_bytes_that_are_not_tls_fail_the_handshake(server) -> None:
    clock = Clock()
    tls = ServerTls(server.options(), clock)
    recorder, transport = Recorder(), Closing()
    recorder.makeConnection(transport)
    transport.protocol = recorder
    tls.start_tls(transport, recorder, b"\x16\x03\x01\x00\x05hello")
    clock.advance(0)
    assert recorder.lost
    assert recorder.handshakes == 0


def test_disconnect_during_the_handshake_is_eof(start_session, server) -> None:
    conversation = Conversation(
        start_session.server_tls(server.options()),
        start_session.clock,
        client_context(start_session.ca.cert_file),
    )
    conversation.tls.start_tls(conversation.transport, conversation.server, b"\x16\x03\x01")
    conversation.transport.disconnected = True
    conversation.transport.protocol.connectionLost(Failure(ConnectionDone()))
    assert conversation.server.lost == "EOF"


def test_min_version_refuses_older_clients(start_session, server) -> None:
    conversation = start_session(server.options(min_version="1.3"), version="1.2")
    assert conversation.server.handshakes == 0
    assert conversation.server.lost == "tls: client offered only unsupported versions"
    assert start_session(server.options(min_version="1.2"), version="1.2").server.handshakes == 1


def test_cipher_suites_apply_to_tls_1_2(start_session, server) -> None:
    suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
    options = server.options(cipher_suites=(suite,))
    assert start_session(options, version="1.2").server.details.cipher_suite == suite
    conversation = start_session(options, version="1.2", ciphers="ECDHE+AESGCM")
    assert conversation.server.handshakes == 0
    assert "no cipher suite supported by both" in str(conversation.server.lost)


def test_cipher_suites_apply_to_tls_1_3(start_session, server) -> None:
    options = server.options(cipher_suites=("TLS_CHACHA20_POLY1305_SHA256",))
    assert start_session(options).server.details.cipher_suite == "TLS_CHACHA20_POLY1305_SHA256"


def test_allowed_insecure_suites_work_and_are_warned_of(start_session, ca) -> None:
    classic = ca.issue("insecure", kind="rsa")
    suite = "TLS_RSA_WITH_AES_128_CBC_SHA"
    tls = start_session.server_tls(classic.options(cipher_suites=(suite,)))
    assert tls.warnings == [f"tls: insecure cipher suites are enabled: {suite}"]
    conversation = start_session(tls, version="1.2", ciphers="AES128-SHA:@SECLEVEL=0")
    assert conversation.server.details.cipher_suite == suite


def test_tls_1_3_prefers_the_suite_of_go(start_session, server) -> None:
    assert start_session(server.options()).server.details.cipher_suite == "TLS_AES_128_GCM_SHA256"


def test_with_only_tls_1_3_suites_tls_1_2_is_refused(start_session, server) -> None:
    options = server.options(cipher_suites=("TLS_AES_128_GCM_SHA256",))
    assert start_session(options, version="1.2").server.handshakes == 0
    assert start_session(options, version="1.3").server.handshakes == 1


def test_curve_preferences_are_applied(start_session, server) -> None:
    options = server.options(curve_preferences=("CurveP384",))
    assert start_session(options, curve="secp384r1").server.handshakes == 1
    assert start_session(options, curve="prime256v1").server.handshakes == 0


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ({"cipher_suites": ("TLS_NONE",)}, "tls: unrecognized cipher TLS_NONE"),
        ({"curve_preferences": ("P256",)}, "tls: unrecognized curve preference P256"),
        ({"min_version": "1.1"}, "tls: unsupported min_version '1.1'"),
    ],
)
def test_invalid_settings_are_refused(server, setting, message) -> None:
    with pytest.raises(InvalidOption) as caught:
        ServerTls(server.options(**setting))
    assert str(caught.value) == message


def test_curve_missing_in_openssl_is_refused(server, monkeypatch) -> None:
    monkeypatch.setitem(ciphers.CURVES, "CurveP256", "no-such-group")
    with pytest.raises(InvalidOption, match=r"tls: curve_preferences: OpenSSL .* no-such-group"):
        ServerTls(server.options(curve_preferences=("CurveP256",)))


def test_intermediate_certificates_are_sent(start_session, ca) -> None:
    middle = Authority(ca.directory, "server-middle", issuer=ca)
    issued = middle.issue("chained", chain=[middle.certificate])
    assert start_session(issued.options()).server.handshakes == 1
    # without its chain, the certificate cannot be verified
    alone = middle.issue("unchained")
    assert start_session(alone.options()).server.handshakes == 0


def shown_to(conversation: Conversation) -> bytes:
    der = conversation.client.getpeercert(binary_form=True)
    assert der is not None
    return der


def test_certificate_is_selected_by_server_name(start_session, ca) -> None:
    one = ca.issue("one", names=["one.example"])
    two = ca.issue("two", names=["two.example", "*.two.example"])
    options = TlsOptions(
        certs=tuple(CertificatePair(each.cert_file, each.key_file) for each in (one, two))
    )
    tls = start_session.server_tls(options)
    assert shown_to(start_session(tls, host="one.example")) == one.der
    assert shown_to(start_session(tls, host="two.example")) == two.der
    assert shown_to(start_session(tls, host="sub.two.example")) == two.der
    assert start_session(tls, host="three.example").server.handshakes == 0
    # no name: the first
    assert shown_to(start_session(tls, host="127.0.0.1")) == one.der


def test_certificate_is_selected_by_kind_of_key(start_session, ca) -> None:
    elliptic = ca.issue("elliptic")
    classic = ca.issue("classic", kind="rsa")
    options = TlsOptions(
        certs=tuple(CertificatePair(each.cert_file, each.key_file) for each in (elliptic, classic))
    )
    tls = start_session.server_tls(options)
    rsa_only = start_session(tls, version="1.2", ciphers="ECDHE-RSA-AES128-GCM-SHA256")
    assert shown_to(rsa_only) == classic.der
    assert shown_to(start_session(tls)) == elliptic.der


def test_reload_uses_the_new_certificate_for_new_connections(start_session, ca, server) -> None:
    tls = start_session.server_tls(server.options())
    old = start_session(tls)
    renewed = ca.issue("renewed")
    tls.reload(renewed.options())
    new = start_session(tls)
    assert shown_to(old) == server.der
    assert shown_to(new) == renewed.der
    old.send(b"still here")
    assert old.server.received == b"still here"


def test_reload_reads_unchanged_file_names_again(start_session, tmp_path, ca) -> None:
    first = ca.issue("rotating")
    tls = start_session.server_tls(first.options())
    # the same names, new contents
    second = ca.issue("rotating")
    assert shown_to(start_session(tls)) == first.der
    tls.reload(tls.options)
    assert shown_to(start_session(tls)) == second.der


def test_failed_reload_changes_nothing(start_session, server, tmp_path) -> None:
    tls = start_session.server_tls(server.options())
    with pytest.raises(InvalidOption, match="No such file"):
        tls.reload(TlsOptions(cert_file=str(tmp_path / "none"), key_file=server.key_file))
    with pytest.raises(InvalidOption, match="unrecognized cipher"):
        tls.reload(server.options(cipher_suites=("TLS_NONE",)))
    assert tls.options == server.options()
    assert shown_to(start_session(tls)) == server.der


def test_reload_may_turn_on_verify(start_session, server, client, ca) -> None:
    tls = start_session.server_tls(server.options())
    assert start_session(tls).server.handshakes == 1
    tls.reload(server.options(verify=True, ca_file=ca.cert_file))
    assert start_session(tls).server.handshakes == 0
    assert start_session(tls, certificate=client).server.handshakes == 1


def test_expired_certificate_is_warned_of(ca, server) -> None:
    expired = ca.expired()
    (warning,) = ServerTls(expired.options()).warnings
    assert "expired on" in warning
    assert expired.cert_file in warning
    assert ServerTls(server.options()).warnings == []


def test_not_after_is_that_of_the_first_certificate_to_expire(ca, server) -> None:
    early = ca.issue("early", days=(-1, 2))
    certs = tuple(CertificatePair(each.cert_file, each.key_file) for each in (server, early))
    tls = ServerTls(TlsOptions(certs=certs))
    expires = early.not_after
    assert tls.not_after == expires
    tls.reload(server.options())
    assert tls.not_after > expires


def test_expiry_is_compared_with_the_given_clock(server) -> None:
    later = dt.datetime(2100, 1, 1, tzinfo=dt.UTC).timestamp()
    assert "expired" in ServerTls(server.options(), wall=lambda: later).warnings[0]
    assert "not valid before" in ServerTls(server.options(), wall=lambda: 0.0).warnings[0]


def test_pinned_certs_without_verify_are_warned_of(server, ca) -> None:
    pins = frozenset(["ab" * 32])
    (warning,) = ServerTls(server.options(pinned_certs=pins)).warnings
    assert "pinned_certs without verify" in warning
    verified = server.options(pinned_certs=pins, verify=True, ca_file=ca.cert_file)
    assert ServerTls(verified).warnings == []


def test_unusable_ca_file_is_refused(server, tmp_path) -> None:
    path = tmp_path / "ca.pem"
    path.write_text("nothing")
    for tls in (
        lambda: ServerTls(server.options(ca_file=str(path), verify=True)),
        lambda: ClientTls(TlsOptions(ca_file=str(path)), "localhost"),
    ):
        with pytest.raises(InvalidOption, match=r"ca_file .* contains no PEM certificate"):
            tls()


def test_encrypted_key_is_refused_without_a_prompt(ca) -> None:
    locked = ca.issue("locked", passphrase=b"secret")
    with pytest.raises(InvalidOption, match="is encrypted"):
        ServerTls(locked.options())


def test_key_too_weak_for_openssl_is_refused(ca, monkeypatch, server) -> None:
    def refuse(*args: object) -> None:
        raise SSL.Error([("SSL routines", "", "ee key too small")])

    monkeypatch.setattr(SSL.Context, "use_certificate_chain_file", refuse)
    with pytest.raises(InvalidOption, match=r"cannot use cert_file .*: ee key too small"):
        ServerTls(server.options())


def test_cipher_suites_of_tls_1_3_are_applied(start_session, server) -> None:
    options = server.options(cipher_suites=("TLS_CHACHA20_POLY1305_SHA256",))
    assert start_session(options).server.details.cipher_suite == "TLS_CHACHA20_POLY1305_SHA256"


def test_refused_curve_leaves_no_error_in_the_queue_of_openssl(server, monkeypatch) -> None:
    monkeypatch.setitem(ciphers.CURVES, "CurveP256", "no-such-group")
    with pytest.raises(InvalidOption):
        ServerTls(server.options(curve_preferences=("CurveP256",)))
    assert SSL._lib.ERR_peek_error() == 0


def test_wrap_starts_tls_with_the_first_byte(start_session, server) -> None:
    recorder = Recorder()
    tls = start_session.server_tls(server.options())
    factory = Factory.forProtocol(lambda: recorder)
    layer = TLSMemoryBIOFactory(tls, False, factory, tls._clock).buildProtocol(None)
    transport = Closing()
    transport.protocol = layer
    layer.makeConnection(transport)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context(start_session.ca.cert_file).wrap_bio(
        incoming, outgoing, server_hostname="localhost"
    )
    for _ in range(3):
        with contextlib.suppress(ssl.SSLWantReadError):
            client.do_handshake()
        if outgoing.pending:
            layer.dataReceived(outgoing.read())
        start_session.clock.advance(0)
        incoming.write(transport.value())
        transport.clear()
    client.write(b"GET / HTTP/1.1")
    layer.dataReceived(outgoing.read())
    assert recorder.received == b"GET / HTTP/1.1"


def test_adopt_takes_over_certificate_and_options(start_session, server) -> None:
    """A reload creates a new object first, and adopts it when nothing can fail any more."""
    old = start_session.server_tls(server.options())
    new = start_session.server_tls(
        start_session.ca.issue("other", days=(-1, 3)).options(timeout=5.0)
    )
    assert old.not_after != new.not_after
    old.adopt(new)
    assert (old.not_after, old.options, old.warnings) == (new.not_after, new.options, new.warnings)


def _handshake(server: SSL.Connection, client: SSL.Connection) -> None:
    """Transfer data in memory until both sides are done."""
    for _ in range(4):
        for one, other in ((client, server), (server, client)):
            with contextlib.suppress(SSL.WantReadError):
                one.do_handshake()
            with contextlib.suppress(SSL.WantReadError):
                other.bio_write(one.bio_read(65536))


@pytest.mark.parametrize("name", ["a.example", "b.example"])
def test_client_receives_the_response_for_the_certificate_of_the_name(ca, name: str) -> None:
    issued = {host: ca.issue(host, names=[host]) for host in ("a.example", "b.example")}
    pairs = tuple(CertificatePair(each.cert_file, each.key_file) for each in issued.values())
    tls = ServerTls(TlsOptions(certs=pairs))
    responses = {each.certificate: make_response(ca, each.certificate) for each in issued.values()}
    tls.staple(responses.__getitem__)
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    received = []
    context.set_ocsp_client_callback(lambda _, staple, __: received.append(staple) or True)
    client = SSL.Connection(context, None)
    client.set_connect_state()
    client.request_ocsp()
    client.set_tlsext_host_name(name.encode())
    server = tls.serverConnectionForTLS(None)
    server.set_accept_state()
    _handshake(server, client)
    assert received == [responses[issued[name].certificate]]
