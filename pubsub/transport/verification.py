"""Verifies certificates of peers: the reason for the log, and the TLS alert for the peer.

OpenSSL finds the error; the texts are Go's, which nats-server uses. A server sends ``unknown_ca``,
``certificate_expired`` (also for a certificate that is not valid yet) or otherwise
``bad_certificate``; a client always sends the last one (Go: ``processCertsFromClient`` and
``verifyServerCertificate``). OpenSSL derives the alert from the number of the error, so the number
is replaced by one with the right alert.
"""

from __future__ import annotations

from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from OpenSSL import SSL, crypto

from pubsub.connection.handshake_settings import PeerCertificate
from pubsub.transport.certificates import load_authorities
from pubsub.transport.tls_details import distinguished_name

#: pyOpenSSL's binding of OpenSSL
_lib: Any = SSL._lib  # type: ignore[attr-defined]
_ffi: Any = SSL._ffi  # type: ignore[attr-defined]

__all__ = ["Authorities", "CertificateRefused", "trust", "verify_clients", "verify_server"]

#: OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which pyOpenSSL has no name
_NO_CHECK_TIME = 0x200000

#: numbers of X509_verify_cert whose alerts are unknown_ca, certificate_expired, bad_certificate
_UNKNOWN_CA, _EXPIRED, _BAD = 20, 10, 28

_UNKNOWN_AUTHORITY = (_UNKNOWN_CA, "certificate signed by unknown authority")
_OUT_OF_TIME = (_EXPIRED, "certificate has expired or is not yet valid")
_NO_AUTHORITY = (_BAD, "issuer is not a certificate authority")
#: By error of X509_verify_cert: the error that replaces it, and Go's text. An authority with the
#: same name but another key causes a wrong signature (7).
_ERRORS = {
    **dict.fromkeys((2, 4, 7, 18, 19, 20, 21, 22, 27, 29, 30, 31, 77, 78), _UNKNOWN_AUTHORITY),
    **dict.fromkeys((9, 10, 13, 14), _OUT_OF_TIME),
    **dict.fromkeys((24, 32, 79), _NO_AUTHORITY),
    23: (_BAD, "certificate was revoked"),
    25: (_BAD, "too many intermediates for path length constraint"),
    26: (_BAD, "certificate specifies an incompatible key usage"),
}


class CertificateRefused(SSL.Error):
    """A certificate is not valid. This is the reason that ``connectionLost`` receives.

    Its argument has the form of OpenSSL's error queue, as Twisted expects for an ``SSL.Error``.
    """

    def __init__(self, text: str) -> None:
        super().__init__([("SSL routines", "", text)])


def verify_clients(context: SSL.Context, *, required: bool) -> None:
    """Configure a server context to request client certificates and refuse invalid ones.

    :param required: also refuse clients without one.
    """
    needed = SSL.VERIFY_FAIL_IF_NO_PEER_CERT if required else 0
    _set_verify(context, SSL.VERIFY_PEER | needed, {error: _ERRORS[error][0] for error in _ERRORS})


def verify_server(context: SSL.Context) -> None:
    """Configure a client context to refuse servers with an invalid certificate."""
    _set_verify(context, SSL.VERIFY_PEER, {})


def trust(context: SSL.Context, ca_file: str) -> None:
    """Let a context trust the authorities in a file, or those of the system for ``""``.

    :raises pubsub.errors.InvalidOption: the file is invalid.
    """
    if ca_file:
        # loaded only for a better error message than OpenSSL's
        load_authorities(ca_file)
        context.load_verify_locations(ca_file)
    else:
        context.set_default_verify_paths()


class Authorities:
    """Verifies the certificates of peers that are connected when a reload changes ``ca_file``.

    The dates of a certificate count only at its handshake: a connection outlives the short-lived
    certificate with which it began, and its peer may have renewed that long ago.

    :raises pubsub.errors.InvalidOption: as :func:`trust`.
    """

    def __init__(self, ca_file: str) -> None:
        # The context owns the store. It makes no handshakes, which must check the dates.
        self._context = SSL.Context(SSL.TLS_METHOD)
        trust(self._context, ca_file)
        store = self._context.get_cert_store()
        assert store is not None  # OpenSSL creates one with each context
        store.set_flags(_NO_CHECK_TIME)
        self._store = store

    def refusal(self, shown: tuple[PeerCertificate, ...]) -> str:
        """Return why no authority vouches for a certificate, ``""`` if one does. It costs about
        0.2 ms.

        :param shown: the peer's own certificate and the rest of its chain.
        """
        if not shown:
            return "tls: client didn't provide a certificate"
        loaded = (x509.load_der_x509_certificate(each.der) for each in shown)
        own, *chain = map(crypto.X509.from_cryptography, loaded)
        try:
            crypto.X509StoreContext(self._store, own, chain).verify_certificate()
        except crypto.X509StoreContextError as refused:
            return _refusal(refused.certificate.to_cryptography(), refused.errors[0])
        return ""


def _refuse(connection: SSL.Connection, certificate: Any, error: int, depth: int, ok: int) -> bool:
    """Return OpenSSL's result, and store the reason for the log (OpenSSL's verify callback)."""
    if ok:
        return True
    raise CertificateRefused(_refusal(certificate.to_cryptography(), error))


def _refusal(certificate: x509.Certificate, error: int) -> str:
    """Return the reason for refusing a certificate, and its subject."""
    reason = _ERRORS[error][1] if error in _ERRORS else _words(error)
    name = distinguished_name(certificate.subject)
    subject = f"{name} SHA-256: {certificate.fingerprint(SHA256()).hex()}"
    return f"tls: failed to verify certificate: x509: {reason} ({subject})"


def _words(error: int) -> str:
    """Return OpenSSL's text for a rare error."""
    text: bytes = _ffi.string(_lib.X509_verify_cert_error_string(error))
    return text.decode("ascii", "replace")


def _set_verify(context: SSL.Context, mode: int, stand_ins: dict[int, int]) -> None:
    """Do the same as ``context.set_verify(mode, _refuse)``, but with other alerts.

    pyOpenSSL's callback cannot change the error that determines the alert, so another callback
    wraps it.
    """
    context.set_verify(mode, _refuse)
    own: Any = context
    judge = own._verify_callback

    def callback(ok: int, store: Any) -> int:
        error = _lib.X509_STORE_CTX_get_error(store)
        verdict: int = judge(ok, store)
        if not verdict:
            _lib.X509_STORE_CTX_set_error(store, stand_ins.get(error, _BAD))
        return verdict

    # The context must keep a reference, since OpenSSL does not.
    own._verify_callback = _ffi.callback("int (*)(int, X509_STORE_CTX *)", callback)
    _lib.SSL_CTX_set_verify(own._context, mode, own._verify_callback)
