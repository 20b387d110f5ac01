"""The options that a plugin declares as a dataclass."""

from __future__ import annotations

import enum
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from types import ModuleType
from typing import Any, Literal

import pytest

from pubsub import plugins
from pubsub.config.build import configure
from pubsub.config.plugin_options import read_declared_options
from pubsub.embed import serve
from pubsub.errors import ConfigError, PubSubError, UnfitPlugin
from pubsub.interfaces import Permissions
from pubsub.launch.configured import try_out


class Color(enum.Enum):
    RED = "red"


type Level = Literal["low", "high"]
type Several[T] = list[T]


@dataclass
class Inner:
    path: Path


@dataclass
class Settings:
    size: int
    wait: timedelta = timedelta(0)
    share: float = 0.0
    is_on: bool = False
    secret: str | None = None
    mode: Literal["a", "b"] = "a"
    color: Color | None = None
    names: tuple[str, ...] = ()
    inner: dict[str, list[Inner]] = field(default_factory=dict)
    either: int | timedelta = 0
    rights: Permissions | None = None
    free: Any = None
    levels: Several[Level] | None = None

    def __post_init__(self) -> None:
        if self.share > 1:
            raise ValueError("share must be at most 1")


def options_in(text: str):
    return configure(path="x.conf", read_file=lambda _: text.encode(), environ={}).options


def read(text: str) -> Settings:
    options = options_in(f"hooks: [{{ plugin: x, options {{\n{text}\n}} }}]")
    try:
        return read_declared_options(Settings, options.hooks[0].options, "x")
    except PubSubError as error:
        error.path = ("hooks", 0, "options", *error.path)
        raise options.places.located(error) from error


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("size: 2MB", 2 << 20),
        ('wait: "1d90s"', timedelta(days=1, seconds=90)),
        ("share: 1", 1.0),
        ("is_on: true", True),
        ("secret: hush", "hush"),
        ("mode: b", "b"),
        ("color: red", Color.RED),
        ("names: one", ("one",)),
        ("names: [one, two]", ("one", "two")),
        ('inner: { A: [{ path: "/a" }] }', {"A": [Inner(Path("/a"))]}),
        ('either: "2s"', timedelta(seconds=2)),
        ('rights: { publish: "a.{{name()}}" }', Permissions(("a.{{name()}}",), is_template=True)),
        ("levels: [low, high]", ["low", "high"]),
        ("free: { a: [1] }", {"a": [1]}),
    ],
)
def test_value_gets_its_declared_type(text, value) -> None:
    name = text.partition(":")[0]
    found = getattr(read(text if name == "size" else f"size: 1\n{text}"), name)
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("size: true", 2, "x.size must be a whole number"),
        ("size: 1\nwait: 2m", 3, "x.wait must be a duration"),
        ('size: 1\nwait: "-2s"', 3, "x.wait must be a duration"),
        ('size: 1\nwait: "hush"', 3, "x.wait must be a duration"),
        ("size: 1\nsecret: [hush]", 3, "x.secret must be a string"),
        ("size: 1\nmode: hush", 3, "x.mode must be one of a, b"),
        ("size: 1\nlevels: [hush]", 3, "x.levels[0] must be one of low, high"),
        ("size: 1\nwiat: 1", 3, "x has no option 'wiat'; did you mean wait?"),
        ("size: 1\ninner { A: [\n{\npath: 1 }] }", 5, "x.inner.A[0].path must be a path"),
        ("size: 1\ninner: 1", 3, "x.inner must be a block"),
        ('size: 1\nrights { publish: "a..b" }', 3, "a..b"),
        ('size: 1\nrights { publihs: "a", subscrieb: "b" }', 3, "publihs"),
        ("size: 1\nshare: 2", 1, "x: share must be at most 1"),
        ("share: 1", 1, "x needs the option size"),
    ],
)
def test_mistake_has_its_position_but_not_its_value(text, line, message) -> None:
    with pytest.raises(ConfigError) as caught:
        read(text)
    assert str(caught.value).startswith(f"x.conf:{line}:")
    assert message in str(caught.value)
    assert "hush" not in str(caught.value)


