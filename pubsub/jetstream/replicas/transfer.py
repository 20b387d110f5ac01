"""Copies the state of a stream from other replicas into a store, while the stream changes.

A store has committed data only, and a sequence never gets another message. So the store keeps what
it has, any replica can supply a message, and a copy resumes at ``last_seq`` after any interruption.
One replica, the *donor*, supplies the rest. The copy runs in rounds:

1. Get the donor's state, with its position.
2. Remove the messages that the donor does not have any more.
3. Copy the later messages.

In the last round the donor keeps its log from the position, and the consumers follow. Everything
in that round is read *at or after* the position, and entries only assign values. So the entries
from the position on turn the copy into the exact state, once they have passed the newest thing that
it has seen (``ahead_until``). Until the last round has ended, the store has no position.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from twisted.python.failure import Failure

from pubsub.jetstream.replicas import pieces
from pubsub.jetstream.replicas.peers import Interrupted
from pubsub.jetstream.replicas.pieces import BadPiece, Keep, Piece, PieceKind, State, Supply, record
from pubsub.jetstream.replicas.read_ahead import RangeRequests
from pubsub.jetstream.replicas.source import DOUBTED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.jetstream.store.files.stream import LOST
from pubsub.jetstream.streams.fetching import fetched
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.replicas.peers import Peers
    from pubsub.jetstream.store.interfaces import IReplicatedStream
    from pubsub.steps import Steps

__all__ = ["Forked", "MustRebuild", "Transfer"]

#: The most ranges in the record of lost messages: a record has up to 128 kB.
_MOST_LOST = 8000
#: The bytes that are written between two syncs. One sync may be under way meanwhile.
_BETWEEN_SYNCS = 16 * 1024 * 1024
#: The number of rounds after which the log is kept, however much is left.
_MOST_ROUNDS = 8
#: The number of messages that are removed in one step.
_TOGETHER = 1024
#: The number of messages that are overwritten one by one. With more, a new store is cheaper.
_MOST_ERASED = 16_384
_RUN = re.compile("1+")


class Forked(Exception):
    """The store has messages from another history than the donor's."""


class MustRebuild(Exception):
    """The store cannot be brought up to date in place.

    :ivar keep: whether its files may have something that the others lack.
    """

    def __init__(self, reason: str, *, keep: bool) -> None:
        super().__init__(reason)
        self.keep = keep


