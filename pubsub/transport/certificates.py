"""Reads certificate files, with errors that contain the file and the reason."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from ipaddress import ip_address
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
)
from OpenSSL import SSL

from pubsub.config.options import TlsOptions
from pubsub.errors import InvalidOption
from pubsub.runtime.text_files import read_as_saved
from pubsub.values.addresses import is_address, matches_host

__all__ = [
    "LoadedCertificate",
    "covers",
    "find_issuer_among",
    "load_authorities",
    "load_pair",
    "load_pairs",
    "must_staple",
    "server_names",
    "unusable_file",
    "validity_warning",
]

#: Digests of the key files that have passed validation. Each outgoing link loads its key again, and
#: validating an RSA key blocks the reactor for 50 ms or more.
_validated: set[bytes] = set()


@dataclass(frozen=True)
class LoadedCertificate:
    """A certificate with its chain and key, from two PEM files."""

    cert_file: str
    key_file: str
    #: the first in ``cert_file``; the others are its chain
    certificate: x509.Certificate
    #: the type of the key, such as ``"RSAPublicKey"``; an OpenSSL context can contain one
    #: certificate for each
    kind: str

    @property
    def not_after(self) -> float:
        """The expiry of the certificate in epoch seconds."""
        return self.certificate.not_valid_after_utc.timestamp()

    def use_in(self, context: SSL.Context) -> None:
        """Add the certificate and the key to an OpenSSL context."""
        try:
            context.use_certificate_chain_file(self.cert_file)
            context.use_privatekey_file(self.key_file)
            context.check_privatekey()
        except SSL.Error as error:
            # e.g. a key that is too short for OpenSSL's security level
            raise unusable_file("cert_file", self.cert_file, error) from None


def unusable_file(option: str, path: str, error: SSL.Error) -> InvalidOption:
    """Return the error for a file that OpenSSL refuses."""
    reasons = error.args[0] if error.args else []
    why = "; ".join(str(entry[-1]) for entry in reasons) or "OpenSSL does not accept it"
    return InvalidOption(f"tls: cannot use {option} {path!r}: {why}")


def load_pairs(options: TlsOptions, *, needed: bool = True) -> list[LoadedCertificate]:
    """Load the pairs of a listener: ``cert_file`` and ``key_file``, or ``certs``.

    :param needed: at least one pair is required.
    :raises InvalidOption: a required pair is missing, or a file is invalid.
    """
    if options.cert_file and not options.key_file:
        raise InvalidOption("missing 'key_file' in TLS configuration")
    if options.key_file and not options.cert_file:
        raise InvalidOption("missing 'cert_file' in TLS configuration")
    if options.cert_file and options.certs:
        raise InvalidOption("tls: 'cert_file' and 'certs' cannot be combined")
    if options.cert_file:
        return [load_pair(options.cert_file, options.key_file)]
    if not options.certs and needed:
        # nats-server starts with such a block, but no handshake can succeed
        raise InvalidOption("tls: a listener needs 'cert_file' and 'key_file', or 'certs'")
    return [load_pair(pair.cert_file, pair.key_file) for pair in options.certs]


def load_pair(cert_file: str, key_file: str) -> LoadedCertificate:
    """Read a certificate and its key, and check that they match.

    :raises InvalidOption: a file is invalid; the text contains its name and the reason.
    """
    certificate = _certificates("cert_file", cert_file)[0]
    data = _read("key_file", key_file)
    digest = sha256(data).digest()
    try:
        key = load_pem_private_key(data, None, unsafe_skip_rsa_key_validation=digest in _validated)
    except TypeError:
        raise InvalidOption(f"tls: key_file {key_file!r} is encrypted: decrypt it") from None
    except ValueError, UnsupportedAlgorithm:
        raise InvalidOption(f"tls: key_file {key_file!r} contains no PEM private key") from None
    _validated.add(digest)
    public = key.public_key()
    if _encoded(public) != _encoded(certificate.public_key()):
        raise InvalidOption(
            f"tls: private key does not match public key:"
            f" key_file {key_file!r} does not belong to cert_file {cert_file!r}"
        )
    return LoadedCertificate(cert_file, key_file, certificate, type(public).__name__)


def _encoded(key: object) -> bytes:
    encoded: bytes = key.public_bytes(  # type: ignore[attr-defined]
        Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    )
    return encoded


def load_authorities(path: str) -> list[x509.Certificate]:
    """Load the certificates of a ``ca_file``.

    :raises InvalidOption: a file is invalid; the text contains its name and the reason.
    """
    return _certificates("ca_file", path)


def _certificates(option: str, path: str) -> list[x509.Certificate]:
    data = _read(option, path)
    try:
        return x509.load_pem_x509_certificates(data)
    except ValueError:
        raise InvalidOption(f"tls: {option} {path!r} contains no PEM certificate") from None


def _read(option: str, path: str) -> bytes:
    try:
        raw = read_as_saved(path)
    except OSError as error:
        reason = error.strerror or str(error)
        raise InvalidOption(f"tls: cannot read {option} {path!r}: {reason}") from None
    # OpenSSL reads the file, too, and knows a byte order mark only for UTF-8
    if not (encoding := json.detect_encoding(raw).upper()).startswith("UTF-8"):
        raise InvalidOption(f"tls: {option} {path!r} has the encoding {encoding}: save it as UTF-8")
    return raw


def validity_warning(pair: LoadedCertificate, now: float) -> str:
    """Return why clients refuse a certificate at ``now`` (epoch seconds), ``""`` if it is valid."""
    begins = pair.certificate.not_valid_before_utc
    expires = pair.certificate.not_valid_after_utc
    if now > expires.timestamp():
        return f"tls: the certificate in {pair.cert_file!r} expired on {expires:%Y-%m-%d %H:%M} UTC"
    if now < begins.timestamp():
        return (
            f"tls: the certificate in {pair.cert_file!r} is not valid before"
            f" {begins:%Y-%m-%d %H:%M} UTC"
        )
    return ""


def _alternative_names(certificate: x509.Certificate, kind: type[x509.GeneralName]) -> list[Any]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [each.value for each in names if isinstance(each, kind)]


def server_names(certificate: x509.Certificate) -> frozenset[str]:
    """Return the names and addresses in the subjectAltName of a certificate."""
    return frozenset(
        str(name).lower()
        for kind in (x509.DNSName, x509.IPAddress)
        for name in _alternative_names(certificate, kind)
    )


def covers(certificate: x509.Certificate, host: str) -> bool:
    """Whether a certificate is valid for an IP address, or for a DNS name in ASCII.

    As in Go, only the entries of the host's own type count, and a bare ``*`` matches nothing.
    """
    if is_address(host):
        return ip_address(host.partition("%")[0]) in _alternative_names(certificate, x509.IPAddress)
    patterns = _alternative_names(certificate, x509.DNSName)
    host = host.removesuffix(".")
    return any(each != "*" and matches_host(each, host) for each in patterns)


def find_issuer_among(
    certificate: x509.Certificate, candidates: Iterable[x509.Certificate]
) -> x509.Certificate | None:
    """Return the first of the candidates that has signed a certificate."""
    for candidate in candidates:
        with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
            certificate.verify_directly_issued_by(candidate)
            return candidate
    return None


def must_staple(certificate: x509.Certificate) -> bool:
    """Whether clients require an OCSP response with a certificate (RFC 7633)."""
    try:
        features = certificate.extensions.get_extension_for_class(x509.TLSFeature).value
    except x509.ExtensionNotFound:
        return False
    return x509.TLSFeatureType.status_request in features
