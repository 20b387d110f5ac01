"""Plugins are found by name, and import nothing until they are used."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.application.reactors import getReactorTypes
from twisted.application.service import IServiceMaker
from twisted.plugin import getPlugins
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import BackendUnavailable, NotConfigured
from pubsub.interfaces import (
    IAuthenticatorPlugin,
    IMessageHookPlugin,
    IRouterBackend,
    RouterSettings,
)
from pubsub.plugins import (
    LazyAuthenticatorPlugin,
    LazyMessageHookPlugin,
    LazyRouterBackend,
    installed,
)
from twisted import plugins


@implementer(IRouterBackend)
class FakeBackend:
    """A backend whose results show that its methods were called."""

    name = "fake"
    priority = 1
    reason = ""

    def unavailable(self) -> str:
        return self.reason

    def create(self, settings: RouterSettings) -> Any:
        return ("a router", settings)


class BrokenBackend(FakeBackend):
    reason = "it is broken"


@implementer(IAuthenticatorPlugin)
class FakeAuthenticatorPlugin:
    name = "fake"
    order = 1

    def create(self, options: Any) -> Any:
        if options is None:
            raise NotConfigured
        return ("an authenticator", options)


@implementer(IMessageHookPlugin)
class FakeHookPlugin:
    name = "fake"

    def create(self, options: Any, server: Any) -> Any:
        return ("a hook", options, server)


def test_lazy_backend_provides_i_router_backend_and_delegates() -> None:
    backend = LazyRouterBackend("fake", 1, f"{__name__}:FakeBackend")
    assert verifyObject(IRouterBackend, backend)
    assert backend.unavailable() == ""
    settings = RouterSettings(max_pending=5)
    assert backend.create(settings) == ("a router", settings)


def test_unavailable_backend_is_refused_with_its_reason() -> None:
    backend = LazyRouterBackend("fake", 1, f"{__name__}:BrokenBackend")
    assert backend.unavailable() == "it is broken"
    with pytest.raises(BackendUnavailable, match="it is broken"):
        backend.create(RouterSettings())


def test_backend_that_was_not_compiled_says_so() -> None:
    backend = LazyRouterBackend("absent", 1, "pubsub.router.absent.backend:Backend")
    assert "'absent' cannot be loaded: No module named" in backend.unavailable()
    with pytest.raises(BackendUnavailable, match=r"pubsub\.router\.absent"):
        backend.create(RouterSettings())


def test_lazy_authenticator_plugin_delegates() -> None:
    plugin = LazyAuthenticatorPlugin("fake", 1, f"{__name__}:FakeAuthenticatorPlugin")
    assert verifyObject(IAuthenticatorPlugin, plugin)
    assert plugin.create("options") == ("an authenticator", "options")
    with pytest.raises(NotConfigured):
        plugin.create(None)


def test_lazy_hook_plugin_delegates() -> None:
    plugin = LazyMessageHookPlugin("fake", f"{__name__}:FakeHookPlugin")
    assert verifyObject(IMessageHookPlugin, plugin)
    server: Any = "a server"
    assert plugin.create({"a": 1}, server) == ("a hook", {"a": 1}, "a server")


def test_built_in_hooks_are_found() -> None:
    assert [plugin.name for plugin in getPlugins(IMessageHookPlugin)] == ["rate_limit"]


def test_built_in_router_backends_are_found() -> None:
    found = {plugin.name: plugin.priority for plugin in getPlugins(IRouterBackend)}
    assert found["native"] > found["python"]


def test_python_backend_is_always_available() -> None:
    (backend,) = (plugin for plugin in getPlugins(IRouterBackend) if plugin.name == "python")
    assert backend.unavailable() == ""
    assert backend.create(RouterSettings()).name == "python"


def test_built_in_authenticators_are_ordered_by_strictness() -> None:
    found = sorted((plugin.order, plugin.name) for plugin in getPlugins(IAuthenticatorPlugin))
    assert [name for _, name in found] == [
        "callout", "jwt", "nkeys", "tlsmap", "oidc_issuers", "users", "token", "userpass",
        "anonymous",
    ]  # fmt: skip


@pytest.mark.parametrize("interface", [IRouterBackend, IAuthenticatorPlugin, IMessageHookPlugin])
@pytest.mark.parametrize("others", [False, True], ids=["ours", "everybody's"])
def test_installed_finds_the_same_plugins_as_twisted(
    interface: Any, others: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With and without Twisted's cache, which is read only if there are other plugin files."""
    if others:
        (tmp_path / "nobody.py").write_text("")
    monkeypatch.setattr(plugins, "__path__", [*plugins.__path__, str(tmp_path)])
    before = {plugin.name: type(plugin) for plugin in getPlugins(interface)}
    assert {plugin.name: type(plugin) for plugin in installed(interface)} == before != {}


