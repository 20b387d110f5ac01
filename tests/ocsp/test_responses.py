"""OCSP requests and responses."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from pubsub.ocsp.responses import (
    CertificateStatus,
    OcspError,
    create_request,
    fingerprint,
    read_response,
    responders,
)
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import make_response


@pytest.fixture(scope="module")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def server(ca: Authority) -> Issued:
    return ca.issue("server", responder="http://responder.example/")


def read(ca: Authority, issued: Issued, der: bytes) -> CertificateStatus:
    return read_response(der, issued.certificate, ca.certificate)


@pytest.mark.parametrize("status", ["good", "revoked", "unknown"])
def test_response_of_the_authority_has_the_status(ca, server, status) -> None:
    der = make_response(ca, server.certificate, status)
    found = read(ca, server, der)
    assert (found.status, found.der) == (status, der)
    assert found.next_update - found.this_update == 3660


def test_response_without_an_end_has_no_next_update(ca, server) -> None:
    assert read(ca, server, make_response(ca, server.certificate, ends=None)).next_update == 0.0


@pytest.mark.parametrize("kind", ["ec", "rsa"])
def test_delegate_of_the_authority_may_sign(ca, server, kind) -> None:
    delegate = ca.issue("delegate", client=True, ocsp_signing=True, kind=kind)
    der = make_response(ca, server.certificate, "revoked", signer=delegate)
    assert read(ca, server, der).status == "revoked"


def test_certificate_of_the_authority_itself_may_be_included(ca, server) -> None:
    own = Issued(ca.certificate, ca.key, "", "")
    assert read(ca, server, make_response(ca, server.certificate, signer=own)).status == "good"


def test_other_certificates_of_the_authority_may_not_sign(ca, server) -> None:
    other = ca.issue("other", client=True)
    der = make_response(ca, server.certificate, signer=other)
    with pytest.raises(OcspError, match="missing authorization by CA to act as OCSP signer"):
        read(ca, server, der)


def test_delegate_of_another_authority_may_not_sign(ca, server, tmp_path: Path) -> None:
    stranger = Authority(tmp_path).issue("delegate", client=True, ocsp_signing=True)
    der = make_response(ca, server.certificate, signer=stranger)
    with pytest.raises(OcspError, match="the authority did not issue its signer"):
        read(ca, server, der)


def test_other_keys_may_not_sign(ca, server) -> None:
    der = make_response(ca, server.certificate, impostor=ca.issue("impostor"))
    with pytest.raises(OcspError, match="bad OCSP signature"):
        read(ca, server, der)


def test_response_about_another_certificate_is_refused(ca, server) -> None:
    der = make_response(ca, ca.issue("other").certificate)
    with pytest.raises(OcspError, match="no response matching the supplied certificate"):
        read(ca, server, der)


def test_error_of_the_responder_is_refused(ca, server) -> None:
    response = ocsp.OCSPResponseBuilder.build_unsuccessful(ocsp.OCSPResponseStatus.TRY_LATER)
    der = response.public_bytes(Encoding.DER)
    with pytest.raises(OcspError, match="ocsp: error from server: try later"):
        read(ca, server, der)


def test_incomplete_response_is_refused_at_any_length(ca, server) -> None:
    der = make_response(ca, server.certificate)
    for length in range(len(der)):
        with pytest.raises(OcspError):
            read(ca, server, der[:length])


def test_changed_response_is_refused_at_any_byte(ca, server) -> None:
    """Except in the parts that are neither signed nor have a meaning here."""
    der = make_response(ca, server.certificate, "revoked")
    for index in range(len(der)):
        changed = bytearray(der)
        changed[index] ^= 1
        with suppress(OcspError):
            assert read(ca, server, bytes(changed)).status == "revoked"


def test_request_names_the_certificate(ca, server) -> None:
    request = ocsp.load_der_ocsp_request(create_request(server.certificate, ca.certificate))
    assert request.serial_number == server.certificate.serial_number


def test_certificate_may_name_responders(ca, server) -> None:
    assert responders(server.certificate) == ["http://responder.example/"]
    assert responders(ca.certificate) == []


def test_fingerprint_is_that_of_the_whole_certificate(server) -> None:
    assert fingerprint(server.certificate).hex() == server.certificate.fingerprint(SHA256()).hex()


@pytest.mark.parametrize(
    ("now", "fault"),
    [
        (94, "invalid ocsp ThisUpdate, is future time: 1970-01-01T00:01:40Z"),
        (95, ""),
        (205, ""),
        (206, "invalid ocsp NextUpdate, is past time: 1970-01-01T00:03:20Z"),
    ],
)
def test_response_is_valid_between_its_times(now: float, fault: str) -> None:
    assert CertificateStatus("good", 100.0, 200.0, b"").time_fault(now, skew=5.0) == fault


def test_response_without_an_end_has_the_default_validity() -> None:
    endless = CertificateStatus("good", 100.0, 0.0, b"")
    assert endless.time_fault(1e9) == ""
    assert endless.time_fault(110, default_validity=10.0) == ""
    assert endless.time_fault(111, default_validity=10.0).startswith("invalid ocsp NextUpdate")


@pytest.mark.parametrize("days", [(-30, -1), (1, 30)])
def test_delegate_may_sign_only_while_it_is_valid(ca, server, days) -> None:
    delegate = ca.issue("delegate", client=True, ocsp_signing=True, days=days)
    with pytest.raises(OcspError, match="its signer has expired, or is not valid yet"):
        read(ca, server, make_response(ca, server.certificate, signer=delegate))


@pytest.mark.parametrize("ends", [None, 10 * 86400])
def test_response_ends_with_its_delegate(ca, server, ends) -> None:
    delegate = ca.issue("delegate", client=True, ocsp_signing=True, days=(-1, 1))
    found = read(ca, server, make_response(ca, server.certificate, ends=ends, signer=delegate))
    assert not found.time_fault(delegate.not_after - 1)
    assert found.time_fault(delegate.not_after + 1)


def test_same_serial_number_of_another_issuer_is_another_certificate(ca, server, tmp_path) -> None:
    own = Issued(ca.certificate, ca.key, "", "")
    der = make_response(Authority(tmp_path), server.certificate, signer=own)
    with pytest.raises(OcspError, match="no response matching the supplied certificate"):
        read(ca, server, der)
