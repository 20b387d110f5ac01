"""Keeps messages for sessions and groups, and sends them within the window of each client."""

from __future__ import annotations

import os
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from heapq import heappop, heappush
from itertools import islice
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.errors import quoted
from pubsub.jetstream.streams.fetching import NotCached, is_unavailable, load_now, prefetch
from pubsub.mqtt.channel import BY_FILTERS, MOST_BYTES, Operation
from pubsub.mqtt.store.filters import FilterIndex
from pubsub.mqtt.store.state import (
    RELEASED,
    UNSTORED,
    Counts,
    Group,
    Queue,
    Sequences,
    StoredSession,
)
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.mqtt.headers import is_retained, qos_of
from pubsub.wire.mqtt.packets import DUP, NO_LOCAL, RETAIN, RETAIN_AS_PUBLISHED

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.mqtt.store.records import Records
    from pubsub.mqtt.store.state import Attachment, ClientServer

__all__ = ["Queues", "publisher_of"]

#: subject, headers, payload, and the flags and the subscription id with which it is sent. For
#: ``BY_FILTERS``, the flags are those with which it was published.
_Message = tuple[bytes, bytes, bytes, int, int]
#: packet id, flags, subscription id, subject, headers, payload; without a subject for PUBREL
_Delivery = tuple[int, int, int, bytes, bytes, bytes]

#: QoS in the flags of a PUBLISH
_QOS, _QOS_2 = 6, 4
#: The messages for one queue before the next has its turn: a fraction of a millisecond.
_RUN = 128
#: Bytes of recent messages that need not be loaded, and what each takes besides its own bytes.
_CACHE, _OVERHEAD = 4 * 1024 * 1024, 300
#: Bytes of messages for clean sessions that are only in memory. More go to the stream.
_UNSTORED_BYTES = 32 * 1024 * 1024
_SESSION = b"\r\nNmqtt-Session:"
#: The number of messages of a queue that are fetched after a cache miss.
_PREFETCHED = 256
#: The messages of a group that later ones may pass, since no free member may read them. The record
#: of the group lists them. Beyond that, the later ones wait, too.
_PARKED = 1024


def publisher_of(headers: bytes) -> list[bytes]:
    """The name of the persistent session that has published a message, if one has; for QoS 2 also
    the packet id and the running number."""
    at = headers.rfind(_SESSION)
    return headers[at + len(_SESSION) :].split() if at >= 0 else []


def _flags(headers: bytes) -> int:
    return qos_of(headers) << 1 | is_retained(headers)


class _Unreadable(Exception):
    """A message exists, but cannot be read at present."""


