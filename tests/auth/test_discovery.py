"""Which authenticators are created, and their order."""

from __future__ import annotations

import importlib.metadata
from types import SimpleNamespace

import pytest
from zope.interface import implementer

from pubsub.auth.anonymous import AnonymousPlugin
from pubsub.auth.discovery import ENTRY_POINTS, make_authenticators
from pubsub.auth.token import TokenPlugin
from pubsub.auth.userpass import UserPassPlugin
from pubsub.config.options import AuthorizationOptions, Options, PluginOptions
from pubsub.errors import BackendUnavailable, InvalidOption, NotConfigured
from pubsub.interfaces import IAuthenticatorPlugin

BUILT_IN = [AnonymousPlugin(), UserPassPlugin(), TokenPlugin()]


@implementer(IAuthenticatorPlugin)
class Plugin:
    """A third-party plugin with a configurable result."""

    order = 5

    def __init__(self, name="other", error=None):
        self.name = name
        self.error = error
        self.given = []

    def create(self, options):
        if self.error is not None:
            raise self.error
        self.given.append((options.authorization.plugin, options.authorization.options))
        return SimpleNamespace(required=True, authenticate=lambda attempt: None)


def made(installed, **authorization):
    options = Options(authorization=AuthorizationOptions(**authorization))
    return make_authenticators(options, installed)


def names(installed, **authorization):
    return [one.name for one in made(installed, **authorization)]


def test_configured_built_in_authenticators_have_a_fixed_order():
    assert names(BUILT_IN) == ["anonymous"]
    assert names(BUILT_IN, token="t") == ["token"]
    assert names(BUILT_IN, user="u", token="t") == ["token", "userpass"]


def test_named_plugin_comes_first():
    plugins = [*BUILT_IN, Plugin("other"), Plugin("another")]
    assert names(plugins, user="u", plugin="other") == ["other", "userpass"]
    assert names(plugins, user="u") == ["userpass"]
    assert names(plugins, plugin="another") == ["another"]
    assert [one.built_in for one in made(plugins, user="u", plugin="other")] == [False, True]


def test_several_plugins_keep_the_configured_order():
    plugins = [*BUILT_IN, Plugin("a"), Plugin("b"), Plugin("c")]
    written = (PluginOptions("c"), PluginOptions("a"))
    assert names(plugins, token="t", plugins=written) == ["c", "a", "token"]
    assert names(plugins, plugin="b", plugins=written) == ["b", "c", "a"]


def test_each_plugin_receives_its_own_options():
    plugin = Plugin("a")
    made(
        [plugin],
        plugin="a",
        options={"x": 0},
        plugins=(PluginOptions("a", {"x": 1}), PluginOptions("a", {"x": 2})),
    )
    assert plugin.given == [("a", {"x": 0}), ("a", {"x": 1}), ("a", {"x": 2})]


def test_named_built_in_authenticator_moves_to_its_configured_place():
    plugins = [*BUILT_IN, Plugin("a")]
    written = (PluginOptions("userpass"), PluginOptions("a"))
    assert names(plugins, user="u", token="t", plugins=written) == ["userpass", "a", "token"]


def test_first_of_two_plugins_with_one_name_is_used():
    first, second = Plugin("a"), Plugin("a")
    assert names([first, second], plugin="a") == ["a"]
    assert (len(first.given), len(second.given)) == (1, 0)


def test_unknown_plugin_is_an_error_that_lists_installed_ones():
    with pytest.raises(BackendUnavailable, match=r"'x'; installed: anonymous, "):
        made(BUILT_IN, plugin="x")
    with pytest.raises(BackendUnavailable, match="'x'; installed: none"):
        made([], plugins=(PluginOptions("x"),))


@pytest.mark.parametrize(
    ("error", "raised", "match"),
    [
        (NotConfigured("no url"), BackendUnavailable, "'a': no url"),
        (
            ZeroDivisionError("oh"),
            BackendUnavailable,
            "'a' cannot be created: ZeroDivisionError: oh",
        ),
        (InvalidOption("bad"), InvalidOption, "bad"),
        (BackendUnavailable("gone"), BackendUnavailable, "gone"),
    ],
)
def test_plugin_that_fails_to_create_is_an_error(error, raised, match):
    with pytest.raises(raised, match=match):
        made([Plugin("a", error)], plugin="a")


class TestEntryPoints:
    @pytest.fixture
    def installed(self, monkeypatch):
        """Install fake packages with these entry points."""
        points = {}

        def entry_points(group):
            assert group == ENTRY_POINTS
            return [
                importlib.metadata.EntryPoint(name, value, group) for name, value in points.items()
            ]

        monkeypatch.setattr(importlib.metadata, "entry_points", entry_points)
        return points

    def names(self, name):
        options = Options(authorization=AuthorizationOptions(plugin=name))
        return [one.name for one in make_authenticators(options)][:1]

    def test_entry_point_may_be_a_class(self, installed):
        installed["other"] = f"{__name__}:Plugin"
        assert self.names("other") == ["other"]

    def test_entry_point_may_be_an_instance(self, installed, monkeypatch):
        monkeypatch.setattr(Plugin, "ready", Plugin("other"), raising=False)
        installed["other"] = f"{__name__}:Plugin.ready"
        assert self.names("other") == ["other"]
        assert len(Plugin.ready.given) == 1

    def test_only_the_named_entry_point_is_loaded(self, installed):
        installed["broken"] = "no.such.module:Plugin"
        installed["other"] = f"{__name__}:Plugin"
        assert self.names("other") == ["other"]

    def test_entry_point_cannot_replace_a_built_in_authenticator(self, installed):
        installed["users"] = "no.such.module:Plugin"
        assert self.names("users") == ["users"]

    @pytest.mark.parametrize(
        ("value", "match"),
        [
            ("no.such.module:Plugin", "ModuleNotFoundError"),
            (f"{__name__}:Plugout", "AttributeError"),
            (f"{__name__}:names", "TypeError|IAuthenticatorPlugin"),
            ("builtins:list", "does not provide IAuthenticatorPlugin"),
        ],
    )
    def test_broken_entry_point_is_an_error(self, installed, value, match):
        installed["other"] = value
        with pytest.raises(BackendUnavailable, match=f"'other'.*({match})"):
            self.names("other")

    def test_error_lists_entry_points_and_plugins(self, installed):
        installed["other"] = "x:Y"
        with pytest.raises(BackendUnavailable, match=r"'x'; installed: .*other.*token"):
            self.names("x")
