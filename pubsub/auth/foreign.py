"""Adapts the authenticator of a plugin or an application, and checks all that it returns."""

from __future__ import annotations

import inspect
import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.accounts.plugin_values import checked, checked_refusal, worded_for_login
from pubsub.errors import AuthenticationFailed, UnfitPlugin
from pubsub.interfaces import (
    ConnectionAttempt,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    IThreadedAuthenticator,
)
from pubsub.plugin_support.objects import methods_of, parameters
from pubsub.values.identity import as_tuple

__all__ = ["ForeignAuthenticator", "LastingAuthenticator"]

_METHODS = {**parameters(IServerAuthenticator, IThreadedAuthenticator), "use_rest": ("rest",)}


@implementer(IServerAuthenticator, IThreadedAuthenticator)
class ForeignAuthenticator:
    """Calls the methods that an object has, whichever interfaces it declares.

    :param given: an object with a method ``authenticate``, or such a function.
    :param run: runs what an ``async def`` returns; by default, the asyncio loop of the plugin does.
    :raises UnfitPlugin: the object would not work as it is meant.
    """

    _log = Logger()

    def __init__(
        self, name: str, given: object, run: Callable[[Any], Deferred[Any]] | None = None
    ) -> None:
        #: tells its users from those of other plugins
        self.issuer = name
        self._label = f"authenticator {name}"
        self.plugin_object = self._given = given
        self._run = run or self._run_in_loop
        self._reactor: object = None
        self._methods = methods_of(given, self._label, _METHODS, ["authenticate"], ["authenticate"])
        self._has_warned = False
        checked(self.auth_methods, tuple[str, ...], f"{self._label}: auth_methods")

    @property
    def required(self) -> bool:
        """Whether clients must send CONNECT first; they must, unless the object denies it."""
        required = getattr(self._given, "required", None)
        return required is None or bool(required)

    @property
    def needs_nonce(self) -> bool:
        """Whether INFO must contain a nonce."""
        return bool(getattr(self._given, "needs_nonce", False))

    @property
    def auth_methods(self) -> Sequence[str]:
        """The Authentication Methods of MQTT 5."""
        methods: Sequence[str] = as_tuple(getattr(self._given, "auth_methods", None) or ())
        return methods

    @property
    def idle(self) -> bool:
        """Whether it may be skipped. A method of that name would always be true."""
        return getattr(self._given, "idle", False) is True

    @property
    def common_identity(self) -> Identity | None:
        """The identity of all clients. If that is invalid, each client is authenticated."""
        try:
            return self._answer(getattr(self._given, "common_identity", None))
        except UnfitPlugin as error:
            if not self._has_warned:
                text = "{label}: common_identity is not used: {error}"
                self._log.error(text, label=self._label, error=str(error))
            self._has_warned = True
            return None

    def identity_of(self, key: str) -> Identity | None:
        """The identity of a listed user, if the object has a list."""
        return self._listed("identity_of", key)

    def admit(self, key: str, attempt: ConnectionAttempt) -> Identity | None:
        """The identity of the ``no_auth_user``, if the object has a list."""
        return self._listed("admit", key, attempt)

    def _listed(self, method: str, *arguments: object) -> Identity | None:
        lookup = getattr(self._given, method, None)
        return None if lookup is None else self._answer(lookup(*arguments))

    def use_rest(self, rest: object) -> None:
        """Pass on the function that calls the later authenticators."""
        self._call("use_rest", rest)

    def use_threads(self, defer_to_thread: Callable[..., Deferred[Any]]) -> None:
        """Pass on the threads of the plugin."""
        self._call("use_threads", defer_to_thread)

    def use_server(self, server: IServerAccess) -> None:
        """Pass on the server."""
        self._reactor = server.clock
        self._call("use_server", server)

    def _run_in_loop(self, awaitable: Any) -> Deferred[Any]:
        # imported here, since asyncio takes time and memory
        from pubsub.auth.coroutines import CoroutineRunner, plugin_loop

        return CoroutineRunner(self._reactor, plugin_loop(os.getpid(), self.issuer)).run(awaitable)

    def stop(self) -> None:
        """Stop the object."""
        self._call("stop")

    def _call(self, method: str, *arguments: object) -> None:
        if method in self._methods:
            self._methods[method](*arguments)

    def authenticate(self, attempt: ConnectionAttempt) -> Identity | Deferred[Any] | None:
        """Return the object's answer.

        :raises UnfitPlugin: the answer or the refusal is invalid.
        """
        try:
            outcome = self._methods["authenticate"](attempt)
        except AuthenticationFailed:
            _refused(Failure())
            raise
        if not inspect.isawaitable(outcome):
            return self._answer(outcome)
        later = outcome if isinstance(outcome, Deferred) else self._run(outcome)
        return later.addCallbacks(self._answer, _refused)

    def _answer(self, answer: object) -> Identity | None:
        if answer is None:
            return None
        identity = checked(answer, Identity, "its result")
        # An identity that has a kind is that of a later authenticator: see ``use_rest``.
        if identity.login_kind or not identity.user:
            return identity
        issuer = f"{self.issuer} {identity.login_issuer}" if identity.login_issuer else self.issuer
        return replace(identity, login_kind="plugin", login_issuer=issuer)


class LastingAuthenticator(ForeignAuthenticator):
    """Adapts an object that outlives reloads: it is started once, and its owner stops it."""

    _is_started = False

    def use_threads(self, defer_to_thread: Callable[..., Deferred[Any]]) -> None:
        """Pass on ``deferToThread`` the first time."""
        if not self._is_started:
            super().use_threads(defer_to_thread)

    def use_server(self, server: IServerAccess) -> None:
        """Pass on the server the first time."""
        if not self._is_started:
            self._is_started = True
            super().use_server(server)

    def stop(self) -> None:
        """Do nothing, since a reload calls this, too."""

    def _listed(self, method: str, *arguments: object) -> None:
        """Such an object may have methods of these names for its own purposes."""


def _refused(failure: Failure) -> Failure:
    if isinstance(error := failure.value, AuthenticationFailed):
        fault = checked_refusal(error.fault, "AuthenticationFailed.fault")
        error.fault = worded_for_login(fault, error.is_temporary)
    return failure
