"""Messages that later turns deliver, because they have very many subscriptions.

The message of a peer waits in the backlog of its link, whose input is not parsed meanwhile. A
message of this server waits in the backlog of the account in which it is delivered. Further
messages for the same backlog wait behind it, so subscribers get the messages of one publisher in
order. A message that waits counts as one delivery for its publisher. ``native/backlog.pyx`` does
the same, and gives the reasons.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.router.python.delivery import Fanout, deliver_at_once
from pubsub.router.python.index import UNLIMITED, LongMatching, Result
from pubsub.router.python.no_responders import notify_no_responders
from pubsub.router.python.pending_requests import abandon
from pubsub.router.python.state import Link
from pubsub.values.links import BACKLOG_IS_FULL, PARSED

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Router
    from pubsub.steps import Steps

__all__ = ["Backlog", "LongDelivery", "deliver_long", "match_and_deliver"]

_log = Logger()

#: A message for so many subscriptions takes little more time than its caller needs to create it;
#: and so does matching up to the second limit.
_FEW = 8
_TRIVIAL = 16
#: An entry in a trace takes as long as so many deliveries.
_TRACED = 4
#: The bytes of the objects for one message, besides its texts.
_OBJECTS = 512


def match_and_deliver(
    router: Router, account: Account, publisher: Link | None, message: Message, payload: bytes
) -> int:
    """Deliver a message of this server, or one that an import forwards.

    The caller may have thousands of them, and cannot be interrupted. So those that take much work
    share a budget, which each flush renews; the rest is left to later turns.

    :return: the number of deliveries, including those to other servers.
    """
    turns = router.turns
    owner = publisher if publisher is not None and publisher.capabilities & PARSED else account
    behind = bool(owner.undelivered)
    left = 0 if behind else turns.left_at_once
    result: Result | None
    try:
        result = account.match(message.subject, _TRIVIAL if left < UNLIMITED else UNLIMITED)
    except LongMatching:
        result = account.find_briefly(message.subject) if left > 0 else None
        turns.spend_at_once(turns.at_once)
    if result is not None:
        count = len(result.plain) + len(result.groups)
        if count <= _FEW:
            waits = behind and bool(count or router.gateways.links)
        else:
            work = count if router.trace is None else count * _TRACED
            waits = work > left
            turns.spend_at_once(0 if waits else work)
        if account.gateways_used and left < UNLIMITED and not waits:
            waits = router.gateways.takes_long(account, message.subject)
        if not waits:
            return deliver_at_once(router, account, publisher, result, message, payload)
    return _backlog_of(router, owner).append(
        LongDelivery(router, account, publisher, message, payload)
    )


def deliver_long(
    link: Link, home: Account, result: Result | None, message: Message, payload: bytes
) -> int:
    """Deliver a message that the parser has read; later turns do what this one has no time for.

    :param result: the result of matching; ``None`` if matching takes long, too.
    :return: the number of deliveries.
    """
    delivery = LongDelivery(link.router, home, link, message, payload, result)
    if link.undelivered is not None:
        # a hook has published for this link
        return _backlog_of(link.router, link).append(delivery)
    return _backlog_of(link.router, link).begin(delivery)


def _backlog_of(router: Router, owner: Link | Account) -> Backlog:
    backlog = owner.undelivered
    if not isinstance(backlog, Backlog):
        backlog = owner.undelivered = Backlog(router, owner)
    return backlog


class LongDelivery:
    """The delivery of one message in steps.

    A subscription that ends in between gets nothing more; one that begins after the first step does
    not get this message.

    :ivar number: its place among all deliveries that had to wait.
    :ivar size: the bytes that it keeps in memory.
    :ivar counted: whether it belongs to the request of its backlog.
    """

    __slots__ = ("_router", "_steps", "_trace", "counted", "has_begun", "number", "size")

    def __init__(
        self,
        router: Router,
        account: Account,
        publisher: Link | None,
        message: Message,
        payload: bytes,
        result: Result | None = None,
    ) -> None:
        self._router = router
        self._steps = self._deliver(account, publisher, message, payload, result)
        self._trace = router.trace
        if self._trace is not None:
            self._trace.hold()
        self.number = router.next_serial()
        self.size = _OBJECTS + len(message.subject) + len(message.reply) + len(payload)
        self.counted = bool(message.via)
        self.has_begun = False

    def _deliver(
        self,
        account: Account,
        publisher: Link | None,
        message: Message,
        payload: bytes,
        result: Result | None,
    ) -> Steps[int]:
        if result is None:
            result = account.cache.results.get(message.subject)
        if result is None:
            result = yield from account.find_in_steps(message.subject)
        fanout = Fanout(self._router, account, publisher, result, message, payload)
        delivered = yield from fanout.in_steps(self._router.turns.at_once)
        if not delivered and message.via:
            abandon(account, message.reply, "no responders")
        return delivered

    def run(self) -> int | None:
        """Continue until the slice is over; return the number of deliveries if it is finished."""
        router, finished = self._router, True
        self.has_begun = True
        before, router.trace = router.trace, self._trace
        try:
            while True:
                next(self._steps)
                if router.turns.slice_over():
                    finished = False
                    return None
        except StopIteration as end:
            delivered: int = end.value
            return delivered
        finally:
            router.trace = before
            if finished:
                self.end()

    def end(self) -> None:
        """Let the trace of the message send its report."""
        if self._trace is not None:
            self._trace.finish()


class Backlog:
    """The deliveries that wait; it is true if there are any, besides the one that is running.

    It is ``undelivered`` of its owner until all of them are finished.

    :ivar waiting: for :class:`~pubsub.router.python.turns.Turns`, if the owner is an account.
    """

    __slots__ = (
        "_delivered", "_deliveries", "_overflowed", "_owner", "_request", "_router", "_running",
        "_size", "waiting",
    )  # fmt: skip

    def __init__(self, router: Router, owner: Link | Account) -> None:
        self._router = router
        self._owner = owner
        self._deliveries: deque[LongDelivery] = deque()
        self._size = 0
        #: the request whose publisher wants to know if it has no subscribers, and its deliveries in
        #: all accounts; one is assumed for each message that waits
        self._request: Message | None = None
        self._delivered = 0
        self._running = self._overflowed = self.waiting = False

    def __bool__(self) -> bool:
        return bool(self._deliveries)

    def numbers(self) -> range:
        """The range of the numbers of the deliveries that wait; some do."""
        return range(self._deliveries[0].number, self._deliveries[-1].number + 1)

    def begin(self, delivery: LongDelivery) -> int:
        """Run the first delivery at once for the current slice; return the number of deliveries."""
        try:
            delivered = self._run(delivery)
        finally:
            self._settle()
        delivery.counted = True
        return 1 if delivered is None else delivered

    def append(self, delivery: LongDelivery) -> int:
        """Let a delivery wait behind all others: 1, or 0 if it is dropped."""
        most = self._router.settings.max_pending
        if self._size > most and not isinstance(self._owner, Link):
            if not self._overflowed:
                self._overflowed = True
                _log.warn(BACKLOG_IS_FULL, account=self._owner.name, size=most)
            delivery.end()
            return 0
        self._deliveries.append(delivery)
        self._size += delivery.size
        self._settle()
        return 1

    def await_outcome(self, request: Message, delivered: int) -> None:
        """Notify the publisher at the end if none of the assumed deliveries has happened."""
        if self._request is None:
            self._request = request
            self._delivered += delivered

    def serve(self) -> None:
        """Continue for one slice."""
        if self._running:
            return
        turns = self._router.turns
        turns.begin_slice()
        try:
            while self._deliveries:
                if self._run(self._take_first()) is None or turns.slice_over():
                    break
        finally:
            self._settle()

    def advance(self) -> bool:
        """Continue the first delivery if it has begun; return whether it has. The owner keeps its
        place among the waiting ones, and settles the backlog in its turn."""
        if not (self._deliveries and self._deliveries[0].has_begun):
            return False
        self._run(self._take_first())
        return True

    def _take_first(self) -> LongDelivery:
        delivery = self._deliveries.popleft()
        self._size -= delivery.size
        return delivery

    def serving_failed(self) -> None:
        """Log the exception. The remaining messages are delivered in later turns."""
        _log.failure("Delivering a message failed")

    def _run(self, delivery: LongDelivery) -> int | None:
        """Continue a delivery that is not in the list; an interrupted one becomes the first."""
        self._running = True
        try:
            delivered = delivery.run()
        finally:
            self._running = False
        if delivered is None:
            self._deliveries.appendleft(delivery)
            self._size += delivery.size
        elif delivery.counted:
            self._delivered += delivered - 1
        return delivered

    def _settle(self) -> None:
        """Plan the next turn, or end if nothing is left."""
        owner = self._owner
        if self._running:
            return
        if self._deliveries:
            self._router.turns.wait_for_turn(owner if isinstance(owner, Link) else self)
            return
        owner.undelivered = None
        if isinstance(owner, Link) and self._request is not None and not self._delivered:
            notify_no_responders(owner, self._request)
