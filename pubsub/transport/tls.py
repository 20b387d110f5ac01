"""TLS for listeners and for outgoing links, from the ``tls`` block of the configuration.

A listener has a :class:`ServerTls`, which creates the server side of each connection. It implements
``IOpenSSLServerConnectionCreator``, so it can be passed to Twisted's ``startTLS``.
:meth:`ServerTls.reload` replaces settings and certificates; existing connections keep theirs.
:class:`ClientTls` is for links to other servers.

Settings are nats-server's (``opts.go``: ``parseTLS``, ``GenTLSConfig``): TLS 1.2 and later, Go's
names for suites and curves, ``verify`` requests a client certificate from an authority in
``ca_file`` (or else of the system). :mod:`pubsub.connection.handshake` checks ``pinned_certs`` and
the timeout of the handshake.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from cryptography import x509
from OpenSSL import SSL
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IOpenSSLServerConnectionCreator,
    IProtocolFactory,
    IReactorTime,
)
from zope.interface import implementer

from pubsub.config.options import TlsOptions
from pubsub.connection.handshake import TlsDetails
from pubsub.errors import InvalidOption
from pubsub.transport.certificates import (
    LoadedCertificate,
    covers,
    load_authorities,
    load_pairs,
    server_names,
    validity_warning,
)
from pubsub.transport.ciphers import insecure, select, select_curves
from pubsub.transport.handshake_pace import HandshakePace
from pubsub.transport.tls_details import tls_details
from pubsub.transport.tls_protocol import TlsFactory
from pubsub.transport.verification import (
    Authorities,
    CertificateRefused,
    trust,
    verify_clients,
    verify_server,
)
from pubsub.values.addresses import is_address

if TYPE_CHECKING:
    from pubsub.transport.checked_handshake import PeerCheck

__all__ = ["CertificateRefused", "ClientTls", "ServerTls", "configure_context"]

_MIN_VERSIONS = {"": SSL.TLS1_2_VERSION, "1.2": SSL.TLS1_2_VERSION, "1.3": SSL.TLS1_3_VERSION}
#: Renegotiation costs the server CPU time; compression reveals secrets.
_OPTIONS = SSL.OP_NO_COMPRESSION | SSL.OP_CIPHER_SERVER_PREFERENCE | SSL.OP_NO_RENEGOTIATION
#: The session id context: sessions can be resumed only with servers that have the same one.
_SESSION_ID = b"pubsub"


def configure_context(context: SSL.Context, options: TlsOptions) -> None:
    """Set versions, suites and curves from ``options``, for either side of a connection.

    :raises InvalidOption: a name is unknown, or this OpenSSL does not support it.
    """
    context.set_options(_OPTIONS)
    context.set_mode(SSL.MODE_RELEASE_BUFFERS)
    minimum = _MIN_VERSIONS.get(options.min_version)
    if minimum is None:
        raise InvalidOption(f"tls: unsupported min_version {options.min_version!r}")
    try:
        suites = select(options.cipher_suites)
        curves = select_curves(options.curve_preferences)
    except ValueError as error:
        raise InvalidOption(f"tls: {error}") from None
    if suites.tls12:
        # OpenSSL's higher levels silently disable insecure suites. The configuration reader has
        # already checked that these are explicitly allowed.
        level = ":@SECLEVEL=0" if insecure(options.cipher_suites) else ""
        _apply("cipher_suites", context.set_cipher_list, ":".join(suites.tls12) + level)
    else:
        minimum = SSL.TLS1_3_VERSION
    _apply("cipher_suites", context.set_tls13_ciphersuites, ":".join(suites.tls13))
    if curves:
        _apply("curve_preferences", partial(_set_curves, context), ":".join(curves))
    context.set_min_proto_version(minimum)


def _apply(option: str, setter: Callable[[bytes], object], value: str) -> None:
    try:
        setter(value.encode("ascii"))
    except SSL.Error:
        version = SSL.SSLeay_version(SSL.SSLEAY_VERSION).decode("ascii", "replace")
        raise InvalidOption(f"tls: {option}: {version} does not support {value}") from None


def _set_curves(context: SSL.Context, curves: bytes) -> None:
    """pyOpenSSL has no method for several curves, but cryptography contains OpenSSL's function."""
    library = SSL._lib  # type: ignore[attr-defined]
    if library.SSL_CTX_set1_curves_list(context._context, curves) != 1:
        # Later calls would report the errors in OpenSSL's queue.
        library.ERR_clear_error()
        raise SSL.Error([])


