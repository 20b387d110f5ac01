"""All services of the system account together."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pubsub.accounts.remote_latency import RemoteLatency
from pubsub.config.options import (
    AuthorizationOptions,
    CalloutOptions,
    Options,
)
from pubsub.errors import AuthorizationViolation
from pubsub.system.services import SystemServices
from tests.system.fakes import FakeClient, FakePage, FakeServer, Listener


def services(server: FakeServer) -> SystemServices:
    context: Any = SimpleNamespace(
        options=server.options, registry=server.registry, info=SimpleNamespace(info=server.info)
    )
    pages = {"CONNZ": FakePage()}
    return SystemServices(
        server,
        server,
        server.figures(),
        context,
        pages,
        lambda: None,
        RemoteLatency(server.clock, lambda name: None, lambda link: None),
        server.wall,
    )


def test_services_answer_requests_and_publish_statsz_and_shutdown() -> None:
    server = FakeServer()
    listener = Listener.on(server, "$SYS.SERVER.>")
    system = services(server)
    system.start()
    assert len(listener.request("$SYS.REQ.SERVER.PING.CONNZ")) == 1
    assert len(listener.request("$SYS.REQ.ACCOUNT.A.CONNZ")) == 1
    server.clock.advance(0.25)
    system.lame_duck()
    system.stop()
    system.stop()
    assert [subject.rpartition(".")[2] for subject, _ in listener.take()] == [
        "STATSZ", "LAMEDUCK", "SHUTDOWN"
    ]  # fmt: skip
    system.close()
    server.clock.advance(100)
    assert server.clock.getDelayedCalls() == []


@pytest.mark.parametrize("linked", [False, True])
def test_services_subscribe_to_other_servers_if_links_are_configured(linked: bool) -> None:
    server = FakeServer()
    server.linked = linked
    system = services(server)
    system.start()
    for subject in (b"$SYS.SERVER.NX.STATSZ", b"$SYS.SERVER.ACCOUNT.A.CONNS"):
        assert bool(server.router.matching("SYS", subject)) is linked
    system.stop()
    assert server.accounts.appeared is None
    system.close()


def test_remote_connections_count_until_their_server_is_silent() -> None:
    server = FakeServer()
    server.linked = True
    system = services(server)
    system.start()
    other = Listener.on(server)
    report = b'{"server":{"id":"NB"},"acc":"A","conns":2,"leafnodes":1}'
    other.client.publish(b"$SYS.SERVER.ACCOUNT.A.CONNS", report)
    assert server.accounts.remote_reports == [("NB", "A", 2, 1)]
    server.clock.pump([10.0] * 16)
    assert server.accounts.remote_reports == [("NB", "A", 2, 1), ("NB", None)]
    system.stop()
    system.close()
    server.clock.pump([10.0] * 16)
    assert server.clock.getDelayedCalls() == []


def test_services_that_were_not_started_publish_nothing() -> None:
    server = FakeServer()
    listener = Listener.on(server, "$SYS.>")
    system = services(server)
    system.lame_duck()
    system.stop()
    assert listener.take() == []


def test_refusals_are_published_in_the_account_of_auth_callout() -> None:
    server = FakeServer()
    system = services(server)
    default = Listener.on(server, "$SYS.ACCOUNT.CLIENT.AUTH.ERR", account="$G")
    callout = Listener.on(server, "$SYS.ACCOUNT.CLIENT.AUTH.ERR", account="A")
    refused: Any = FakeClient(7, "$G")
    system.events.client_refused(refused, AuthorizationViolation())
    assert (len(default.take()), len(callout.take())) == (1, 0)
    server.options = Options(
        authorization=AuthorizationOptions(auth_callout=CalloutOptions("AISSUER", account="A"))
    )
    system = services(server)
    system.events.client_refused(refused, AuthorizationViolation())
    assert (len(default.take()), len(callout.take())) == (0, 1)
