"""Details of a completed TLS handshake, in nats-server's terms."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from OpenSSL import SSL

from pubsub.connection.handshake import PeerCertificate, TlsDetails
from pubsub.transport.certificates import find_issuer_among
from pubsub.transport.ciphers import go_cipher_name

__all__ = ["describe_certificate", "distinguished_name", "tls_details", "verified_chain"]

#: attribute types with a short name, in the order of Go's text (crypto/x509/pkix)
_SHORT = {
    "2.5.4.5": "SERIALNUMBER",
    "2.5.4.3": "CN",
    "2.5.4.11": "OU",
    "2.5.4.10": "O",
    "2.5.4.17": "POSTALCODE",
    "2.5.4.9": "STREET",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.6": "C",
}
#: attribute types of which Go keeps only the last value
_SINGLE = frozenset({"2.5.4.5", "2.5.4.3"})
_SPECIAL = frozenset(',+"\\<>;')
#: the characters of ASN.1 PrintableString (X.680), and those that Go's encoder also allows
_PRINTABLE = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789 '()+,-./:=?")
_UTF8_TAG, _PRINTABLE_TAG = 0x0C, 0x13


def tls_details(transport: Any) -> TlsDetails:
    """Return the TLS details of ``transport``; empty ones without TLS."""
    # a TLS layer is either the protocol of a TCP transport, or itself the transport of a protocol
    layer = transport.protocol if getattr(transport, "TLS", False) else transport
    handle = layer.getHandle() if hasattr(layer, "getHandle") else None
    if not isinstance(handle, SSL.Connection):
        return TlsDetails()
    shown = tuple(map(describe_certificate, _peer_certificates(handle)))
    return TlsDetails(
        version=(handle.get_protocol_version_name() or "").removeprefix("TLSv"),
        cipher_suite=go_cipher_name(handle.get_cipher_name() or ""),
        peer_certificates=shown,
        verified_chain=_encoded_chain(handle, shown[0].der) if shown else (),
    )


def verified_chain(connection: SSL.Connection) -> list[x509.Certificate]:
    """Return the certificates from the peer's own to the topmost trusted authority.

    OpenSSL stops at the first one that is in ``ca_file``. If its issuer is there too, OCSP needs
    that to notice a revoked intermediate, and authenticators may look for the root.
    """
    chain = connection.get_verified_chain(as_cryptography=True) or []
    trusted = connection.get_context().get_app_data() or ()
    while chain and chain[-1].issuer != chain[-1].subject:
        issuer = find_issuer_among(chain[-1], trusted)
        if issuer is None or issuer in chain:
            break
        chain.append(issuer)
    return chain


def _encoded_chain(connection: SSL.Connection, own: bytes) -> tuple[bytes, ...]:
    # Without verification, OpenSSL returns the chain that it has built in vain.
    if not connection.get_verify_mode() & SSL.VERIFY_PEER:
        return ()
    authorities = verified_chain(connection)[1:]
    return (own, *(_shared(each.public_bytes(Encoding.DER)) for each in authorities))


@lru_cache(maxsize=64)
def _shared(authority: bytes) -> bytes:
    """Return the copy of a certificate that other connections already hold."""
    return authority


def _peer_certificates(connection: SSL.Connection) -> Iterable[x509.Certificate]:
    """Return the peer's own certificate and then the others that it sent, without duplicates.

    OpenSSL's chain contains the peer's own certificate only on the client's side.
    """
    leaf = connection.get_peer_certificate()
    if leaf is None:
        return
    yield (own := leaf.to_cryptography())
    for other in connection.get_peer_cert_chain() or ():
        certificate = other.to_cryptography()
        if certificate != own:
            yield certificate


def describe_certificate(certificate: x509.Certificate) -> PeerCertificate:
    """Return the description of a certificate, with its hashes."""
    der = certificate.public_bytes(Encoding.DER)
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return PeerCertificate(
        der=der,
        subject=distinguished_name(certificate.subject),
        spki_sha256=hashlib.sha256(key).hexdigest(),
        cert_sha256=hashlib.sha256(der).hexdigest(),
    )


def distinguished_name(name: x509.Name, *, only_known: bool = False) -> str:
    """Format a name as Go's ``pkix.Name.String`` does:
    ``CN=client,OU=edge+OU=test,O=Example,C=CH``.

    Known attributes have a fixed order, and several of one type are joined by ``+``. All others
    follow as ``1.2.3=#<DER in hexadecimal>``, in reverse order, unless ``only_known``.
    """
    known: dict[str, list[str]] = {}
    others = []
    for attribute in name:
        oid = attribute.oid.dotted_string
        value = attribute.value
        text = value if isinstance(value, str) else value.decode("latin-1")
        if oid not in _SHORT:
            others.append(f"{oid}=#{_der(text).hex()}")
        elif oid in _SINGLE:
            known[oid] = [text] if text else []
        else:
            known.setdefault(oid, []).append(text)
    groups = [
        "+".join(f"{short}={_escape(text)}" for text in known[oid])
        for oid, short in _SHORT.items()
        if known.get(oid)
    ]
    return ",".join(groups if only_known else [*groups, *reversed(others)])


def _escape(text: str) -> str:
    last = len(text) - 1
    return "".join(
        f"\\{char}"
        if char in _SPECIAL or (char == " " and index in (0, last)) or (char == "#" and index == 0)
        else char
        for index, char in enumerate(text)
    )


def _der(text: str) -> bytes:
    """Encode ``text`` as Go does: as a PrintableString if possible."""
    value = text.encode("utf-8", "surrogateescape")
    tag = _PRINTABLE_TAG if set(text) <= _PRINTABLE else _UTF8_TAG
    size = len(value)
    if size < 0x80:
        length = bytes((size,))
    else:
        digits = size.to_bytes((size.bit_length() + 7) // 8, "big")
        length = bytes((0x80 | len(digits),)) + digits
    return bytes((tag,)) + length + value
