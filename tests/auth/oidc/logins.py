"""Tokens, and an OIDC authenticator whose provider is simulated."""

from __future__ import annotations

import time
from typing import Any

import jwt
import pytest
from twisted.internet.defer import Deferred, maybeDeferred

from pubsub.auth.oidc.plugin import OidcPlugin
from pubsub.auth.oidc.provider import OidcProvider
from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.interfaces import ConnectionAttempt
from tests.auth.support import FakeServer, outcome_of
from tests.support.oidc_provider import rsa_key

ISSUER = "http://127.0.0.1:1"
BASE = 'permissions { publish: "to.{{name()}}" }'


def config(body: str = BASE, issuer: str = ISSUER) -> str:
    return f'authorization {{ oidc {{ issuer: "{issuer}", audience: shop\n{body}\n}} }}\n'


def options_of(text: str) -> Options:
    return configure(text=text).options


def public(key: Any = None, algorithm: str = "RS256", **fields: Any) -> dict[str, Any]:
    half = (key or rsa_key("first")).public_key()
    return {**jwt.get_algorithm_by_name(algorithm).to_jwk(half, as_dict=True), "kid": "a", **fields}


def token(key: Any = None, algorithm: str = "RS256", kid: str | None = "a", **claims: Any) -> str:
    claims = {"iss": ISSUER, "aud": "shop", "sub": "ann", "exp": time.time() + 600, **claims}
    claims = {name: value for name, value in claims.items() if value is not None}
    signer = rsa_key("first") if key is None else key
    return jwt.encode(claims, signer, algorithm, kid and {"kid": kid})


class Logins:
    """An authenticator whose HTTP requests are answered from attributes."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, issuer: str = ISSUER, body: str = BASE
    ) -> None:
        self.metadata = {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}
        self.published: Any = [public()]
        self.fetches = 0
        self.urls: list[str] = []
        self.delay: Deferred[None] | None = None
        monkeypatch.setattr(OidcProvider, "_get", self._get)
        server, self.shared = FakeServer(), {}
        self.clock = server.clock
        self.authenticator = OidcPlugin().create(options_of(config(body, issuer)))
        self.authenticator.share_keys(self.shared)
        self.authenticator.use_server(server)
        (self.keys,) = self.shared.values()

    async def _get(self, reactor: Any, url: str) -> dict[str, Any]:
        self.urls.append(url)
        if url.endswith("/.well-known/openid-configuration"):
            return self.metadata
        self.fetches += 1
        if self.delay is not None:
            await self.delay
        return {"keys": self.published}

    def begin(self, text: str, **fields: Any) -> Deferred[Any]:
        attempt = ConnectionAttempt({"auth_token": text}, "127.0.0.1:5", **fields)
        return maybeDeferred(self.authenticator.authenticate, attempt)

    def __call__(self, text: str, **fields: Any) -> Any:
        return outcome_of(self.begin(text, **fields))

    def advance(self, seconds: float) -> None:
        self.clock.advance(seconds)
        self.keys.tick()