def test_plugins_of_other_packages_are_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "somebody.py").write_text(
        "from pubsub.plugins import LazyRouterBackend\n"
        "other = LazyRouterBackend('other', 5, 'nowhere:Backend')\n"
    )
    monkeypatch.setattr(plugins, "__path__", [*plugins.__path__, str(tmp_path)])
    assert {plugin.name for plugin in installed(IRouterBackend)} == {"native", "python", "other"}


def test_unreadable_plugin_directory_is_left_to_twisted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "archive").write_text("")
    searches: list[Any] = []
    monkeypatch.setattr(plugins, "__path__", [str(tmp_path / "archive"), str(tmp_path / "none")])
    monkeypatch.setattr("twisted.plugin.getPlugins", lambda interface: searches)
    searches.append("found")
    assert list(installed(IRouterBackend)) == ["found"]
    monkeypatch.setattr(plugins, "__path__", [str(tmp_path / "none")])
    assert {plugin.name for plugin in installed(IRouterBackend)} == {"native", "python"}


def test_without_the_plugin_file_no_plugin_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(plugins, "__path__", [])
    monkeypatch.setitem(sys.modules, "twisted.plugins.pubsub_plugin", None)
    assert list(installed(IRouterBackend)) == []


def test_unconfigured_authenticator_is_not_loaded() -> None:
    plugin = LazyAuthenticatorPlugin("none", 1, "nowhere:Nobody", lambda options: options.wanted)
    with pytest.raises(NotConfigured, match="nothing is configured for none"):
        plugin.create(SimpleNamespace(wanted=False))
    with pytest.raises(ModuleNotFoundError):
        plugin.create(SimpleNamespace(wanted=True))


def test_twistd_offers_the_service_and_the_reactor() -> None:
    assert "pubsub" in {maker.tapname for maker in getPlugins(IServiceMaker)}
    assert "pubsub-epoll" in {reactor.shortName for reactor in getReactorTypes()}


_TWISTD_HELP = """
import sys
from twisted.scripts import twistd
sys.argv = ["twistd", "--help"]
try:
    twistd.run()
except SystemExit:
    pass
loaded = sorted(name for name in sys.modules if name.partition(".")[0] == "pubsub")
print("LOADED", *loaded)
"""


def test_twistd_help_names_the_server_without_loading_it() -> None:
    """Twisted imports the plugin file when it looks for any plugin."""
    result = subprocess.run(
        [sys.executable, "-c", _TWISTD_HELP], capture_output=True, text=True, check=True
    )
    assert "A NATS server" in result.stdout
    (loaded,) = (line for line in result.stdout.splitlines() if line.startswith("LOADED"))
    # fewer if Twisted's cache describes the plugin files
    assert set(loaded.split()[1:]) <= {
        "pubsub",
        "pubsub.errors",
        "pubsub.interfaces",
        "pubsub.part_interfaces",
        "pubsub.plugins",
        "pubsub.router_interfaces",
        "pubsub.values",
        "pubsub.store_interfaces",
        "pubsub.values.accounts",
        "pubsub.values.connection_type",
        "pubsub.values.identity",
        "pubsub.values.jetstream",
        "pubsub.values.links",
        "pubsub.values.places",
        "pubsub.values.services",
        "pubsub.values.templates",
    }
