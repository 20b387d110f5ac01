"""Adapts the functions and objects of an application to the interfaces of plugins.

A reload stops the authenticators and hooks of plugins, and creates new ones. An application's
object is the same before and after, so it is started once, and stopped at the end of the server.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.auth.foreign import LastingAuthenticator
from pubsub.config.blocks.authorization.options import PluginInstance, PluginOptions
from pubsub.config.options import IMPLIED_USER, Options
from pubsub.hooks.chain import hook_methods
from pubsub.launch.embedding.options import load_options
from pubsub.plugin_support.objects import Lasting

if TYPE_CHECKING:
    from pubsub.auth.coroutines import CoroutineRunner

__all__ = ["ApplicationObjects", "check_lists"]


def check_lists(**lists: object) -> None:
    """Refuse one object in the place of a list, since a string or a function is a likely slip.

    :raises TypeError: one of them is no list.
    """
    for name, given in lists.items():
        if not isinstance(given, list | tuple):
            raise TypeError(f"{name} must be a list, not {type(given).__name__}")


class ApplicationObjects:
    """The authenticators, hooks and parts that an application has passed to one server.

    :param runner: by default, the asyncio loop of plugins runs the coroutines of authenticators.
    :raises pubsub.errors.UnfitPlugin: an object is unfit for its list.
    """

    _log = Logger()

    def __init__(
        self,
        authenticators: Sequence[object],
        hooks: Sequence[object],
        runner: CoroutineRunner | None,
        parts: Sequence[object] = (),
    ) -> None:
        # The server itself stops a part, and that method may be a coroutine.
        of_parts, run = {id(each) for each in parts}, runner.run if runner else None

        def authenticator(given: object) -> object:
            is_part = id(given) in of_parts
            return LastingAuthenticator(_name(given), Lasting(given) if is_part else given, run)

        self._authenticators = tuple(
            PluginInstance(_name(each), instance=authenticator(each)) for each in authenticators
        )
        self._hooks = tuple(
            _entry(each) or PluginInstance(_name(each), instance=_hook(each, id(each) in of_parts))
            for each in hooks
        )
        self._parts = tuple(
            _entry(each) or PluginInstance(_name(each), instance=each) for each in parts
        )
        # one object may be both
        self._objects = {
            id(each): each for each in (*authenticators, *hooks) if id(each) not in of_parts
        }

    def added_to(self, options: Options) -> Options:
        """Return options that have the objects after the plugins of the configuration."""
        if self._authenticators and options.no_auth_user == IMPLIED_USER:
            # The configuration alone has no logins for clients, so it admits them all.
            users = tuple(each for each in options.users if each.user != IMPLIED_USER)
            options = replace(options, no_auth_user="", users=users)
        plugins = options.authorization.plugins + self._authenticators
        return replace(
            options,
            authorization=replace(options.authorization, plugins=plugins),
            hooks=options.hooks + self._hooks,
            parts=options.parts + self._parts,
        )

    def stop(self) -> None:
        """Stop the objects that have a method for it, once."""
        objects, self._objects = self._objects, {}
        for each in objects.values():
            try:
                if hasattr(each, "stop"):
                    each.stop()
            except Exception:  # noqa: BLE001  the others are stopped all the same
                self._log.failure("{name} failed to stop", name=_name(each))


def _entry(given: object) -> PluginOptions | None:
    """Read an entry of ``hooks`` or ``parts`` that names a plugin; ``None`` for an object."""
    if not isinstance(given, str | Mapping):
        return None
    return load_options("", {"hooks": [given]}).options.hooks[0]


def _name(given: object) -> str:
    return str(getattr(given, "__name__", type(given).__name__))


def _hook(given: object, is_part: bool) -> object:
    """Return a hook without ``stop``, which a reload would call."""
    hook = Lasting(given)
    # a function stands for a method that it does not have
    vars(hook).update(hook_methods(_name(given), hook if is_part else given), stop=None)
    return hook
