"""OCSP as a server part."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.python.failure import Failure

from pubsub.config.options import (
    ClusterOptions,
    JetStreamOptions,
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    OcspCacheOptions,
    OcspOptions,
    OcspPeerOptions,
    Options,
    TlsOptions,
)
from pubsub.ocsp import responders
from pubsub.ocsp.responses import OcspError
from pubsub.part_interfaces import Reload
from pubsub.server import PubSubServer
from tests.accounts.conftest import log
from tests.ocsp.conftest import Answers
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import make_response
from tests.support.patience import PATIENCE

__all__ = ["log"]


class ClockWithThreads(Clock):
    """Its threads end at once."""

    def getThreadPool(self) -> ClockWithThreads:
        return self

    def callInThreadWithCallback(self, done: Any, function: Any, *arguments: Any) -> None:
        done(True, function(*arguments))

    def callFromThread(self, function: Any, *arguments: Any) -> None:
        function(*arguments)


@pytest.fixture(autouse=True)
def own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers store responses in the working directory."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def ca(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> Answers:
    """Replaces the HTTP client."""
    found = Answers()
    monkeypatch.setattr(responders, "ResponderClient", lambda reactor: found)
    return found


Issue = Callable[..., Issued]


@pytest.fixture
def issue(ca: Authority, answers: Answers) -> Issue:
    """Issues certificates with responders: ``issue("name", "status")``."""

    def create(name: str, status: str = "good", *, must_staple: bool = False) -> Issued:
        issued = ca.issue(name, responder=f"http://{name}", must_staple=must_staple)
        answers.answers[name] = make_response(ca, issued.certificate, status)
        return issued

    return create


def options_of(ca: Authority, issued: Issued, mode: str = "auto", **more: Any) -> Options:
    tls = issued.options(ca_file=ca.cert_file)
    return Options(tls=tls, ocsp=OcspOptions(mode), **more)


def open_part(server: PubSubServer) -> Exception | None:
    """Open the part; return its error."""
    errors: list[Any] = []
    server.ocsp.open().addErrback(lambda failure: errors.append(failure.value))
    return errors[0] if errors else None


def staples(server: PubSubServer, issued: Issued) -> bytes:
    """The response for a client."""
    return server.ocsp._response_for(issued.certificate)


@pytest.mark.parametrize(
    ("mode", "must_staple", "stapled"),
    [
        ("auto", False, False),
        ("auto", True, True),
        ("must", False, False),
        ("must", True, True),
        ("always", False, True),
        ("never", True, False),
    ],
)
def test_mode_selects_the_certificates(
    ca, issue, log, answers, mode: str, must_staple: bool, stapled: bool
) -> None:
    issued = issue("server", must_staple=must_staple)
    server = PubSubServer(options_of(ca, issued, mode), Clock())
    assert open_part(server) is None
    assert bool(staples(server, issued)) is stapled
    assert bool(answers.requests) is stapled
    assert [line for line in log if "MustStaple but OCSP is disabled" in line] == (
        [f"Certificate at '{issued.cert_file}' has MustStaple but OCSP is disabled"]
        if mode == "never"
        else []
    )
    server.ocsp.close()


@pytest.mark.parametrize("mode", ["auto", "must", "always"])
def test_revoked_certificate_prevents_the_start_unless_auto(ca, issue, mode: str) -> None:
    issued = issue("server", "revoked", must_staple=True)
    server = PubSubServer(options_of(ca, issued, mode), Clock())
    error = open_part(server)
    assert isinstance(error, OcspError) is (mode != "auto")
    server.ocsp.close()


def test_reload_requests_responses_for_new_certificates_only(ca, issue, answers, log) -> None:
    first, second, third = (issue(name) for name in ("first", "second", "third"))
    clock = Clock()
    options = options_of(ca, first, "always")
    server = PubSubServer(options, clock)
    open_part(server)

    def reload(new: Options) -> None:
        server.apply_reload(server.prepare_reload(new))

    reload(replace(options, debug=True))
    assert [url for _, url in answers.requests] == ["http://first"]
    reload(options_of(ca, second, "always"))
    assert [url for _, url in answers.requests] == ["http://first", "http://second"]
    assert (staples(server, first), bool(staples(server, second))) == (b"", True)
    answers.answers["third"] = None
    reload(options_of(ca, third, "always"))
    [line] = [line for line in log if "OCSP features" in line]
    assert line.startswith("Can't restart OCSP features: bad OCSP status update for certificate")
    assert staples(server, third) == b""
    answers.answers["third"] = make_response(ca, third.certificate)
    clock.advance(120)
    assert staples(server, third) != b""
    answers.answers["first"] = None
    reload(options_of(ca, first, "always"))
    reload(options_of(ca, third, "never"))
    server.ocsp.close()
    assert clock.getDelayedCalls() == []


def test_end_cancels_a_request(ca, issue, answers) -> None:
    server = PubSubServer(options_of(ca, issue("server"), "always"), Clock())
    answers.answers["server"] = answer = Deferred()
    opening = server.ocsp.open()
    assert not opening.called
    server.ocsp.close()
    assert answer.called
    errors: list[Failure] = []
    opening.addErrback(errors.append)
    assert errors[0].getErrorMessage().startswith("the server was stopped while it waited")


def test_responses_are_files_in_store_dir(ca, issue, tmp_path: Path) -> None:
    store = JetStreamOptions(store_dir=str(tmp_path / "store"))
    server = PubSubServer(
        options_of(ca, issue("server"), "always", jetstream=store), ClockWithThreads()
    )
    open_part(server)
    server.ocsp.close()
    assert len(list((tmp_path / "store" / "ocsp").iterdir())) == 1


def checking(ca: Authority, issued: Issued) -> TlsOptions:
    return issued.options(ca_file=ca.cert_file, verify=True, ocsp_peer=OcspPeerOptions())


def test_checks_are_created_for_listeners_that_need_them(ca, issue, tmp_path: Path) -> None:
    issued, clock = issue("server"), ClockWithThreads()
    cache = OcspCacheOptions(local_store=str(tmp_path / "rc"))
    options = Options(tls=checking(ca, issued), ocsp_cache=cache)
    server = PubSubServer(options, clock)
    assert server.ocsp.figures() == {}
    open_part(server)
    tls = server._tls.current
    assert tls is not None
    assert tls.check_peer is not None
    results: list[str] = []
    for _ in range(2):
        tls.check_peer([issued.certificate, ca.certificate]).addCallback(results.append)
    assert results == ["", ""]
    assert server.ocsp.figures()["cache_hits"] == 1
    clock.advance(300)
    assert [path.name for path in (tmp_path / "rc").iterdir()] == ["cache.json"]
    server.ocsp.apply(reload := Reload(options, options), None)
    reload.afterwards[0]()
    assert server.ocsp.figures()["cache_hits"] == 1
    server.context.options = Options()
    reload.afterwards[0]()
    assert server.ocsp.figures() == {}
    server.ocsp.close()
    assert clock.getDelayedCalls() == []


def test_checks_are_created_for_hubs(ca, issue, tmp_path: Path) -> None:
    remote = LeafRemoteOptions(
        (LeafUrl("127.0.0.1", 1),), tls=TlsOptions(ocsp_peer=OcspPeerOptions())
    )
    leafnodes = LeafNodeOptions(
        present=True, port=-1, remotes=(remote,), tls=checking(ca, issue("a"))
    )
    cache = OcspCacheOptions(local_store=str(tmp_path / "rc"))
    server = PubSubServer(Options(leafnodes=leafnodes, ocsp_cache=cache), Clock())
    open_part(server)
    assert server.context.check_peer is not None
    assert server.leafs.tls is not None
    assert server.leafs.tls.check_peer is not None
    server.ocsp.close()


@pytest.mark.parametrize(
    ("mode", "must_staple", "stapled"),
    [("always", False, True), ("auto", True, True), ("auto", False, False), ("never", True, False)],
)
def test_members_of_a_cluster_staple_and_check(
    ca, issue, mode: str, must_staple: bool, stapled: bool
) -> None:
    issued = issue("server", must_staple=must_staple)
    cluster = ClusterOptions(port=-1, tls=issued.options(ca_file=ca.cert_file))
    server = PubSubServer(Options(cluster=cluster, ocsp=OcspOptions(mode)), Clock())
    assert open_part(server) is None
    assert bool(staples(server, issued)) is stapled
    tls = server.cluster.tls
    assert tls is not None
    assert (tls.check_peer is not None) is stapled
    if tls.check_peer is not None:
        results: list[str] = []
        tls.check_peer([issued.certificate, ca.certificate]).addCallback(results.append)
        tls.check_peer([issued.certificate]).addCallback(results.append)
        assert results == ["", "Router peer missing TLS verified chains"]
    server.ocsp.close()


def test_server_with_tls_alone_imports_nothing_for_ocsp(ca: Authority) -> None:
    issued = ca.issue("server")
    code = f"""
import sys
from twisted.internet.task import Clock
from pubsub.config.options import Options, TlsOptions
from pubsub.server import PubSubServer
server = PubSubServer(Options(tls=TlsOptions({issued.cert_file!r}, {issued.key_file!r})), Clock())
server.ocsp.open()
print([name for name in sys.modules if "ocsp" in name and "cryptography" not in name])
"""
    output = subprocess.check_output([sys.executable, "-c", code], text=True, timeout=PATIENCE)
    assert output == "['pubsub.parts.ocsp']\n"