class _Contexts:
    """The OpenSSL contexts of one configuration: a default, and one for each certificate.

    All are created at once, since the files may have changed when a client requests a name.
    """

    def __init__(self, options: TlsOptions, pairs: Sequence[LoadedCertificate]) -> None:
        self._options = options
        self._pairs = pairs
        self.default = self._make(pairs)
        self._named = [self._make(self._alike(pair)) for pair in pairs] if len(pairs) > 1 else []
        verifies = options.verify or options.verify_optional
        self.authorities = Authorities(options.ca_file) if verifies else None

    def _alike(self, pair: LoadedCertificate) -> list[LoadedCertificate]:
        """Return ``pair`` and the other pairs for the same names, which may have keys of other
        types."""
        names = server_names(pair.certificate)
        others = [
            other
            for other in self._pairs
            if other is not pair and names & server_names(other.certificate)
        ]
        return [pair, *others]

    def _make(self, pairs: Sequence[LoadedCertificate]) -> SSL.Context:
        """Create a context with the first of ``pairs`` for each type of key."""
        options = self._options
        context = SSL.Context(SSL.TLS_SERVER_METHOD)
        configure_context(context, options)
        context.set_session_id(_SESSION_ID)
        kinds = set()
        for pair in pairs:
            if pair.kind not in kinds:
                kinds.add(pair.kind)
                pair.use_in(context)
        if options.verify or options.verify_optional:
            verify_clients(context, required=options.verify)
            trust(context, options.ca_file)
            if options.ca_file:
                # tells clients with several certificates which one to send
                context.load_client_ca(options.ca_file.encode())
        if len(self._pairs) > 1:
            context.set_tlsext_servername_callback(self._choose)
        if options.verify or options.verify_optional or options.ocsp_peer is not None:
            # When a client resumes a session, OpenSSL has no chain for authenticators, OCSP and
            # reloads, and does not notice that the certificate has expired.
            context.set_options(SSL.OP_NO_TICKET)
            context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        return context

    def staple(self, response_for: Callable[[x509.Certificate], bytes]) -> None:
        """Send OCSP responses to clients."""

        def respond(connection: SSL.Connection, data: object) -> bytes:
            certificate = connection.get_certificate(as_cryptography=True)
            return response_for(certificate) if certificate is not None else b""

        for context in (self.default, *self._named):
            context.set_ocsp_server_callback(respond)

    def _choose(self, connection: SSL.Connection) -> None:
        """Select the first certificate with the server name that the client has sent."""
        name = (connection.get_servername() or b"").decode("ascii", "replace")
        for pair, context in zip(self._pairs, self._named, strict=True):
            if covers(pair.certificate, name):
                connection.set_context(context)
                return


