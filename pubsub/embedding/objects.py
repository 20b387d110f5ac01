"""Adapts the functions and objects of an application to the interfaces of plugins.

A reload stops the authenticators and hooks of plugins, and creates new ones. An application's
object is the same before and after, so it is started once, and stopped at the end of the server.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from pubsub.auth.coroutines import CoroutineRunner
from pubsub.auth.foreign import ForeignAuthenticator
from pubsub.config.blocks.authorization.options import PluginInstance
from pubsub.config.options import Options
from pubsub.hooks.chain import hook_methods
from pubsub.interfaces import (
    IServerAccess,
)

__all__ = ["ApplicationObjects"]


class ApplicationObjects:
    """The authenticators and hooks that an application has passed to one server.

    :raises pubsub.errors.UnfitPlugin: an object is neither.
    """

    _log = Logger()

    def __init__(
        self, authenticators: Sequence[object], hooks: Sequence[object], runner: CoroutineRunner
    ) -> None:
        self._authenticators = tuple(
            PluginInstance(_name(each), instance=_Authenticator(_name(each), each, runner.run))
            for each in authenticators
        )
        self._hooks = tuple(PluginInstance(_name(each), instance=_hook(each)) for each in hooks)
        # one object may be both
        self._objects = {id(each): each for each in (*authenticators, *hooks)}

    def added_to(self, options: Options) -> Options:
        """Return options that have the objects after the plugins of the configuration."""
        plugins = options.authorization.plugins + self._authenticators
        authorization = replace(options.authorization, plugins=plugins)
        return replace(options, authorization=authorization, hooks=options.hooks + self._hooks)

    def stop(self) -> None:
        """Stop the objects that have a method for it."""
        for each in self._objects.values():
            try:
                if hasattr(each, "stop"):
                    each.stop()
            except Exception:  # noqa: BLE001  the others are stopped all the same
                self._log.failure("{name} failed to stop", name=_name(each))


def _name(given: object) -> str:
    return str(getattr(given, "__name__", type(given).__name__))


class _Authenticator(ForeignAuthenticator):
    _is_started = False

    def use_threads(self, defer_to_thread: Callable[..., Deferred[Any]]) -> None:
        if not self._is_started:
            super().use_threads(defer_to_thread)

    def use_server(self, server: IServerAccess) -> None:
        if not self._is_started:
            self._is_started = True
            super().use_server(server)

    def stop(self) -> None:
        """Do nothing, since a reload calls this, too."""

    def _listed(self, method: str, *arguments: object) -> None:
        """An application's object may have methods of these names for its own purposes."""


def _hook(given: object) -> object:
    """Return the methods of a hook without ``stop``, which a reload would call."""
    others = {"stop": None, "leaf_nodes": getattr(given, "leaf_nodes", False)}
    return SimpleNamespace(**{**hook_methods(_name(given), given), **others})
