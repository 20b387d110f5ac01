"""Hooks by name: installed plugins, entry points, and errors in them."""

from __future__ import annotations

import importlib.metadata
from collections.abc import Mapping
from typing import Any, cast

import pytest
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.config.options import PluginOptions
from pubsub.errors import BackendUnavailable, InvalidOption
from pubsub.hooks.discovery import ENTRY_POINTS, make_hooks
from pubsub.interfaces import ILink, IMessageHook, IMessageHookPlugin, IServerAccess


class Access:
    """The part of a server that these hooks use."""

    clock = Clock()


SERVER = cast(IServerAccess, Access())
LINK = cast(ILink, None)


@implementer(IMessageHook)
class Hook:
    """A hook that accepts all subjects except forbidden ones."""

    def __init__(self, options: Mapping[str, Any], server: IServerAccess) -> None:
        self.options = options
        self.server = server
        self.stopped = False

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        return subject.decode() not in self.options.get("forbidden", ())

    def stop(self) -> None:
        self.stopped = True


@implementer(IMessageHookPlugin)
class Plugin:
    """Creates hooks, and records them."""

    def __init__(self, name: str = "fake", error: Exception | None = None) -> None:
        self.name = name
        self.error = error
        self.made: list[Hook] = []

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> IMessageHook:
        if self.error is not None:
            raise self.error
        self.made.append(Hook(options, server))
        return self.made[-1]


class Point:
    """The attributes of an entry point that are used."""

    value = "somewhere:Thing"

    def __init__(self, name: str, thing: Any) -> None:
        self.name = name
        self.thing = thing

    def load(self) -> Any:
        if isinstance(self.thing, Exception):
            raise self.thing
        return self.thing


@pytest.fixture
def points(monkeypatch: pytest.MonkeyPatch) -> list[Point]:
    """The installed entry points, which a test can change."""
    installed: list[Point] = []

    def entry_points(group: str) -> list[Point]:
        assert group == ENTRY_POINTS
        return installed

    monkeypatch.setattr(importlib.metadata, "entry_points", entry_points)
    return installed


def passes(chain: Any, subject: bytes) -> bool:
    return cast(bool, chain.publishing(LINK, subject, b"", b"", b""))


def test_hooks_are_created_in_order_with_their_options() -> None:
    one, two = Plugin("one"), Plugin("two")
    wanted = [
        PluginOptions("two", {"forbidden": ["a"]}),
        PluginOptions("one"),
        PluginOptions("two", {"forbidden": ["b"]}),
    ]
    chain = make_hooks(wanted, SERVER, [one, two])
    assert [hook.options for hook in two.made] == [{"forbidden": ["a"]}, {"forbidden": ["b"]}]
    assert one.made[0].server is SERVER
    assert [passes(chain, subject) for subject in (b"a", b"b", b"c")] == [False, False, True]
    chain.stop()
    assert all(hook.stopped for hook in (*one.made, *two.made))


def test_first_of_two_plugins_with_one_name_is_used() -> None:
    first, second = Plugin(), Plugin()
    make_hooks([PluginOptions("fake")], SERVER, [first, second])
    assert (len(first.made), len(second.made)) == (1, 0)


def test_rate_limit_is_installed() -> None:
    chain = make_hooks([PluginOptions("rate_limit")], SERVER)
    assert chain.checks_connections


def test_plugin_may_be_an_entry_point(points: list[Point]) -> None:
    plugin = Plugin("mine")
    points.append(Point("mine", plugin))
    make_hooks([PluginOptions("mine")], SERVER)
    assert len(plugin.made) == 1


def test_entry_point_may_be_a_class(points: list[Point]) -> None:
    points.append(Point("mine", Plugin))
    assert passes(make_hooks([PluginOptions("mine")], SERVER), b"a")


def test_unused_entry_point_is_not_loaded(points: list[Point]) -> None:
    points.append(Point("mine", ImportError("broken")))
    make_hooks([PluginOptions("rate_limit")], SERVER)


@pytest.mark.parametrize(
    ("thing", "text"),
    [
        (ImportError("no module"), "cannot be loaded: ImportError: no module"),
        (object, "is no IMessageHookPlugin"),
        (lambda: 1 / 0, "cannot be loaded: ZeroDivisionError"),
    ],
)
def test_broken_entry_point_is_an_error_with_the_reason(
    points: list[Point], thing: Any, text: str
) -> None:
    points.append(Point("mine", thing))
    with pytest.raises(BackendUnavailable, match=text):
        make_hooks([PluginOptions("mine")], SERVER)


def test_unknown_name_is_an_error_that_lists_installed_plugins(points: list[Point]) -> None:
    points.append(Point("theirs", Plugin))
    with pytest.raises(BackendUnavailable, match=r"'missing'; installed: .*rate_limit"):
        make_hooks([PluginOptions("missing")], SERVER)
    with pytest.raises(BackendUnavailable, match="theirs"):
        make_hooks([PluginOptions("missing")], SERVER)
    with pytest.raises(BackendUnavailable, match="installed: none"):
        make_hooks([PluginOptions("missing")], SERVER, [])


def test_invalid_options_are_reported_as_a_configuration_error() -> None:
    with pytest.raises(InvalidOption, match="wrong"):
        make_hooks([PluginOptions("fake")], SERVER, [Plugin(error=InvalidOption("wrong"))])


def test_other_exceptions_are_reported_with_the_name_of_the_plugin() -> None:
    with pytest.raises(BackendUnavailable, match="'fake' cannot be created: KeyError: 'x'"):
        make_hooks([PluginOptions("fake")], SERVER, [Plugin(error=KeyError("x"))])


def test_if_one_hook_cannot_be_created_the_others_are_stopped() -> None:
    good, bad = Plugin("good"), Plugin("bad", InvalidOption("wrong"))
    with pytest.raises(InvalidOption):
        make_hooks([PluginOptions("good"), PluginOptions("bad")], SERVER, [good, bad])
    assert good.made[0].stopped
