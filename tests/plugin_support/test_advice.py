"""A plugin that lacks a declaration is refused with a remedy, and the remedy works."""

from __future__ import annotations

import importlib
import importlib.metadata
import re
import sys
from types import SimpleNamespace

import pytest

from pubsub.auth.discovery import make_authenticators
from pubsub.config.blocks.authorization.options import AuthorizationOptions
from pubsub.config.options import Options, PluginOptions
from pubsub.errors import PubSubError
from pubsub.hooks.discovery import make_hooks
from pubsub.parts.plugins import make_parts
from pubsub.parts.stores import _find_plugin, find_store
from pubsub.plugins import LazyServerPartPlugin, installed
from pubsub.router.choose import choose_backend
from pubsub.store_interfaces import ISegmentArchivePlugin
from twisted import plugins

CLASS = "class Mine:\n    name, order, priority = 'mine', 1, 1\n"
SERVER = SimpleNamespace(clock=None)
AUTHORIZATION = Options(authorization=AuthorizationOptions(plugin="mine"))
SEARCHES = {
    "IAuthenticatorPlugin": lambda: make_authenticators(AUTHORIZATION),
    "IMessageHookPlugin": lambda: make_hooks([PluginOptions("mine")], SERVER),
    "IServerPartPlugin": lambda: make_parts([PluginOptions("mine")], SERVER),
    "IRouterBackend": lambda: choose_backend("mine"),
    "IStoreBackend": lambda: find_store("mine"),
    "ISegmentArchivePlugin": lambda: _find_plugin(ISegmentArchivePlugin, "archive", "mine"),
}


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Write the plugin file, and the module of its class, as before a new start."""
    (tmp_path / "plugins").mkdir()
    monkeypatch.setattr(plugins, "__path__", [*plugins.__path__, str(tmp_path / "plugins")])
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.syspath_prepend(tmp_path)

    def write(module="", plugin_file=""):
        for name, text in {"mine_class.py": module, "plugins/mine.py": plugin_file}.items():
            if text:
                (tmp_path / name).write_text(text)
        for name in ("mine_class", "twisted.plugins.mine"):
            sys.modules.pop(name, None)
        importlib.invalidate_caches()

    yield write
    write()


def refusal(interface):
    with pytest.raises(PubSubError) as caught:
        SEARCHES[interface]()
    return str(caught.value)


def declaration(advice):
    """The lines that a reader puts above the class."""
    found = re.search(r"put (@implementer\(.*?\)) above the class Mine \(import (.*?)\)", advice)
    assert found, advice
    imports = (each.split(" from ") for each in found[2].split(", "))
    return "".join(f"from {module} import {name}\n" for name, module in imports) + f"{found[1]}\n"


@pytest.mark.parametrize("interface", SEARCHES)
def test_remedy_for_an_undeclared_plugin_works(write, tmp_path, interface):
    write(CLASS, "from mine_class import Mine\nplugin = Mine()\n")
    advice = refusal(interface)
    assert f"@implementer(IPlugin, {interface})" in advice
    assert "assign" not in advice
    write(declaration(advice) + CLASS)
    (cache,) = re.findall(r"then delete (.*)", advice)
    assert cache == str(tmp_path / "plugins" / "dropin.cache")
    (tmp_path / "plugins" / "dropin.cache").unlink()
    wanted = getattr(importlib.import_module("mine_class"), interface)
    assert "mine" in [each.name for each in installed(wanted)]


def test_class_without_an_instance_is_named(write):
    write(CLASS, "from mine_class import Mine\n")
    assert "then assign Mine() to a variable" in refusal("IAuthenticatorPlugin")


@pytest.mark.parametrize(
    "plugin_file",
    [
        CLASS.replace("'mine'", "'other'") + "plugin = Mine()",
        "from pubsub.plugins import LazyStoreBackend\nplugin = LazyStoreBackend('mine', 'a:B')",
    ],
    ids=["another name", "another kind"],
)
def test_unrelated_plugin_gets_no_advice(write, plugin_file):
    write(plugin_file=plugin_file)
    assert "To use" not in refusal("IAuthenticatorPlugin")


def test_plugins_of_the_current_directory_need_the_import_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = tmp_path / "twisted" / "plugins"
    folder.mkdir(parents=True)
    assert "PYTHONPATH" not in refusal("IAuthenticatorPlugin")
    (folder / "beside.py").touch()
    assert refusal("IAuthenticatorPlugin").endswith(f"plugins, set PYTHONPATH={tmp_path}")
    monkeypatch.setattr(plugins, "__path__", [*plugins.__path__, str(folder)])
    assert "PYTHONPATH" not in refusal("IAuthenticatorPlugin")


@pytest.mark.parametrize("interface", ["IAuthenticatorPlugin", "IMessageHookPlugin"])
def test_remedy_for_an_undeclared_entry_point_works(write, monkeypatch, interface):
    point = importlib.metadata.EntryPoint("mine", "mine_class:Mine", "any")
    monkeypatch.setattr(importlib.metadata, "entry_points", lambda group: [point])
    source = f"{CLASS}    def create(self, *arguments):\n        raise KeyError('reached')\n"
    write(source)
    write(declaration(refusal(interface)) + source)
    assert "cannot be created: KeyError: 'reached'" in refusal(interface)


def test_undeclared_part_is_told_its_base_class(write):
    write(f"{CLASS}    def create(self, options, server):\n        return self\n")
    plugin = LazyServerPartPlugin("mine", "mine_class:Mine")
    with pytest.raises(PubSubError, match=r"Derive it from pubsub\.parts\.part\.ServerPart"):
        make_parts([PluginOptions("mine")], SERVER, [plugin])
