"""The authenticators of a server: created from the configuration, and replaced by a reload."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.config.blocks.operator.reload import check_times
from pubsub.parts.part import ServerPart

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.auth.chain import AuthenticatorChain
    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options
    from pubsub.part_interfaces import Reload
    from pubsub.parts.security import Security

__all__ = ["Authentication"]


class Authentication(ServerPart):
    """Authenticates the clients of a server.

    Create it after the links to other servers, since these must receive the subscriptions of
    account resolvers.

    :param context: the clients, which use the authenticators.
    :raises pubsub.errors.PubSubError: an authenticator cannot be created.
    """

    name = "authentication"

    def __init__(self, options: Options, security: Security, context: ClientContext) -> None:
        check_times(options.operator)
        self._security = security
        self._context = context
        self._chain = self.prepare(options)
        context.authenticator = self._chain

    @property
    def objects(self) -> Sequence[tuple[str, object]]:
        """The present authenticators of plugins, with their names."""
        return self._chain.objects

    def prepare(self, options: Options) -> AuthenticatorChain:
        """Create the configured authenticators.

        :raises pubsub.errors.PubSubError: one of them cannot be created.
        """
        return self._security.authenticators(options)

    def apply(self, reload: Reload, prepared: AuthenticatorChain) -> None:
        """Use the new authenticators. The old ones are stopped after all clients were checked."""
        reload.afterwards.append(self._chain.stop)
        self._chain = self._context.authenticator = prepared

    def discard(self, prepared: AuthenticatorChain) -> None:
        """Stop new authenticators that will not be used."""
        prepared.stop()

    def close(self) -> None:
        """Stop the authenticators, after all clients were closed."""
        self._chain.stop()
