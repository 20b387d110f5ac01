"""Rate limits: messages, bytes and connections per second, by user and by account.

Theory of operation. Each user of an account, and each account, has up to three token buckets
(:class:`pubsub.hooks.buckets.Bucket`), created when they are first needed and removed when they are
full again. A message is accepted if all its buckets have tokens: those for messages and for bytes,
of its user and of its account. Only then are tokens taken from them. Clients without a user name
share the buckets of the user ``""`` of their account.

:class:`pubsub.hooks.limit_options.Over` is the action for a message that is refused. The error for
the client begins with ``Permissions Violation``, because client libraries close the connection
after other errors. Connections above their limit are refused in any case.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.errors import ClosedState, ConnectionThrottled, MessageRefused, temporary
from pubsub.hooks.buckets import Bucket
from pubsub.hooks.limit_options import LimitOptions, Over, Rates, read_limits
from pubsub.hooks.refusals import answer_publish, explain
from pubsub.interfaces import (
    IClient,
    IConnectionHook,
    IMessageHook,
    IMessageHookPlugin,
    IServerAccess,
)

if TYPE_CHECKING:
    from pubsub.errors import ClientFault
    from pubsub.interfaces import Identity, ILink

__all__ = ["MAX_METERS", "MAX_WAIT", "RateLimitPlugin", "RateLimiter"]

#: Number of meters above which idle ones are removed; a meter takes about 500 bytes.
MAX_METERS = 10_000

#: Maximum seconds of one pause. A paused publisher's PONG is not processed, so a longer pause could
#: make it stale.
MAX_WAIT = 60.0

#: Seconds between two errors to a client, and between two lines about a user in the log.
_QUIET = 1.0
_QUIET_LOG = 10.0

#: Maximum number of clients whose last error is stored, to limit errors to one per second.
_MAX_LAST_ERRORS = 10_000


class _Meter:
    """The buckets of one user, or of one account."""

    __slots__ = ("buckets", "connections", "log_after", "refused")

    def __init__(self, rates: Rates, burst: float, now: float) -> None:
        #: the buckets for messages and for bytes, if they have a limit
        self.buckets = (_bucket(rates.messages, burst, now), _bucket(rates.bytes, burst, now))
        self.connections = _bucket(rates.connections, burst, now)
        self.refused = 0
        self.log_after = now

    def is_idle(self, now: float) -> bool:
        """Whether all buckets are full, so that a new meter would be the same."""
        buckets = (*self.buckets, self.connections)
        return all(bucket is None or bucket.is_full(now) for bucket in buckets)


def _bucket(rate: float, burst: float, now: float) -> Bucket | None:
    return Bucket(rate, burst, now) if rate else None


@implementer(IMessageHook, IConnectionHook)
class RateLimiter:
    """Counts messages, bytes and connections, and applies the limits.

    :ivar refused_messages: number of refused messages since the start; with ``wait``, of messages
        that caused a pause.
    :ivar refused_connections: number of refused connections since the start.
    """

    _log = Logger()

    def __init__(self, options: LimitOptions, server: IServerAccess) -> None:
        self._options = options
        self._server = server
        self._seconds = server.clock.seconds
        #: meters by account and user; the user is ``None`` for the account itself
        self._meters: dict[tuple[str, str | None], _Meter] = {}
        self._most_meters = MAX_METERS
        #: when each client last received an error, by its id
        self._last_errors: dict[int, float] = {}
        self.refused_messages = 0
        self.refused_connections = 0

    # messages

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        """Whether the message is within the limits of its user and its account."""
        client = self._server.client_of(link)
        user = client.identity.user if client is not None else ""
        now = self._seconds()
        meters = self._meters_of(link.account, user, now)
        empty = False
        for meter in meters:
            for bucket in meter.buckets:
                empty |= bucket is not None and not bucket.has_one(now)
        if not empty or self._options.over is Over.WAIT:
            for meter in meters:
                for bucket, amount in zip(
                    meter.buckets, (1, len(headers) + len(payload)), strict=True
                ):
                    if bucket is not None:
                        bucket.take(amount)
        if self._options.over is Over.WAIT:
            self._hold(client, link, user, meters, now)
            return True
        if empty:
            self._count(link, user, meters, now, "had messages dropped")
            self._refuse(client, link, subject, reply, now)
        return not empty

    def _hold(
        self, client: IClient | None, link: ILink, user: str, meters: tuple[_Meter, ...], now: float
    ) -> None:
        """Pause the publisher until all buckets have tokens again."""
        waits = [bucket.wait() for meter in meters for bucket in meter.buckets if bucket]
        seconds = max(waits, default=0.0)
        if seconds > 0:
            self._count(link, user, meters, now, "was made to wait")
            if client is not None:
                client.hold(min(seconds, MAX_WAIT))

    def _refuse(
        self, client: IClient | None, link: ILink, subject: bytes, reply: bytes, now: float
    ) -> None:
        over = self._options.over
        refusal = temporary(MessageRefused(subject, "rate limit exceeded"))
        explain(client, refusal)
        if client is None or over is Over.DROP:
            return
        if over is Over.DISCONNECT:
            client.fault(refusal)
            client.close(ClosedState.KICKED)
        elif answer_publish(self._server, link, subject, reply, refusal):
            return
        elif now - self._last_errors.get(link.cid, -_QUIET) >= _QUIET:
            if len(self._last_errors) >= _MAX_LAST_ERRORS:
                self._last_errors.clear()
            self._last_errors[link.cid] = now
            client.fault(refusal)

    def _count(
        self, link: ILink, user: str, meters: tuple[_Meter, ...], now: float, what: str
    ) -> None:
        """Count a refused message, and log it at intervals."""
        self.refused_messages += 1
        meter = meters[0]
        meter.refused += 1
        if now < meter.log_after:
            return
        self._log.warn(
            "Rate limit: user {user!r} of account {account!r} {what} ({count} messages)",
            user=user,
            account=link.account,
            what=what,
            count=meter.refused,
        )
        meter.refused = 0
        meter.log_after = now + _QUIET_LOG

    # connections

    def connecting(self, link: ILink, identity: Identity) -> ClientFault | None:
        """Return an error if the user or account has too many new connections, otherwise
        ``None``."""
        now = self._seconds()
        meters = self._meters_of(identity.account, identity.user, now)
        buckets = [meter.connections for meter in meters if meter.connections is not None]
        if all(bucket.has_one(now) for bucket in buckets):
            for bucket in buckets:
                bucket.take(1)
            return None
        self.refused_connections += 1
        return ConnectionThrottled(
            f"rate limit: too many connections of user {identity.user!r}"
            f" or account {identity.account!r}"
        )

    # meters

    def _meters_of(self, account: str, user: str, now: float) -> tuple[_Meter, ...]:
        """Return the meters of the user and of the account, if these have limits."""
        options = self._options
        found = []
        for key, rates in (
            ((account, user), options.of_user(user)),
            ((account, None), options.of_account(account)),
        ):
            meter = self._meters.get(key)
            if meter is None and any(rates):
                if len(self._meters) >= self._most_meters:
                    self._forget_idle(now)
                meter = self._meters[key] = _Meter(rates, options.burst, now)
            if meter is not None:
                found.append(meter)
        return tuple(found)

    def _forget_idle(self, now: float) -> None:
        self._meters = {key: meter for key, meter in self._meters.items() if not meter.is_idle(now)}
        # doubled, so that the average cost of the search per new meter is constant
        self._most_meters = max(MAX_METERS, 2 * len(self._meters))


@implementer(IMessageHookPlugin)
class RateLimitPlugin:
    """Creates the limiter from ``hooks: [{ plugin: rate_limit, options: { … } }]``."""

    name = "rate_limit"

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> IMessageHook:
        """Create the limiter for these options.

        :raises pubsub.errors.InvalidOption: the options are invalid.
        """
        return RateLimiter(read_limits(options), server)
