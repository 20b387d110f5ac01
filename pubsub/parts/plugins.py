"""Creates server parts from other packages: the list ``parts`` of the configuration."""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from zope.interface import Invalid
from zope.interface.verify import verifyObject

from pubsub.config.blocks.authorization.options import PluginInstance, PluginOptions
from pubsub.errors import UnfitPlugin
from pubsub.interfaces import IAuthenticator, IConnectionHook, IMessageHook, IStreamHook
from pubsub.part_interfaces import IServerPart, IServerPartPlugin
from pubsub.parts.part import ServerPart
from pubsub.plugin_support.advice import advice_to_declare
from pubsub.plugin_support.objects import (
    Lasting,
    check_extras,
    check_object,
    check_spelling,
    original,
    parameters,
)
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.config.options import Options
    from pubsub.interfaces import IServerAccess

__all__ = ["ENTRY_POINTS", "PluginParts", "make_parts"]

ENTRY_POINTS = "pubsub.parts"

_HOOKS = (IMessageHook, IConnectionHook, IStreamHook)


def _has_any(part: object, *interfaces: object) -> bool:
    return any(hasattr(part, method) for method in parameters(*interfaces))


class PluginParts(ServerPart):
    """The parts in the list ``parts``, which can be authenticators and hooks, too.

    ``authorization`` and ``hooks`` name such a part without options. So they alone show whether a
    server has logins, and in which order its plugins are called.

    :param is_first: false in the further workers of a server, which have only such parts.
    """

    name = "plugin parts"

    def __init__(self, options: Options, server: IServerAccess, is_first: bool) -> None:
        block = options.authorization
        listed = (PluginOptions(block.plugin, block.options), *block.plugins, *options.hooks)
        named = {each.name for each in listed if not each.options}
        self._entries = [each for each in options.parts if is_first or each.name in named]
        self._server, self._is_first = server, is_first
        self._authenticators: dict[str, object] = {}

    @cached_property
    def objects(self) -> list[tuple[str, IServerPart]]:
        """The parts with the names of their plugins. They are created after the server's own parts,
        unless one is needed earlier."""
        parts = make_parts(self._entries, self._server)
        found = []
        for entry, part in zip(self._entries, parts, strict=True):
            if self._is_first or _has_any(part, IAuthenticator, *_HOOKS):
                found.append((entry.name, part))
            else:
                # It only has the same name as another plugin.
                part.stop()
                part.close()
        return found

    def resolved(self, options: Options) -> Options:
        """Return the options with the objects of parts in the place of their names."""
        if not self._entries:
            return options
        block = options.authorization
        single = PluginOptions(block.plugin, block.options)
        if self._find(single, IAuthenticator) is not None:
            block = replace(block, plugin="", plugins=(single, *block.plugins))
        block = replace(block, plugins=tuple(map(self._as_authenticator, block.plugins)))
        return replace(options, authorization=block, hooks=tuple(map(self._as_hook, options.hooks)))

    def _find(self, entry: PluginOptions, *interfaces: object) -> object:
        if entry.options or isinstance(entry, PluginInstance):
            return None
        if all(each.name != entry.name for each in self._entries):
            return None
        parts = (part for name, part in self.objects if name == entry.name)
        return next((part for part in parts if _has_any(part, *interfaces)), None)

    def _as_authenticator(self, entry: PluginOptions) -> PluginOptions:
        if (part := self._find(entry, IAuthenticator)) is None:
            return entry
        if entry.name not in self._authenticators:
            # imported here, since only plugins need it
            from pubsub.auth.foreign import LastingAuthenticator

            self._authenticators[entry.name] = LastingAuthenticator(entry.name, Lasting(part))
        return PluginInstance(entry.name, instance=self._authenticators[entry.name])

    def _as_hook(self, entry: PluginOptions) -> PluginOptions:
        part = self._find(entry, *_HOOKS)
        return entry if part is None else PluginInstance(entry.name, instance=Lasting(part))

    def prepare(self, options: Options) -> None:
        """Check that no part declares a check that the server would not call.

        :raises UnfitPlugin: one does.
        """
        options = self.resolved(options)
        roles = (
            ("an authenticator", "authorization", (IAuthenticator,), options.authorization.plugins),
            ("a hook", "hooks", _HOOKS, options.hooks),
        )
        for index, (name, part) in enumerate(self.objects):
            for noun, option, interfaces, entries in roles:
                used = [original(getattr(each, "instance", None)) for each in entries]
                if any(each.providedBy(part) for each in interfaces) and part not in used:
                    with concerning("parts", index):
                        raise UnfitPlugin(
                            f"the part {name!r} is {noun}, too: "
                            f"name it in {option}, without options"
                        )


def make_parts(
    entries: Iterable[PluginOptions],
    server: IServerAccess,
    plugins: Iterable[IServerPartPlugin] | None = None,
) -> list[IServerPart]:
    """Create the parts in the order of the list.

    :param plugins: replace the installed ones.
    :raises pubsub.errors.BackendUnavailable: a plugin is not installed, fails, or creates an object
        that does not provide :class:`~pubsub.part_interfaces.IServerPart`.
    :raises pubsub.errors.ConfigError: a part cannot use its options.
    """
    entries = tuple(entries)
    if not entries:
        return []
    # imported here, because searching for plugins is slow
    from pubsub.plugins import NamedPlugins

    found = NamedPlugins("part", "parts", IServerPartPlugin, ENTRY_POINTS, plugins)
    parts: list[IServerPart] = []
    try:
        for entry, part in found.make(entries, server):
            _check(part, f"part {entry.name!r}")
            parts.append(part)
    except Exception:
        for part in reversed(parts):
            part.stop()
            part.close()
        raise
    return parts


def _check(part: object, label: str) -> None:
    try:
        verifyObject(IServerPart, part)
    except Invalid as error:
        text = f"{label}: {error}"
        if not IServerPart.providedBy(part):
            text += f"\nDerive it from {ServerPart.__module__}.ServerPart, or "
            text += advice_to_declare(part, IServerPart)
        raise UnfitPlugin(text) from error
    check_object(part, label, IServerPart, awaited=("open", "start", "stop", "close"))
    check_extras(part, label)
    inherited = {
        name: names
        for name, names in parameters(IServerPart).items()
        if getattr(type(part), name, None) is getattr(ServerPart, name)
    }
    check_spelling(part, label, inherited)
