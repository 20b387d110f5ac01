"""Admission control: a port begins only as many new connections as the server can finish.

After an outage, a whole fleet connects at once. A server that begins all these connections spends
its time on first steps whose peers time out before the last. So accepted descriptors wait here,
where they cost almost nothing and no time limit of the server runs.

A connection takes a *place* only while it waits for the server, so a silent peer takes none:

* for the processor, as TLS handshakes do. A few of these fill the port.
* for an answer, of an authenticator or a session store. The port has as many such places as were
  freed within a *window*, so that is about how long an answer takes. The window is twice the time
  of an answer without a crowd: more would only let clients give up halfway. A login that
  later ones have left far behind is hung, not queued, and loses its place.

If the queue stands, the newest connection begins first: the peer of the oldest is about to give up.
"""

from __future__ import annotations

import os
import select
import socket
from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.logger import Logger

from pubsub.transport.layer import TransportLayer

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = [
    "SESSION_PLACES",
    "Accepted",
    "Admission",
    "AdmissionTotals",
    "close",
    "free_place",
    "is_overtaken",
    "take_place",
    "time_lost",
]

#: Connections that begin in one turn, so that existing ones are served in between.
AT_ONCE = 64
#: The same in a crowd: a connection takes its place only a turn after it has begun.
IN_CROWD = 16
#: The places for the processor, and the fewest for answers. One host that sends wrong passwords
#: takes at most half of the latter.
HANDSHAKES, ANSWERS = 16, 128
#: The places that a wait for a session store takes. All ports of a cluster share that store, and
#: it gains nothing from more requests at once, unlike an authenticator that is only far away.
SESSION_PLACES = 4
#: The least and the most seconds of the window.
_SHORTEST, _LONGEST = 0.1, 0.5
#: Seconds without a successful login, after which logins take no places: an authenticator that is
#: dead, not slow, must not keep out those who do not need it. A session store keeps its places:
#: clients need none while it is gone, and a crowd is what has made it so slow.
#: Clients wait two seconds for INFO.
DEAD = 1.0
#: Seconds of waiting after which the queue stands, and after which a connection is closed.
STANDING, LONGEST_WAIT = 1.0, 30.0
#: Seconds between two looks at a port that stays full, and between two log lines.
_PAUSE, _LOG_INTERVAL = 0.25, 10.0
#: The first bytes of TLS and of MQTT, and the most input that is examined.
_TLS_HANDSHAKE, _CONNECT, _PEEK = 0x16, 0x10, 8192


@dataclass
class AdmissionTotals:
    """Counts for all ports of a server that clients and leaf nodes use."""

    #: connections that have not begun yet
    waiting: int = 0
    #: connections that never began, since their peers had gone or they had waited too long
    shed: int = 0


class Accepted(NamedTuple):
    """A connection that has not begun."""

    #: a descriptor, if the transport takes these
    handle: socket.socket | int
    peer: Any
    #: counts the connections of the port
    number: int
    since: float


