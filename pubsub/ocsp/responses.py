"""OCSP requests and responses (RFC 6960). Sans-IO.

A response is accepted under the conditions of section 3.2: it names the certificate and its issuer,
and the issuer has signed it, or a valid certificate that the issuer has authorized to do so.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import math
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID

from pubsub.errors import PubSubError
from pubsub.wire.gotime import rfc3339

__all__ = [
    "GOOD",
    "MAX_RESPONSE",
    "REVOKED",
    "UNKNOWN",
    "CertificateStatus",
    "OcspError",
    "create_request",
    "fingerprint",
    "read_response",
    "responders",
]

#: Maximum bytes of a response. Most have 500 bytes, or 5 KB with the certificate of a signer.
MAX_RESPONSE = 64 * 1024
GOOD, REVOKED, UNKNOWN = "good", "revoked", "unknown"

_STATUS = {
    ocsp.OCSPCertStatus.GOOD: GOOD,
    ocsp.OCSPCertStatus.REVOKED: REVOKED,
    ocsp.OCSPCertStatus.UNKNOWN: UNKNOWN,
}


class OcspError(PubSubError):
    """There is no valid OCSP response for a certificate; the text has the reason."""


@dataclass(frozen=True)
class CertificateStatus:
    """The content of a response about one certificate. Times are epoch seconds."""

    #: ``good``, ``revoked`` or ``unknown``
    status: str
    this_update: float
    #: 0.0 if the response has no such time
    next_update: float
    #: the whole response
    der: bytes
    #: when the certificate of a delegated signer expires
    signer_expires: float = math.inf

    def time_fault(self, now: float, skew: float = 0.0, default_validity: float = math.inf) -> str:
        """Return why the response is not valid at ``now``, ``""`` if it is.

        :param skew: tolerance in seconds.
        :param default_validity: seconds from ``this_update`` if there is no ``next_update``.
        """
        end = self.next_update or self.this_update + default_validity
        if end < now - skew:
            return f"invalid ocsp NextUpdate, is past time: {rfc3339(end)}"
        if self.signer_expires < now - skew:
            return f"the signer of the OCSP response expired at {rfc3339(self.signer_expires)}"
        if self.this_update > now + skew:
            return f"invalid ocsp ThisUpdate, is future time: {rfc3339(self.this_update)}"
        return ""


def fingerprint(certificate: x509.Certificate) -> bytes:
    """Return the SHA-256 of a whole certificate."""
    return hashlib.sha256(certificate.public_bytes(Encoding.DER)).digest()


def responders(certificate: x509.Certificate) -> list[str]:
    """Return the URLs of the OCSP responders in a certificate."""
    try:
        access = certificate.extensions.get_extension_for_class(x509.AuthorityInformationAccess)
    except x509.ExtensionNotFound:
        return []
    return [
        description.access_location.value
        for description in access.value
        if description.access_method == AuthorityInformationAccessOID.OCSP
        and isinstance(description.access_location, x509.UniformResourceIdentifier)
    ]


def create_request(certificate: x509.Certificate, issuer: x509.Certificate) -> bytes:
    """Return the DER of a request for the status of ``certificate``."""
    # responders need only support SHA-1 here (RFC 5019, 2.1.1), and Go uses it, too
    builder = ocsp.OCSPRequestBuilder().add_certificate(certificate, issuer, SHA1())
    return builder.build().public_bytes(Encoding.DER)


def read_response(
    der: bytes, certificate: x509.Certificate, issuer: x509.Certificate
) -> CertificateStatus:
    """Read a response, and check all of it except its times.

    :raises OcspError: it is invalid, is about another certificate, or its signer may not sign it.
    """
    try:
        response = ocsp.load_der_ocsp_response(der)
        if response.response_status is not ocsp.OCSPResponseStatus.SUCCESSFUL:
            status = response.response_status.name.lower().replace("_", " ")
            raise OcspError(f"ocsp: error from server: {status}")
        found = next(
            (each for each in response.responses if _names(each, certificate, issuer)), None
        )
        if found is None:
            raise OcspError("no response matching the supplied certificate")
        signer_expires = _check_signature(response, issuer)
        return CertificateStatus(
            _STATUS[found.certificate_status],
            _seconds(found.this_update_utc),
            # so that a new response is requested in time
            min(_seconds(found.next_update_utc), signer_expires),
            der,
            signer_expires,
        )
    except (ValueError, UnsupportedAlgorithm) as error:
        raise OcspError(f"invalid OCSP response: {error}") from None


def _names(
    single: ocsp.OCSPSingleResponse, certificate: x509.Certificate, issuer: x509.Certificate
) -> bool:
    """Whether a part of a response is about a certificate: serial numbers are unique only for one
    issuer."""
    if single.serial_number != certificate.serial_number:
        return False
    own = (
        ocsp.OCSPRequestBuilder()
        .add_certificate(certificate, issuer, single.hash_algorithm)
        .build()
    )
    return (single.issuer_name_hash, single.issuer_key_hash) == (
        own.issuer_name_hash,
        own.issuer_key_hash,
    )


def _seconds(moment: dt.datetime | None) -> float:
    return moment.timestamp() if moment is not None else 0.0


def _check_signature(response: ocsp.OCSPResponse, issuer: x509.Certificate) -> float:
    """Check that ``issuer`` or its delegate signed the response; return when the delegate expires.

    :raises OcspError: another key did, or the delegate has no permission for it.
    """
    # responses may contain several certificates; the first is that of the signer
    signer = next(iter(response.certificates), issuer)
    if signer != issuer:
        _check_delegate(signer, issuer)
        if (
            not signer.not_valid_before_utc
            <= response.produced_at_utc
            <= signer.not_valid_after_utc
        ):
            raise OcspError("bad OCSP signature: its signer has expired, or is not valid yet")
    try:
        _verify(signer, response)
    except InvalidSignature:
        raise OcspError("bad OCSP signature") from None
    return _seconds(signer.not_valid_after_utc) if signer != issuer else math.inf


def _check_delegate(signer: x509.Certificate, issuer: x509.Certificate) -> None:
    try:
        signer.verify_directly_issued_by(issuer)
    except InvalidSignature, ValueError, TypeError:
        raise OcspError("bad OCSP signature: the authority did not issue its signer") from None
    usages: Iterable[x509.ObjectIdentifier] = ()
    with suppress(x509.ExtensionNotFound):
        usages = signer.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    if ExtendedKeyUsageOID.OCSP_SIGNING not in usages:
        raise OcspError("OCSP response signer missing authorization by CA to act as OCSP signer")


def _verify(signer: x509.Certificate, response: ocsp.OCSPResponse) -> None:
    """Verify the signature of a response.

    :raises InvalidSignature: it is not the signer's.
    """
    key, signature, signed = signer.public_key(), response.signature, response.tbs_response_bytes
    algorithm = response.signature_hash_algorithm
    if isinstance(key, rsa.RSAPublicKey) and algorithm is not None:
        key.verify(signature, signed, padding.PKCS1v15(), algorithm)
    elif isinstance(key, ec.EllipticCurvePublicKey) and algorithm is not None:
        key.verify(signature, signed, ec.ECDSA(algorithm))
    else:
        # Go supports no other keys here, either
        raise InvalidSignature