@implementer(IOpenSSLServerConnectionCreator)
class ServerTls:
    """The TLS of one listener.

    :param options: the options in ``tls { … }``; files are read at once.
    :param clock: for the pace of handshakes; ``None`` for the reactor.
    :param wall: returns epoch seconds, to check whether a certificate has expired.
    :param required: a certificate is required; otherwise it may be missing, in which case no
        handshake succeeds.
    :raises InvalidOption: a file is missing, unreadable or does not fit the others; a name is
        unknown.
    """

    def __init__(
        self,
        options: TlsOptions,
        clock: IReactorTime | None = None,
        wall: Callable[[], float] = time.time,
        *,
        required: bool = True,
    ) -> None:
        self._pace = HandshakePace(clock)
        self._clock = clock
        self._factory = TlsFactory(self, self._pace, None, clock)
        self._wall = wall
        self._required = required
        #: checks the certificates of clients; required with the option ``ocsp_peer``
        self.check_peer: PeerCheck | None = None
        self.reload(options)

    def reload(self, options: TlsOptions) -> None:
        """Use ``options`` and the current contents of the files for all new handshakes.

        :raises InvalidOption: as in the constructor; in this case, nothing changes.
        """
        pairs = load_pairs(options, needed=self._required)
        if options.ca_file:
            # loaded only for a better error message than OpenSSL's
            load_authorities(options.ca_file)
        self._contexts = _Contexts(options, pairs)
        self._not_after = min((pair.not_after for pair in pairs), default=0.0)
        self.certificates = pairs
        self.options = options
        #: warnings to log at the start or after a reload
        self.warnings = self._find_warnings(pairs)

    def adopt(self, other: ServerTls) -> None:
        """Take over certificates and options of ``other`` at the end of a reload. This cannot
        fail."""
        self._contexts = other._contexts
        self._not_after = other._not_after
        self.certificates = other.certificates
        self.options = other.options
        self.warnings = other.warnings

    def staple(self, response_for: Callable[[x509.Certificate], bytes]) -> None:
        """Send OCSP responses to the clients of all new connections, until a reload.

        :param response_for: returns the response for a certificate of this listener, ``b""`` if
            there is none.
        """
        self._contexts.staple(response_for)

    def _find_warnings(self, pairs: Sequence[LoadedCertificate]) -> list[str]:
        options, now = self.options, self._wall()
        warnings = [text for pair in pairs if (text := validity_warning(pair, now))]
        if not pairs:
            warnings.append("tls: there is no certificate: clients can only connect without TLS")
        weak = insecure(options.cipher_suites)
        if weak:
            warnings.append(f"tls: insecure cipher suites are enabled: {', '.join(weak)}")
        if options.pinned_certs and not (options.verify or options.verify_optional):
            warnings.append(
                "tls: pinned_certs without verify: the server requests no certificates,"
                " so no client can connect"
            )
        return warnings

    @property
    def not_after(self) -> float:
        """The first expiry of this server's certificates in epoch seconds, 0.0 without one."""
        return self._not_after

    def wrap(self, factory: IProtocolFactory, *, anonymous: bool = False) -> IProtocolFactory:
        """Return a factory that wraps the protocols of ``factory`` in TLS from their first byte.

        :param anonymous: do not request client certificates, regardless of ``verify``.
        """
        creator = _Anonymous(self) if anonymous else self
        return TlsFactory(creator, self._pace, factory, self._clock)

    def serverConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the server side of a new connection (IOpenSSLServerConnectionCreator)."""
        return SSL.Connection(self._contexts.default, None)

    def start_tls(self, transport: Any, protocol: Any, pending: bytes = b"") -> None:
        """Begin TLS as the server's side, between ``transport`` and ``protocol``.

        Afterwards, ``protocol.dataReceived`` receives clear text, and data that the protocol writes
        to its transport is encrypted. ``handshakeCompleted`` is called if the protocol provides
        ``IHandshakeListener``. If the handshake fails, ``connectionLost`` is called.

        :param pending: bytes of the client that were read already.
        """
        if pending:
            begin = partial(self._begin_tls, transport, protocol)
            self._pace.receive(transport, begin, pending)
        else:
            self._begin_tls(transport, protocol, b"")

    def _begin_tls(self, transport: Any, protocol: Any, pending: bytes) -> None:
        layer, rest = self._factory.insert(transport, protocol)
        self.check_revocation(layer)
        if pending:
            layer.receive(rest + pending)
        elif rest:
            layer.dataReceived(rest)

    def check_revocation(self, layer: Any) -> None:
        """Apply ``ocsp_peer``, if it is set, to a new connection. The protocols of a factory from
        :meth:`wrap` call this with their transport.

        :param layer: Twisted's TLS layer, whose handshake has not begun.
        """
        if self.options.ocsp_peer is not None:
            _insert_check(layer, self.check_peer)

    def chain_refusal(self, details: TlsDetails, remote: TlsOptions | None = None) -> str:
        """Return why the certificate of a connected client would be refused now, ``""`` if it is
        valid.

        :param details: the result of its handshake.
        :param remote: unused; required by :data:`pubsub.connection.tls_refusal.ChainRefusal`.
        """
        authorities, shown = self._contexts.authorities, details.peer_certificates
        if authorities is not None and (shown or self.options.verify):
            return authorities.refusal(shown)
        return ""

    @staticmethod
    def details(transport: Any) -> TlsDetails:
        """Return the details of the completed handshake of ``transport``."""
        return tls_details(transport)


@implementer(IOpenSSLServerConnectionCreator)
class _Anonymous:
    """Uses the current certificates of a :class:`ServerTls`, but does not request one from
    clients."""

    def __init__(self, tls: ServerTls) -> None:
        self._tls = tls

    def serverConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the server side of a new connection."""
        connection = self._tls.serverConnectionForTLS(tlsProtocol)
        connection.set_verify(SSL.VERIFY_NONE)
        return connection


