"""The names in a certificate that can identify a user, in nats-server's order.

The subject has three forms: a distinguished name; Go's text, which sorts certain attributes and
omits domain components; and Go's text followed by the domain components. Existing configurations
use each of them as names of users.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.auth.dn import DN
from pubsub.errors import AuthenticationFailed

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

__all__ = ["CertificateNames", "read_names"]

_DOMAIN_COMPONENT = "0.9.2342.19200300.100.1.25"
#: the attributes that have a text form
_TYPES = {
    _DOMAIN_COMPONENT: "DC",
    "2.5.4.6": "C",
    "2.5.4.8": "ST",
    "2.5.4.7": "L",
    "2.5.4.9": "STREET",
    "2.5.4.17": "POSTALCODE",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "2.5.4.3": "CN",
    "2.5.4.5": "SERIALNUMBER",
}
_Attributes = list[list[tuple[str, Any]]]


@dataclass(frozen=True)
class CertificateNames:
    """The names in one certificate."""

    emails: tuple[str, ...]
    dns_names: tuple[str, ...]
    uris: tuple[str, ...]
    #: the subject; ``None`` if it is empty or has attributes without a text form
    dn: DN | None
    #: Go's text of the subject, with domain components and without; ``""`` without a subject
    subject_with_components: str
    subject: str

    def alternative(self) -> Iterator[str]:
        """Yield the subject alternative names: e-mail addresses, then DNS names, then URIs."""
        yield from self.emails
        yield from self.dns_names
        yield from self.uris

    def written(self) -> Iterator[str]:
        """Yield the texts of the subject."""
        yield from filter(None, (self.subject_with_components, self.subject))


def read_names(certificate: bytes) -> CertificateNames:
    """Read the names in a certificate.

    :param certificate: DER.
    :raises pubsub.errors.AuthenticationFailed: the certificate is invalid or contains no names.
    """
    # imported only if there are certificates
    from cryptography import x509

    from pubsub.transport.tls_details import distinguished_name

    try:
        loaded = x509.load_der_x509_certificate(certificate)
        emails, dns_names, uris = _alternative_names(loaded)
        subject = loaded.subject
        attributes: _Attributes = [
            [(attribute.oid.dotted_string, attribute.value) for attribute in rdn]
            for rdn in subject.rdns
        ]
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise AuthenticationFailed("the certificate cannot be read") from error
    written = distinguished_name(subject, only_known=True)
    components = ",".join(
        f"DC={value}" for rdn in attributes for oid, value in rdn if oid == _DOMAIN_COMPONENT
    )
    names = CertificateNames(
        emails,
        dns_names,
        uris,
        _dn(attributes),
        f"{written},{components}" if components else "",
        written,
    )
    if not attributes and not any(names.alternative()):
        raise AuthenticationFailed("the certificate has no names")
    return names


def _alternative_names(
    certificate: Certificate,
) -> tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    from cryptography import x509

    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return (), (), ()
    names = found.value
    return (
        tuple(names.get_values_for_type(x509.RFC822Name)),
        tuple(names.get_values_for_type(x509.DNSName)),
        tuple(map(_uri, names.get_values_for_type(x509.UniformResourceIdentifier))),
    )


def _uri(text: str) -> str:
    """Normalize a URI as Go does: the scheme becomes lower case."""
    scheme, colon, rest = text.partition(":")
    return scheme.lower() + colon + rest


def _dn(attributes: _Attributes) -> DN | None:
    parts = []
    for rdn in reversed(attributes):
        if any(oid not in _TYPES or not isinstance(value, str) for oid, value in rdn):
            return None
        parts.append(frozenset((_TYPES[oid].encode(), value.encode()) for oid, value in rdn))
    return DN(parts) or None
