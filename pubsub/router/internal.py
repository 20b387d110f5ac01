"""The server's own client in an account, for messages from and to the server itself.

System events, requests to the system account, auth callout and resolvers use it. Its link is
INTERNAL: messages are passed to a Python callable, and nothing is parsed.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.errors import RequestTimeout
from pubsub.health.overloads import Bottleneck
from pubsub.interfaces import (
    IInternalClient,
    ILink,
    ILinkHandler,
    IMessageTrace,
    InternalMessage,
    IRouter,
    LinkOptions,
    PeerKind,
)
from pubsub.router_interfaces import Batch, IOutlet
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.steps import complete, difference, for_each
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.errors import ClientFault
    from pubsub.steps import Slices, Steps

__all__ = ["BacklogPace", "BatchClient", "Entrance", "InternalClient", "MessageSink"]

#: headers, and no limits on the size of messages or the number of subscriptions
_OPTIONS = LinkOptions(
    verbose=False, pedantic=False, headers=True, max_payload=-1, max_subscriptions=0
)
#: The number of random bytes in the inbox of a client.
_SECRET = 8
#: Seconds for which a sink may process nothing, and still count as making progress. A slow disk
#: makes room in steps of many megabytes.
_PROGRESS_TIMEOUT = 5.0


class Entrance(NamedTuple):
    """A subscription of the server itself."""

    client: InternalClient
    sid: bytes
    subject: bytes
    queue: bytes = b""


class BacklogPace:
    """Keeps a source of the server's messages from publishing faster than they are delivered.

    A source waits only for the messages that waited when it first asked. So all sources of an
    account take turns, however much each one has to publish.
    """

    __slots__ = ("_last", "_outlet")

    def __init__(self, outlet: IOutlet) -> None:
        self._outlet = outlet
        #: the number of the last message to wait for; 0 for none
        self._last = 0

    def must_wait(self) -> bool:
        """Whether to ask again in the next turn, instead of doing a piece of work now."""
        waiting = self._outlet.waiting_messages()
        if waiting and not self._last:
            self._last = waiting[-1]
        elif not waiting or waiting[0] > self._last:
            self._last = 0
        return bool(self._last)


@implementer(IInternalClient, ILinkHandler, IOutlet)
class InternalClient:
    """Publishes and subscribes in one account on behalf of the server.

    :param router: the router that the client is attached to.
    :param account: the account.
    :param clock: for the timeouts of requests, and for flushing published messages.
    :param cid: the connection id that lists of subscriptions show.
    :ivar denials: how often a deny list has withheld its messages from a local subscriber.
    """

    _log = Logger()
    _kind = PeerKind.INTERNAL

    def __init__(self, router: IRouter, account: str, clock: IReactorTime, cid: int = 0) -> None:
        self._router = router
        self._clock = clock
        self._next_sid = self.denials = 0
        self._callbacks: dict[bytes, Callable[[InternalMessage], object]] = {}
        #: the sids of :meth:`subscribe_passively`
        self._passive: dict[bytes, Callable[[bytes, bytes], object]] = {}
        self._flushing = EndOfTurnCall(clock, router.flush)
        self._account = account
        # other servers have clients in the same account
        self._inbox = b"_INBOX.%b" % os.urandom(_SECRET).hex().encode()
        self.link: ILink = router.attach(self, self._kind, cid, account)
        self.link.options = _OPTIONS

    def subscribe(
        self, subject: bytes, callback: Callable[[InternalMessage], object], queue: bytes = b""
    ) -> bytes:
        """Call ``callback`` for each message; return the sid, for :meth:`unsubscribe`.

        :raises ValueError: the subject is invalid.
        """
        return self._subscribe(b"%d", subject, callback, queue)

    def subscribe_near(
        self, subject: bytes, callback: Callable[[InternalMessage], object], queue: bytes
    ) -> bytes:
        """The same in a queue group ``_sys_…``, for the member that gets all messages of this
        server's clients. The routers know it by its sid."""
        return self._subscribe(b"n%d", subject, callback, queue)

    def _subscribe(
        self,
        form: bytes,
        subject: bytes,
        callback: Callable[[InternalMessage], object],
        queue: bytes,
    ) -> bytes:
        self._next_sid += 1
        sid = form % self._next_sid
        self._callbacks[sid] = callback
        if not self.link.subscribe(subject, queue, sid):
            del self._callbacks[sid]
            raise ValueError(f"cannot subscribe to {subject!r}")
        return sid

    def subscribe_passively(
        self, subject: bytes, callback: Callable[[bytes, bytes], object]
    ) -> None:
        """Call ``callback`` with the subject and payload of each message, until :meth:`close`. No
        flush follows, so it should publish nothing."""
        sid = self.subscribe(subject, lambda message: None)
        del self._callbacks[sid]
        self._passive[sid] = callback

    def unsubscribe(self, sid: bytes) -> None:
        """Remove a subscription. Unknown sids are ignored."""
        if self._callbacks.pop(sid, None) is not None:
            self.link.unsubscribe(sid)

    def publish(
        self, subject: bytes, payload: bytes, reply: bytes = b"", headers: bytes = b""
    ) -> int:
        """Publish at once, and flush at the end of this turn; return the number of deliveries."""
        delivered = self.link.publish(subject, reply, headers, payload)
        if delivered and not self._flushing.is_planned:
            self._flushing.plan()
        return delivered

    def flush_later(self) -> None:
        """Flush the messages published through the link at the end of this turn."""
        self._flushing.plan()

    def flush(self) -> None:
        """Flush the messages published through the link at once, where each microsecond counts.
        No call from the router may lead here."""
        self._router.flush()

    def has_interest(self, subject: bytes, queue: bytes = b"") -> bool:
        """Whether anybody listens, here or elsewhere; also True if finding out would take long."""
        return self._router.has_interest(self._account, subject, queue)

    def waiting_messages(self) -> range:
        """The numbers of the server's messages that later turns deliver in this account."""
        return self._router.waiting_messages(self._account)

    def request(
        self,
        subject: bytes,
        payload: bytes,
        timeout: float,
        headers: bytes = b"",
        accepts: Callable[[InternalMessage], bool] | None = None,
    ) -> Deferred[InternalMessage]:
        """Send a request; the Deferred fires with the first answer.

        :param timeout: seconds.
        :param accepts: returns whether an answer counts.
        :raises pubsub.errors.RequestTimeout: (by the Deferred) there was no subscriber or no
        answer.
        """
        inbox = b"%b.%d" % (self._inbox, self._next_sid + 1)

        def cancelled(deferred: Deferred[InternalMessage]) -> None:
            self.unsubscribe(sid)

        answer: Deferred[InternalMessage] = Deferred(cancelled)

        def answered(message: InternalMessage) -> None:
            if accepts is not None and not accepts(message):
                return
            self.unsubscribe(sid)
            if not answer.called:
                answer.callback(message)

        sid = self.subscribe(inbox, answered)
        if not self.publish(subject, payload, inbox, headers):
            self.unsubscribe(sid)
            answer.errback(RequestTimeout(f"no subscribers on {subject.decode(errors='replace')}"))
            return answer
        what = f"no answer on {subject.decode(errors='replace')} within {timeout:g} seconds"

        def late(result: InternalMessage | Failure, seconds: float) -> InternalMessage:
            raise RequestTimeout(what)

        return answer.addTimeout(timeout, self._clock, onTimeoutCancel=late)

    def entrances(self) -> list[Entrance]:
        """All its subscriptions."""
        return [Entrance(self, it.sid, it.subject, it.queue) for it in self.link.subscriptions()]

    def replay(self, messages: list[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Process messages that were buffered for a new subscription, before its later ones."""
        for each in messages:
            self.message_received(*each)

    def close(self) -> None:
        """Stop publishing and receiving."""
        self._callbacks.clear()
        self._passive.clear()
        self.link.close()
        if self._flushing.is_planned:
            self._flushing.cancel()
            self._router.flush()

    # calls from the router (ILinkHandler)

    def message_received(
        self, sid: bytes, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> None:
        """A message for one of the subscriptions."""
        callback = self._callbacks.get(sid)
        if callback is not None:
            # handlers often publish
            if not self._flushing.is_planned:
                self._flushing.plan()
            # the constructor of a named tuple is Python code
            callback(tuple.__new__(InternalMessage, (subject, reply, headers, payload)))
        elif sid in self._passive:
            self._passive[sid](subject, payload)

    def fault(self, fault: ClientFault) -> None:
        """Report an operation that the router has refused: this is a bug in the server."""
        self._log.error("The server's own client was refused: {fault}", fault=str(fault))

    def delivery_denied(self) -> None:
        """Count a denial, by which a consumer tells a subscriber that may not get one message from
        one that has left. The routers call this if the handler of an internal link has it."""
        self.denials += 1

    def peer_name(self) -> str:
        """Return ``""``: the server itself has no name as a client."""
        return ""

    def trace_message(self, trace: IMessageTrace, headers: bytes) -> bytes:
        """Only SINK links receive traced messages this way."""
        return headers

    def request_info(self, detailed: bool) -> bytes:
        """Return ``b""``: the server itself is the requester."""
        return b""

    def connect_received(self, argument: bytes) -> None:
        """Nothing is parsed for this link."""

    def info_received(self, argument: bytes) -> None:
        """Nothing is parsed for this link."""

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Nothing is parsed for this link."""

    def error_received(self, argument: bytes) -> None:
        """Nothing is parsed for this link."""

    def operation_before_connect(self) -> bool:
        """Nothing is parsed for this link."""
        return True

    def first_ping_received(self) -> None:
        """Nothing is parsed for this link."""

    def pong_received(self) -> None:
        """Nothing is parsed for this link."""

    def transmit(self, data: bytes) -> None:
        """An INTERNAL link has no output."""

    def throttle(self, on: bool) -> None:
        """An INTERNAL link has no input."""

    def stall(self, seconds: float) -> None:
        """The server does not wait for its clients."""

    def traced(self, direction: str, operation: str, argument: bytes) -> None:
        """An INTERNAL link is not traced."""

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Only SINK links receive batches."""

    def interest_missing(self, account: str, subject: bytes) -> None:
        """Only GATEWAY links are notified of missing interest."""


class BatchClient(InternalClient, ABC):
    """Receives all messages of one reactor turn together, in their order.

    If they take too long, the rest is processed in the next turns, before later messages.

    :param slices: processes the rest.
    :ivar max_bytes: returns the limit of the waiting messages, if publishers are paused before it.
    """

    _kind = PeerKind.SINK
    #: Seconds to process messages before others are served. With half of it, consuming with
    #: acknowledgements is 10 % slower.
    _piece = TURN * 2 / 3

    def __init__(self, router: IRouter, account: str, clock: IReactorTime, slices: Slices) -> None:
        super().__init__(router, account, clock)
        self._slices = slices
        self._pace = BacklogPace(self)
        #: the messages that wait for later turns; the router keeps those that arrive meanwhile
        self._rest: Batch = deque()
        #: those that :meth:`collect` has taken from the router, in batches with their sizes
        self._later: deque[tuple[Batch, int]] = deque()
        #: while the link is paused: each fires when it has been resumed, or a batch has ended
        self._resumed: list[Deferred[None]] | None = None
        #: the number of batches that have left ``_later``, and how often the link was resumed
        self._begun = self._resumptions = 0
        #: The limit of the waiting messages, and the stream that they wait for.
        self.max_bytes: Callable[[], int] | None = None
        self.stream = ""
        #: the bytes of ``_later``, and about those that the router keeps
        self._later_bytes = self._kept_bytes = 0
        #: when messages began to wait, or some were last processed
        self._progressed = 0.0

    def queue_grew(
        self, publisher: object, size: int, account: str, pattern: bytes, subject: bytes
    ) -> None:
        """Slow down a publisher if too much waits; see :mod:`pubsub.connection.backpressure`."""
        self._kept_bytes += size
        if hasattr(publisher, "slow_down"):
            queue = Bottleneck(
                self._fill, partial(self._describe, account), False, account, self.stream
            )
            publisher.slow_down(queue, size, account, pattern)

    def _describe(self, account: str) -> str:
        return f"the stream {account} > {self.stream}"

    def _fill(self) -> float:
        if self.max_bytes is None or self._clock.seconds() - self._progressed > _PROGRESS_TIMEOUT:
            return 0.0
        return (self._later_bytes + self._kept_bytes) / max(self.max_bytes(), 1)

    @property
    def has_backlog(self) -> bool:
        """Whether messages wait for later turns."""
        return bool(self._rest)

    def catch_up(self) -> bool:
        """Process the messages of this turn; return whether none waits any more, here or in the
        router. No call from the router may lead here."""
        self.flush()
        return self._resumed is None

    @abstractmethod
    def _process(self, batch: Batch, end: float) -> Steps[None] | None:
        """Process the first messages of a batch, and remove them from it.

        :param end: when to stop, in seconds of the reactor's clock; at least one message is
            processed.
        :return: work that the next message has to wait for, if there is any.
        """

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Process the first messages of a turn, unless the answers to earlier ones still wait."""
        self._kept_bytes = 0
        batch: Any = deque(messages) if isinstance(messages, list) else messages
        if self._rest:
            self._later.append((batch, sum(map(len, chain.from_iterable(batch)))))
            self._later_bytes += self._later[-1][1]
            return
        work = None
        try:
            if not self._pace.must_wait():
                work = self._process(batch, self._clock.seconds() + self._piece)
        finally:
            if batch or work is not None:
                self._rest, self._resumed = batch or deque(), self._resumed or []
                self._progressed = self._clock.seconds()
                self.link.pause_output()
                self._slices.run(self._process_rest(work))

    def _process_rest(self, work: Steps[None] | None) -> Steps[None]:
        """Process the rest in steps, then resume the link.

        :param work: what the first message has to wait for.
        """
        begun = self._begun
        while self._rest or work is not None:
            if work is not None:
                yield from work
            if self._resumed and begun != self._begun:
                begun, earlier, self._resumed = self._begun, self._resumed, []
                for each in earlier:
                    each.callback(None)
            while self._rest and self._pace.must_wait():
                yield deferLater(self._clock, 0)
            end = self._clock.seconds() + self._piece
            work = self._process_more(end) if self._rest else None
            yield
        waiting, self._resumed = self._resumed, None
        self._resumptions += 1
        self.link.resume_output()
        for each in waiting or ():
            each.callback(None)

    def replay(self, messages: list[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """See :meth:`InternalClient.replay`."""
        if self._resumed is not None and not self._rest:
            self._rest = deque(messages)
        else:
            self.batch_received(messages)

    def drained(self) -> Steps[None]:
        """Wait until the messages are processed that have arrived so far."""
        self.flush()
        # the present rest, then what the router has kept meanwhile
        for _ in range(2):
            # under overload, ``collect`` adds batches for ever, and the link stays paused
            last, resumptions = self._begun + len(self._later), self._resumptions
            while self._resumed is not None and self._resumptions == resumptions:
                self._resumed.append(Deferred())
                yield self._resumed[-1]
                if self._begun > last:
                    break

    def _process_more(self, end: float) -> Steps[None] | None:
        """Process a part of the rest. Log exceptions, so that the other messages are processed."""
        count = len(self._rest)
        try:
            return self._process(self._rest, end)
        except Exception:  # noqa: BLE001
            self._log.failure("Processing a message failed")
            return None
        finally:
            if len(self._rest) < count:
                self._progressed = self._clock.seconds()
            if self._later and not self._rest:
                self._rest, size = self._later.popleft()
                self._later_bytes -= size
                self._begun += 1
            elif not self._rest:
                # an empty batch of the native router still has its buffer
                self._rest = deque()

    def collect(self, most: int) -> Batch:
        """Bound the messages that arrive while earlier ones wait for long: the router slows their
        publishers down, but does not stop them.

        :param most: the bytes to keep.
        :return: the latest messages if they exceed that; they are not processed.
        """
        if self._rest:
            self.link.resume_output()
            self.link.pause_output()
        if self._later_bytes <= most:
            return deque()
        refused, size = self._later.pop()
        self._later_bytes -= size
        return refused

    def process_all(self) -> None:
        """Process all messages at once, because the server stops."""
        # the router keeps those of this turn until its end
        self.link.resume_output()
        while self._rest:
            while self._rest:
                work = self._process_more(float("inf"))
                if work is not None:
                    complete(work)
            self.link.resume_output()


class MessageSink(BatchClient):
    """Receives all messages on some subjects.

    :param received: processes messages, see :meth:`BatchClient._process`.
    :param watch: see :meth:`ILinkHandler.trace_message
        <pubsub.interfaces.ILinkHandler.trace_message>`.
    """

    #: After storing messages, a stream with limits needs the same time to remove old ones.
    _piece = TURN / 3

    def __init__(
        self,
        router: IRouter,
        account: str,
        clock: IReactorTime,
        slices: Slices,
        received: Callable[[Batch, float], Steps[None] | None],
        watch: Callable[[IMessageTrace, bytes], bytes] = lambda trace, headers: headers,
    ) -> None:
        super().__init__(router, account, clock, slices)
        self._watch = watch
        self._received = received
        self._subjects: dict[bytes, bytes] = {}
        self._admits: Callable[[object], bool] | None = None

    def filter_senders(self, admits: Callable[[object], bool] | None) -> None:
        """Take messages only from the server connections that a function admits, or from all."""
        self._admits = admits
        self.link.filter_senders(admits is not None)

    def admits_sender(self, sender: object) -> bool:
        """See :meth:`~pubsub.interfaces.ILink.filter_senders`."""
        return self._admits is None or self._admits(sender)

    def trace_message(self, trace: IMessageTrace, headers: bytes) -> bytes:
        """Let the receiver keep the trace."""
        return self._watch(trace, headers)

    def _process(self, batch: Batch, end: float) -> Steps[None] | None:
        return self._received(batch, end)

    def listen(self, subjects: Iterable[bytes]) -> Steps[None]:
        """Subscribe to these subjects, and to no others, in steps."""
        wanted: dict[bytes, None] = {}
        yield from for_each(subjects, wanted.setdefault)
        gone = yield from difference(self._subjects, wanted)
        yield from for_each(gone, lambda each: self.link.unsubscribe(self._subjects.pop(each)))
        yield from for_each(wanted, self._listen_to)

    def _listen_to(self, subject: bytes) -> None:
        if subject not in self._subjects:
            self._next_sid += 1
            self._subjects[subject] = sid = b"%d" % self._next_sid
            self.link.subscribe(subject, b"", sid)
