"""The requests with which a replica copies the state of another one, and their answers.

A request has a version, a kind, and four numbers: the incarnation of the stream, and three that
depend on the kind. An answer has the fields of :class:`Piece`, and a body:

=========  ========================  ==========================================================
kind       numbers                   body
=========  ========================  ==========================================================
STATE      last sequence, ``Keep``   :class:`State`
MESSAGES   start, end, bytes         records of messages
PRESENT    start, end                for each block with messages: its number, and their bitmap
CONSUMERS  session, number, bytes    records of consumers
STANDING                             :class:`Standing`
=========  ========================  ==========================================================

Records are those of :mod:`pubsub.jetstream.store.files.records`, without a salt.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import NamedTuple

from pubsub.consensus.interfaces import Position
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import records

__all__ = [
    "LARGEST",
    "MOST_BLOCKS",
    "NO_END",
    "BadPiece",
    "Keep",
    "Piece",
    "PieceKind",
    "PieceRequest",
    "Standing",
    "State",
    "Supply",
    "bitmap_between",
    "bitmap_of",
    "consumer_records",
    "decode_blocks",
    "encode_block",
    "record",
]

_VERSION = 1
#: The bytes after which a piece ends. The smallest messages in it are applied within 10 ms.
LARGEST = 256 * 1024 if COMPILED else 48 * 1024
#: A sequence after all others.
NO_END = 2**64 - 1
#: The most messages in a record of progress: a run of a few bytes could stand for billions.
_MOST_PENDING = 8192
#: The most blocks in a piece, and the most bytes of the members of a position.
MOST_BLOCKS = 256
_MOST_MEMBERS = 64 * 1024

_request = struct.Struct("<BBQQQQ")
_piece = struct.Struct("<B?QQQQQ")
_state = struct.Struct("<???QQQQQQQQI")
_standing = struct.Struct("<4Q")
_block = struct.Struct("<Q?")
_DIGITS = bytes.maketrans(b"\0\1", b"01")


class BadPiece(ValueError):
    """A request or an answer is malformed."""


class PieceKind(IntEnum):
    """What a request is about."""

    STATE = 1
    MESSAGES = 2
    PRESENT = 3
    CONSUMERS = 4
    STANDING = 5


class Keep(IntEnum):
    """When the source should keep its log from the position of its state."""

    NEVER = 0
    #: if few messages are left to copy
    NEAR_THE_END = 1
    ALWAYS = 2


class Supply(IntEnum):
    """What the source says about the start of a request."""

    FOUND = 0
    #: It does not know about the sequences below ``end``: they are damaged, or not there yet.
    LACKING = 1
    #: It may know later: a file or an archive cannot be read at present.
    UNAVAILABLE = 2


class PieceRequest(NamedTuple):
    """A request to another replica."""

    kind: PieceKind
    created: int
    start: int = 0
    end: int = 0
    size: int = 0

    def encode(self) -> bytes:
        """The bytes of the request."""
        return _request.pack(_VERSION, *self)

    @classmethod
    def decode(cls, data: bytes) -> PieceRequest:
        """Decode a request.

        :raises BadPiece: it is malformed, or has another version.
        """
        try:
            version, kind, created, start, end, size = _request.unpack(data)
            request = cls(PieceKind(kind), created, start, end, min(size, LARGEST))
        except (struct.error, ValueError) as error:
            raise BadPiece(f"a request is malformed: {error}") from None
        if version != _VERSION:
            raise BadPiece(f"a request has the unknown version {version}")
        return request


class Piece(NamedTuple):
    """An answer. It shows committed changes only.

    :ivar is_doubtful: the source is damaged, so it may have messages that were removed.
    :ivar until: the index of an entry that is at least as new as the answer.
    :ivar first_seq: the first sequence of the stream.
    :ivar erased_at: the index of the last entry that has erased a message.
    :ivar end: the sequence up to which the body is complete. For consumers, the number of further
        pieces that may be requested at a time; 0 after the last one.
    :ivar last_index: the end of the source's Raft log.
    """

    outcome: Supply
    is_doubtful: bool = False
    until: int = 0
    first_seq: int = 0
    erased_at: int = 0
    end: int = 0
    last_index: int = 0
    body: bytes = b""

    def encode(self) -> bytes:
        """The bytes of the answer."""
        return _piece.pack(*self[:-1]) + self.body

    @classmethod
    def decode(cls, data: bytes) -> Piece:
        """Decode an answer.

        :raises BadPiece: it is malformed.
        """
        try:
            outcome, *fields = _piece.unpack_from(data)
            return cls._make((Supply(outcome), *fields, data[_piece.size :]))
        except (struct.error, ValueError) as error:
            raise BadPiece(f"an answer is malformed: {error}") from None


class State(NamedTuple):
    """A replica at a position. All but ``position`` may be newer.

    :ivar is_kept: whether the source keeps its log from the position.
    :ivar has_consumers: whether it has any.
    :ivar doubts_consumers: whether damage may have cost changes of a consumer.
    :ivar log_base: the index after which its Raft log begins.
    """

    position: Position
    is_kept: bool
    has_consumers: bool
    doubts_consumers: bool
    log_base: int
    first_seq: int
    last_seq: int
    last_time: int
    erased_at: int
    size: int
    config: bytes

    def encode(self) -> bytes:
        """The body of the answer."""
        index, term, members = self.position
        return _state.pack(*self[1:-1], index, term, len(members)) + members + self.config

    @classmethod
    def decode(cls, body: bytes) -> State:
        """Decode the body of an answer.

        :raises BadPiece: it is malformed.
        """
        if len(body) < _state.size:
            raise BadPiece("a state is incomplete")
        *fields, index, term, length = _state.unpack_from(body)
        end = _state.size + length
        state = cls._make((Position(index, term, body[_state.size : end]), *fields, body[end:]))
        if length > _MOST_MEMBERS or end > len(body):
            raise BadPiece("a state has malformed members")
        if not 0 < state.first_seq <= state.last_seq + 1 < NO_END:
            raise BadPiece("a state has impossible sequences")
        return state


class Standing(NamedTuple):
    """What a replica could add to a quorum, or to a new group.

    Its piece has the last term of the log in ``until``, ``is_doubtful`` while the replica
    catches up or is rebuilt, and 1 in ``end`` if the disk predates the replica.

    :ivar replica: its id; 0 for a server that has none.
    :ivar leader: the one that it knows, or 0.
    :ivar applied: the index of the newest state that it has, committed or not; 0 if there is none.
    :ivar members: those at its position; ``b""`` if it has none.
    """

    replica: int
    leader: int
    applied: int
    last_seq: int
    members: bytes

    def encode(self) -> bytes:
        """The body of the answer."""
        return _standing.pack(*self[:-1]) + self.members

    @classmethod
    def decode(cls, body: bytes) -> Standing:
        """Decode the body of an answer.

        :raises BadPiece: it is malformed.
        """
        if not 0 <= len(body) - _standing.size <= _MOST_MEMBERS:
            raise BadPiece("a standing is malformed")
        return cls._make((*_standing.unpack_from(body), body[_standing.size :]))


def bitmap_of(present: bytes) -> int:
    """Convert a byte for each sequence of a block, 0 or 1, to a bit for each."""
    if b"\0" not in present:
        return (1 << len(present)) - 1
    return int(present.translate(_DIGITS)[::-1], 2)


def bitmap_between(number: int, first: int, end: int) -> int:
    """The bitmap of those sequences of a block that are in a range."""
    low, high = (min(max(seq - number * blocks.BLOCK, 0), blocks.BLOCK) for seq in (first, end))
    return (1 << high) - (1 << low) if low < high else 0


def encode_block(number: int, bitmap: int) -> bytes:
    """Encode which sequences of a block have messages."""
    is_full = bitmap.bit_count() == blocks.BLOCK
    return _block.pack(number, is_full) + (
        b"" if is_full else bitmap.to_bytes(blocks.BLOCK // 8, "little")
    )


def decode_blocks(body: bytes) -> dict[int, int]:
    """Decode the bitmaps of blocks, by their numbers.

    :raises BadPiece: they are malformed.
    """
    found: dict[int, int] = {}
    at = 0
    for _ in range(MOST_BLOCKS):
        if at + _block.size > len(body):
            break
        number, is_full = _block.unpack_from(body, at)
        start = at + _block.size
        at = start if is_full else start + blocks.BLOCK // 8
        bitmap = int.from_bytes(body[start:at], "little")
        found[number] = (1 << blocks.BLOCK) - 1 if is_full else bitmap
    if at != len(body):
        raise BadPiece("a list of messages is malformed")
    return found


def record(kind: int, seq: int = 0, name: str = "", payload: bytes = b"") -> bytes:
    """Encode a record that is no message."""
    out = bytearray()
    records.add_record(out, kind, 0, seq, 0, name.encode(), b"", payload)
    return bytes(out)


def consumer_records(body: bytes) -> Iterator[tuple[int, str, bytes]]:
    """Check the records of consumers, one at a time; yield their kinds, names and bytes.

    :raises BadPiece: a record is malformed.
    """
    at = 0
    while at < len(body):
        try:
            found = records.read_record(body, at)
            if found is None or found.kind not in _OF_CONSUMERS:
                raise ValueError("its checksum or kind is wrong")
            name = found.subject.decode()
            if found.kind != records.CONSUMER:
                _check_progress(found.payload)
        except (struct.error, ValueError) as error:
            raise BadPiece(f"the record of a consumer is malformed: {error}") from None
        start, at = at, at + records.record_size(body, at)
        yield found.kind, name, body[start:at]


_OF_CONSUMERS = (records.CONSUMER, records.PROGRESS, records.PROGRESS_CHANGED)


def _check_progress(payload: bytes) -> None:
    (runs,) = struct.unpack_from("<Q", payload, 32)
    if runs > _MOST_PENDING or len(payload) != 40 + 32 * runs:
        raise ValueError("its length is wrong")
    # the last four bytes of a run have the number of its further messages
    further = struct.unpack_from("<" + "28xI" * runs, payload, 40)
    if runs + sum(further) > _MOST_PENDING:
        raise ValueError("it has too many messages")
