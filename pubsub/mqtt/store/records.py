"""The messages of the stream ``$MQTT_state``, and when they are written and removed.

=========================== =======================================================================
subject                     content
=========================== =======================================================================
``m.SUBJECT``               a message, once for all sessions, until the last has acknowledged it
``d.NAME.FLAGS.ID.SUBJECT`` a message for one session, with the flags of its PUBLISH and its
                            subscription id: a retained one, for example
``s.s``                     a session: client id, user, expiry, limit, filters, delayed will
``p.p``                     its progress: cursor, messages in flight, held packet ids, offline since
``g.NAME``                  the progress of a shared subscription with a member that has records
``r.NAME``                  the filters or the position of a session's reading of retained messages
``w.w``                     a will that the next store may have to publish; one record for each
``c.c``                     during a handover, a part of its :mod:`~pubsub.mqtt.store.checkpoint`
=========================== =======================================================================

``NAME`` is random, so what a crash leaves of an earlier session belongs to no later one. All but
messages begin with the version of their format. Sessions and progress replace earlier records.

``s.s`` and ``p.p`` have version 2: ``NAME``, a dot, and a record of version 1, whose subjects were
``s.NAME`` and ``p.NAME``. The index of these took memory for each offline session. Version 3 is
the same for a clean session, whose name begins with ``~``.

While a session has reservations, the record after the dot of ``p.p`` has
version 4: their count, their packet ids, their numbers, and then a record of version 1.
"""

from __future__ import annotations

import base64
import os
import struct
import sys
from contextlib import AbstractContextManager
from functools import partial
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.service_writer import ServiceWriter
from pubsub.mqtt.channel import WILL, WillMessage
from pubsub.mqtt.encoding import decode, encode, pack_ids, unpack_ids
from pubsub.mqtt.store.state import CLEAN, UNSTORED, Flight, Group, Queue, StoredSession

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["Records", "new_name", "read_group", "read_progress", "read_session", "split_name"]

#: the first byte of a record, of one that begins with its name, and of that of a clean session
_VERSION, _NAMED, _OF_CLEAN = 1, 2, 3
#: that of a progress that begins with reservations
_RESERVED = 4
#: expiry, ``max_queued``; the sizes of the client id, the user and the will, which follow, as do
#: the packed filters
_SESSION = struct.Struct(">BQQIII")
#: cursor, running number, offline since, epoch, dropped; the size of the flights, after
#: which the held packet ids follow
_PROGRESS = struct.Struct(">BQQQQQI")
_GROUP = (bytes, bytes, int, [int])
#: packet id, sequence, flags, subscription id
_FLIGHT = struct.Struct(">HQBI")

#: Records that are written, and messages that are removed, in a step of about a millisecond.
_WRITTEN, _REMOVED = 32, 1024


def new_name() -> bytes:
    """Return a name for a persistent session or a group."""
    return base64.urlsafe_b64encode(os.urandom(9))


def _head(layout: struct.Struct, data: bytes) -> tuple[int, ...]:
    if not data or data[0] != _VERSION:
        raise ValueError(f"its format has version {sum(data[:1])}, this server reads {_RESERVED}")
    return layout.unpack_from(data)


def _reservations(count: int) -> struct.Struct:
    return struct.Struct(f">BI{count}H{count}Q")


def _named(name: bytes, data: bytes) -> bytes:
    return b"%c%b.%b" % (_OF_CLEAN if name[:1] == CLEAN else _NAMED, name, data)


def split_name(token: bytes, data: bytes) -> tuple[bytes, bytes]:
    """The name in a record of a session or of its progress, and the rest.

    :param token: the end of its subject.
    :raises ValueError: it is malformed.
    """
    if data and data[0] in (_NAMED, _OF_CLEAN):
        token, data = data[1:].split(b".", 1)
    return token, data


def read_session(name: bytes, data: bytes) -> StoredSession:
    """Read ``s.``. This function and the next two may raise ValueError or ``struct.error``."""
    _, expiry, max_queued, id_size, user_size, will_size = _head(_SESSION, data)
    user = _SESSION.size + id_size
    will = user + user_size
    at = will + will_size
    if at > len(data):
        raise ValueError("it is too short")
    session = StoredSession(name, data[_SESSION.size : user], 0, data[at:])
    session.user = sys.intern(data[user:will].decode("utf-8", "surrogatepass"))
    session.expiry, session.max_queued = expiry, max_queued
    if will_size:
        session.will = WillMessage(*decode(data[will:at], WILL))
    return session


def read_progress(session: StoredSession, data: bytes) -> None:
    """Read ``p.`` into its session."""
    session.reserved = None
    if data and data[0] == _RESERVED:
        (count,) = struct.unpack_from(">I", data, 1)
        layout = _reservations(count)
        fields, data = layout.unpack_from(data)[2:], data[layout.size :]
        session.reserved = dict(zip(fields[:count], fields[count:], strict=True))
    _, session.cursor, *numbers, size = _head(_PROGRESS, data)
    session.number, session.offline_since, session.since, session.dropped = numbers
    end = _PROGRESS.size + size
    if size or session.flights:
        flights = _FLIGHT.iter_unpack(data[_PROGRESS.size : end])
        session.flights = {key: (seq, flags, sid, 0, None) for key, seq, flags, sid in flights}
    session.pack()
    session.held = set(unpack_ids(data[end:])) if len(data) > end else None


def read_group(name: bytes, data: bytes) -> Group:
    """Read ``g.NAME``."""
    subject, queue, cursor, unsettled = decode(data, _GROUP)
    group = Group(name, (subject, queue), cursor)
    group.unsettled, group.returned = set(unsettled), sorted(unsettled)
    return group


