"""Adapts the functions and objects of an application to the interfaces of plugins.

A reload stops the authenticators and hooks of plugins, and creates new ones. An application's
object is the same before and after, so it is started once, and stopped at the end of the server.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import alsoProvides, implementer

from pubsub.config.blocks.authorization.options import PluginInstance
from pubsub.config.options import Options
from pubsub.embedding.coroutines import CoroutineRunner
from pubsub.errors import InvalidOption
from pubsub.interfaces import (
    ConnectionAttempt,
    IConnectionHook,
    ILink,
    IMessageHook,
    IServerAccess,
    IServerAuthenticator,
    IStreamHook,
)

__all__ = ["ApplicationObjects"]

_HOOK_METHODS = ("publishing", "connecting", "storing")
_NOT_ASYNC = "cannot be async, since the server needs its result at once"


class ApplicationObjects:
    """The authenticators and hooks that an application has passed to one server.

    :raises InvalidOption: an object is neither.
    """

    _log = Logger()

    def __init__(
        self, authenticators: Sequence[object], hooks: Sequence[object], runner: CoroutineRunner
    ) -> None:
        self._authenticators = tuple(
            PluginInstance(_name(each), instance=_Authenticator(each, runner))
            for each in authenticators
        )
        self._hooks = tuple(PluginInstance(_name(each), instance=_Hook(each)) for each in hooks)
        # one object may be both
        self._objects = {id(each): each for each in (*authenticators, *hooks)}
        for each in self._objects.values():
            for method in ("use_server", "stop"):
                if inspect.iscoroutinefunction(getattr(each, method, None)):
                    raise InvalidOption(f"{_name(each)}.{method} {_NOT_ASYNC}")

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


def _methods(given: object, option: str, names: Sequence[str]) -> dict[str, Callable[..., Any]]:
    """Return those of the methods that an object has. A function stands for the first one."""
    if isinstance(given, type):
        raise InvalidOption(f"{option}: {_name(given)} is a class; pass an instance of it")
    if found := {name: getattr(given, name) for name in names if hasattr(given, name)}:
        return found
    if not callable(given):
        raise InvalidOption(
            f"{option}: expected a function, or an object with a method {' or '.join(names)}, "
            f"not {_name(given)}"
        )
    return {names[0]: given}


@implementer(IServerAuthenticator)
class _Authenticator:
    def __init__(self, given: object, runner: CoroutineRunner) -> None:
        self._given = given
        self._authenticate = _methods(given, "authenticators", ["authenticate"])["authenticate"]
        self._runner = runner
        self._is_started = False

    @property
    def required(self) -> bool:
        return bool(getattr(self._given, "required", True))

    @property
    def needs_nonce(self) -> bool:
        return bool(getattr(self._given, "needs_nonce", False))

    @property
    def auth_methods(self) -> Sequence[str]:
        return getattr(self._given, "auth_methods", ())

    def use_rest(self, rest: object) -> None:
        if hasattr(self._given, "use_rest"):
            self._given.use_rest(rest)

    def use_server(self, server: IServerAccess) -> None:
        if self._is_started:
            return
        self._is_started = True
        if hasattr(self._given, "use_threads"):
            self._given.use_threads(server.defer_to_thread)
        if hasattr(self._given, "use_server"):
            self._given.use_server(server)

    def stop(self) -> None:
        """Do nothing, since a reload calls this, too."""

    def authenticate(self, attempt: ConnectionAttempt) -> Any:
        outcome = self._authenticate(attempt)
        if inspect.isawaitable(outcome) and not isinstance(outcome, Deferred):
            return self._runner.run(outcome)
        return outcome


@implementer(IMessageHook)
class _Hook:
    def __init__(self, given: object) -> None:
        methods = _methods(given, "hooks", _HOOK_METHODS)
        if any(map(inspect.iscoroutinefunction, methods.values())):
            raise InvalidOption(f"hooks: {_name(given)} {_NOT_ASYNC}")
        self._publishing = methods.get("publishing")
        if "connecting" in methods:
            self.connecting = methods["connecting"]
            alsoProvides(self, IConnectionHook)
        if "storing" in methods:
            self.storing = methods["storing"]
            alsoProvides(self, IStreamHook)

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        if self._publishing is None:
            return True
        accepted = self._publishing(link, subject, reply, headers, payload)
        if accepted is not True and inspect.iscoroutine(accepted):
            # A decorator has hidden the async def. A coroutine is true, and would accept anything.
            accepted.close()
            raise TypeError(f"a hook {_NOT_ASYNC}")
        return bool(accepted)
