"""Finds and creates the configured hooks.

Plugins (:class:`pubsub.interfaces.IMessageHookPlugin`) are found in ``twisted/plugins/`` along
``sys.path``, and under the entry point group ``pubsub.hooks``, where each name refers to such a
plugin or to a class that creates one. An entry point is loaded only if the configuration contains
its name.
"""

from __future__ import annotations

from collections.abc import Iterable

from pubsub.config.options import PluginOptions
from pubsub.hooks.chain import HookChain, NamedHook, hook_methods
from pubsub.interfaces import IMessageHookPlugin, IServerAccess
from pubsub.plugins import NamedPlugins
from pubsub.values.places import concerning

__all__ = ["ENTRY_POINTS", "make_hooks"]

ENTRY_POINTS = "pubsub.hooks"


def make_hooks(
    entries: Iterable[PluginOptions],
    server: IServerAccess,
    plugins: Iterable[IMessageHookPlugin] | None = None,
) -> HookChain:
    """Create the hooks, and combine them into a single one, in this order; the caller stops it.

    :param plugins: replace the installed ones.
    :raises pubsub.errors.BackendUnavailable: a plugin is not installed, or fails.
    :raises pubsub.errors.ConfigError: a hook cannot use its options.
    """
    found = NamedPlugins("hook", "hooks", IMessageHookPlugin, ENTRY_POINTS, plugins)
    hooks: list[NamedHook] = []
    try:
        for entry, hook in found.make(entries, server):
            with concerning("hooks", len(hooks)):
                hook_methods(entry.name, hook)
            hooks.append(NamedHook(entry.name, hook))
    except Exception:
        HookChain(hooks, server.clock).stop()
        raise
    return HookChain(hooks, server.clock, server)
