"""The contracts between client connections and the modules that use them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.connection.info import ConnectionInfo
    from pubsub.errors import ClosedState
    from pubsub.interfaces import IAuthenticator, Identity, SubscriptionInfo
    from pubsub.values.accounts import UserOptions
    from pubsub.wire.connect import ConnectOptions

__all__ = ["AuthenticatedConnection", "LoggedConnection", "LoggedInConnection", "ClosedConnection"]


class LoggedConnection(Protocol):
    """A connection that log lines can name."""

    def debug(self, text: str) -> None:
        """Log a line about the connection if ``debug`` is on."""

    def label(self) -> str:
        """The prefix of its log lines."""


class AuthenticatedConnection(LoggedConnection, Protocol):
    """The parts of a client or leaf node that :mod:`pubsub.client.authentication` uses."""

    #: the pending authentication; cancelled when the connection ends
    authenticating: Deferred[Any] | None
    closed_state: ClosedState | None
    transport: Any

    #: the reason to pass to :meth:`pause_input`
    AUTHENTICATING: int

    def authenticator(self) -> IAuthenticator:
        """The current authenticator; a reload may replace it."""

    def call_authenticator(self) -> Any:
        """Call the authenticator, see :meth:`pubsub.interfaces.IAuthenticator.authenticate`."""

    def pause_input(self, reason: int) -> None:
        """Stop processing input for this reason."""

    def resume_input(self, reason: int) -> None:
        """Remove this reason for not processing input."""

    def close_after_error(self) -> None:
        """Close the connection after an error in this server."""


class LoggedInConnection(AuthenticatedConnection, Protocol):
    """A client or leaf node that a reload may authenticate again."""

    connect: ConnectOptions
    identity: Identity
    #: the entry of its user at its last authentication, if that is in a list
    listed: UserOptions | None

    def certificate(self) -> bytes:
        """The peer's certificate in DER format, ``b""`` without one."""

    def close(self, state: ClosedState) -> None:
        """Close the connection without an error for the peer."""


class ClosedConnection(Protocol):
    """A connection that was closed. :class:`pubsub.client.describe.ConnectionFacts` is one."""

    @property
    def cid(self) -> int:
        """The id of the connection."""

    @property
    def reason(self) -> ClosedState | None:
        """The reason why the connection was closed."""

    @property
    def subscriptions(self) -> tuple[SubscriptionInfo, ...]:
        """The subscriptions at the time of closing."""

    def describe(self) -> ConnectionInfo:
        """Return all data that /connz can show."""

    def without_subscriptions(self) -> ClosedConnection:
        """Return a copy without the subscriptions."""