class Admission:
    """The connections of one port between ``accept`` and their last wait for the server.

    :param begin: creates the protocol of a connection; its flag tells whether a later one has
        begun before.
    :param place: returns the address of the port for the log.
    """

    _log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        begin: Callable[[Accepted, bool], None],
        place: Callable[[], str],
    ) -> None:
        self.totals = AdmissionTotals()
        self._clock, self._begin, self._address = clock, begin, place
        self._waiting: deque[Accepted] = deque()
        self._handshakes: dict[Any, float] = {}
        #: for each connection that waits for an answer: its places; since when, unless in a crowd
        self._answers: dict[Any, tuple[int, float | None]] = {}
        #: those that wait for an authenticator, the oldest first, and since when
        self._logins: OrderedDict[Any, float] = OrderedDict()
        self._taken = self._of_sessions = 0
        self._window = _LONGEST
        #: when places for answers were freed, within the window; when a login last succeeded
        self._freed: deque[float] = deque()
        self._progress = self._logged = self._crowded_at = -inf
        #: when a login last failed after it had hung
        self._failed_at = -inf
        self._latest = -1
        self._shed = 0
        self._call: IDelayedCall | None = None

    def add(self, accepted: Accepted) -> None:
        """Let a connection wait for :meth:`admit`."""
        self._waiting.append(accepted)
        self.totals.waiting += 1

    def admit(self) -> None:
        """Begin connections while there are places, and go on in later turns."""
        waiting, now = self._waiting, self._clock.seconds()
        for _ in range(IN_CROWD if now - self._crowded_at < STANDING else AT_ONCE):
            if not waiting:
                return
            waited = now - waiting[0].since
            if waited > STANDING and now - self._logged >= _LOG_INTERVAL:
                self._report(now)
            if waited > LONGEST_WAIT:
                self._drop(waiting.popleft())
                continue
            if self._is_full(now):
                self._crowded_at = now
                self._plan(_PAUSE)
                return
            accepted = waiting.pop() if waited > STANDING else waiting.popleft()
            if now - accepted.since > STANDING and _is_abandoned(accepted.handle):
                self._drop(accepted)
                continue
            self.totals.waiting -= 1
            self._latest = max(self._latest, accepted.number)
            self._begin(accepted, accepted.number < self._latest)
        if waiting:
            self._plan(0.0)

    def _plan(self, delay: float) -> None:
        if self._call is None or not self._call.active():
            self._call = self._clock.callLater(delay, self.admit)
        elif self._call.getTime() > self._clock.seconds() + delay:
            self._call.reset(delay)

    def _is_full(self, now: float) -> bool:
        if len(self._handshakes) >= HANDSHAKES:
            return True
        taken = self._of_sessions if now - self._progress > DEAD else self._taken
        return taken >= ANSWERS and taken >= self._count_freed(now)

    def _count_freed(self, now: float) -> int:
        freed = self._freed
        while freed and freed[0] < now - self._window:
            freed.popleft()
        return len(freed)

    def _drop(self, accepted: Accepted) -> None:
        close(accepted.handle)
        self.totals.waiting -= 1
        self.totals.shed += 1
        self._shed += 1

    def _report(self, now: float) -> None:
        self._logged = now
        self._log.warn(
            "More new connections at {place} than the server can finish: {waiting} wait,"
            " {shed} were closed since its start",
            place=self._address(),
            waiting=len(self._waiting),
            shed=self._shed,
        )

    def close(self) -> None:
        """Close the connections that wait, as the kernel does with those that wait there."""
        if self._call is not None and self._call.active():
            self._call.cancel()
        self.totals.waiting -= len(self._waiting)
        while self._waiting:
            close(self._waiting.pop().handle)

    def take(self, connection: Any, is_handshake: bool, places: int = 1) -> None:
        """See :func:`take_place`."""
        now = self._clock.seconds()
        if is_handshake:
            self._handshakes[connection] = self._crowded_at = now
            return
        # logins that time out together and are retried are no new beginning
        if not self._logins and now - self._failed_at > DEAD:
            self._progress = now
        if connection not in self._answers:
            if places == 1:
                self._logins[connection] = now
            self._taken += places
            self._of_sessions += places * (places > 1)
            self._answers[connection] = places, now if self._taken <= ANSWERS else None

    def free(self, connection: Any, is_let_in: bool) -> None:
        """See :func:`free_place`."""
        now = self._clock.seconds()
        if connection in self._handshakes:
            connection.time_lost += now - self._handshakes.pop(connection)
        elif connection in self._answers:
            places, since = self._answers.pop(connection)
            self._taken -= places
            self._of_sessions -= places * (places > 1)
            if since is not None:
                wanted = min(max(2 * (now - since), _SHORTEST), _LONGEST)
                self._window += (wanted - self._window) / 8
            # a store that is too late must not get more requests for that
            if is_let_in or places == 1:
                self._freed += [now] * places
            self._count_freed(now)
            if places == 1:
                self._end_login(self._logins.pop(connection), now, is_let_in)
        if self._waiting:
            self._plan(0.0)

    def _end_login(self, began: float, now: float, is_let_in: bool) -> None:
        """A success shows how long a login takes; those that are twice as old lose their places."""
        if not is_let_in:
            if now - began > DEAD:
                self._failed_at = now
            return
        self._progress, logins = now, self._logins
        hung = began - min(max(now - began, _SHORTEST), DEAD)
        while logins and next(iter(logins.values())) < hung:
            del self._answers[logins.popitem(last=False)[0]]
            self._taken -= 1

    def pop_time_lost(self, connection: Any) -> float:
        """See :func:`time_lost`."""
        lost: float = connection.time_lost
        connection.time_lost = 0.0
        if connection in self._handshakes:
            now = self._clock.seconds()
            lost += now - self._handshakes[connection]
            self._handshakes[connection] = now
        return lost


def _accepted(transport: Any) -> Any:
    """The connection of a port that is below a transport, or ``None``."""
    while isinstance(transport, TransportLayer):
        transport = transport.below
    return getattr(transport, "accepted", None)


def take_place(transport: Any, *, is_handshake: bool = False, places: int = 1) -> None:
    """Note that a connection waits for the server, until :func:`free_place`.

    These functions do nothing for a transport that no port of ours has accepted.
    """
    if (connection := _accepted(transport)) is not None:
        connection.server.admission.take(connection, is_handshake, places)


def free_place(transport: Any, *, is_let_in: bool = False) -> None:
    """End the wait of a connection, if it has a place."""
    if (connection := _accepted(transport)) is not None:
        connection.server.admission.free(connection, is_let_in)


def time_lost(transport: Any) -> float:
    """Return the seconds for which a handshake has waited for the processor since the last call.
    They must not count against its peer."""
    connection = _accepted(transport)
    return 0.0 if connection is None else connection.server.admission.pop_time_lost(connection)


def is_overtaken(transport: Any, by: Any) -> bool:
    """Whether a connection has begun after another of its port, although it was accepted first."""
    late, other = _accepted(transport), _accepted(by)
    if late is None or other is None or not late.is_overtaken:
        return False
    return bool(late.server is other.server and late.sessionno < other.sessionno)


def _is_abandoned(handle: socket.socket | int) -> bool:
    """Whether the peer has closed, and has sent nothing that counts without an answer."""
    descriptor = handle if isinstance(handle, int) else handle.fileno()
    if hasattr(select, "POLLRDHUP"):
        poller = select.poll()
        poller.register(descriptor, select.POLLRDHUP)
        if not poller.poll(0):
            return False
    probe = socket.socket(fileno=handle) if isinstance(handle, int) else handle
    try:
        probe.setblocking(False)
        data = probe.recv(_PEEK, socket.MSG_PEEK)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    finally:
        if probe is not handle:
            probe.detach()
    # only Linux tells of an end behind unread data
    return not data or (hasattr(select, "POLLRDHUP") and _is_only_greeting(data))


def _is_only_greeting(data: bytes) -> bool:
    """Whether the input is the first step of TLS, or no more than the CONNECT of MQTT."""
    if data[0] == _CONNECT and 3 <= len(data) < _PEEK:
        end = 2 + data[1] if data[1] < 128 else 3 + data[1] - 128 + 128 * data[2]
        return len(data) <= end
    return data[0] == _TLS_HANDSHAKE


def close(handle: socket.socket | int) -> None:
    """Close a connection that has no transport."""
    if isinstance(handle, int):
        os.close(handle)
    else:
        handle.close()
