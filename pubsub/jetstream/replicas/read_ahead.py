"""Asks one source for ranges of messages before the copy gets there, so that the link stays full.

The sizes of the messages are unknown, and an answer ends when its piece is full. So the ranges are
guessed from the last answers, and the rest of one that was too long is asked for when that shows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.replicas import pieces
from pubsub.jetstream.replicas.pieces import Piece, PieceKind, State, Supply

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.replicas.peers import Peers

__all__ = ["RangeRequests"]

#: The messages that a piece should have at most: with new subjects, each takes a microsecond.
_MOST_MESSAGES = 2048
#: The part of a piece that a range should fill: the rest of one needs another round trip.
_FILL = 7 / 8


class _Range:
    """The sequences of a request; once it is answered, those of them that the answer covers."""

    def __init__(self, start: int, stop: int, answer: Deferred[Piece | None]) -> None:
        self.start, self.stop = start, stop
        self.answer = answer.addCallback(self._answered)

    def _answered(self, piece: Piece | None) -> Piece | None:
        if piece is not None and piece.outcome == Supply.FOUND and piece.end > self.start:
            self.stop = min(self.stop, piece.end)
        return piece


class RangeRequests:
    """The requests for the messages of a state."""

    def __init__(self, peers: Peers, source: int, state: State) -> None:
        self._peers, self._source, self._end = peers, source, state.last_seq + 1
        #: in order and without overlaps; the first is the one that was taken last
        self._ranges: list[_Range] = []
        #: the bytes that an answer is expected to have, and the least of those
        self._size = self._usual = max(min(state.size, pieces.LARGEST), 1)
        by_size = (self._end - state.first_seq) * _FILL * pieces.LARGEST / max(state.size, 1)
        #: the number of sequences in the next request
        self._span = max(int(min(by_size, _MOST_MESSAGES)), 1)
        #: the sequences of the last answers, and the pieces that they fill; older ones count less
        self._covered = self._filled = 0.0

    def take(self, seq: int) -> Deferred[Piece | None]:
        """The piece that begins at a sequence, which is after that of the last call."""
        ranges = self._ranges = [each for each in self._ranges if each.start >= seq]
        most = self._peers.window(self._source, self._size)
        for at in range(most):
            stop = min(seq + self._span, ranges[at].start if at < len(ranges) else self._end)
            if seq < stop:
                answer = self._peers.send(self._source, PieceKind.MESSAGES, seq, stop, self._size)
                ranges.insert(at, _Range(seq, stop, answer))
            elif at == len(ranges):
                break
            seq = ranges[at].stop
        return ranges[0].answer

    def next_start(self, end: int) -> int:
        """Where to continue after a piece that has passed over holes up to ``end``: a request under
        way is only of use from its start."""
        return next((each.start for each in self._ranges if each.start <= end < each.stop), end)

    def adapt(self, piece: Piece, messages: int) -> None:
        """Learn from the piece that was taken last, and the number of its messages."""
        taken, size = self._ranges[0], len(piece.body)
        filled = max(size / (_FILL * pieces.LARGEST), messages / _MOST_MESSAGES)
        self._covered = self._covered / 2 + taken.stop - taken.start
        # the least value bounds how fast ranges grow where there are few messages
        self._filled = self._filled / 2 + max(filled, 1 / 8)
        self._span = max(int(min(self._covered / self._filled, 2**48)), 1)
        self._size = max(self._usual, size, self._size // 2)
