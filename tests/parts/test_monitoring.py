"""The monitoring ports as a server part."""

from __future__ import annotations

import threading
from typing import Any, cast
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.threads import deferToThread
from twisted.logger import Logger, formatEvent

from pubsub.config.options import HttpUser, Options
from pubsub.errors import InvalidOption, ReloadRefused
from pubsub.part_interfaces import Reload
from pubsub.parts.monitoring import Monitoring
from pubsub.parts.tls import ClientListenerTls
from pubsub.state.interfaces import IServerState
from tests.monitor.fakes import FakeServer
from tests.support.patience import PATIENCE, wait_for


def monitoring(**options: Any) -> Monitoring:
    state = FakeServer()
    state.options = Options(host="127.0.0.1", **options)
    tls = ClientListenerTls(state.options, reactor)
    return Monitoring(cast(IServerState, state), reactor, tls)


def test_without_configured_ports_none_is_opened() -> None:
    part = monitoring()
    part.open()
    assert (part.port, [*part.addresses()], part.close()) == (0, [], None)
    assert [*part.profile_addresses()] == []


@pytest_twisted.ensureDeferred
async def test_http_port_opens_and_closes() -> None:
    part = monitoring(http_port=-1)
    part.open()
    assert part.port > 0
    assert [*part.addresses()] == [("http", "127.0.0.1", part.port)]
    closed = part.close()
    assert closed is not None
    await closed
    assert part.port == 0


@pytest_twisted.ensureDeferred
async def test_profiles_need_no_monitoring_port(monkeypatch: pytest.MonkeyPatch) -> None:
    part = monitoring(prof_port=-1)
    lines: list[str] = []
    log = Logger("pubsub.test", observer=lambda event: lines.append(formatEvent(event)))
    monkeypatch.setattr(Monitoring, "_log", log)
    part.open()
    [(_, _, port)] = part.profile_addresses()
    assert (part.port, [*part.addresses()]) == (0, [])
    assert lines == [f"profiling port: {port}"]
    closed = part.close()
    assert closed is not None
    await closed


def test_https_needs_a_certificate() -> None:
    with pytest.raises(InvalidOption, match="TLS cert and key required for HTTPS"):
        monitoring(https_port=-1).open()


def test_checks_for_stalls_follow_reloads() -> None:
    part = monitoring(log_stalls=0.05)
    old = Options(log_stalls=0.05)

    def watching() -> int:
        return sum(thread.name == "stalls" for thread in threading.enumerate())

    part.start()
    assert watching() == 1
    part.apply(Reload(old, Options()), None)
    wait_for(lambda: watching() == 0)
    part.apply(Reload(Options(), old), None)
    assert watching() == 1
    part.close()
    wait_for(lambda: watching() == 0)


def test_page_for_debugging_needs_the_checks_for_stalls() -> None:
    """But the threshold of ``log_stalls`` comes first."""
    part = monitoring(http_debug=True)
    part.start()
    first = part._stalls
    assert first is not None
    part.apply(Reload(Options(http_debug=True), Options(log_stalls=0.1)), None)
    assert part._stalls is first
    part.apply(Reload(Options(log_stalls=0.1), Options(log_stalls=0.2, http_debug=True)), None)
    assert part._stalls is not first
    part.apply(Reload(Options(log_stalls=0.2, http_debug=True), Options()), None)
    assert part._stalls is None


@pytest_twisted.ensureDeferred
async def test_users_follow_reloads() -> None:
    part = monitoring(http_port=-1)
    secured = Options(http_port=-1, http_users=(HttpUser("ops", "secret"),))
    assert part.prepare(secured) is None, "there is no port yet"
    part.open()

    def status() -> int:
        try:
            with urlopen(f"http://127.0.0.1:{part.port}/healthz", timeout=PATIENCE) as answer:
                return int(answer.status)
        except HTTPError as refused:
            return refused.code

    part.apply(Reload(Options(), secured), part.prepare(secured))
    assert await deferToThread(status) == 401
    part.apply(Reload(secured, Options()), part.prepare(Options()))
    assert await deferToThread(status) == 200
    with pytest.raises(InvalidOption, match="bcrypt cost"):
        part.prepare(Options(http_users=(HttpUser("ops", "$2a$99$x"),)))
    with pytest.raises(ReloadRefused, match=r"http_users\.certificate"):
        part.prepare(Options(http_users=(HttpUser(certificate="CN=a"),)))
    closed = part.close()
    assert closed is not None
    await closed
