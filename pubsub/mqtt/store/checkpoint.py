"""The open channels and their connections, which a leader leaves to its successor.

The other records describe sessions as if all clients were offline. A *checkpoint* adds what is
otherwise only in memory, so that the successor goes on with the next list of each channel. It is a
series of entries in records ``c.c``, and is complete when it ends with ``channels``.

The old leader changes nothing after it has begun one. The next leader removes it before its first
change, whether it uses it or not, so a checkpoint always fits the other records.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.mqtt.channel import WILL, Attach, WillMessage
from pubsub.mqtt.encoding import decode, encode, pack_ids, unpack_ids
from pubsub.mqtt.store.reading import load_first, parts
from pubsub.mqtt.store.state import RESERVED, Attachment, ClientServer, Group, StoredSession

if TYPE_CHECKING:
    from pubsub.mqtt.pieces import Pieces
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.steps import Steps

__all__ = ["Checkpoint"]

_SUBJECT = b"c.c"
_ENTRIES = [
    {
        # channel, connection id, and the arguments of ``_session``, ``_flights`` and ``_attach``
        "client": (
            bytes,
            int,
            (bytes, int, int, int, [WILL]),
            (bytes, [(bytes, bytes)]),
            (int, int, int, [str], bool, bytes, [bool]),
        ),
        "will": (bytes, int, bytes, WILL, int, bool, bool),
        "piece": (bytes, bytes),
        # a stream that the servers know
        "stream": (str,),
        # for each, its subject, the numbers of its last lists, whether it is direct, and reserves
        "channels": ([(bytes, int, int, bool, bool)],),
    }
]
#: packet id, sequence, flags, subscription id, size, and the number of its group or 0
_FLIGHT = struct.Struct(">HQBIIH")
#: The bytes of a record, and what each entry counts besides its own: a step of a millisecond.
_RECORD_BYTES, _ENTRY_BYTES = 32 * 1024, 1024


def _client(attachment: Attachment, now: float) -> tuple[int, Sequence[Any]]:
    """The size of a connection's entry, and the entry."""
    session, room = attachment.session, attachment.room
    numbers: dict[tuple[bytes, bytes], int] = {}
    flights = bytearray()
    for packet_id, (seq, flags, identifier, size, group) in session.flights.items():
        number = 0 if group is None else numbers.setdefault(group.key, len(numbers) + 1)
        flights += _FLIGHT.pack(packet_id, seq, flags, identifier, size, number)
        room += size
    age = max(int((now - session.connected) * 1000), 0)
    wills = [session.will] if session.will and not session.name else []
    window = attachment.window, room, attachment.last_id, attachment.denied
    unanswered = [] if attachment.is_present is None else [attachment.is_present]
    return len(flights) + len(session.client_id) + sum(len(each.payload) for each in wills), (
        "client",
        attachment.server.subject,
        attachment.cid,
        (session.client_id, session.since, session.max_queued, age, wills),
        (bytes(flights), [*numbers]),
        (*window, attachment.started, pack_ids(attachment.repeats), unanswered),
    )