class Queues:
    """The queues of one account.

    :param wake: called when :meth:`send` has work again.
    :ivar counts: by sequence, the number of queues and flights that have a message.
    :ivar ready: the queues that may have something to send.
    :ivar stalled: the queues whose next message could not be read.
    :ivar overflowing: the queues that have dropped messages since the last report.
    :ivar output: the operations that wait for the next commit.
    :ivar runs: the compiled loops; ``None`` if they cannot be used.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext, records: Records, wake: Callable[[], object]) -> None:
        self._stream = stream
        self._records = records
        self._wake = wake
        self.index = FilterIndex()
        self.counts: dict[int, int] = Counts()
        self.ready: OrderedDict[Queue, None] = OrderedDict()
        self.stalled: dict[Queue, None] = {}
        self.overflowing: dict[Queue, None] = {}
        self.output: defaultdict[ClientServer, list[Operation]] = defaultdict(list)
        self.dropped = 0
        self._cache: dict[int, _Message] = {}
        self._cached = 0
        self._unstored: dict[int, _Message] = {}
        # in a cluster, the members of a group outlive this server
        self._unstored_room = _UNSTORED_BYTES if stream.account.cluster is None else 0
        #: The record of a member that joins later may name one, so each store has its own numbers.
        self._last_unstored = UNSTORED + int.from_bytes(os.urandom(6), "big")
        self.runs: Any = None
        if records.writer.compiled is not None:
            from pubsub.mqtt.native.runs import QueueRuns

            self.runs = QueueRuns(self, stream.store, records.writer.compiled, _OVERHEAD)

    # messages

    def store(self, now: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message, which :meth:`add` has to get next; return its sequence."""
        seq = self._records.writer.append(b"m." + subject, headers, payload, now)
        self._remember(seq, (subject, headers, payload, _flags(headers), BY_FILTERS))
        return seq

    def keep(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The same as :meth:`store` for queues without a name, but in memory; 0 if that is full."""
        if self._unstored_room <= 0:
            return 0
        self._last_unstored += 1
        self._unstored[self._last_unstored] = subject, headers, payload, _flags(headers), BY_FILTERS
        self._unstored_room -= len(subject) + len(headers) + len(payload) + _OVERHEAD
        return self._last_unstored

    def put(self, session: StoredSession, message: _Message) -> None:
        """Store a message for one session, whatever its filters are."""
        subject, headers, payload, flags, identifier = message
        name = b"d.%b.%d.%d.%b" % (session.name, flags, identifier, subject)
        seq = self._records.writer.append(name, headers, payload)
        self.counts[seq] = 1
        self.add(seq, (session,))

    def trim_cache(self) -> None:
        """Make room for more recent messages."""
        if self._cached > _CACHE:
            self._cache.clear()
            self._cached = 0

    def _remember(self, seq: int, message: _Message) -> None:
        self.trim_cache()
        self._cached += len(message[1]) + len(message[2]) + _OVERHEAD
        self._cache[seq] = message

    def _load(self, seq: int) -> _Message | None:
        """Return a message, or ``None`` if it has expired or is lost."""
        if seq >= UNSTORED:
            return self._unstored.get(seq)
        store = self._stream.store
        try:
            stored = load_now(store, seq)
        except StoreFailed as error:
            self._report(error)
            if is_unavailable(store, seq):
                raise _Unreadable from None
            return None
        if stored is None:
            return None
        _, _, subject, headers, payload = stored
        if subject.startswith(b"d."):
            _, _, flags, identifier, subject = subject.split(b".", 4)
            # ``BY_FILTERS`` would make the message depend on them
            return subject, headers, payload, int(flags), int(identifier) % BY_FILTERS
        message = subject[2:], headers, payload, _flags(headers), BY_FILTERS
        if self.counts.get(seq, 0) > 1:
            self._remember(seq, message)
        return message

    def _fetched(self, failure: StoreFailed | None, queue: Queue) -> None:
        if failure is not None:
            self._report(failure)
        elif queue in self.stalled and not self._stream.closed:
            del self.stalled[queue]
            self.ready[queue] = None
            self._wake()

    def _report(self, error: StoreFailed) -> None:
        if self._stream.may_log():
            self._log.error("A message for MQTT sessions is unreadable: {e}", e=str(error))

    def retry(self) -> None:
        """Let the stalled queues try again."""
        self.ready.update(self.stalled)
        self.stalled.clear()
        self._wake()

    def add(self, seq: int, queues: Iterable[Queue]) -> None:
        """Append a message to queues, which ``counts`` includes."""
        ready = self.ready
        for queue in queues:
            if queue.ended:
                self.release(seq)
                continue
            waiting = queue.waiting
            if waiting:
                waiting.append(seq)
                if 0 < queue.max_queued < len(waiting):
                    self._overflow(queue, waiting)
            else:
                queue.waiting = Sequences((seq,))
                if not isinstance(queue, StoredSession) or queue.attachment:
                    ready[queue] = None

    def _overflow(self, queue: Queue, waiting: deque[int]) -> None:
        most = queue.max_queued
        # what the windows have room for is about to be sent
        for session in queue.free if isinstance(queue, Group) else (queue,):
            if isinstance(session, StoredSession) and session.attachment is not None:
                most += max(session.attachment.window - len(session.flights), 0)
        # two at a time reach a lowered limit without a pause
        for _ in range(min(len(waiting) - most, 2)):
            queue.cursor = waiting.popleft()
            self.release(queue.cursor)
            queue.dropped += 1
            self.dropped += 1
            self.overflowing[queue] = None

    def report_overflow(self, queue: Queue) -> None:
        """Log and announce that a queue has dropped messages."""
        account = self._stream.account
        if isinstance(queue, StoredSession):
            kind, name = "client_id", queue.client_id.decode(errors="replace")
        else:
            assert isinstance(queue, Group)
            kind, name = "group", queue.key[1].decode(errors="replace")
        self._records.moved[queue] = None
        fields = {kind: name, "dropped": queue.dropped}
        account.advisories.publish("mqtt_dropped", "MQTT.DROPPED", fields)
        if self._stream.may_log():
            self._log.warn(
                "Account {account}: MQTT has dropped {count} messages for {name} (max_queued)",
                account=account.name,
                count=queue.dropped,
                name=quoted(name),
            )

    def release(self, seq: int) -> None:
        """One queue or flight less has a message."""
        count = self.counts.pop(seq)
        if count > 1:
            self.counts[seq] = count - 1
        elif seq < UNSTORED:
            self._records.garbage.append(seq)
        elif (message := self._unstored.pop(seq, None)) is not None:
            self._unstored_room += sum(map(len, message[:3])) + _OVERHEAD

    # acknowledgements

    def settle(self, attachment: Attachment, packet_ids: Iterable[int], *, final: bool) -> None:
        """Process PUBACK and PUBCOMP, which are ``final``, or PUBREC."""
        session = attachment.session
        if self.runs is not None:
            self.runs.settle(self, attachment, packet_ids, final)
        else:
            self._settle_each(attachment, packet_ids, final)
        self._records.moved[session] = self.ready[session] = None

    def _settle_each(self, attachment: Attachment, packet_ids: Iterable[int], final: bool) -> None:
        flights, moved = attachment.session.flights, self._records.moved
        for packet_id in packet_ids:
            if packet_id not in flights:
                continue
            seq, _, _, size, group = flights[packet_id]
            if final:
                del flights[packet_id]
            else:
                flights[packet_id] = RELEASED
            if seq:
                attachment.room += size
                self.release(seq)
            if group is not None:
                group.unsettled.discard(seq)
                moved[group] = None

    def take_back(self, session: StoredSession) -> None:
        """Return the unacknowledged messages of a client that has left to their groups."""
        for packet_id, (seq, _, _, _, group) in [*session.flights.items()]:
            if group is not None:
                del session.flights[packet_id]
                if group.ended:
                    self.release(seq)
                elif seq:
                    heappush(group.returned, seq)
                    self.ready[group] = None
        # a dictionary does not shrink
        session.flights = {**session.flights} if session.flights else {}

    # sending

    def send(self, end: float) -> None:
        """Add deliveries to ``output``, until a time of the reactor's clock."""
        ready, seconds = self.ready, self._stream.clock.seconds
        while ready:
            queue, _ = ready.popitem(last=False)
            try:
                if isinstance(queue, Group):
                    self._share(queue)
                elif (
                    isinstance(queue, StoredSession)
                    and queue.attachment
                    and queue.attachment.started
                ):
                    self._serve(queue.attachment)
            except NotCached as miss:
                self.stalled[queue] = None
                miss.ready.addCallback(self._fetched, queue)
                if miss.is_new:
                    prefetch(self._stream.store, islice(queue.waiting or (), _PREFETCHED))
            except _Unreadable:
                self.stalled[queue] = None
            if seconds() >= end:
                return

    def _serve(self, attachment: Attachment) -> None:
        run: list[_Delivery] = []
        session = attachment.session
        try:
            if attachment.repeats:
                self._repeat(attachment, run)
            if attachment.repeats:
                self.ready[session] = None
                return
            if session.waiting:
                self._take(attachment, session.waiting, run)
        finally:
            if run:
                self.output[attachment.server].append(("deliver", attachment.cid, run))
        while attachment.groups:
            group, _ = attachment.groups.popitem()
            group.free[session] = self.ready[group] = None

    def _repeat(self, attachment: Attachment, run: list[_Delivery]) -> None:
        """Send again what an earlier connection or channel has not acknowledged."""
        session = attachment.session
        repeats, flights, size = attachment.repeats, session.flights, 0
        # No earlier connection has had later messages, and this one holds none of their ids.
        since = session.since if session.is_persistent else 0
        while repeats and len(run) < _RUN and size < MOST_BYTES:
            packet_id = repeats[-1]
            seq, flags, identifier, _, _ = flights.get(packet_id, RELEASED)
            message = self._load(seq) if seq else None
            repeats.pop()
            if message is not None:
                flags |= 0 if since <= seq < UNSTORED else DUP
                run.append((packet_id, flags, identifier, *message[:3]))
                size += len(message[2])
            elif seq and not flags & _QOS_2:
                self.settle(attachment, (packet_id,), final=True)
            else:
                # without PUBREL, the client would take the next message with this id for a repeat
                run.append((packet_id, 0, 0, b"", b"", b""))

    def _take(self, attachment: Attachment, waiting: deque[int], run: list[_Delivery]) -> None:
        session = attachment.session
        flights, least_room = session.flights, max(attachment.room - MOST_BYTES, 0)
        count = min(len(waiting), attachment.window - len(flights), _RUN)
        if count <= 0 or attachment.room <= 0:
            return
        self._records.moved[session] = None
        if self.runs is not None:
            self.runs.take(self, attachment, run, count, least_room)
        else:
            self._take_each(attachment, waiting, run, count, least_room)
        if waiting:
            self.ready[session] = None
        else:
            session.waiting = None

    def _take_each(
        self,
        attachment: Attachment,
        waiting: deque[int],
        run: list[_Delivery],
        count: int,
        least_room: int,
    ) -> None:
        session, cached = attachment.session, self._cache.get
        for _ in range(count):
            seq = waiting[0]
            message = cached(seq) or self._load(seq)
            session.cursor = waiting.popleft()
            if message is None or not (flags := self._granted(session, message)):
                self.release(seq)
                continue
            run.append(self._launch(attachment, seq, message, flags, message[4], None))
            if attachment.room <= least_room:
                break

    def _granted(self, session: StoredSession, message: _Message) -> int:
        """The flags with which a session receives a message; 0 if its filters do not match now."""
        subject, headers, _, flags, identifier = message
        if identifier != BY_FILTERS:
            return flags
        granted = 0
        for each in self.index.filters(subject):
            options = session.filters.get((each, b""), (0,))[0]
            is_own = options & NO_LOCAL and publisher_of(headers)[:1] == [session.name]
            if options & 3 and not is_own:
                granted |= options
        if not granted:
            return 0
        qos = _QOS_2 if granted & 2 and flags & _QOS_2 else 2
        return qos | flags & RETAIN if granted & RETAIN_AS_PUBLISHED else qos

    def _launch(
        self,
        attachment: Attachment,
        seq: int,
        message: _Message,
        flags: int,
        identifier: int,
        group: Group | None,
    ) -> _Delivery:
        """Give a message a packet id. The window has room, so one is free."""
        subject, headers, payload, _, _ = message
        flights, size = attachment.session.flights, len(subject) + len(headers) + len(payload)
        packet_id = attachment.last_id % 0xFFFF + 1
        while packet_id in flights:
            packet_id = packet_id % 0xFFFF + 1
        attachment.last_id = packet_id
        attachment.room -= size
        flights[packet_id] = seq, flags, identifier, size, group
        if flags & _QOS_2:
            # after a crash, the client has to get it under the same id
            self._records.urgent[attachment.session] = None
        return packet_id, flags, identifier, subject, headers, payload

    def _share(self, group: Group) -> None:
        """Give the messages of a group to its members in turn."""
        if self.runs is not None and not (group.returned or group.restricted or group.parked):
            self.runs.share(self, group, _RUN)
            return
        taken = idle = 0
        while idle < len(group.free) and (group.returned or group.waiting or group.parked):
            if taken >= _RUN:
                self.ready[group] = None
                return
            session = next(iter(group.free))
            attachment = session.attachment
            assert attachment is not None, "a member that leaves is taken out of ``free``"
            if len(session.flights) >= attachment.window or attachment.room <= 0:
                del group.free[session]
                attachment.groups[group] = None
                continue
            if self._offer(group, attachment):
                # searching the members and the parked messages takes time, too
                taken, idle = taken + 1 + (idle + len(group.parked)) // 16, 0
            else:
                idle += 1
            group.free[session] = group.free.pop(session)

    def _offer(self, group: Group, attachment: Attachment) -> bool:
        """Give a member the next message that it may read, or put one aside that it may not.
        Return whether the group has changed."""
        may_read, name = group.restricted.get(attachment.session), group.key[1]
        if group.parked and may_read not in group.passed:
            for seq, subject in group.parked.items():
                if may_read is None or may_read(subject, name):
                    del group.parked[seq]
                    heappush(group.returned, seq)
                    break
            else:
                assert may_read is not None
                group.passed.add(may_read)
        if not (source := group.returned or group.waiting):
            return False
        seq = source[0]
        message = self._cache.get(seq) or self._load(seq)
        is_denied = message is not None and may_read is not None and not may_read(message[0], name)
        if message is not None and is_denied:
            tests = {*group.restricted.values()}
            readers = {each for each in tests if each(message[0], name)}
            if not readers and len(group.restricted) == group.members:
                self.dropped += 1
                self._warn(group, "drops a message, since no member may read", message[0])
                message = None
            elif len(group.parked) >= _PARKED and not group.returned:
                return False
            else:
                group.passed &= tests - readers
        self._records.moved[group] = None
        if isinstance(source, list):
            group.unsettled.discard(heappop(source))
        else:
            group.cursor = source.popleft()
        if message is None:
            self.release(seq)
        elif is_denied:
            group.parked[seq] = message[0]
            group.unsettled.add(seq)
            if len(group.parked) == _PARKED:
                self._warn(group, "waits for a member that may read", message[0])
        else:
            self._hand_over(group, attachment, seq, message)
        return True

    def _warn(self, group: Group, text: str, subject: bytes) -> None:
        if self._stream.may_log():
            self._log.warn(
                "Account {account}: the shared MQTT subscription {name} {text} {subject}",
                account=self._stream.account.name,
                name=quoted(group.key[1].decode(errors="replace")),
                text=text,
                subject=quoted(subject.decode(errors="replace")),
            )

    def _hand_over(self, group: Group, attachment: Attachment, seq: int, message: _Message) -> None:
        records, session = self._records, attachment.session
        options, identifier, _ = session.filters[group.key]
        flags = min(message[3] & _QOS, (options & 3) << 1)
        if options & RETAIN_AS_PUBLISHED:
            flags |= message[3] & RETAIN
        owner = None
        if not flags & _QOS_2:
            owner = group
            group.unsettled.add(seq)
        elif group.name:
            # the message moves from one record to the other
            records.together()
            records.urgent[group] = records.moved[session] = None
        delivery = self._launch(attachment, seq, message, flags, identifier, owner)
        self.output[attachment.server].append(("deliver", attachment.cid, [delivery]))
