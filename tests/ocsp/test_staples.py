"""Responses for the certificates of this server."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred, ensureDeferred

from pubsub.ocsp.responses import OcspError, fingerprint
from pubsub.ocsp.staples import Staple, StapledCertificate, find_issuer
from pubsub.transport.certificates import LoadedCertificate, load_pair
from tests.ocsp.conftest import Answers, WallClock
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import make_response


def loaded(issued: Issued) -> LoadedCertificate:
    return load_pair(issued.cert_file, issued.key_file)


class World:
    """A certificate with a staple."""

    def __init__(self, ca: Authority, clock: WallClock, path: Path | None, **more: Any) -> None:
        self.ca, self.clock = ca, clock
        self.issued = ca.issue("server", responder="http://a")
        self.client = Answers()
        self.path = path
        self.revoked = 0
        subject = StapledCertificate("Client", loaded(self.issued), ca.certificate, **more)
        self.skew = 0.0
        self.staple = Staple(
            subject, self.client, clock, clock.seconds, path, self._revoke, lambda: self.skew  # type: ignore[arg-type]
        )  # fmt: skip

    def _revoke(self) -> None:
        self.revoked += 1

    def response(self, status: str = "good", **more: Any) -> bytes:
        return make_response(self.ca, self.issued.certificate, status, **more)

    def start(self) -> OcspError | None:
        """Start the staple; return the error."""
        errors: list[Any] = []
        ensureDeferred(self.staple.start()).addErrback(lambda failure: errors.append(failure.value))
        return errors[0] if errors else None

    @property
    def file(self) -> Path:
        assert self.path is not None
        return self.path / fingerprint(self.issued.certificate).hex()


@pytest.fixture
def world(ca: Authority, clock: WallClock, tmp_path: Path) -> World:
    return World(ca, clock, tmp_path / "ocsp")


def test_response_is_requested_and_stored(world: World, log: list[str]) -> None:
    world.client.answers["a"] = der = world.response()
    assert world.start() is None
    assert world.client.requests == [("POST", "http://a")]
    assert world.staple.response() == world.file.read_bytes() == der
    assert log[0].startswith(
        f"Found OCSP status for Client certificate at '{world.issued.cert_file}'"
    )
    assert ": good, next update 20" in log[0]


def test_response_in_the_file_saves_the_request(world: World) -> None:
    world.file.parent.mkdir()
    world.file.write_bytes(world.response())
    assert world.start() is None
    assert world.client.requests == []


def test_invalid_file_is_replaced(world: World) -> None:
    world.file.parent.mkdir()
    world.client.answers["a"] = der = world.response()
    for content in (b"", world.response(begins=-20, ends=-10)):
        world.file.write_bytes(content)
        assert world.start() is None
        assert world.file.read_bytes() == der
        world.staple.stop()
    assert len(world.client.requests) == 2


def test_unusable_directory_is_logged(ca, clock, tmp_path: Path, log: list[str]) -> None:
    (tmp_path / "file").write_text("")
    world = World(ca, clock, tmp_path / "file")
    world.client.answers["a"] = world.response()
    assert world.start() is None
    assert log[0].startswith("failed to write ocsp status: ")


def test_get_follows_a_refused_post_and_other_responders_an_error(ca, clock) -> None:
    world = World(ca, clock, None, urls=("http://b", "http://c"))
    world.client.answers.update(a=None, b=b"nonsense", c=world.response())
    assert world.start() is None
    assert world.client.requests == [("POST", "http://b"), ("POST", "http://c")]
    world.client.requests.clear()
    world.client.answers.update(b=None, c=None)
    world.staple.stop()
    error = world.start()
    assert str(error).endswith("exhausted ocsp servers: http://c: unreachable")
    assert [method for method, _ in world.client.requests] == ["POST", "GET"] * 2


def test_certificate_needs_a_responder(ca: Authority, clock: WallClock) -> None:
    world = World(ca, clock, None)
    world.staple.subject = StapledCertificate("Client", loaded(ca.issue("x")), ca.certificate)
    assert str(world.start()).endswith("no available ocsp servers")


@pytest.mark.parametrize("status", ["revoked", "unknown"])
def test_certificate_may_have_to_be_good_at_the_start(ca, clock, status: str) -> None:
    for must, reason in ((False, ""), (True, f"found existing OCSP status .*: {status}")):
        world = World(ca, clock, None, must_be_good=must)
        world.client.answers["a"] = world.response(status)
        error = world.start()
        if must:
            with pytest.raises(OcspError, match=reason):
                raise error or AssertionError
        else:
            assert error is None
            assert world.staple.response() != b""


def test_response_is_renewed_after_half_of_its_time(world: World, log: list[str]) -> None:
    world.client.answers["a"] = world.response(ends=1000)
    world.start()
    world.clock.advance(490)
    assert len(world.client.requests) == 1
    world.client.answers["a"] = newer = world.response(ends=2000)
    world.clock.advance(20)
    assert world.staple.response() == newer
    assert log[-1].startswith("Received OCSP status for Client certificate")


def test_old_response_remains_until_its_end_if_renewals_fail(world: World, log: list[str]) -> None:
    world.client.answers["a"] = first = world.response(ends=1000)
    world.start()
    world.client.answers["a"] = None
    world.clock.advance(510)
    assert log[-1].startswith("Bad OCSP status update for certificate")
    assert world.staple.response() == first
    for _ in range(20):
        world.clock.advance(30)
    assert world.staple.response() == b""
    before = len(world.client.requests)
    world.clock.advance(120)
    assert len(world.client.requests) == before + 2


def test_response_without_an_end_is_renewed_every_day(world: World) -> None:
    world.client.answers["a"] = world.response(ends=None)
    world.start()
    world.clock.advance(24 * 3600 - 1)
    assert len(world.client.requests) == 1
    world.clock.advance(2)
    assert len(world.client.requests) == 2


@pytest.mark.parametrize("must", [True, False])
def test_later_revocation_may_stop_the_server(ca, clock, log: list[str], must: bool) -> None:
    world = World(ca, clock, None, must_be_good=must)
    world.client.answers["a"] = world.response()
    world.start()
    world.client.answers["a"] = revoked = world.response("revoked")
    clock.advance(1801)
    assert log[-1].endswith(": revoked")
    assert world.revoked == must
    assert world.staple.response() == revoked
    assert bool(clock.getDelayedCalls()) is not must


def test_stopped_staple_requests_nothing(world: World) -> None:
    world.client.answers["a"] = world.response()
    world.start()
    answer: Deferred[bytes] = Deferred()
    world.client.answers["a"] = answer
    world.clock.advance(1801)
    world.staple.stop()
    world.staple.stop()
    assert answer.called
    assert world.clock.getDelayedCalls() == []


def test_issuer_is_in_the_chain_or_in_the_ca_file(ca: Authority, tmp_path: Path) -> None:
    other = Authority(tmp_path, "other")
    chained = ca.issue("chained", chain=[ca.certificate])
    assert find_issuer(loaded(chained), "") == ca.certificate
    plain = loaded(ca.issue("plain"))
    assert find_issuer(plain, ca.cert_file) == ca.certificate
    for ca_file in ("", other.cert_file):
        with pytest.raises(OcspError, match="no issuers found: append the authority's certificate"):
            find_issuer(plain, ca_file)


def test_clock_of_the_responder_may_be_ahead(world: World) -> None:
    world.client.answers["a"] = der = world.response(begins=20.0)
    world.skew = 10.0
    error = world.start()
    assert "is future time" in str(error)
    world.skew = 30.0
    assert world.start() is None
    assert world.staple.response() == der
