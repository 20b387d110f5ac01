"""One user and password: ``authorization { user: …, password: … }``."""

from __future__ import annotations

import hmac
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.auth.slowwork import DeferToThread, SlowWork, host_of
from pubsub.config.options import Options
from pubsub.errors import AuthenticationFailed, NotConfigured
from pubsub.interfaces import (
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IThreadedAuthenticator,
)

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred


__all__ = ["UserPassAuthenticator", "UserPassPlugin"]


@implementer(IThreadedAuthenticator)
class UserPassAuthenticator:
    """Accepts the configured user into the global account.

    :raises pubsub.errors.InvalidOption: the password is an invalid hash.
    """

    required = True

    def __init__(self, user: str, password: str) -> None:
        # imported here, so that listing the plugins does not load it
        from pubsub.auth.passwords import Secret

        self._user = user.encode("utf-8", "surrogatepass")
        self._identity = Identity(user=user, login_kind="user")
        self._secret = Secret(password, "authorization.password")
        self._decoy = self._secret.decoy() if self._secret.slow else None
        self._slow_work: SlowWork | None = None

    def use_threads(self, defer_to_thread: DeferToThread) -> None:
        """Set the function that checks hashes in threads."""
        self._slow_work = SlowWork.on(defer_to_thread)

    def authenticate(
        self, attempt: ConnectionAttempt
    ) -> Identity | Deferred[Identity | None] | None:
        """Return the identity of the user; ``None`` if CONNECT contains no user.

        A refusal takes the same time for an unknown user and for a wrong password.

        :raises pubsub.errors.AuthenticationFailed: the user or the password is wrong.
        """
        user = attempt.connect.get("user", "")
        if not user:
            return None
        password = attempt.connect.get("pass", "")
        known = hmac.compare_digest(self._user, user.encode("utf-8", "surrogatepass"))
        if self._decoy is None:
            return self._decide(self._secret.matches(password) and known)
        if self._slow_work is None:
            raise AuthenticationFailed("bcrypt and argon2 passwords need threads")
        checked = self._secret if known else self._decoy
        run = self._slow_work.of(host_of(attempt))
        checking = checked.matches_later(password, run, attempt.connected)
        return checking.addCallback(lambda right: self._decide(right and known))

    def _decide(self, right: bool) -> Identity | None:
        if not right:
            raise AuthenticationFailed("unknown user or wrong password")
        return self._identity


@implementer(IAuthenticatorPlugin)
class UserPassPlugin:
    """Used if ``authorization`` has a user."""

    name = "userpass"
    order = 50

    def create(self, options: Options) -> UserPassAuthenticator:
        """Create the authenticator for the configured user.

        :raises pubsub.errors.NotConfigured: no user is configured.
        :raises pubsub.errors.InvalidOption: the password is an invalid hash.
        """
        authorization = options.authorization
        if not authorization.user:
            raise NotConfigured("no user is configured")
        return UserPassAuthenticator(authorization.user, authorization.password)