@implementer(IOpenSSLClientConnectionCreator)
class ClientTls:
    """The TLS of one outgoing connection, for Twisted's ``startTLS`` and ``wrapClientTLS``.

    An authority in ``ca_file`` (or else of the system) must have issued the server's certificate,
    which must be valid for ``hostname`` or one of the ``others``. ``insecure`` turns both checks
    off.

    :param hostname: a DNS name, sent as SNI, or an IP address.
    :raises InvalidOption: as for :class:`ServerTls`, but this side needs no certificate.
    """

    def __init__(self, options: TlsOptions, hostname: str, *others: str) -> None:
        self.hostname = hostname
        self._ocsp = options.ocsp_peer is not None
        self._staple_wanted = False
        context = SSL.Context(SSL.TLS_CLIENT_METHOD)
        configure_context(context, options)
        if options.cert_file or options.key_file or options.certs:
            for pair in load_pairs(options):
                pair.use_in(context)
        if not options.insecure:
            verify_server(context, (hostname, *others))
            trust(context, options.ca_file)
        self._context = context

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the client side of a new connection (IOpenSSLClientConnectionCreator)."""
        connection = SSL.Connection(self._context, None)
        if not is_address(self.hostname):
            connection.set_tlsext_host_name(self.hostname.removesuffix(".").encode("idna"))
        if self._staple_wanted:
            connection.request_ocsp()
        return connection

    def start_tls(
        self,
        transport: Any,
        protocol: Any,
        check_peer: PeerCheck | None = None,
        stapled: Callable[[bytes], object] | None = None,
    ) -> None:
        """Begin TLS as the client's side, between ``transport`` and ``protocol``.

        The protocol is called as described in :meth:`ServerTls.start_tls`.

        :param check_peer: checks the server's certificate; required with the option ``ocsp_peer``.
        :param stapled: called with the OCSP response that the server has sent, if any, before
            ``check_peer``.
        """
        if stapled is not None:
            self._request_staple(stapled)
        layer, rest = TlsFactory(self, None).insert(transport, protocol)
        if self._ocsp:
            _insert_check(layer, check_peer)
        if rest:
            layer.receive(rest)

    def _request_staple(self, stapled: Callable[[bytes], object]) -> None:
        def received(connection: SSL.Connection, response: bytes, data: object) -> bool:
            stapled(response)
            return True

        self._context.set_ocsp_client_callback(received)
        self._staple_wanted = True


def _insert_check(layer: Any, check: PeerCheck | None) -> None:
    """Delay the protocol above a TLS layer until the check is complete."""
    # imported here, because few servers need it
    from pubsub.transport.checked_handshake import CheckedHandshake

    assert check is not None, "ocsp_peer without a check"
    CheckedHandshake(layer, check)
