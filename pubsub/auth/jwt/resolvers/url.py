"""Account JWTs from a web server (``resolver: URL(https://…/accounts/)``).

(nats-server: ``URLAccResolver``.) The time and the size of an answer are limited: a server that
hangs or sends endlessly affects only the waiting client.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit, urlunsplit

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth.jwt.requests import UpdateRequests
from pubsub.credentials.jwt import MAX_TOKEN_SIZE
from pubsub.errors import CredentialsError, InvalidOption
from pubsub.interfaces import IAccountBook, IAccountResolver, IServerAccess
from pubsub.transport.http_body import read_body

if TYPE_CHECKING:
    from twisted.web.client import HTTPConnectionPool
    from twisted.web.iweb import IAgent

    from pubsub.config.options import TlsOptions

__all__ = ["UrlResolver"]

#: maximum number of consecutive redirects
_REDIRECTS = 10
#: Seconds between two log lines about failed requests, since each login can cause one.
_LOG_INTERVAL = 1.0


@implementer(IAccountResolver)
class UrlResolver:
    """Fetches ``<url><public key>``.

    :param url: with or without a final slash; user and password are sent, and never logged.
    :param timeout: seconds for the whole answer.
    :param tls: the options for ``https``.
    :param agent: replaces the HTTP client.
    :raises pubsub.errors.InvalidOption: the URL is invalid.
    """

    _log = Logger()

    def __init__(
        self,
        url: str,
        timeout: float = 1.9,
        tls: TlsOptions | None = None,
        agent: IAgent | None = None,
    ) -> None:
        self._headers: dict[str, list[str]] = {}
        self._url = self._without_user(url if url.endswith("/") else f"{url}/")
        self._timeout = timeout
        self._tls = tls
        self._agent = agent
        self._last_logged = -_LOG_INTERVAL
        self._clock: Any = None
        self._pool: HTTPConnectionPool | None = None
        self._requests: UpdateRequests | None = None

    def _without_user(self, url: str) -> str:
        try:
            parts = urlsplit(url)
            right = parts.scheme in ("http", "https") and bool(parts.hostname)
            port = f":{parts.port}" if parts.port else ""
        except ValueError:
            right = False
        if not right:
            raise InvalidOption("resolver: the URL must be a valid http or https URL")
        if parts.username is not None:
            pair = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
            encoded = base64.b64encode(pair.encode("utf-8")).decode("ascii")
            self._headers["Authorization"] = [f"Basic {encoded}"]
        host = f"[{parts.hostname}]" if ":" in (parts.hostname or "") else parts.hostname
        return urlunsplit((parts.scheme, f"{host}{port}", parts.path, parts.query, ""))

    def start(self, server: IServerAccess, book: IAccountBook) -> None:
        """Receive updates of accounts in use."""
        self._clock = server.clock
        if self._tls is not None and self._tls.insecure:
            self._log.warn("resolver_tls is insecure: the web server's certificate is not verified")
        if self._agent is None:
            self._pool, self._agent = _agent(server.clock, self._timeout, self._tls)
        self._requests = UpdateRequests(server, book)

    def fetch(self, account: str) -> Deferred[str]:
        """Request the JWT from the web server."""
        from twisted.web.http_headers import Headers

        assert self._agent is not None, "not started"
        url = f"{self._url}{account}"
        response = self._agent.request(
            b"GET", url.encode("utf-8"), Headers(self._headers) if self._headers else None
        )
        body = response.addCallback(read_body, MAX_TOKEN_SIZE, CredentialsError)
        token: Deferred[str] = body.addCallback(_decode)
        token.addTimeout(self._timeout, self._clock)
        return token.addErrback(self._explain, url)

    def _explain(self, failure: Failure, url: str) -> Failure:
        """Convert all errors to one type, and log those that the operator has to mend."""
        from pubsub.transport.http_agent import failure_cause

        if failure.check(CancelledError) is not None:
            return failure
        cause, now = failure_cause(failure), self._clock.seconds()
        error = CredentialsError(f"could not fetch <{url}>: {cause}")
        # any client can name an account that does not exist
        error.is_temporary = cause != "status 404"
        if error.is_temporary and now - self._last_logged >= _LOG_INTERVAL:
            self._last_logged = now
            self._log.warn("Account resolver: {error}", error=str(error))
        return Failure(error)

    def stop(self) -> None:
        """Stop receiving updates, and close idle connections."""
        if self._requests is not None:
            self._requests.close()
        if self._pool is not None:
            self._pool.closeCachedConnections()


def _agent(
    reactor: Any, timeout: float, tls: TlsOptions | None
) -> tuple[HTTPConnectionPool, IAgent]:
    from twisted.web.client import HTTPConnectionPool, RedirectAgent

    from pubsub.transport.http_agent import HttpsPolicy, create_agent

    pool = HTTPConnectionPool(reactor)
    pool.maxPersistentPerHost = 2
    policy = None if tls is None else HttpsPolicy(tls)
    agent = create_agent(reactor, connect_timeout=timeout, policy=policy, pool=pool)
    return pool, RedirectAgent(agent, _REDIRECTS)


def _decode(body: bytes) -> str:
    return body.decode("utf-8", "replace").strip()
