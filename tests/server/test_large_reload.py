"""Clients are served while a large configuration is read."""

from __future__ import annotations

import json
from collections.abc import Callable
from threading import Event, current_thread, main_thread
from typing import Any

import pytest
from twisted.internet import reactor

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.errors import ConfigError
from pubsub.process.signals import Signals
from pubsub.server import PubSubServer
from tests.support.patience import PATIENCE, until

_ACCOUNTS = "\n".join(f"A{n} {{users: [{{user: u{n}, password: p}}]}}" for n in range(500))


class _File:
    """A configuration whose reading in a thread ends when the test allows it."""

    def __init__(self) -> None:
        self.line, self.in_reactor = "", 0
        self.began, self.may_end = Event(), Event()

    def read(self) -> Options:
        text = f'listen: "127.0.0.1:-1"\n{self.line}\naccounts {{\n{_ACCOUNTS}\n}}'
        if current_thread() is main_thread():
            self.in_reactor += 1
        else:
            self.began.set()
            assert self.may_end.wait(PATIENCE)
        return configure(text=text, path="f").options


async def _serve(use: Callable[[PubSubServer, _File], Any]) -> None:
    file = _File()
    server = PubSubServer(file.read(), reactor, read_options=file.read)
    await server.open()
    try:
        await use(server, file)
    finally:
        file.may_end.set()
        await server.close()


async def test_a_signal_or_a_request_parses_nothing_in_the_reactor() -> None:
    async def use(server: PubSubServer, file: _File) -> None:
        file.line = "max_payload: 1000"
        Signals(server, lambda call: call()).received("SIGHUP")
        await until(file.began.is_set, "the reading")
        file.may_end.set()
        await until(lambda: server.options.max_payload == 1000, "the reload")
        file.line = "max_payload: {"
        client = server.security.access.internal_client(server.system_account)
        subject = f"$SYS.REQ.SERVER.{server.server_id}.RELOAD".encode()
        assert "error" in json.loads((await client.request(subject, b"", PATIENCE)).payload)
        with pytest.raises(ConfigError):
            await server.reload_in_background()
        assert (file.in_reactor, server.options.max_payload) == (1, 1000)

    await _serve(use)


async def test_a_slow_reload_does_not_undo_a_later_one() -> None:
    async def use(server: PubSubServer, file: _File) -> None:
        file.line = "max_payload: 1000"
        slow = server.reload_in_background()
        await until(file.began.is_set, "the reading")
        file.line = "max_payload: 2000"
        server.reload()
        file.may_end.set()
        await slow
        assert server.options.max_payload == 2000

    await _serve(use)
