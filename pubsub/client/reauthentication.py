"""Authenticates clients and leaf nodes again while they are connected, a few at a time.

A connection keeps its identity, and is served, until there is a result. A timeout, overload or an
unavailable service is no result: the check is retried, and ``/healthz`` warns meanwhile.

A service that hangs must not delay other changes. So changed users that no callout has admitted,
other new checks, and retries each have a queue and a limit of their own. Nor must it keep an old
password in force: such a connection is closed if there is no result in time.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.accounts.users import user_key
from pubsub.client.authentication import identity_in, reason_of
from pubsub.errors import AuthenticationFailed, ClosedState

if TYPE_CHECKING:
    from pubsub.client.authentication import Decided
    from pubsub.client.interfaces import LoggedInConnection
    from pubsub.connection.deadlines import Deadline, Deadlines
    from pubsub.interfaces import Identity
    from pubsub.values.accounts import UserOptions

__all__ = ["GRACE", "IN_FLIGHT", "RETRY_PAUSE", "Reauthentication"]

#: Checks of one queue that wait for an answer. A service that answers one request after another in
#: 100 ms then still has time for new logins.
IN_FLIGHT = 4
#: Seconds without retries after a failure. They resume at full speed with the first success.
RETRY_PAUSE = 1.0
#: Seconds for the check of a changed password or token: the default of ``authorization.timeout``.
GRACE = 2.0
#: Checks that begin in one turn: those of 16 signatures take 3 ms.
_AT_ONCE = 16


@dataclass(eq=False)
class _Check:
    connection: LoggedInConnection
    decided: Decided
    has_failed: bool = False


class _Queue:
    def __init__(self) -> None:
        self.waiting: OrderedDict[LoggedInConnection, _Check] = OrderedDict()
        self.in_flight: dict[_Check, Deferred[Any]] = {}

    def is_ready(self) -> bool:
        return bool(self.waiting) and len(self.in_flight) < IN_FLIGHT


def _is_expected(failure: Failure) -> bool:
    """The chain converts the exceptions of plugins, so any other is a defect of a check."""
    return isinstance(failure.value, AuthenticationFailed | CancelledError)


class Reauthentication:
    """The checks of one server.

    :param find_user: returns the present entry of a listed user.
    :param has_services: returns whether a plugin or a callout takes part in logins.
    :param flush: sends the output that results have caused.
    """

    _log = Logger()

    def __init__(
        self,
        deadlines: Deadlines,
        find_user: Callable[[str], UserOptions | None],
        has_services: Callable[[], bool],
        flush: Callable[[], object],
    ) -> None:
        self._deadlines, self._find_user, self._flush = deadlines, find_user, flush
        self._has_services = has_services
        #: The latest check of each connection, waiting or in flight. Earlier answers do not count.
        self._checks: dict[LoggedInConnection, _Check] = {}
        self._queues = self._local, self._new, self._retries = _Queue(), _Queue(), _Queue()
        self._pause: Deadline | None = None
        #: whether :meth:`_proceed` is running or planned
        self._is_proceeding = False
        self._has_warned = False

    def add(
        self,
        connection: LoggedInConnection,
        decided: Decided,
        is_urgent: bool,
        has_new_secret: bool = False,
    ) -> None:
        """Authenticate a connection again, and call ``decided`` with the result, now or later.

        :param is_urgent: its own user has changed, so it goes first.
        :param has_new_secret: its token or password has changed. That of a listed user is noticed
            without this.
        """
        for queue in self._queues:
            queue.waiting.pop(connection, None)
        if self._has_services() and (has_new_secret or self._has_new_password(connection)):
            self._deadlines.add(GRACE, self._close_if_unchecked, connection)
        queue = self._local if is_urgent and not connection.identity.issuer_key else self._new
        self._enqueue(_Check(connection, decided), queue)
        queue.waiting.move_to_end(connection, last=not is_urgent)
        self._wake()

    def overdue(self) -> int:
        """The number of open connections whose check has failed and is retried."""
        checks = self._checks.values()
        return sum(1 for each in checks if each.has_failed and not each.connection.closed_state)

    def stop(self) -> None:
        """Cancel all checks."""
        self._checks.clear()
        for queue in self._queues:
            queue.waiting.clear()
        for outcome in [each for queue in self._queues for each in queue.in_flight.values()]:
            outcome.cancel()

    def _enqueue(self, check: _Check, queue: _Queue) -> None:
        self._checks[check.connection] = queue.waiting[check.connection] = check

    def _wake(self) -> None:
        if not self._is_proceeding:
            self._proceed()

    def _proceed(self) -> None:
        self._is_proceeding = True
        for _ in range(_AT_ONCE):
            ready = [each for each in self._queues[: 2 if self._pause else 3] if each.is_ready()]
            if not ready:
                self._is_proceeding = False
                break
            self._begin(ready[0])
        else:
            self._deadlines.add(0.0, Reauthentication._proceed, self)
        self._flush()
        if self._has_warned and not self._checks:
            self._has_warned = False
            self._log.info("No connection is waiting to be authenticated again")

    def _begin(self, queue: _Queue) -> None:
        connection, check = queue.waiting.popitem(last=False)
        if connection.closed_state is not None:
            del self._checks[connection]
        elif connection.authenticating is not None:
            # Its own exchange, such as AUTH of MQTT, need not end with a result.
            self._retry(check)
        else:
            outcome = queue.in_flight[check] = maybeDeferred(connection.call_authenticator)
            outcome.addBoth(self._answered, check, queue, connection.identity)

    def _answered(self, answer: Any, check: _Check, queue: _Queue, before: Identity) -> None:
        del queue.in_flight[check]
        connection = check.connection
        if self._checks.get(connection) is check:
            del self._checks[connection]
            # Another identity is from a later login, which has passed the current rules.
            if connection.closed_state is None and connection.identity is before:
                self._decide(check, answer)
        self._wake()

    def _decide(self, check: _Check, answer: Any) -> None:
        connection = check.connection
        try:
            if not isinstance(answer, Failure):
                check.decided(identity_in(answer, connection), None)
            elif (fault := reason_of(answer, connection)).is_temporary and _is_expected(answer):
                check.has_failed = True
                self._retry(check)
                self._warn(answer)
            else:
                check.decided(None, fault)
        except Exception:  # noqa: BLE001 - the checks of other connections go on
            self._log.failure("{peer} - Authentication failed", peer=connection.label())
            connection.close_after_error()

    def _close_if_unchecked(self, connection: LoggedInConnection) -> None:
        """Without an error, the client reconnects, which succeeds if only its hash was renewed."""
        if connection in self._checks and connection.closed_state is None:
            connection.close(ClosedState.CLIENT_CLOSED)
            self._flush()

    def _has_new_password(self, connection: LoggedInConnection) -> bool:
        if (before := connection.listed) is None:
            return False
        now = self._find_user(user_key(before))
        return now is None or now.password != before.password

    def _retry(self, check: _Check) -> None:
        self._enqueue(check, self._retries)
        if self._pause is None:
            self._pause = self._deadlines.add(RETRY_PAUSE, Reauthentication._resume, self)

    def _resume(self) -> None:
        self._pause = None
        self._wake()

    def _warn(self, failure: Failure) -> None:
        if not self._has_warned:
            self._has_warned = True
            self._log.warn(
                "Connections cannot be authenticated again: {reason}."
                " They keep their old permissions until a retry succeeds",
                reason=failure.getErrorMessage() or "cancelled",
            )
