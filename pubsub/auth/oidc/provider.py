"""Fetches the key set of a provider, by OpenID Connect Discovery."""

from __future__ import annotations

import json
from typing import Any

from twisted.web.client import URI
from twisted.web.http_headers import Headers

from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.config.blocks.oidc.check import is_secure_url
from pubsub.config.options import TlsOptions
from pubsub.errors import CredentialsError
from pubsub.transport.http_agent import HttpsPolicy, create_agent
from pubsub.transport.http_body import read_body

__all__ = ["OidcProvider"]

#: Bytes of a document. A key with its certificate has about 2 kB.
_LONGEST = 256 * 1024
#: Firewalls in front of providers reject requests without a user agent.
_HEADERS = {"Accept": ["application/json"], "User-Agent": ["pubsub"]}


class OidcProvider:
    """The HTTP client for one issuer. It follows no redirect, and no URL that a token names.

    :raises pubsub.errors.InvalidOption: ``ca_file`` cannot be loaded.
    """

    def __init__(self, options: OidcOptions) -> None:
        self._issuer = options.issuer
        self._policy = HttpsPolicy(TlsOptions(ca_file=options.ca_file))
        self._uses_tls = self._issuer.startswith("https://")
        if self._uses_tls:
            uri = URI.fromBytes(self._issuer.encode())
            self._policy.creatorForNetloc(uri.host, uri.port)

    async def fetch_keys(self, reactor: Any) -> list[Any]:
        """Return the entries of the key set.

        :raises Exception: an error of the network, or ``CredentialsError`` for a wrong response.
        """
        url = f"{self._issuer.rstrip('/')}/.well-known/openid-configuration"
        metadata = await self._get(reactor, url)
        if (named := metadata.get("issuer")) != self._issuer:
            raise CredentialsError(f"the provider calls itself {named!r:.200}")
        url = str(metadata.get("jwks_uri"))
        if not is_secure_url(url) or (self._uses_tls and not url.startswith("https://")):
            raise CredentialsError("its jwks_uri is not an https:// URL")
        keys = (await self._get(reactor, url)).get("keys")
        if not isinstance(keys, list):
            raise CredentialsError(f"{url:.200} is not a key set")
        return keys

    async def _get(self, reactor: Any, url: str) -> dict[str, Any]:
        agent = create_agent(reactor, policy=self._policy)
        response = await agent.request(b"GET", url.encode(), Headers(_HEADERS))
        try:
            document = json.loads(await read_body(response, _LONGEST))
        except (ValueError, RecursionError) as error:
            raise CredentialsError(f"{url:.200}: {error}") from None
        if not isinstance(document, dict):
            raise CredentialsError(f"{url:.200} is not a JSON object")
        return document
