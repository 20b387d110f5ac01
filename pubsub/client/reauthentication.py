"""Authenticates clients and leaf nodes again while they are connected, a few at a time.

A connection keeps its identity, and is served, until there is a result. A timeout, overload or an
unavailable service is no result: the check is retried, and ``/healthz`` warns meanwhile.

New checks and retries have separate queues and limits, so that a service that is down delays the
effect of a later change by at most one timeout. After a failure, the retries pause.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.accounts.users import user_key
from pubsub.client.authentication import identity_in, reason_of
from pubsub.errors import ClosedState

if TYPE_CHECKING:
    from pubsub.client.authentication import Decided
    from pubsub.client.interfaces import LoggedInConnection
    from pubsub.connection.deadlines import Deadline, Deadlines
    from pubsub.interfaces import Identity
    from pubsub.values.accounts import UserOptions

__all__ = ["IN_FLIGHT", "RETRY_PAUSE", "Reauthentication"]

#: Checks of one queue that wait for an answer. A service that answers one request after another in
#: 100 ms then still has time for new logins.
IN_FLIGHT = 4
#: Seconds without retries after a failure. They resume at full speed with the first success.
RETRY_PAUSE = 1.0
#: Checks that begin in one turn: those of 16 signatures take 3 ms.
_AT_ONCE = 16


@dataclass(eq=False)
class _Check:
    connection: LoggedInConnection
    decided: Decided
    failures: int = 0


class _Queue:
    def __init__(self) -> None:
        self.waiting: OrderedDict[LoggedInConnection, _Check] = OrderedDict()
        self.in_flight: dict[_Check, Deferred[Any]] = {}

    def is_ready(self) -> bool:
        return bool(self.waiting) and len(self.in_flight) < IN_FLIGHT


class Reauthentication:
    """The checks of one server.

    :param find_user: returns the present entry of a listed user.
    :param flush: sends the output that results have caused.
    """

    _log = Logger()

    def __init__(
        self,
        deadlines: Deadlines,
        find_user: Callable[[str], UserOptions | None],
        flush: Callable[[], object],
    ) -> None:
        self._deadlines, self._find_user, self._flush = deadlines, find_user, flush
        #: The latest check of each connection, waiting or in flight. Earlier answers do not count.
        self._checks: dict[LoggedInConnection, _Check] = {}
        self._new, self._retries = _Queue(), _Queue()
        self._pause: Deadline | None = None
        #: whether :meth:`_proceed` is running or planned
        self._is_proceeding = False
        self._has_warned = False

    def add(self, connection: LoggedInConnection, decided: Decided, is_urgent: bool) -> None:
        """Authenticate a connection again, and call ``decided`` with the result, now or later.

        :param is_urgent: its own user has changed, so it goes first.
        """
        self._retries.waiting.pop(connection, None)
        self._enqueue(_Check(connection, decided), self._new, is_urgent)
        self._wake()

    def overdue(self) -> int:
        """The number of open connections whose check has failed and is retried."""
        checks = self._checks.values()
        return sum(1 for each in checks if each.failures and each.connection.closed_state is None)

    def stop(self) -> None:
        """Cancel all checks."""
        self._checks.clear()
        for queue in (self._new, self._retries):
            queue.waiting.clear()
        for outcome in (*self._new.in_flight.values(), *self._retries.in_flight.values()):
            outcome.cancel()

    def _enqueue(self, check: _Check, queue: _Queue, is_first: bool = False) -> None:
        self._checks[check.connection] = queue.waiting[check.connection] = check
        if is_first:
            queue.waiting.move_to_end(check.connection, last=False)

    def _wake(self) -> None:
        if not self._is_proceeding:
            self._proceed()

    def _proceed(self) -> None:
        self._is_proceeding = True
        for _ in range(_AT_ONCE):
            if self._new.is_ready():
                self._begin(self._new)
            elif self._pause is None and self._retries.is_ready():
                self._begin(self._retries)
            else:
                self._is_proceeding = False
                break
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
            elif (fault := reason_of(answer, connection)).is_temporary:
                self._failed(check, answer)
            else:
                check.decided(None, fault)
        except Exception:  # noqa: BLE001 - the checks of other connections go on
            self._log.failure("{peer} - Authentication failed", peer=connection.label())
            connection.close_after_error()

    def _failed(self, check: _Check, failure: Failure) -> None:
        check.failures += 1
        if not self._has_new_password(check.connection):
            self._retry(check)
            self._warn(failure)
        elif check.failures == 1:
            # A hash that took too long is known by now.
            self._enqueue(check, self._new, is_first=True)
        else:
            # An outage must not keep an old password in force. Without an error, the client
            # reconnects, which succeeds if only the hash of its password was renewed.
            check.connection.close(ClosedState.CLIENT_CLOSED)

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
