"""A server's end of the channel to the session store; :mod:`pubsub.mqtt.channel` has the theory."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import ensureDeferred
from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.responses import ApiCallFailed
from pubsub.mqtt import names
from pubsub.mqtt.channel import (
    BOUNDS_USERS,
    FROM_STORE,
    IS_DIRECT,
    KEEPS_MEMBERS,
    KNOWS_DENIED,
    MOVED,
    MOVING,
    NEARBY,
    PATIENCE,
    RESERVES,
    RIGHTS,
    ROWS,
    WILL_GRACE,
    Nearby,
    Operation,
    WillMessage,
)
from pubsub.mqtt.clients.streams import locate
from pubsub.mqtt.encoding import decode, encode, unpack_rows
from pubsub.mqtt.publisher import EVERYWHERE
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.connection.deadlines import Deadline
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.mqtt.publisher import Publisher

__all__ = ["StoreChannel"]

#: The operations in one list. The store processes a list at once, in a few milliseconds at most.
_OPERATIONS = 16
#: Seconds before the second attempt to open a channel, and the most between two.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.01, 0.5
#: Seconds that the first attempt waits for the store, which may not have subscribed yet.
_FIRST_WAIT = 0.25
#: The seconds of silence that two ticks and a round trip may take, whatever ``js_api_timeout`` is.
_LEAST_SILENCE = 3
#: The announcements of commits that are kept. There is at most one in a second.
_COMMITS = 32

_SILENT = "their store does not answer"
_NO_STORE = (
    f"no pubsub server runs the stream {names.STATE_STREAM} at present; if its domain is one of "
    "nats-server, give this server JetStream with a domain of its own"
)


class _Will(NamedTuple):
    message: WillMessage
    #: that of its connection if the store may hold it, or 0
    cid: int
    #: when that has ended, on the reactor's clock
    since: float
    client_id: bytes


class StoreChannel:
    """Keeps a channel open for one account.

    :param received: called with each operation of the store.
    :param lost: called when a channel or an attempt has ended, with whether it was open.
    :ivar number: counts the channels.
    :ivar problem: why it is not open.
    :ivar is_refused: the account has no JetStream, so there is no use in waiting.
    :ivar is_moving: the store is in a handover, which delays its answers.
    :ivar keeps_members: whether the last store has announced ``KEEPS_MEMBERS``.
    :ivar bounds_users: the same for ``BOUNDS_USERS``.
    :ivar notes: by number, the operations of those that no store has confirmed.
    :ivar retained: the subject for requests of retained messages.
    """

    _log = Logger()

    def __init__(
        self,
        context: ClientContext,
        publisher: Publisher,
        received: Callable[[Operation], None],
        lost: Callable[[bool], None],
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._received = received
        self._lost = lost
        self.is_open = self.is_nearby = self.is_refused = self.knows_denied = False
        self.is_moving = self.keeps_members = False
        #: whether the store makes reservations
        self.knows_reserve = self.bounds_users = False
        self.problem, self.domain = "JetStream has not answered yet", ""
        self.retained = self._store = self._subject = b""
        self._closed_since, self._moved = context.clock.seconds(), -inf
        self._is_reported = self._is_stopped = self._is_locating = False
        self.number = self._attempts = self._sent = self._expected = self._silence = 0
        self._deadline: Deadline | None = None
        #: By client id. They take the time that operations leave, so that no client waits for them.
        self._wills: OrderedDict[bytes, _Will] = OrderedDict()
        #: A will is among the operations only if its client is back, to precede the next CONNACK.
        self._outgoing: deque[Operation] = deque()
        self._incoming: deque[Operation] = deque()
        #: by number, the lists of a successor that have overtaken those of the old leader
        self._early: dict[int, list[Operation]] = {}
        self.notes: dict[int, list[Operation]] = {}
        self._last_note = self._seconds_open = 0
        #: the connections whose wills wait for their acknowledgements
        self._publishing: set[int] = set()
        #: by client id, for each will until it is stored: what the next connection does then
        self._followers: dict[bytes, Callable[[], object] | None] = {}
        #: when the store has announced which sequence
        self._commits: deque[tuple[float, int]] = deque(maxlen=_COMMITS)
        self.unattached: dict[bytes, ClientSession] = {}
        self._nearby = Nearby(self._passed, {}, self.unattached)
        self._work = EndOfTurnCall(context.clock, self._do_work)
        self._rest: Deadline | None = None
        publisher.subscribe(publisher.prefix + b".c.*", self._message_received)

    @property
    def patience(self) -> float:
        """The seconds for which a new client should wait for the store."""
        waited = 0.0 if self.is_open else self._context.clock.seconds() - self._closed_since
        return max(self._context.options.mqtt.js_api_timeout - waited, 0.0)

    @property
    def extension(self) -> float:
        """The further seconds that an unanswered request gets because of a handover."""
        passed = 0.0 if self.is_moving else self._context.clock.seconds() - self._moved
        return self._context.options.mqtt.js_api_timeout - passed

    def is_unknown(self, client_id: bytes) -> bool:
        """Whether the store is in this process, is up to date, and has nothing for a client id."""
        nearby = self._nearby
        if not self.is_open or self._outgoing or nearby.lists or nearby.is_unknown is None:
            return False
        return nearby.is_unknown(client_id)

    # opening and closing

    def open(self) -> None:
        """Begin an attempt, which is repeated until it succeeds."""
        ensureDeferred(self._open()).addErrback(lambda failure: self._log.failure("MQTT", failure))

    async def _open(self) -> None:
        publisher, options = self._publisher, self._context.options
        try:
            is_overdue = not self.patience
            self.retained, _ = await locate(publisher, options, names.RETAINED_STREAM, is_overdue)
            store, self.domain = await locate(publisher, options, names.STATE_STREAM, is_overdue)
        except ApiCallFailed as error:
            self.is_refused = error.code == errors.NOT_ENABLED_FOR_ACCOUNT.number
            self._end(str(error))
            return
        if self._store not in (store, b""):
            # sequences and epochs mean nothing in another stream
            self._commits.clear()
            self.notes.clear()
        self._store, publisher.domain = store, self.domain
        self.is_refused = self.is_nearby = False
        self.number += 1
        self._subject = b"%b.c.%d" % (publisher.prefix, self.number)
        self._sent = self._expected = self._silence = 0
        self._nearby = Nearby(self._passed, {}, self.unattached)
        NEARBY[id(self._context.router), self._subject] = self._nearby
        wait = min(_FIRST_WAIT * (self._attempts + 1), options.mqtt.js_api_timeout)
        self._deadline = self._context.deadlines.add(wait, self._end, _SILENT)
        own = options.jetstream
        is_own = self.domain == own.domain and (own.enabled or not options.leafnodes.remotes)
        is_direct = is_own or self._context.leads_to_sessions(publisher.link.account, self.domain)
        self._publish([("ping", IS_DIRECT * is_direct | RESERVES)])

    def relocate_retained(self) -> None:
        """Look for the retained messages again: their stream may have been deleted."""

        async def relocate() -> None:
            try:
                found = await locate(self._publisher, self._context.options, names.RETAINED_STREAM)
                self.retained = found[0]
            except ApiCallFailed:
                pass  # the subscribers log that
            finally:
                self._is_locating = False

        if self.is_open and not self._is_locating:
            self._is_locating = True
            ensureDeferred(relocate())

    def _opened(self) -> None:
        self._context.deadlines.cancel(self._deadline)
        self.is_open, self._seconds_open, self.problem = True, 0, ""
        self._outgoing += chain.from_iterable(self.notes.values())

    def _has_lasted(self) -> None:
        """A channel that ends at once is one more failed attempt, for the pauses and the log."""
        if self._is_reported:
            text = "Account {account}: MQTT sessions are available again"
            self._log.info(text, account=self._publisher.link.account)
        self._is_reported, self._attempts = False, 0

    def _end(self, problem: str) -> None:
        context, was_open = self._context, self.is_open
        context.deadlines.cancel(self._deadline)
        subject, self._subject, self.is_open = self._subject, b"", False
        if subject:
            del NEARBY[id(context.router), subject]
            self._publisher.publish_long(
                self._store, encode((subject, self._sent + 1, [("bye", 0)]))
            )
        self._incoming.clear()
        self._early.clear()
        self.is_moving = False
        self._outgoing = deque(each for each in self._outgoing if type(each) is _Will)
        if self._is_stopped:
            return
        self.problem = problem
        if was_open:
            self._closed_since = context.clock.seconds()
        if not self._is_reported and (was_open or not self.patience):
            self._is_reported = True
            text = "Account {account}: MQTT sessions are unavailable: {problem}"
            self._log.warn(text, account=self._publisher.link.account, problem=problem)
        self._attempts += 1
        pause = min(_FIRST_PAUSE * self._attempts**2, _LONGEST_PAUSE)
        self._deadline = context.deadlines.add(pause, StoreChannel.open, self)
        self._lost(was_open)

    def tick(self) -> None:
        """Exchange a sign of life with a store in another process."""
        if self._outgoing or self._wills:
            self._work.plan()
        self._seconds_open += 1
        if self.is_open and self._seconds_open == 2:
            self._has_lasted()
        if self.is_open and (self.is_moving or self._early or not self.is_nearby):
            self._silence += 1
            limit = max(self._context.options.mqtt.js_api_timeout, _LEAST_SILENCE)
            if self._silence > limit * (PATIENCE if self.is_moving and not self._early else 1):
                self._end(_SILENT)
            else:
                self.send(("ping", 0))

    def close(self) -> None:
        """Send the rest, and end the channel."""
        self._is_stopped = True
        # Earlier wills may be lost, so the store keeps them. The last ones precede their notes.
        self._publishing.clear()
        self.flush()
        self._publish_wills(inf)
        while self._publishing:
            self.note("settle_will", self._publishing.pop(), 0)
        self.flush()
        self._end("")
        self._work.cancel()
        self._context.deadlines.cancel(self._rest)

    # operations

    def send(self, operation: Operation) -> None:
        """Send an operation at the end of this turn, if the channel is open."""
        if self.is_open:
            self._outgoing.append(operation)
            self._work.plan()

    def note(self, name: str, *arguments: object, rights: Sequence[str] = ()) -> None:
        """Send an operation, after the takeover rights for it, until a store has committed it."""
        self._last_note += 1
        operations: list[Operation] = [(*RIGHTS, rights)] if rights else []
        operations.append((name, self._last_note, *arguments))
        self.notes[self._last_note] = operations
        for operation in operations:
            self.send(operation)

    def send_will(self, client_id: bytes, will: WillMessage, cid: int) -> None:
        """Publish a will. With the id of its connection, tell the store afterwards."""
        self._wills[client_id] = _Will(will, cid, self._context.clock.seconds(), client_id)
        self._followers[client_id] = None
        self._work.plan()

    def follow_will(self, client_id: bytes, then: Callable[[], object]) -> bool:
        """Publish the will of a client's previous connection before all later operations, and call
        a function when it is stored. Return False if no will is on its way."""
        if client_id in self._wills:
            self._outgoing.append(self._wills.pop(client_id))
        if client_id in self._followers:
            self._followers[client_id] = then
        return client_id in self._followers

    def committed_before(self, time: float) -> int:
        """A sequence that the store had committed at a time of the reactor's clock."""
        return max((seq for at, seq in self._commits if at < time), default=0)

    @property
    def _may_send(self) -> bool:
        """Wills wait for the next store as long as clients do, so that sessions get them."""
        return self.is_open or self._is_stopped or not self.patience

    def flush(self, end: float = inf) -> None:
        """Send now, until a time of the reactor's clock."""
        while (outgoing := self._outgoing) and self._may_send:
            operations: list[Operation] = []
            while outgoing and len(operations) < _OPERATIONS and type(outgoing[0]) is not _Will:
                operations.append(outgoing.popleft())
                if operations[-1][:2] == RIGHTS:
                    operations.append(outgoing.popleft())
            if operations:
                self._publish(operations)
            else:
                self._publish_will(*outgoing.popleft())
            if self._context.clock.seconds() >= end:
                return

    def _publish_wills(self, end: float) -> None:
        while self._wills and self._may_send:
            self._publish_will(*self._wills.popitem(last=False)[1])
            if self._context.clock.seconds() >= end:
                return

    def _publish_will(self, will: WillMessage, cid: int, since: float, client_id: bytes) -> None:
        if cid and self.is_open and self._context.clock.seconds() > since + WILL_GRACE / 2:
            # only the store knows whether the client is back on another server
            self.note("settle_will", cid, EVERYWHERE)
            self._will_stored(None, client_id)
            return
        published = self._publisher.publish_will(will, self._context.wall())
        if cid:
            self._publishing.add(cid)
            published.addCallback(self._settle_will, cid)
        published.addCallback(self._will_stored, client_id)

    def _will_stored(self, _: object, client_id: bytes) -> None:
        if then := self._followers.pop(client_id, None):
            then()

    def _settle_will(self, places: int, cid: int) -> None:
        self._publishing.discard(cid)
        self.note("settle_will", cid, places)

    def _publish(self, operations: list[Operation]) -> None:
        self._sent += 1
        if self.is_nearby and self.is_open and not self._nearby.may_move:
            self._nearby.lists[self._sent] = operations
            operations = []
        if not self._publisher.publish_long(
            self._store, encode((self._subject, self._sent, operations))
        ):
            self._end(_NO_STORE)

    def _passed(self, number: int, operations: list[Operation]) -> None:
        self.is_nearby = True
        self._incoming.append(("list", number, operations))
        self._work.plan()

    def _message_received(self, message: InternalMessage) -> None:
        if message.subject != self._subject:
            return
        self.is_nearby = False
        if not self._early:
            self._silence = 0
        if (data := self._publisher.pieces.join(message.payload)) is None:
            return
        # one read can bring many lists
        self._incoming.append(("encoded", 0, data))
        self._work.plan()

    def _decode(self, data: bytes) -> Operation:
        try:
            number, operations = decode(data, FROM_STORE)
            for fields in operations:
                if fields[0] in ROWS:
                    at, shape = ROWS[fields[0]]
                    fields[at] = unpack_rows(fields[at], shape)
        except ValueError as error:
            return "reset", 0, f"a message of their store cannot be read: {error}"
        return "list", number, operations

    def _take(self, number: int, operations: list[Operation]) -> None:
        """Put the operations of a list first, if it is the next one."""
        early = self._early
        if number == self._expected + 1:
            self._expected, self._silence = number, 0
            if number + 1 in early:
                self._incoming.appendleft(("list", number + 1, early.pop(number + 1)))
            self._incoming.extendleft(reversed(operations))
        elif number > self._expected and (early or ("pong", MOVED) in map(tuple, operations[:1])):
            if not early:
                self._silence = 0
            early[number] = operations
        else:
            self._end("a message of their store was lost" if number else "their store has stopped")

    def _do_work(self) -> None:
        """Process and send operations. This is never called from within the router or the store."""
        context, incoming = self._context, self._incoming
        seconds = context.clock.seconds
        end = seconds() + TURN
        try:
            while incoming and seconds() < end:
                operation = incoming.popleft()
                if operation[0] == "encoded":
                    operation = self._decode(operation[2])
                if operation[0] == "list":
                    self._take(*operation[1:])
                    continue
                if operation[0] == "reset":
                    self._end(operation[2])
                    continue
                if operation[0] == "welcome":
                    self.knows_denied = bool(operation[1] & KNOWS_DENIED)
                    self.keeps_members = bool(operation[1] & KEEPS_MEMBERS)
                    self.knows_reserve = bool(operation[1] & RESERVES)
                    self.bounds_users = bool(operation[1] & BOUNDS_USERS)
                    self._opened()
                elif operation[0] == "pong" and operation[1]:
                    self.is_moving, self._moved = operation[1] == MOVING, seconds()
                elif operation[0] == "noted":
                    self.notes.pop(operation[1], None)
                elif operation[0] == "committed":
                    self._commits.append((seconds(), operation[2]))
                    self.keeps_members = bool(operation[1] & KEEPS_MEMBERS)
                    self.bounds_users = bool(operation[1] & BOUNDS_USERS)
                self._received(operation)
            self.flush(end := seconds() + TURN / 2)
            self._publish_wills(end)
        finally:
            if incoming or ((self._outgoing or self._wills) and self._may_send):
                context.deadlines.cancel(self._rest)
                self._rest = context.deadlines.add(0.0, StoreChannel._do_work, self)
        context.router.flush()
