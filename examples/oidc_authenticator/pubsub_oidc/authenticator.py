"""Authenticates clients by their access tokens."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from io import BytesIO
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Cooperator
from zope.interface import implementer

from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import (
    ConnectionAttempt,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    Permissions,
)
from pubsub_oidc.introspection import Claims, Introspection
from pubsub_oidc.settings import Settings

__all__ = ["OidcAuthenticator"]


@implementer(IServerAuthenticator)
class OidcAuthenticator:
    """Authenticates clients that send a token in CONNECT (``auth_token``).

    :param wall: epoch seconds.
    """

    #: INFO contains ``auth_required``
    required = True

    def __init__(self, settings: Settings, wall: Callable[[], float] = time.time) -> None:
        self._settings = settings
        self._wall = wall
        self._introspection: Introspection | None = None
        self._close: Callable[[], Any] = lambda: None

    def use_server(self, server: IServerAccess) -> None:
        """Called before the first client connects: create an HTTP client."""
        # Imported here, because listing the plugins does not need it.
        from treq.client import HTTPClient
        from twisted.web.client import FileBodyProducer, HTTPConnectionPool

        from pubsub.transport.http_agent import create_agent

        # the server's reactor, which is not the global one if the server is embedded
        pool = HTTPConnectionPool(server.clock)
        agent = create_agent(server.clock, connect_timeout=self._settings.timeout, pool=pool)
        steps = Cooperator(scheduler=lambda step: server.clock.callLater(0, step))

        def body(form: bytes) -> FileBodyProducer:
            return FileBodyProducer(BytesIO(form), steps)

        self.use_client(HTTPClient(agent, data_to_body_producer=body).post, server.clock)
        self._close = pool.closeCachedConnections

    def use_client(self, post: Callable[..., Deferred[Any]], clock: Any) -> None:
        """Set the HTTP client; tests use one without a network."""
        self._introspection = Introspection(self._settings, post, clock, self._wall)

    def stop(self) -> None:
        """Stop, because the server is stopping or a reload has replaced this authenticator."""
        self._close()

    def authenticate(self, attempt: ConnectionAttempt) -> Deferred[Identity | None] | None:
        """Return the owner of the token; ``None`` if the client sent no token."""
        token = attempt.connect.get("auth_token", "")
        if not token or self._introspection is None:
            return None
        return self._introspection.claims(token).addCallback(self._identity)

    def _identity(self, claims: Claims) -> Identity:
        if claims is None:
            raise AuthenticationFailed("the token is not active")
        expires = claims.get("exp", 0)
        if not isinstance(expires, int | float) or 0 < expires <= self._wall():
            raise AuthenticationFailed("the token has expired")
        self._check_audience(claims)
        user = claims.get(self._settings.user_claim)
        if not isinstance(user, str) or not user:
            raise AuthenticationFailed(f"the token has no {self._settings.user_claim!r}")
        return Identity(
            user=user,
            account=self._account(claims),
            permissions=self._permissions(claims),
            # the server closes the connection at this time
            expires=float(expires),
        )

    def _check_audience(self, claims: Mapping[str, Any]) -> None:
        wanted = self._settings.audience
        named = claims.get("aud", ())
        if wanted and wanted not in ([named] if isinstance(named, str) else named):
            raise AuthenticationFailed("the token is for another audience")

    def _account(self, claims: Mapping[str, Any]) -> str:
        name = claims.get(self._settings.account_claim) if self._settings.account_claim else None
        if name is None:
            return self._settings.account
        if name not in self._settings.accounts:
            raise AuthenticationFailed("the token names an account that it may not")
        return str(name)

    def _permissions(self, claims: Mapping[str, Any]) -> Permissions | None:
        prefix = self._settings.scope_prefix
        if not prefix:
            return None
        scopes = str(claims.get("scope", "")).split()
        return Permissions(
            publish_allow=_subjects(scopes, f"{prefix}pub:"),
            subscribe_allow=_subjects(scopes, f"{prefix}sub:"),
        )


def _subjects(scopes: list[str], prefix: str) -> tuple[str, ...]:
    return tuple(scope[len(prefix) :] for scope in scopes if scope.startswith(prefix))
