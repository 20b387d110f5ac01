"""Authenticates the requests to the monitoring port: ``http_users``, which nats-server lacks."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger

from pubsub.auth.certnames import read_names
from pubsub.auth.passwords import Secret
from pubsub.auth.slowwork import SlowWork
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.errors import AuthenticationFailed
from pubsub.monitor.pages import Caller
from pubsub.values.origins import is_page_of_host

if TYPE_CHECKING:
    from twisted.web.http import Request

    from pubsub.config.options import HttpUser

__all__ = ["HttpUsers"]


class _User:
    """A user with its secret."""

    def __init__(self, user: HttpUser) -> None:
        self.options = user
        self.name = user.user or user.certificate or "token"
        configured = user.password or user.token
        option = "http_users.password" if user.password else "http_users.token"
        self.secret = Secret(configured, option)


class HttpUsers:
    """The users of the monitoring port.

    :param users: the list ``http_users``.
    :param reactor: has the threads in which slow hashes are checked, and the time.
    :raises pubsub.errors.InvalidOption: a hash is invalid.
    """

    _log = Logger()

    def __init__(self, users: Sequence[HttpUser], reactor: Any) -> None:
        made = [_User(user) for user in users]
        self._by_name = {user.options.user: user for user in made if user.options.user}
        slow = (user.secret for user in self._by_name.values() if user.secret.slow)
        self._decoy = next((secret.decoy() for secret in slow), None)
        self._tokens = [user for user in made if user.options.token]
        self._by_certificate = {user.name: user for user in made if user.options.certificate}
        self._slow_work = SlowWork(partial(_in_thread, reactor), reactor.seconds)
        self._refusals = RateLimitedLog(reactor.seconds, "refused monitoring requests")

    async def identify(self, request: Request) -> Caller | None:
        """Return the sender of a request, ``None`` if it is unknown."""
        host = getattr(request.getClientAddress(), "host", "")
        authorization = request.getHeader("Authorization") or ""
        scheme, _, value = authorization.partition(" ")
        check = {"basic": self._basic, "bearer": self._bearer}.get(scheme.lower())
        user, origin = self._certified(request), request.getHeader("Origin")
        # A browser may present its certificate for a page of any site.
        is_stranger = bool(
            user and origin and not is_page_of_host(origin, request.getHeader("Host") or "")
        )
        try:
            if user is None and check is not None:
                user = await check(value.strip(), host)
        except AuthenticationFailed:
            # too many checks are waiting, which the log says already
            return None
        if user is not None:
            accept = request.getHeader("Accept") or ""
            login = request.getHeader("Nats-Login") or ""
            return Caller(accept, user.name, not user.options.read_only, login, is_stranger)
        if authorization and self._refusals.admits(host):
            self._log.warn("monitoring: wrong credentials from {host}", host=host)
        return None

    async def _basic(self, value: str, host: str) -> _User | None:
        try:
            name, _, password = base64.b64decode(value, validate=True).decode().partition(":")
        except binascii.Error, ValueError:
            return None
        user = self._by_name.get(name)
        if user is None:
            # A refusal takes the same time for an unknown user and for a wrong password.
            if self._decoy is not None:
                await self._matches(self._decoy, password, host)
            return None
        return user if await self._matches(user.secret, password, host) else None

    async def _bearer(self, value: str, host: str) -> _User | None:
        for user in self._tokens:
            if await self._matches(user.secret, value, host):
                return user
        return None

    async def _matches(self, secret: Secret, shown: str, host: str) -> bool:
        if not secret.slow:
            return secret.matches(shown)
        return bool(await secret.matches_later(shown, self._slow_work.of(host)))

    def _certified(self, request: Request) -> _User | None:
        """The user that the certificate of the client names."""
        known = self._by_certificate
        if not known or request.channel is None:
            return None
        # imported here, because it needs OpenSSL
        from pubsub.transport.tls_details import tls_details

        certificates = tls_details(request.channel.transport).peer_certificates
        try:
            names = read_names(certificates[0].der) if certificates else None
        except AuthenticationFailed:
            return None
        if names is None:
            return None
        every = (*names.alternative(), *names.written())
        return next((known[name] for name in every if name in known), None)


def _in_thread(reactor: Any, function: Any, *arguments: Any) -> Any:
    return deferToThreadPool(reactor, reactor.getThreadPool(), function, *arguments)