def pack_flights(flights: dict[int, Flight]) -> bytes:
    """Pack the flights that belong to no group."""
    return b"".join(
        _FLIGHT.pack(packet_id, seq, flags, identifier)
        for packet_id, (seq, flags, identifier, _, group) in flights.items()
        if group is None
    )


if COMPILED and not TYPE_CHECKING:
    from pubsub.mqtt.native.runs import pack_flights


def _progress(session: StoredSession) -> bytes:
    flights = pack_flights(session.flights) if session.flights else b""
    numbers = session.cursor, session.number, session.offline_since, session.since, session.dropped
    head = _PROGRESS.pack(_VERSION, *numbers, len(flights))
    if reserved := session.reserved:
        count = len(reserved)
        head = _reservations(count).pack(_RESERVED, count, *reserved, *reserved.values()) + head
    return b"".join((head, flights, pack_ids(session.held) if session.held else b""))


def _session(session: StoredSession) -> bytes:
    will = encode(session.will) if session.will is not None and session.will.delay else b""
    parts = [session.client_id, session.user.encode("utf-8", "surrogatepass"), will]
    head = _SESSION.pack(_VERSION, session.expiry, session.max_queued, *map(len, parts))
    return b"".join((head, *parts, session.packed_filters()))


class Records:
    """Collects the changes of sessions, and writes them.

    :ivar changed: the sessions whose ``s.`` record is out of date. It is written with ``moved`` or
        ``urgent``, and so not again and again during a long SUBSCRIBE.
    :ivar moved: the sessions and groups whose progress is out of date.
    :ivar urgent: those among them that the next :meth:`flush` writes, as a client waits for that.
    :ivar garbage: the sequences of messages that no queue has any more.
    """

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self.changed: dict[StoredSession, None] = {}
        self.moved: dict[Queue, None] = {}
        self.urgent: dict[Queue, None] = {}
        self.garbage: list[int] = []
        self._replaced: list[int] = []
        self._together: AbstractContextManager[None] | None = None
        self.writer = ServiceWriter(stream)
        #: records up to this sequence are committed
        self._durable_seq = 0
        stream.commits.after(partial(self._committed, stream.store.last_seq), confirmed=False)

    def together(self) -> None:
        """A crash leaves all or nothing of what is stored from now until :meth:`flush`."""
        if self._together is None:
            self._together = self._stream.store.together()
            self._together.__enter__()

    def forget(self, queue: Queue) -> None:
        """Remove the records of a session or group that has ended."""
        self._replaced.append(queue.progress_seq)
        if isinstance(queue, StoredSession):
            self._replaced.append(queue.record_seq)
            self.changed.pop(queue, None)

    def flush(self) -> None:
        """Write the urgent records, and begin a commit. Call it before the end of each step."""
        stream, has_records = self._stream, bool(self.urgent)
        try:
            while self.urgent:
                self._write(self.urgent.popitem()[0])
        finally:
            together, self._together = self._together, None
            if together is not None:
                together.__exit__(None, None, None)
        if self._replaced:
            replaced, self._replaced = self._replaced, []
            self.writer.remove(replaced, awaited=True)
        if self.writer.commit() and has_records:
            stream.commits.after(partial(self._committed, stream.store.last_seq), confirmed=False)

    def _committed(self, seq: int) -> None:
        self._durable_seq = seq

    def is_durable(self, session: StoredSession) -> bool:
        """Whether all that a client may rely on in a session is committed."""
        return (
            session not in self.urgent
            and session not in self.changed
            and max(session.record_seq, session.progress_seq) <= self._durable_seq
        )

    def _write(self, queue: Queue) -> None:
        is_kept = bool(queue.name) and not queue.ended
        if isinstance(queue, StoredSession) and self.changed.pop(queue, True) is None and is_kept:
            data = _named(queue.name, _session(queue))
            queue.record_seq = self.replace(queue.record_seq, b"s.s", data)
        if self.moved.pop(queue, True) is None and is_kept:
            if isinstance(queue, StoredSession):
                subject, data = b"p.p", _named(queue.name, _progress(queue))
            else:
                assert isinstance(queue, Group)
                cursor = queue.cursor if queue.cursor < UNSTORED else queue.floor
                subject = b"g." + queue.name
                data = encode((*queue.key, cursor, [*queue.unsettled]))
            queue.progress_seq = self.replace(queue.progress_seq, subject, data)

    def remove(self, seq: int) -> None:
        """Remove a record with the next :meth:`flush`."""
        self._replaced.append(seq)

    def replace(self, seq: int, subject: bytes, data: bytes) -> int:
        """Write a record in place of another, or of none for 0; return its sequence."""
        self._replaced.append(seq)
        return self.writer.append(subject, b"", data)

    @property
    def is_behind(self) -> bool:
        """Whether :meth:`catch_up` has work."""
        return bool(self.moved or self.garbage)

    def catch_up(self) -> Steps[None]:
        """Write and remove what no client waits for, in steps."""
        garbage, self.garbage = self.garbage, []
        queues = [*self.moved]
        for at in range(0, len(garbage), _REMOVED):
            # a commit writes all removals since the last one in one turn
            self.writer.remove(garbage[at : at + _REMOVED], awaited=at // _REMOVED % 8 == 7)
            yield
        for at in range(0, len(queues), _WRITTEN):
            self.urgent.update(dict.fromkeys(queues[at : at + _WRITTEN]))
            self.flush()
            yield
