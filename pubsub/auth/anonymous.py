"""Accepts every client into the global account if no credentials are configured."""

from __future__ import annotations

from zope.interface import implementer

from pubsub.config.options import Options
from pubsub.errors import NotConfigured
from pubsub.interfaces import (
    ANONYMOUS,
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    IUsers,
)

__all__ = ["AnonymousAuthenticator", "AnonymousPlugin"]


@implementer(IServerAuthenticator)
class AnonymousAuthenticator:
    """Accepts every client as anonymous, and ignores its credentials.

    After a program has added users to the server, it accepts no further client.

    :param required: clients have to send CONNECT, since only that gives them their permissions.
    """

    def __init__(self, required: bool = False) -> None:
        self.required = required
        self._users: IUsers | tuple[()] = ()

    def use_server(self, server: IServerAccess) -> None:
        """Watch the users of the server: anonymous access ends when the first one is added."""
        self._users = server.users

    def stop(self) -> None:
        """Do nothing: there is nothing to stop."""

    def authenticate(self, attempt: ConnectionAttempt) -> Identity | None:
        """Return the anonymous identity, as long as the server has no users."""
        return self.common_identity

    @property
    def common_identity(self) -> Identity | None:
        """The identity of all clients, while there are no users (see ``IAuthenticator``)."""
        return None if len(self._users) else ANONYMOUS


@implementer(IAuthenticatorPlugin)
class AnonymousPlugin:
    """Used only if no credentials are configured."""

    name = "anonymous"
    order = 100

    def create(self, options: Options) -> AnonymousAuthenticator:
        """The authenticator that accepts every client.

        :raises pubsub.errors.NotConfigured: the configuration requires credentials.
        """
        if options.has_credentials:
            raise NotConfigured("credentials are configured")
        return AnonymousAuthenticator(options.authorization.default_permissions is not None)
