"""Answers the requests of replicas that copy the state of this one.

Any replica is a source, also a follower and a damaged one. A leader's store shows changes that are
not committed, so each answer waits until all that it has read is. The stream changes between the
steps of an answer: see :mod:`pubsub.jetstream.replicas.transfer` for why that is harmless.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from twisted.internet.defer import fail, maybeDeferred

from pubsub.consensus.interfaces import NoAnswer, server_of
from pubsub.jetstream.replicas import pieces
from pubsub.jetstream.replicas.pieces import (
    NO_END,
    Keep,
    Piece,
    PieceKind,
    PieceRequest,
    State,
    Supply,
)
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.server_records import OwnRecord, is_record
from pubsub.jetstream.streams.fetching import fetch
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.consensus.interfaces import IGroup
    from pubsub.jetstream.replicas.interfaces import IRecoveringReplica
    from pubsub.jetstream.store.interfaces import IReplicatedStream
    from pubsub.steps import Slices, Steps

__all__ = ["DOUBTED", "PieceSource"]

#: The beginning of the name of a record which says that a consumer's progress is damaged.
DOUBTED = OwnRecord.DOUBTED.prefix
#: The bytes of messages that are left when the log is kept: they take a fraction of a second.
_NEAR = 8 * 1024 * 1024
#: The number of reads after which a piece ends, so that it is answered in time.
_MOST_READS = 64
#: The number of requests that are answered at the same time: enough for four other replicas.
_MOST_REQUESTS = 288
#: The bytes of the answers that wait for a commit, above which no messages are read. Four replicas
#: ask for more only if messages are far larger than they have expected.
_MOST_HELD = 64 * 1024 * 1024
#: The number of pending messages that are encoded, or applied, in one step.
_PART = 1024
#: The pieces of consumers that may be requested at a time.
_AHEAD = 32
#: Seconds after which the unfinished copy of consumers is given up.
_SESSION = 30.0
#: far more than a group has replicas
_MOST_SESSIONS = 48
#: Seconds without a commit after which a leader stops waiting for one.
_STUCK = 3.0


class _Session:
    """The copy of the consumers for one replica. Their dictionaries have no order to resume in."""

    def __init__(self, token: int, store: IReplicatedStream, timer: IDelayedCall) -> None:
        self.token, self.store, self.timer = token, store, timer
        self.rest = _each_record(store)
        #: the last pieces by their numbers, which stay for a repeated request
        self.bodies = {0: bytearray()}
        #: the number of the one that is being filled
        self.number = 0
        self.has_more = True


def _each_record(store: IReplicatedStream) -> Iterator[bytes]:
    for name, (_, kept) in store.consumers().items():
        if getattr(kept, "damaged", False) and not is_record(name):
            yield pieces.record(records.CONSUMER, name=DOUBTED + name, payload=b"{}")
        for kind, payload, _ in kept.encode_state(_PART):  # type: ignore[attr-defined]
            yield pieces.record(kind, name=name, payload=payload)


def _lost(store: IReplicatedStream) -> list[tuple[int, int]]:
    """The ranges of the messages that are damaged in this replica."""
    return store.losses.lost.pairs() if isinstance(store, FileStream) else []


def _next_seq(store: IReplicatedStream, seq: int) -> int:
    """The first sequence from one on that has a message, or may have one."""
    lost = next((max(first, seq) for first, last in _lost(store) if last >= seq), NO_END)
    return min(store.next_seq(None, seq) or NO_END, lost)


def _refusal(store: IReplicatedStream, seq: int) -> Piece:
    """Explain why the first message at or after a sequence cannot be read."""
    first, last = next((pair for pair in _lost(store) if pair[1] >= seq), (0, 0))
    if not first or seq <= store.next_seq(None, seq) < first:
        return Piece(Supply.UNAVAILABLE)
    return Piece(Supply.FOUND, end=first) if first > seq else Piece(Supply.LACKING, end=last + 1)


def _standing(group: IGroup, store: IReplicatedStream | None) -> pieces.Standing:
    if store is None or store.group != group.id:
        return pieces.Standing(group.replica, group.leader, 0, 0, b"")
    newest = store.former or store
    index = newest.applied.index if newest.applied else 0
    members = store.applied.members if store.applied else b""
    return pieces.Standing(group.replica, group.leader, index, newest.last_seq, members)


class PieceSource:
    """The side of one replica that others copy from.

    :param stuck: called with the seconds for which a leader could not answer because its group
        commits nothing. The group may need the requester for that, so the leader has to give up
        its uncommitted changes.
    :ivar has_diverged: whether the store is known to differ from that of a leader.
    :ivar is_absent: whether the replica has files with messages, but no store at present.
    :ivar predates: whether the server's disk is older than its place in the group.
    """

    def __init__(
        self,
        replica: IRecoveringReplica,
        created: int,
        clock: IReactorTime,
        slices: Slices,
        stuck: Callable[[float], object],
    ) -> None:
        self._replica = replica
        self._created = created
        self._clock = clock
        self._slices = slices
        self._stuck = stuck
        self.has_diverged = self.is_absent = self.predates = False
        self._sessions: dict[int, _Session] = {}
        self._requests = 0
        #: the answers that wait for a commit, their bytes, and those that have got one so far
        self._waiting = self._held = self._released = 0
        self._watchdog: IDelayedCall | None = None
        self._stopped = False

    def answer(self, requester: int, data: bytes) -> Deferred[bytes]:
        """Answer a request of the replica with this id, or fail with ``NoAnswer``."""
        if self._stopped or self._requests >= _MOST_REQUESTS:
            return fail(NoAnswer("the replica is busy"))
        self._requests += 1
        return self._slices.begin(self._answer(requester, data))

    def _answer(self, requester: int, data: bytes) -> Steps[bytes]:
        try:
            return (yield from self._piece(requester, PieceRequest.decode(data))).encode()
        except pieces.BadPiece as error:
            raise NoAnswer(str(error)) from None
        finally:
            self._requests -= 1

    def _piece(self, requester: int, request: PieceRequest) -> Steps[Piece]:
        store, group = self._replica.store, self._replica.group
        is_busy = self._stopped or self.is_absent or self._replica.reopening
        if request.created != self._created or group is None or is_busy:
            raise NoAnswer("the replica is another one, or busy")
        if request.kind == PieceKind.STANDING:
            body = _standing(group, store).encode()
            piece = Piece(Supply.FOUND, last_index=group.log_range[1], body=body)
            # a full disk pauses a replica, too, but takes nothing from it
            is_unsound = group.is_paused and not (store is not None and store.write_error)
            predates = self.predates and not piece.last_index
            return piece._replace(is_doubtful=is_unsound, until=group.last_term, end=predates)
        is_own = store is not None and store.group == group.id
        if (
            store is None
            or not is_own
            or (request.kind != PieceKind.MESSAGES and not store.applied)
        ):
            return Piece(Supply.LACKING, end=NO_END, last_index=group.log_range[1])
        if request.kind == PieceKind.STATE:
            piece = Piece(Supply.FOUND, body=self._state(store, requester, request).encode())
        elif request.kind == PieceKind.MESSAGES:
            piece = yield from self._messages(store, request)
        elif request.kind == PieceKind.PRESENT:
            piece = yield from self._present(store, request)
        else:
            piece = yield from self._consumers(store, server_of(requester), request)
        first_seq = min(_next_seq(store, 0), store.last_seq + 1)
        yield from self._committed(store, len(piece.body))
        is_doubtful = bool(store.damage) or self.has_diverged
        # damage may have cost a store its later positions, but not all that came with them
        index = store.applied.index if store.applied else 0
        return piece._replace(
            is_doubtful=is_doubtful,
            until=max(index, store.ahead_until, group.log_range[1] * is_doubtful),
            first_seq=first_seq,
            erased_at=store.erased_at,
            last_index=group.log_range[1],
        )

    def _check(self, store: IReplicatedStream) -> None:
        """Make sure that what was read of a store still counts."""
        if self._stopped or self._replica.store is not store:
            raise NoAnswer("the store was closed")

    def _committed(self, store: IReplicatedStream, size: int) -> Steps[None]:
        self._waiting += 1
        self._held += size
        try:
            committed = maybeDeferred(self._replica.committed)
            if not committed.called and self._watchdog is None:
                self._watch(None, 0)
            yield from awaited(committed)
        except Exception as error:  # noqa: BLE001  any reason means that the piece does not count
            raise NoAnswer(f"the answer may not be committed: {error}") from None
        finally:
            self._waiting -= 1
            self._held -= size
        self._released += 1
        self._check(store)

    def _watch(self, before: tuple[int, int] | None, seconds: float) -> None:
        self._watchdog, store = None, self._replica.store
        progress = self._released, store.applied.index if store and store.applied else 0
        seconds = seconds + _STUCK if progress == before else 0
        if self._waiting:
            self._watchdog = self._clock.callLater(_STUCK, self._watch, progress, seconds)
            if seconds:
                self._stuck(seconds)

    def _state(self, store: IReplicatedStream, requester: int, request: PieceRequest) -> State:
        group, consumers = self._replica.group, store.consumers()
        left = (store.last_seq - request.start) * store.size // max(store.messages, 1)
        is_near = request.end == Keep.NEAR_THE_END and min(left, store.size) <= _NEAR
        if is_kept := is_near or request.end == Keep.ALWAYS:
            group.keep_log(requester)
        return State(
            store.applied,
            is_kept,
            bool(consumers),
            any(getattr(kept, "damaged", False) for _, kept in consumers.values()),
            group.log_range[0],
            min(_next_seq(store, 0), store.last_seq + 1),
            store.last_seq,
            store.last_time,
            store.erased_at,
            store.size,
            store.config,
        )

    def _messages(self, store: IReplicatedStream, request: PieceRequest) -> Steps[Piece]:
        seq, parts, room = request.start, [], request.size
        if seq > store.last_seq:
            return Piece(Supply.LACKING, end=NO_END)
        if self._held > _MOST_HELD:
            raise NoAnswer("the replica is busy")
        for _ in range(_MOST_READS):
            try:
                part, end = store.read_messages(seq, room, request.end)
                if end == seq:
                    yield from self._fetch(store, seq)
            except StoreFailed:
                if seq > request.start:
                    break
                return _refusal(store, seq)
            parts.append(part)
            seq, room = end, room - len(part)
            if room <= 0 or seq >= min(request.end, store.last_seq + 1):
                break
            yield
            self._check(store)
        if seq >= request.end:
            # the requester need not ask about the holes that follow
            seq = min(_next_seq(store, seq), store.last_seq + 1)
        outcome = Supply.FOUND if seq > request.start else Supply.UNAVAILABLE
        return Piece(outcome, end=seq, body=b"".join(parts))

    def _fetch(self, store: IReplicatedStream, seq: int) -> Steps[None]:
        fetching = fetch(store, seq)
        failure = None if fetching is None else (yield from awaited(fetching))
        self._check(store)
        if failure is not None:
            raise failure

    def _present(self, store: IReplicatedStream, request: PieceRequest) -> Steps[Piece]:
        """List the sequences that have a message, or may have one."""
        number, found = request.start // blocks.BLOCK, list[bytes]()
        # a later message is not missing, although a block that was listed before it lacks it
        end = min(request.end, store.last_seq + 1)
        while (seq := number * blocks.BLOCK) < end and len(found) < pieces.MOST_BLOCKS:
            bitmap = pieces.bitmap_of(store.present(number))
            for first, last in _lost(store):
                bitmap |= pieces.bitmap_between(number, first, last + 1)
            if bitmap:
                found.append(pieces.encode_block(number, bitmap))
            number = number + 1 if bitmap else _next_seq(store, seq) // blocks.BLOCK
            yield
            self._check(store)
        return Piece(Supply.FOUND, end=min(seq, end), body=b"".join(found))

    def _consumers(
        self, store: IReplicatedStream, server: int, request: PieceRequest
    ) -> Steps[Piece]:
        token, number = request.start, request.end
        session = self._sessions.get(server)
        if session is None or session.token != token:
            if number or len(self._sessions) >= _MOST_SESSIONS:
                return Piece(Supply.UNAVAILABLE)
            self._forget(server)
            timer = self._clock.callLater(_SESSION, self._forget, server)
            session = self._sessions[server] = _Session(token, store, timer)
        if session.store is not store or number >= session.number + _AHEAD:
            return Piece(Supply.UNAVAILABLE)
        session.timer.reset(_SESSION)
        # requests that are under way together share this work
        while session.has_more and session.number <= number:
            part, body = next(session.rest, b""), session.bodies[session.number]
            body += part
            session.has_more = bool(part)
            if len(body) >= max(request.size, 1):
                session.number += 1
                session.bodies[session.number] = bytearray()
                session.bodies.pop(session.number - _AHEAD - 1, None)
            yield
            self._check(store)
        if number < session.number - _AHEAD:
            return Piece(Supply.UNAVAILABLE)
        ahead = _AHEAD if number < session.number else 0
        return Piece(Supply.FOUND, end=ahead, body=bytes(session.bodies.get(number, b"")))

    def _forget(self, server: int) -> None:
        session = self._sessions.pop(server, None)
        if session is not None and session.timer.active():
            session.timer.cancel()

    def stop(self) -> None:
        """Answer no more."""
        self._stopped = True
        for server in [*self._sessions]:
            self._forget(server)
        if self._watchdog is not None:
            self._watchdog.cancel()
            self._watchdog = None