class Checkpoint:
    """Writes or reads one checkpoint.

    :ivar servers: after :meth:`restore`, the channels by their subjects.
    :ivar streams: likewise, the names of the streams that their servers know.
    """

    def __init__(self, state: SessionStore, pieces: Pieces) -> None:
        self._state, self._pieces = state, pieces
        self._records: list[list[Any]] = []
        self._in_flight: defaultdict[Group, set[int]] = defaultdict(set)
        self.servers: dict[bytes, ClientServer] = {}
        self.streams: list[str] = []

    # the old leader

    def begin(self, servers: Iterable[ClientServer], streams: Sequence[str]) -> Steps[None]:
        """Write all but the channels, which may still have lists to send."""
        entries, total = [], 0
        for size, entry in self._entries(servers, streams):
            entries.append(entry)
            if (total := total + size + _ENTRY_BYTES) >= _RECORD_BYTES:
                self._write(entries)
                entries, total = [], 0
                yield
        self._write(entries)

    def _entries(
        self, servers: Iterable[ClientServer], streams: Sequence[str]
    ) -> Iterator[tuple[int, Sequence[Any]]]:
        for name in streams:
            yield 0, ("stream", name)
        for key, data in self._pieces.save():
            yield len(data), ("piece", key, data)
        for will in self._state.wills.save():
            yield len(will[3].payload), ("will", *will)
        for server in servers:
            for attachment in server.attachments.values():
                yield _client(attachment, self._state.stream.clock.seconds())

    def complete(self, servers: Iterable[ClientServer]) -> None:
        """Write the channels. Nothing may be sent on them afterwards."""
        rows = [(it.subject, it.received, it.sent, it.is_direct, it.reserves) for it in servers]
        self._write([("channels", rows)])

    def _write(self, entries: Sequence[Sequence[Any]]) -> None:
        self._state.records.replace(0, _SUBJECT, encode(entries))
        self._state.records.flush()

    # the next leader

    def read(self) -> Steps[None]:
        """Read the checkpoint, if there is one.

        :raises StoreFailed: a record cannot be read.
        :raises ValueError: it is malformed or incomplete, or has a later version.
        """
        store, records = self._state.stream.store, []
        for part in parts(store, _SUBJECT):
            for seq in part:
                (message,) = yield from load_first(store, [seq])
                records.append(decode(message.payload, _ENTRIES))
                yield
            yield
        if records and [each[0] for each in records[-1]] != ["channels"]:
            raise ValueError("the previous leader has not completed its checkpoint")
        self._records = records

    def remove(self) -> Steps[None]:
        """Remove all its records with the next commit."""
        records = self._state.records
        for part in parts(self._state.stream.store, _SUBJECT):
            for seq in part:
                records.remove(seq)
            yield
        records.flush()

    def restore(self) -> Steps[None]:
        """Add what was read to a recovered store."""
        records, state = self._records, self._state
        for subject, received, sent, is_direct, reserves in records.pop()[0][1] if records else ():
            server = self.servers[subject] = ClientServer(subject, is_direct)
            server.received, server.sent, server.reserves = received, sent, reserves
        restorers: dict[str, Any] = {
            "client": self._restore_client,
            "will": state.wills.restore,
            "piece": self._pieces.restore,
            "stream": self.streams.append,
        }
        records.reverse()
        while records:
            for name, *fields in records.pop():
                restorers[name](*fields)
            yield
        for group, seqs in self._in_flight.items():
            group.returned = sorted(group.unsettled - seqs)
            yield

    def _restore_client(self, subject: bytes, cid: int, *fields: Sequence[Any]) -> None:
        session = self._session(*fields[0])
        self._flights(session, *fields[1])
        self._attach(self.servers[subject], cid, session, fields[2])

    def _session(
        self, client_id: bytes, epoch: int, max_queued: int, age: int, wills: Sequence[Any]
    ) -> StoredSession:
        state = self._state
        if (session := state.sessions.get(client_id)) is None:
            state.add(session := StoredSession(b"", client_id, 0))
            session.will = WillMessage(*wills[0]) if wills else None
        session.since, session.max_queued = epoch, max_queued
        session.connected = state.stream.clock.seconds() - age / 1000
        return session

    def _flights(self, session: StoredSession, packed: bytes, keys: Sequence[Any]) -> None:
        groups = [None, *(self._state.groups.get(tuple(key)) for key in keys)]
        recorded, session.flights = session.flights, {}
        for packet_id, seq, flags, identifier, size, number in _FLIGHT.iter_unpack(packed):
            group = groups[number]
            session.flights[packet_id] = seq, flags, identifier, size, group
            if group is not None and seq in group.unsettled:
                self._in_flight[group].add(seq)
            elif number or packet_id not in recorded:
                # its group has ended, so the store needs the message no more
                session.flights[packet_id] = RESERVED

    def _attach(
        self, server: ClientServer, cid: int, session: StoredSession, fields: Sequence[Any]
    ) -> None:
        state, (window, room, last_id, denied, started, repeats, unanswered) = self._state, fields
        request = Attach(session.client_id, "", False, 0, window, room, 0, 0, 0, again=False)
        attachment = Attachment(server, cid, session, request)
        session.attachment = server.attachments[cid] = attachment
        state.denied(attachment, denied)
        if started:
            state.start(attachment)
        attachment.last_id, attachment.repeats = last_id, [*unpack_ids(repeats)]
        if unanswered:
            attachment.is_present = unanswered[0]
            answer = partial(state.answer, attachment, request, True)
            state.wills.precede(server.name, cid, session.client_id, answer)
