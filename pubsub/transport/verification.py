"""Verifies certificates of peers: the reason for the log, and the TLS alert for the peer.

OpenSSL finds the error; the texts are Go's, which nats-server uses. A server sends ``unknown_ca``,
``certificate_expired`` (also for a certificate that is not valid yet) or otherwise
``bad_certificate``; a client always sends the last one (Go: ``processCertsFromClient`` and
``verifyServerCertificate``). OpenSSL derives the alert from the number of the error, so the number
is replaced by one with the right alert.

Each check of a handshake belongs into the verify callback, which denies unless it returns true.
An exception in the info callback would only be printed, and the handshake would succeed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from OpenSSL import SSL, crypto

from pubsub.connection.handshake_settings import PeerCertificate
from pubsub.transport.certificates import (
    covers,
    find_issuer_among,
    load_authorities,
    server_names,
    unusable_file,
)
from pubsub.transport.tls_details import describe_certificate, distinguished_name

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
    **dict.fromkeys((47, 48), (_BAD, "the name constraints of an authority exclude its names")),
}
#: Characters of a certificate's names in a line of the log. It may have hundreds of names.
_MAX_NAMES_LENGTH = 200

#: A function ``(certificate, error, depth)`` that returns why a certificate of the peer's chain is
#: refused, ``""`` if it is not. ``error`` is OpenSSL's number or 0; the peer's own has depth 0.
_Check = Callable[[crypto.X509, int, int], str]


class CertificateRefused(SSL.Error):
    """A certificate is not valid. This is the reason that ``connectionLost`` receives.

    Its argument has the form of OpenSSL's error queue, as Twisted expects for an ``SSL.Error``.
    """

    def __init__(self, text: str) -> None:
        super().__init__([("SSL routines", "", text)])

    def __str__(self) -> str:
        return str(self.args[0][0][-1])


def verify_clients(context: SSL.Context, *, required: bool) -> None:
    """Configure a server context to request client certificates and refuse invalid ones.

    :param required: also refuse clients without one.
    """
    needed = SSL.VERIFY_FAIL_IF_NO_PEER_CERT if required else 0
    stand_ins = {error: _ERRORS[error][0] for error in _ERRORS}
    _set_verify(context, SSL.VERIFY_PEER | needed, _check_chain, stand_ins)


def verify_server(
    context: SSL.Context,
    names: Sequence[str] = (),
    pinned: frozenset[str] = frozenset(),
    *,
    insecure: bool = False,
) -> None:
    """Configure a client context to refuse servers with an invalid certificate.

    :param names: if there are any, the certificate must be for one of these hosts.
    :param pinned: if there are any, it must have one of these keys.
    :param insecure: check nothing but ``pinned``.
    """

    def check(certificate: crypto.X509, error: int, depth: int) -> str:
        if error and not insecure:
            return _check_chain(certificate, error, depth)
        if depth:
            return ""
        own = certificate.to_cryptography()
        if pinned and describe_certificate(own).spki_sha256 not in pinned:
            return "tls: the certificate is not one of pinned_certs"
        return "" if insecure or not names else _name_refusal(own, names)

    _set_verify(context, SSL.VERIFY_PEER, check, {})


def trust(context: SSL.Context, ca_file: str) -> None:
    """Let a context trust the authorities in a file, or those of the system for ``""``.

    As in Go, each certificate in the file is trusted, also an intermediate without its root.

    :raises pubsub.errors.InvalidOption: the file is invalid.
    """
    if ca_file:
        # verified_chain() reads them, and the errors are clearer than those of OpenSSL.
        context.set_app_data(load_authorities(ca_file))
        try:
            context.load_verify_locations(ca_file)
        except SSL.Error as error:
            # e.g. lines that end with CR alone
            raise unusable_file("ca_file", ca_file, error) from None
        _store_of(context).set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    else:
        context.set_default_verify_paths()


def _store_of(context: SSL.Context) -> crypto.X509Store:
    store = context.get_cert_store()
    assert store is not None  # OpenSSL creates one with each context
    return store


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
        self._store = _store_of(self._context)
        self._store.set_flags(_NO_CHECK_TIME)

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
            return _check_chain(refused.certificate, *refused.errors[:2])
        return ""


def _check_chain(certificate: crypto.X509, error: int, depth: int) -> str:
    """The :data:`_Check` that follows OpenSSL's result."""
    if not error:
        return ""
    refused = certificate.to_cryptography()
    reason = _ERRORS[error][1] if error in _ERRORS else _words(error)
    return _refusal(refused, reason if depth else reason + _explanation(refused, error))


def _explanation(own: x509.Certificate, error: int) -> str:
    """Name the cause for the certificates that Go accepts and OpenSSL does not."""
    if _ERRORS.get(error) == _UNKNOWN_AUTHORITY:
        if own.subject == own.issuer and find_issuer_among(own, [own]) is None:
            return ": with the same subject as its issuer, it needs key identifiers"
    elif error == SSL.X509VerificationCodes.ERR_INVALID_PURPOSE:
        usages = [each.value for each in own.extensions if isinstance(each.value, x509.KeyUsage)]
        if usages and not usages[0].digital_signature:
            return ": it lacks digitalSignature"
    return ""


def _name_refusal(own: x509.Certificate, names: Sequence[str]) -> str:
    if any(covers(own, name.encode("idna").decode()) for name in names):
        return ""
    valid = server_names(own)
    if not valid:
        cause = "its subjectAltName names no host, and the common name does not count"
    elif valid.intersection(names):
        cause = "its subjectAltName has the IP address as a DNS name"
    else:
        cause = f"it is for {', '.join(sorted(valid)):.{_MAX_NAMES_LENGTH}}"
    return _refusal(own, f"certificate is not for {' or '.join(names)}: {cause}")


def _refusal(certificate: x509.Certificate, reason: str) -> str:
    """Return the reason for refusing a certificate, and its subject."""
    name = distinguished_name(certificate.subject)
    subject = f"{name} SHA-256: {certificate.fingerprint(SHA256()).hex()}"
    return f"tls: failed to verify certificate: x509: {reason} ({subject})"


def _words(error: int) -> str:
    """Return OpenSSL's text for a rare error."""
    text: bytes = _ffi.string(_lib.X509_verify_cert_error_string(error))
    return text.decode("ascii", "replace")


def _set_verify(context: SSL.Context, mode: int, check: _Check, stand_ins: dict[int, int]) -> None:
    """Fail each handshake in which ``check`` refuses a certificate, or raises an exception.

    pyOpenSSL's callback cannot change the error that determines the alert, so another callback
    wraps it.
    """

    def verify(
        _: SSL.Connection, certificate: crypto.X509, error: int, depth: int, ok: int
    ) -> bool:
        try:
            refusal = check(certificate, 0 if ok else error or _BAD, depth)
        except Exception as problem:  # noqa: BLE001  a peer can send one that cannot be parsed
            refusal = f"tls: the certificate could not be checked: {problem!r}"
        if refusal:
            raise CertificateRefused(refusal)
        return True

    context.set_verify(mode, verify)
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
