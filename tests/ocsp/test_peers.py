"""OCSP checks of the certificates of others."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from pubsub.config.options import OcspCacheOptions, OcspPeerOptions
from pubsub.ocsp.cache import ResponseCache
from pubsub.ocsp.peers import PeerChecks
from pubsub.wire.s2 import frames
from tests.ocsp.conftest import Answers, WallClock
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import make_response

REFUSAL = "client not OCSP valid"


class Checks:
    """The checks of a server, and a client with a certificate."""

    def __init__(self, ca: Authority, clock: WallClock, path: Path) -> None:
        self.ca, self.clock = ca, clock
        self.peer = ca.issue("client", client=True, responder="http://a")
        self.client = Answers()
        self.events: list[tuple[str, dict[str, Any], str]] = []
        self.cache = ResponseCache(
            OcspCacheOptions(local_store=str(path), preserve_revoked=True), clock.seconds
        )
        self.checks = PeerChecks(
            self.client,  # type: ignore[arg-type]
            self.cache,
            clock.seconds,
            lambda *event: self.events.append(event),
        )

    def answer(self, status: str = "good", **more: Any) -> None:
        self.client.answers["a"] = make_response(self.ca, self.peer.certificate, status, **more)

    def refusal(self, *chain: x509.Certificate, role: str = "client", **options: Any) -> str:
        results: list[str] = []
        chain = chain or (self.peer.certificate, self.ca.certificate)
        checking = self.checks.check(chain, OcspPeerOptions(**options), "Client", role)
        checking.addCallback(results.append)
        [result] = results
        return result

    def reasons(self) -> list[str]:
        """Return the reasons in the events since the last call, without those of refusals."""
        events, self.events = self.events, []
        return [reason for name, _, reason in events if name == "LINK.INVALID"]


@pytest.fixture
def checks(ca: Authority, clock: WallClock, tmp_path: Path) -> Checks:
    return Checks(ca, clock, tmp_path)


def test_good_certificate_is_accepted_and_then_in_the_cache(checks: Checks) -> None:
    checks.answer()
    assert [checks.refusal(), checks.refusal()] == ["", ""]
    assert checks.client.requests == [("GET", "http://a")]
    assert checks.events == []


@pytest.mark.parametrize(
    ("status", "options", "accepted"),
    [
        ("revoked", {}, False),
        ("unknown", {}, False),
        ("revoked", {"unknown_is_good": True}, False),
        ("unknown", {"unknown_is_good": True}, True),
        ("revoked", {"warn_only": True}, True),
    ],
)
def test_other_status_is_refused_unless_configured(
    checks: Checks, status: str, options: dict[str, bool], accepted: bool
) -> None:
    checks.answer(status)
    assert checks.refusal(**options) == ("" if accepted else REFUSAL)
    expected = [] if accepted else [f"Invalid OCSP response status: {status}"]
    assert checks.reasons() == expected


def test_events_describe_the_certificates(checks: Checks) -> None:
    checks.answer("revoked")
    assert checks.refusal(role="server") == "server not OCSP valid"
    [(first, link, _), (second, refused, reason)] = checks.events
    assert (first, second, reason) == ("LINK.INVALID", "CONN.REJECT", "server not OCSP valid")
    assert link["link"] == link["peer"] == refused["peer"]
    assert refused["kind"] == "Client"
    assert refused["peer"]["subject"] == "CN=client"
    assert refused["peer"]["issuer"] == "CN=ca authority"
    assert len(refused["peer"]["fingerprint"]) == 44


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"ends": -40}, "OCSP response not in effectivity window"),
        ({"begins": 40}, "OCSP response not in effectivity window"),
        ({"begins": -3700, "ends": None}, "OCSP response not in effectivity window"),
        ({"ends": -20}, ""),
        ({"begins": 20}, ""),
        ({"begins": -3500, "ends": None}, ""),
    ],
)
def test_response_must_be_current(checks: Checks, changes: dict[str, Any], reason: str) -> None:
    checks.answer(**changes)
    assert bool(checks.refusal()) is bool(reason)
    assert checks.reasons() == ([reason] if reason else [])


def test_response_must_be_signed_by_the_authority(checks: Checks) -> None:
    checks.answer(impostor=checks.ca.issue("impostor"))
    assert checks.refusal() == REFUSAL
    assert checks.reasons() == ["Failed OCSP response parse"]
    assert checks.refusal(allow_when_ca_unreachable=True) == REFUSAL
    assert checks.refusal(warn_only=True) == ""


def test_unreachable_responder_refuses_unless_configured(checks: Checks) -> None:
    assert checks.refusal() == REFUSAL
    assert checks.reasons() == ["Failed OCSP response fetch"]
    assert checks.refusal(allow_when_ca_unreachable=True) == ""


def test_known_revocation_counts_when_the_responder_is_unreachable(checks: Checks) -> None:
    checks.answer("revoked", ends=100)
    assert checks.refusal() == REFUSAL
    checks.client.answers.clear()
    checks.clock.advance(200)
    assert checks.refusal(allow_when_ca_unreachable=True) == REFUSAL
    assert checks.reasons()[1:] == ["Failed OCSP response fetch"]


def test_next_responder_is_used_if_one_is_unreachable(checks: Checks, monkeypatch) -> None:
    checks.answer()
    monkeypatch.setattr(
        "pubsub.ocsp.peers.responders", lambda certificate: ["ldap://x", "HTTP://b", "http://a"]
    )
    assert checks.refusal() == ""
    assert [url for _, url in checks.client.requests] == ["HTTP://b", "http://a"]


@pytest.mark.parametrize("damaged", [b"no stream", frames(b"no response", first=True)])
def test_damaged_response_in_the_cache_is_replaced(checks: Checks, damaged: bytes) -> None:
    checks.answer()
    checks.refusal()
    for entry in checks.cache._entries.values():
        entry["resp"] = base64.b64encode(damaged).decode()
    assert checks.refusal() == ""
    assert len(checks.client.requests) == 2


def test_certificates_without_responder_need_no_check(checks: Checks, ca: Authority) -> None:
    other = ca.issue("other", client=True)
    assert checks.refusal(other.certificate, ca.certificate) == ""
    assert checks.refusal(ca.certificate) == ""
    assert checks.client.requests == []


def test_unverified_client_is_refused(checks: Checks) -> None:
    results: list[str] = []
    checks.checks.check((), OcspPeerOptions(), "Client", "client").addCallback(results.append)
    assert results == [REFUSAL]


def test_intermediate_authorities_are_checked(checks: Checks, tmp_path: Path) -> None:
    """The certificate of the client has no responder, but that of its authority has."""
    between: Issued = checks.peer
    leaf = Authority(tmp_path).issue("leaf", client=True)
    checks.answer("revoked")
    chain = (leaf.certificate, between.certificate, checks.ca.certificate)
    assert checks.refusal(*chain) == REFUSAL
    assert checks.events[0][1]["link"]["subject"] == "CN=client"
    assert checks.events[0][1]["peer"]["subject"] == "CN=leaf"


class Server:
    """The check of another member of the cluster, whose certificate is that of ``checks``."""

    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self.chain = [checks.peer.certificate, checks.ca.certificate]

    def refusal(self, staple: bytes = b"", urls: tuple[str, ...] = ()) -> str:
        results: list[str] = []
        checking = self._checks.checks.check_server(self.chain, "Router", urls, staple)
        checking.addCallback(results.append)
        [result] = results
        return result


@pytest.mark.parametrize(
    ("status", "changes", "reason"),
    [
        ("good", {}, ""),
        ("revoked", {}, "bad status for OCSP Staple from Router peer: revoked"),
        ("unknown", {}, "bad status for OCSP Staple from Router peer: unknown"),
        ("good", {"ends": -100.0}, "OCSP staple from Router peer not current"),
    ],
)
def test_stapled_response_of_a_server_decides(
    checks: Checks, status: str, changes: dict[str, Any], reason: str
) -> None:
    staple = make_response(checks.ca, checks.peer.certificate, status, **changes)
    assert Server(checks).refusal(staple) == reason
    assert checks.client.requests == []
    forged = make_response(checks.ca, checks.peer.certificate, impostor=checks.ca.issue("impostor"))
    assert "bad OCSP signature" in Server(checks).refusal(forged)


def test_status_of_a_server_that_connects_is_requested(checks: Checks) -> None:
    server = Server(checks)
    assert server.refusal() == "no OCSP status of Router peer: Failed OCSP response fetch"
    checks.client.answers["b"] = make_response(checks.ca, checks.peer.certificate, "revoked")
    refusal = server.refusal(urls=("http://b",))
    assert refusal == "bad status for OCSP Staple from Router peer: revoked"
    # unlike clients, a server needs a certificate whose status is known
    server.chain.pop()
    assert server.refusal() == "Router peer missing TLS verified chains"
