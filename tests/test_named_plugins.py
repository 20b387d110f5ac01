"""Plugins named in a configuration, of any kind; hooks and parts have tests of their own."""

from __future__ import annotations

import importlib.metadata
from collections.abc import Mapping
from typing import Any, cast

import pytest
from zope.interface import Interface, implementer

from pubsub.config.options import PluginOptions
from pubsub.errors import BackendUnavailable, InvalidOption
from pubsub.interfaces import IServerAccess
from pubsub.plugins import NamedPlugins

SERVER = cast(IServerAccess, object())


class ILampPlugin(Interface):
    """Creates lamps."""


@implementer(ILampPlugin)
class Lamps:
    """Creates lamps with one name."""

    name = "lamp"

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> tuple[str, Any]:
        if "error" in options:
            raise options["error"]
        return self.name, options.get("colour")


class Point:
    """The attributes of an entry point that are used."""

    name = "far"
    value = "somewhere:Thing"

    def __init__(self, thing: Any) -> None:
        self.thing = thing

    def load(self) -> Any:
        if isinstance(self.thing, Exception):
            raise self.thing
        return self.thing


def lamps(plugins: list[Any] | None) -> NamedPlugins:
    return NamedPlugins("lamp", "lamps", ILampPlugin, "pubsub.lamps", plugins)


def test_plugins_are_created_in_the_order_of_the_list() -> None:
    wanted = [PluginOptions("lamp", {"colour": "red"}), PluginOptions("lamp")]
    made = [thing for _, thing in lamps([Lamps()]).make(wanted, SERVER)]
    assert made == [("lamp", "red"), ("lamp", None)]


@pytest.mark.parametrize(
    ("error", "expected", "text"),
    [
        (InvalidOption("too bright"), InvalidOption, "too bright"),
        (KeyError("x"), BackendUnavailable, "lamp 'lamp' cannot be created: KeyError: 'x'"),
    ],
)
def test_error_has_the_place_of_the_entry(
    error: Exception, expected: type[Exception], text: str
) -> None:
    wanted = [PluginOptions("lamp"), PluginOptions("lamp", {"error": error})]
    with pytest.raises(expected, match=text) as caught:
        list(lamps([Lamps()]).make(wanted, SERVER))
    assert caught.value.path == ("lamps", 1)  # type: ignore[attr-defined]


@pytest.mark.parametrize("thing", [Lamps, Lamps()])
def test_entry_point_is_a_plugin_or_a_class(monkeypatch: Any, thing: Any) -> None:
    monkeypatch.setattr(importlib.metadata, "entry_points", lambda group: [Point(thing)])
    assert [made for _, made in lamps(None).make([PluginOptions("far")], SERVER)] == [
        ("lamp", None)
    ]


@pytest.mark.parametrize(
    ("thing", "text"),
    [
        (ImportError("no module"), "cannot be loaded: ImportError: no module"),
        (object, "somewhere:Thing is no ILampPlugin"),
    ],
)
def test_broken_entry_point_is_an_error_with_the_reason(
    monkeypatch: Any, thing: Any, text: str
) -> None:
    monkeypatch.setattr(importlib.metadata, "entry_points", lambda group: [Point(thing)])
    with pytest.raises(BackendUnavailable, match=text):
        list(lamps(None).make([PluginOptions("far")], SERVER))


def test_unknown_name_is_an_error_that_lists_installed_plugins() -> None:
    with pytest.raises(BackendUnavailable, match=r"no lamp plugin is called 'x'; .*: lamp"):
        list(lamps([Lamps()]).make([PluginOptions("x")], SERVER))
