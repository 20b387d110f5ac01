"""Creates server parts from other packages: the list ``parts`` of the configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zope.interface import Invalid
from zope.interface.verify import verifyObject

from pubsub.errors import UnfitPlugin
from pubsub.part_interfaces import IServerPart, IServerPartPlugin
from pubsub.parts.part import ServerPart
from pubsub.plugin_advice import advice_to_declare
from pubsub.plugin_objects import check_object, check_spelling, parameters

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.config.options import PluginOptions
    from pubsub.interfaces import IServerAccess

__all__ = ["ENTRY_POINTS", "make_parts"]

ENTRY_POINTS = "pubsub.parts"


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
    inherited = {
        name: names
        for name, names in parameters(IServerPart).items()
        if getattr(type(part), name, None) is getattr(ServerPart, name)
    }
    check_spelling(part, label, inherited)
