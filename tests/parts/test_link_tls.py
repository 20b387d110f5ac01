"""TLS of connections to other servers."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.config.options import OcspOptions, TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.parts.link_tls import LinkTls, details_of, with_status_checks
from pubsub.transport.tls import ServerTls
from pubsub.transport.tls_details import describe_certificate
from tests.support.certs import Authority


def test_each_direction_is_verified_with_its_own_options(tmp_path: Path) -> None:
    """The listener and the remote use different authorities. The dates do not count."""
    ours, theirs = Authority(tmp_path, "ours"), Authority(tmp_path, "theirs")
    options = ours.issue("server").options(verify=True, ca_file=ours.cert_file)
    tls, remote = LinkTls(ServerTls(options)), TlsOptions(ca_file=theirs.cert_file)
    for authority, accepted, dialled in ((ours, True, False), (theirs, False, True)):
        certificate = describe_certificate(authority.expired("peer").certificate)
        details = TlsDetails("1.3", "", (certificate,))
        assert (tls.chain_refusal(details, None) == "") is accepted
        assert (tls.chain_refusal(details, remote) == "") is dialled
        assert tls.chain_refusal(details, TlsOptions(insecure=True)) == ""
    assert LinkTls(None).chain_refusal(TlsDetails(), None) == ""


def test_certificate_is_refused_if_the_ca_file_is_missing(tmp_path: Path) -> None:
    """The file may have been removed since the options were checked."""
    certificate = describe_certificate(Authority(tmp_path).issue("peer").certificate)
    options = TlsOptions(ca_file=str(tmp_path / "gone.pem"))
    refusal = LinkTls(None).chain_refusal(TlsDetails("1.3", "", (certificate,)), options)
    assert "gone.pem" in refusal


@pytest.mark.parametrize(
    ("mode", "must_staple", "checked"),
    [("never", True, False), ("auto", True, True), ("must", False, False), ("always", False, True)],
)
def test_servers_that_staple_check_each_other(
    tmp_path: Path, mode: str, must_staple: bool, checked: bool
) -> None:
    options = Authority(tmp_path).issue("server", must_staple=must_staple).options()
    found = with_status_checks(options, OcspOptions(mode))
    assert (found.ocsp_peer is not None) is checked


def test_transport_without_tls_has_no_details() -> None:
    assert details_of(object()) == TlsDetails()


def test_a_reload_replaces_the_certificate_of_the_listener(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    first = ServerTls(authority.issue("one").options())
    tls = LinkTls(None)
    assert tls.not_after == 0.0
    tls.replace(first)
    assert tls.not_after == first.not_after > 0
    second = ServerTls(authority.issue("two").options())
    tls.replace(second)
    # connections that use the first object now have the new certificate
    assert first.options == second.options
    tls.replace(None)
    assert tls.not_after == 0.0
