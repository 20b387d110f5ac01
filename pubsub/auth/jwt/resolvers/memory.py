"""Account JWTs from the configuration (``resolver: MEMORY``, ``resolver_preload``)."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet.defer import Deferred, fail, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.auth.jwt.requests import UpdateRequests
from pubsub.errors import CredentialsError, OutdatedJwt
from pubsub.interfaces import IAccountBook, IAccountResolver, IServerAccess

__all__ = ["MemoryResolver"]


@implementer(IAccountResolver)
class MemoryResolver:
    """Provides the JWTs of the configuration.

    :param tokens: JWTs by the accounts' public keys.
    """

    _log = Logger()

    def __init__(self, tokens: Mapping[str, str]) -> None:
        self._tokens = dict(tokens)
        self._requests: UpdateRequests | None = None

    def start(self, server: IServerAccess, book: IAccountBook) -> None:
        """Receive updates, which are lost when the server stops, as in nats-server.

        After a reload, accounts in use are updated from the new configuration, and disabled if it
        does not contain them. An account that was updated since keeps its newer JWT.
        """
        self._requests = UpdateRequests(server, book)
        for name in book.names():
            try:
                book.apply(name, self._tokens[name])
            except OutdatedJwt:
                self._log.info(
                    "Reloaded: account {name} has a newer JWT than the configuration", name=name
                )
            except KeyError, CredentialsError:
                book.disable(name)

    def fetch(self, account: str) -> Deferred[str]:
        """Return the JWT at once."""
        token = self._tokens.get(account)
        if token is None:
            return fail(CredentialsError("account missing"))
        return succeed(token)

    def stop(self) -> None:
        """Stop receiving updates."""
        if self._requests is not None:
            self._requests.close()
