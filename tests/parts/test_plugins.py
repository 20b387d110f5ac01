"""Server parts of other packages: found by name, checked, and called in order."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from zope.interface import implementer

from pubsub.config.options import Options, PluginOptions
from pubsub.errors import BackendUnavailable, InvalidOption
from pubsub.interfaces import IServerAccess
from pubsub.part_interfaces import IServerPart, IServerPartPlugin, Reload
from pubsub.parts.part import ServerPart
from pubsub.server import PubSubServer
from tests.support.reactor_peer import connect


class Diary(ServerPart):
    """A part that records its calls."""

    def __init__(self, name: str, events: list[str], refuses: str = "") -> None:
        self.name = name
        self._events = events
        self._refuses = refuses

    def _note(self, event: str) -> None:
        self._events.append(f"{self.name} {event}")
        if event == self._refuses:
            raise InvalidOption(f"{self.name} refuses to {event}")

    def open(self) -> None:
        self._note("open")

    def start(self) -> None:
        self._note("start")

    def enter_lame_duck(self) -> None:
        self._note("lame duck")

    def prepare(self, options: Options) -> str:
        self._note("prepare")
        return f"for {options.max_payload}"

    def apply(self, reload: Reload, prepared: str) -> None:
        self._note(f"apply {prepared}")
        reload.afterwards.append(lambda: self._note("afterwards"))

    def discard(self, prepared: str) -> None:
        self._note(f"discard {prepared}")

    def stop(self) -> None:
        self._note("stop")

    def close(self) -> None:
        self._note("close")


@implementer(IServerPartPlugin)
class Plugin:
    """Creates such parts; ``bad`` creates an object that is not a part."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.events: list[str] = []

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> IServerPart:
        if self.name == "bad":
            return object()  # type: ignore[return-value]
        return Diary(str(options["name"]), self.events, str(options.get("refuses", "")))


@pytest.fixture
def events(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The calls that the parts of the plugin ``diary`` received."""
    plugins = [Plugin("diary"), Plugin("bad")]
    monkeypatch.setattr("pubsub.plugins.installed", lambda interface: plugins)
    return plugins[0].events


def options_of(*parts: Mapping[str, object], **others: Any) -> Options:
    entries = tuple(PluginOptions("diary", part) for part in parts)
    return Options(host="127.0.0.1", port=-1, parts=entries, **others)


@pytest_twisted.ensureDeferred
async def test_parts_open_in_order_and_close_in_reverse(events: list[str]) -> None:
    options = options_of({"name": "a"}, {"name": "b"})
    server = PubSubServer(options, reactor)
    await server.open()
    assert events == ["a open", "b open", "a start", "b start"]
    assert server.part("a").name == "a"
    events.clear()
    await server.close()
    assert events == ["b stop", "a stop", "b close", "a close"]


@pytest_twisted.ensureDeferred
async def test_clients_receive_what_a_part_publishes_at_its_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Farewell(ServerPart):
        """Publishes a message a turn after it is stopped."""

        def stop(self) -> Deferred[object]:
            client = server.security.access.internal_client("$G")
            return deferLater(reactor, 0, client.publish, b"farewell", b"bye")

    plugin = Plugin("diary")
    monkeypatch.setattr(plugin, "create", lambda options, server: Farewell())
    monkeypatch.setattr("pubsub.plugins.installed", lambda interface: [plugin])
    server = PubSubServer(options_of({}), reactor)
    await server.open()
    client = await connect("127.0.0.1", server.port)
    await client.round_trip(b'CONNECT {"verbose":false}\r\nSUB farewell 1\r\n')
    closing = server.close()
    assert b"MSG farewell 1 3\r\nbye\r\n" in await client.closed()
    await closing


@pytest_twisted.ensureDeferred
async def test_reload_is_prepared_by_all_parts_before_it_is_applied(events: list[str]) -> None:
    options = options_of({"name": "a"}, {"name": "b"})
    new = options_of({"name": "a"}, {"name": "b"}, max_payload=7)
    server = PubSubServer(options, reactor, read_options=lambda: new)
    await server.open()
    events.clear()
    server.reload()
    assert events == [
        "a prepare", "b prepare", "a apply for 7", "b apply for 7", "a afterwards", "b afterwards",
    ]  # fmt: skip
    await server.close()


@pytest_twisted.ensureDeferred
async def test_reload_refused_by_one_part_changes_nothing(events: list[str]) -> None:
    parts: tuple[Mapping[str, object], ...] = ({"name": "a"}, {"name": "b", "refuses": "prepare"})
    server = PubSubServer(
        options_of(*parts), reactor, read_options=lambda: options_of(*parts, max_payload=7)
    )
    await server.open()
    events.clear()
    with pytest.raises(InvalidOption, match="b refuses"):
        server.reload()
    assert events == ["a prepare", "b prepare", "a discard for 7"]
    assert server.options.max_payload != 7
    await server.close()


@pytest_twisted.ensureDeferred
async def test_part_that_cannot_open_prevents_the_start(events: list[str]) -> None:
    server = PubSubServer(options_of({"name": "a", "refuses": "open"}, {"name": "b"}), reactor)
    with pytest.raises(InvalidOption, match="a refuses to open"):
        await server.open()
    assert events == ["a open", "b stop", "a stop", "b close", "a close"]
    assert server.port == 0


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        (PluginOptions("absent"), "no part plugin is called 'absent'; installed: bad, d"),
        (PluginOptions("bad"), "part 'bad'"),
        (PluginOptions("diary"), "part 'diary' cannot be created: KeyError"),
    ],
)
def test_invalid_part_prevents_the_start(
    events: list[str], entry: PluginOptions, reason: str
) -> None:
    first = PluginOptions("diary", {"name": "a"})
    with pytest.raises(BackendUnavailable, match=reason):
        PubSubServer(Options(parts=(first, entry)), Clock())
    assert events == ["a stop", "a close"]
