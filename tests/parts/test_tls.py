"""TLS for clients as a server part."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogEvent, formatEvent, globalLogPublisher

from pubsub.config.options import Options, TlsOptions
from pubsub.errors import InvalidOption
from pubsub.part_interfaces import Reload
from pubsub.parts.tls import ClientListenerTls
from pubsub.server import PubSubServer
from tests.support.certs import Authority


@pytest.fixture
def logged() -> Iterator[list[str]]:
    """All lines logged during the test."""
    lines: list[str] = []

    def observe(event: LogEvent) -> None:
        lines.append(formatEvent(event))

    globalLogPublisher.addObserver(observe)
    yield lines
    globalLogPublisher.removeObserver(observe)


def options_of(folder: Path, name: str, **more: object) -> Options:
    pair = Authority(folder, name).issue("server", names=["localhost"])
    return Options(tls=TlsOptions(pair.cert_file, pair.key_file, **more))  # type: ignore[arg-type]


def test_without_a_tls_block_there_is_no_tls() -> None:
    part = ClientListenerTls(Options(), Clock())
    part.open()
    part.tick()
    assert (part.current, part.not_after) == (None, 0.0)


def test_missing_certificate_refuses_the_reload_before_any_change(tmp_path: Path) -> None:
    options = options_of(tmp_path, "one")
    part = ClientListenerTls(options, Clock())
    before = part.not_after
    assert before > 0
    assert options.tls is not None
    with pytest.raises(InvalidOption, match="/absent"):
        part.prepare(replace(options, tls=replace(options.tls, cert_file="/absent")))
    assert part.not_after == before


def test_reload_replaces_the_certificate_in_use(tmp_path: Path) -> None:
    old, new = options_of(tmp_path, "one"), options_of(tmp_path, "two")
    part = ClientListenerTls(old, Clock())
    used = part.current
    part.apply(Reload(old, new), part.prepare(new))
    assert part.current is used
    assert used is not None
    assert used.options == new.tls
    part.apply(Reload(new, Options()), part.prepare(Options()))
    assert part.current is None


def test_handshakes_above_the_rate_limit_are_logged_with_their_number(
    tmp_path: Path, logged: list[str]
) -> None:
    options = options_of(tmp_path, "one", connection_rate_limit=1)
    server = PubSubServer(options, Clock())
    allow = server.context.allow_handshake
    assert allow is not None
    assert [allow() for _ in range(3)] == [True, False, False]
    part = server.part("tls")
    part.tick()
    part.tick()
    assert [line for line in logged if "rate limiting" in line] == [
        "Rejected 2 connections due to TLS rate limiting"
    ]