@dataclass
class Impossible:
    call: Callable[[], None]


@pytest.mark.parametrize("kind", [Impossible, int, Settings(1)])
def test_declaration_that_nothing_can_fill_is_refused(kind) -> None:
    with pytest.raises(UnfitPlugin):
        read_declared_options(kind, {"call": 1}, "x")


class Reached(Exception):
    """Ends the start, once a plugin has its options."""


#: for each kind, its class in ``pubsub.plugins`` and a configuration
KINDS = {
    "authenticator": ("Authenticator", "authorization { plugin: x, options {\n%s } }"),
    "listed": ("Authenticator", "authorization { plugins: [{ name: x, options {\n%s } }] }"),
    "hook": ("MessageHook", "hooks: [{ plugin: x, options {\n%s } }]"),
    "part": ("ServerPart", "parts: [{ plugin: x, options {\n%s } }]"),
    "store": ("Store", "jetstream { backend: x, backend_options {\n%s } }"),
    "shared": ("SharedStore", "jetstream { backend: x, backend_options {\n%s } }"),
    "archive": ("SegmentArchive", "jetstream { archive { plugin: x, options {\n%s } } }"),
    "keys": ("EncryptionKey", "jetstream { key_source { plugin: x, options {\n%s } } }"),
    "router": ("Router", "router: x, router_options {\n%s }"),
}


@pytest.fixture(params=KINDS)
def configuration(request, monkeypatch, tmp_path) -> tuple[str, list[object]]:
    """Install a plugin of one kind; return its configuration, and the arguments that it gets."""
    kind, text = KINDS[request.param]
    arguments: list[object] = []

    def record(self, *given, **keywords):
        arguments.extend([*given, *keywords.values()])
        raise Reached

    methods = dict.fromkeys(["create", "open", "open_shared", "keys"], record)
    module = ModuleType("declaring")
    module.Plugin = type("Plugin", (), {**methods, "options_type": Settings})
    module.Plugin.unavailable = lambda self: ""
    monkeypatch.setitem(sys.modules, "declaring", module)
    lazy = getattr(plugins, f"Lazy{kind}Plugin", None) or getattr(plugins, f"Lazy{kind}Backend")
    rank, extra = [0] * (kind in ("Authenticator", "Router")), ["x"] * (kind == "SharedStore")
    plugin = lazy("x", *rank, "declaring:Plugin", *extra)
    monkeypatch.setattr(plugins, "_has_others", lambda folder: False)
    monkeypatch.setattr("twisted.plugins.pubsub_plugin.x", plugin, raising=False)
    return f'store_dir: "{tmp_path.as_posix()}", {text}', arguments


def test_each_kind_of_plugin_gets_its_options(configuration, tmp_path) -> None:
    text, arguments = configuration
    (tmp_path / "x.conf").write_text(text % "size: 1KB")
    with pytest.raises((Reached, PubSubError)):
        serve(tmp_path / "x.conf").start()
    assert Settings(1024) in arguments


def test_check_of_the_configuration_finds_a_mistake_for_each_kind(configuration) -> None:
    text, arguments = configuration
    with pytest.raises(ConfigError, match=r"^x.conf:2:1: .*x has no option 'sise'"):
        try_out(options_in(text % "sise: 1"))
    assert arguments == []


@pytest.mark.parametrize(
    "text", ["router_options { a: 1 }", "jetstream { backend_options { a: 1 } }"]
)
def test_plugin_without_a_declaration_takes_no_options(text, tmp_path) -> None:
    with pytest.raises(ConfigError, match=r"^x.conf:1:.* has no options"):
        try_out(options_in(f'store_dir: "{tmp_path.as_posix()}", {text}'))
