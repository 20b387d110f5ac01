"""JetStream is on while the server has the streams that it shares with others."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet.defer import succeed
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import ConfigError
from pubsub.parts import stores
from pubsub.parts.shared_streams import SharedStreams
from pubsub.store_interfaces import (
    IReportingStore,
    ISharedStore,
    ISharedStoreBackend,
    StoreFailed,
    StoreProblem,
)
from tests.parts.jetstream_servers import Reloaded, api_request, closed, server
from tests.parts.shared_streams import Shared, pause


@implementer(ISharedStoreBackend)
class Backend:
    name = "shared"

    def __init__(self, store: Shared) -> None:
        self.store = store

    def open_shared(self, *arguments: Any) -> list[Shared]:
        if arguments[4].get("broken"):
            raise ConfigError("the option broken is invalid")
        return [self.store]


@pytest.fixture
def shared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shared:
    store = Shared(str(tmp_path))
    installed = stores.installed

    def with_shared(interface: Any) -> Any:
        return [Backend(store)] if interface is ISharedStoreBackend else installed(interface)

    monkeypatch.setattr(stores, "installed", with_shared)
    verifyObject(ISharedStore, store)
    return store


ON = "jetstream { backend: shared }"


@pytest_twisted.ensureDeferred
async def test_jetstream_is_on_while_the_server_has_the_streams(shared: Shared) -> None:
    one = server(ON)
    opening = one.open()
    assert not opening.called
    shared.is_settled.callback(None)
    await opening
    client = one.security.access.internal_client("$G")
    for turn in range(2):
        assert one.jetstream is None
        assert client.publish(b"$JS.API.INFO", b"") == 0
        shared.give()
        if not turn:
            await api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
        stored = await client.request(b"s", b"", 5)
        assert json.loads(stored.payload) == {"stream": "S", "seq": turn + 1}
        shared.was_lost.callback("another server has them")
        while shared.calls.count("acquire") < turn + 2:
            await pause()
    client.close()
    await one.close()
    assert shared.calls == ["acquire", "release"] * 3 + ["close"]


@pytest_twisted.ensureDeferred
async def test_server_does_not_start_if_it_cannot_have_the_streams(shared: Shared) -> None:
    one = server(ON)
    opening = one.open()
    shared.acquired.errback(StoreFailed("the directory is in use"))
    shared.is_settled.callback(None)
    with pytest.raises(ConfigError, match="the directory is in use"):
        await opening


@pytest_twisted.ensureDeferred
async def test_any_failure_of_a_turn_is_reported_and_frees_the_streams(
    shared: Shared, logged_failures: Any
) -> None:
    turns = SharedStreams(shared, lambda store: 1 / 0, lambda: succeed(None))
    verifyObject(IReportingStore, turns)
    shared.is_settled.callback(None)
    await turns.start()
    assert (turns.problems(), turns.identity) == ((), "")
    shared.acquired.callback(None)
    assert turns.problems() == [StoreProblem("JetStream stays off: division by zero")]
    assert shared.calls == ["acquire", "release"]
    assert logged_failures.flush(ZeroDivisionError)


@pytest_twisted.ensureDeferred
async def test_reload_turns_shared_streams_on_and_off(shared: Shared) -> None:
    world = Reloaded("")
    one = world.server
    await one.open()
    world.reload(ON)
    assert shared.calls == ["acquire"]
    # another reload does not begin again
    world.reload(f"{ON}\ndebug: true")
    assert shared.calls == ["acquire"]
    shared.give()
    assert one.jetstream is not None
    world.reload("")
    await closed(one)
    assert one.jetstream is None
    assert shared.calls == ["acquire", "release", "close"]
    await one.close()


def test_options_are_checked_before_the_start(shared: Shared) -> None:
    with pytest.raises(ConfigError, match="broken is invalid"):
        server("jetstream { backend: shared, backend_options { broken: true } }")
    for backend in ("file", "sqlite"):
        with pytest.raises(ConfigError, match=f"the store '{backend}' has no options"):
            server(f"jetstream {{ backend: {backend}, backend_options {{ url: x }} }}")
    with pytest.raises(ConfigError, match="backend_options must be a block"):
        server("jetstream { backend: shared, backend_options: 5 }")