class Transfer:
    """The copy into one store. It can be run again after an interruption.

    :param progress: called with the source before and after its pieces; it may interrupt.
    :param may_lose: called before messages are given up; it raises ``Interrupted`` to wait.
    :ivar lost: the messages that were given up.
    :ivar size: the bytes of the copied messages.
    """

    def __init__(
        self,
        peers: Peers,
        store: IReplicatedStream,
        account: str,
        progress: Callable[[int, State], object],
        may_lose: Callable[[], object],
    ) -> None:
        self._peers = peers
        self.store = store
        self._account = account
        self._progress = progress
        self._may_lose = may_lose
        self.lost = SequenceRanges()
        self.size = self._synced = self._erased = 0
        #: no message in the store was erased by an entry up to this index
        self._erased_at: int = store.erased_at
        #: whether the messages that the store has had before are known to be those of the group
        self._is_compared = False
        self._syncing: Deferred[object] | None = None

    def run(self, donor: int, answer: Piece, others: Collection[int] = ()) -> Steps[State]:
        """Copy the state of a donor; the caller gives the store the position of the result.

        :param answer: its answer to a request for the state.
        :param others: replicas that complete the state of a damaged donor.
        :raises Interrupted: a source is missing.
        :raises Forked: the store must not be used any more.
        :raises MustRebuild: the store has to be replaced.
        :raises StoreFailed: the store cannot be written.
        """
        store, left = self.store, pieces.NO_END
        for round_ in range(1, _MOST_ROUNDS + 1):
            state = State.decode(answer.body)
            is_exact = state.position.index >= store.ahead_until
            self._describe(state, answer, 0)
            yield from self._trim(donor, answer, is_exact=is_exact)
            if not (self._is_compared or answer.is_doubtful):
                yield from self._compare(donor, answer, is_exact=is_exact)
                self._is_compared = True
            before, left = left, state.last_seq - store.last_seq
            has_switched = yield from self._messages(donor, state)
            # An earlier donor may have been ahead of this one, and a later one may be behind it.
            if store.last_seq == state.last_seq:
                self._describe(state, answer, state.last_time)
            if has_switched:
                # another source may not have removed all that the donor has
                yield from self._trim(donor, answer, is_exact=False)
            if state.is_kept:
                break
            # a stream that grows as fast as it is copied has no end to come near to
            is_last = 4 * left > 3 * before or round_ == _MOST_ROUNDS - 1
            keep = Keep.ALWAYS if is_last else Keep.NEAR_THE_END
            answer = yield from self._peers.fetch(donor, PieceKind.STATE, store.last_seq, keep)
        else:
            raise BadPiece("the donor does not keep its log")
        yield from self._consumers(donor, state, replace=True)
        for server in others:
            yield from self._complete(server, state)
        self._note_losses()
        return state

    def _compare(self, donor: int, answer: Piece, *, is_exact: bool) -> Steps[None]:
        """Check the last message that both have. A group that was restored from older snapshots
        uses sequences again, and its log may not reach back far enough to show that."""
        store, end = self.store, State.decode(answer.body).last_seq + 1
        if store.next_seq(None, end):
            if is_exact:
                raise Forked
            if donor == self._peers.leader and answer.last_index < store.ahead_until:
                raise MustRebuild("it has later messages than its leader", keep=True)
        while seq := self._last_before(end):
            piece = yield from awaited(self._peers.send(donor, PieceKind.MESSAGES, seq, seq + 1))
            if piece is None:
                raise Interrupted(f"{self._peers.name(donor)} does not answer")
            if piece.outcome != Supply.FOUND:
                return
            if theirs := records.read_record(piece.body):
                # the store reports damage by itself
                with suppress(StoreFailed):
                    yield from fetched(store, seq)
                    own = records.read_record(store.read_messages(seq, 1, seq + 1)[0])
                    if own and own.seq == theirs.seq and own.time != theirs.time:
                        raise Forked
                return
            # it was removed a moment ago
            end = seq if seq > piece.first_seq else 0

    def _last_before(self, end: int) -> int:
        """The last sequence below this one that has a message; 0 if there is none."""
        low, high = 0, end
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (
                (middle, high) if 0 < self.store.next_seq(None, middle) < end else (low, middle)
            )
        return low

    def _describe(self, state: State, answer: Piece, last_time: int) -> None:
        """Store the configuration."""
        store, out = self.store, bytearray()
        payload = records.pack_stream(store.first_seq, last_time, state.config)
        names = store.name.encode(), self._account.encode()
        records.add_record(out, records.STREAM, 0, store.last_seq, store.created, *names, payload)
        store.apply_piece(bytes(out), answer.until)

    def _pace(self, size: int) -> Steps[None]:
        """End a step that has written something, and wait if the disk is behind."""
        self.size += size
        if self.store.write_error:
            raise StoreFailed(self.store.write_error)
        if self.size - self._synced >= _BETWEEN_SYNCS:
            earlier, self._syncing = self._syncing, None
            result = None if earlier is None else (yield from awaited(earlier))
            if isinstance(result, list):
                result[0].raiseException()
            # nobody waits for the last one
            self._synced, self._syncing = self.size, self.store.sync().addErrback(_wrapped)
        yield

    # removals

    def _trim(self, server: int, answer: Piece, *, is_exact: bool) -> Steps[None]:
        """Remove the messages that a source does not have.

        :param answer: that to a request for its state.
        :param is_exact: whether the source has seen all removals that the store has.
        """
        store, state = self.store, State.decode(answer.body)
        end = min(store.last_seq, state.last_seq) + 1
        seq = min(store.first_seq, state.first_seq) if is_exact else store.first_seq
        # the first sequence may show an erasure that was committed only after the state was read
        if answer.erased_at <= self._erased_at:
            yield from self._raise_floor(state.first_seq, 0)
            seq = max(seq, state.first_seq)
        while seq < end:
            piece = yield from self._peers.fetch(server, PieceKind.PRESENT, seq, end)
            if not seq < piece.end <= end:
                raise BadPiece("a list of messages has the wrong range")
            theirs = pieces.decode_blocks(piece.body)
            for number, bitmap in theirs.items() if is_exact and not piece.is_doubtful else ():
                if bitmap & ~self._bitmap(number) & pieces.bitmap_between(number, seq, piece.end):
                    raise MustRebuild("it lacks messages that another replica has", keep=True)
                yield
            while 0 < (found := store.next_seq(None, seq)) < piece.end:
                number = found // blocks.BLOCK
                gone = self._bitmap(number) & ~theirs.get(number, 0)
                yield from self._remove(
                    number, gone & pieces.bitmap_between(number, seq, piece.end), piece
                )
                seq = (number + 1) * blocks.BLOCK
                yield
            seq = piece.end
        self._erased_at = max(self._erased_at, state.erased_at)

    def _bitmap(self, number: int) -> int:
        """The sequences of a block that have a message, or had one that is lost."""
        bitmap = pieces.bitmap_of(self.store.present(number))
        for first, last in self.lost.pairs():
            bitmap |= pieces.bitmap_between(number, first, last + 1)
        return bitmap

    def _remove(self, number: int, bitmap: int, piece: Piece) -> Steps[None]:
        """Remove messages of a block. The source does not know which ones were erased."""
        erases = piece.erased_at > self._erased_at
        if erases and bitmap:
            self._erased += bitmap.bit_count()
            # under a steady load, each new copy would meet as many removals as this one
            if self._erased > _MOST_ERASED and not self.size:
                raise MustRebuild("one of many removed messages was erased", keep=False)
        start = number * blocks.BLOCK
        while bitmap:
            if part := bitmap & (1 << _TOGETHER) - 1:
                runs = _RUN.finditer(f"{part:b}"[::-1])
                pairs = records.pack_pairs((start + r.start(), start + r.end() - 1) for r in runs)
                kind = records.ERASED if erases else records.REMOVED
                self.store.apply_piece(record(kind, payload=pairs), piece.until)
                yield
            bitmap, start = bitmap >> _TOGETHER, start + _TOGETHER

    def _raise_floor(self, seq: int, until: int) -> Steps[None]:
        store = self.store
        while store.messages and store.first_seq < seq:
            # all at once is fast
            floor = store.last_seq + 1 if seq > store.last_seq else store.first_seq + blocks.BLOCK
            store.apply_piece(record(records.FLOOR, min(floor, seq)), until)
            yield

    # messages

    def _messages(self, donor: int, state: State) -> Steps[bool]:
        """Copy the messages up to the last one of a state; return whether others had to help."""
        store, source, end = self.store, donor, state.last_seq + 1
        self._skip(state.first_seq, 0)
        #: the answers of the sources that have failed at the next sequence
        failed: dict[int, Piece | None] = {}
        has_switched = False
        while store.last_seq + 1 < end:
            seq = store.last_seq
            refusal = yield from self._copy(source, state)
            if store.last_seq > seq:
                failed = {}
            if store.last_seq + 1 >= end:
                break
            if source == donor and refusal is None and not has_switched:
                raise Interrupted(f"{self._peers.name(donor)} does not answer")
            failed[source], has_switched = refusal, True
            source = next((s for s in (donor, *self._peers.servers) if s not in failed), 0)
            if not source:
                self._give_up(failed, end)
                source, failed = donor, {}
        return has_switched

    def _copy(self, source: int, state: State) -> Steps[Piece | None]:
        """Copy messages as far as one source has them; return its last answer."""
        store, end = self.store, state.last_seq + 1
        self._progress(source, state)
        ahead, piece = RangeRequests(self._peers, source, state), None
        while (seq := store.last_seq + 1) < end:
            piece = yield from awaited(ahead.take(seq))
            if piece is None or piece.outcome != Supply.FOUND:
                break
            before = store.messages
            self._store(piece, seq, min(end, ahead.next_start(piece.end)))
            ahead.adapt(piece, store.messages - before)
            self._progress(source, state)
            yield from self._pace(len(piece.body))
            if piece.erased_at <= self._erased_at:
                yield from self._raise_floor(piece.first_seq, piece.until)
        return piece

    def _store(self, piece: Piece, seq: int, end: int) -> None:
        if piece.end <= seq:
            raise BadPiece("a piece has no messages")
        self.store.apply_piece(piece.body, piece.until)
        if self.store.last_seq >= piece.end:
            raise MustRebuild("a piece had messages beyond its end", keep=False)
        self._skip(end, piece.until)

    def _skip(self, end: int, until: int) -> None:
        if end > self.store.last_seq + 1:
            self.store.apply_piece(record(records.SKIPPED, end - 1), until)

    def _give_up(self, failed: dict[int, Piece | None], end: int) -> None:
        """Skip messages if all replicas say that they lack them."""
        seq = self.store.last_seq + 1
        lacking = [p for p in failed.values() if p is not None and p.outcome == Supply.LACKING]
        if len(lacking) < len(failed):
            names = self._peers.names(s for s, piece in failed.items() if piece not in lacking)
            raise Interrupted(f"message {seq} is damaged, and only {names} may still have it")
        self._may_lose()
        end = max(seq + 1, min(end, *(piece.end for piece in lacking)))
        self.lost.add(seq, end - 1)
        # the entries in the logs count these messages
        self._skip(end, max(max(piece.until, piece.last_index) for piece in lacking))

    def _note_losses(self) -> None:
        if self.lost:
            earlier = self.store.lost
            known = earlier.pairs() if isinstance(earlier, SequenceRanges) else []
            pairs = SequenceRanges([*known, *self.lost.pairs()]).pairs()
            payload = records.pack_pairs(pairs[-_MOST_LOST:])
            self.store.apply_piece(record(records.CONSUMER, name=LOST, payload=payload), 0)

    # consumers

    def _consumers(self, server: int, state: State, *, replace: bool) -> Steps[None]:
        """Copy the consumers of a source: in place of all others, or only the missing ones."""
        store, token = self.store, next(self._peers.tokens)
        old = set(store.consumers())
        send, number = partial(self._peers.send, server, PieceKind.CONSUMERS, token), 0
        answers = deque([send(0)] if state.has_consumers else ())
        while answers:
            piece = yield from awaited(answers.popleft())
            if piece is None or piece.outcome != Supply.FOUND:
                raise Interrupted(f"{self._peers.name(server)} has not sent all consumers")
            if not piece.end:
                answers.clear()
            while len(answers) < min(piece.end, self._peers.window(server, pieces.LARGEST)):
                number += 1
                answers.append(send(number, pieces.LARGEST))
            for _, name, data in pieces.consumer_records(piece.body):
                if name in old and replace:
                    old.remove(name)
                    store.apply_piece(record(records.CONSUMER_REMOVED, name=name), piece.until)
                if name not in old and (replace or name.removeprefix(DOUBTED) not in old):
                    store.apply_piece(data, piece.until)
                    yield from self._pace(len(data))
        for name in sorted(old) if replace else ():
            store.apply_piece(record(records.CONSUMER_REMOVED, name=name), 0)
            yield

    def _complete(self, server: int, donor: State) -> Steps[None]:
        """Add what damage may have cost the donor: removals, and whole consumers."""
        answer = yield from self._peers.fetch(server, PieceKind.STATE, 0, Keep.NEVER)
        state = State.decode(answer.body)
        self.store.apply_piece(record(records.SKIPPED, self.store.last_seq), answer.until)
        yield from self._trim(server, answer, is_exact=False)
        if state.position.index >= donor.position.index:
            yield from self._consumers(server, state, replace=False)


def _wrapped(failure: Failure) -> list[Failure]:
    return [failure]
