"""Compares copies of a stream that are on different servers and do not run.

The servers exchange a :class:`CopySummary` and their consumers through the catalog. A copy
*continues* another if it has the same configuration, and the same messages with the same times up
to the other's last sequence. Then the other has no message of its own, and the progress of its
consumers holds for both.
"""

from __future__ import annotations

import base64
import hashlib
import json
import struct
import zlib
from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.store.progress import from_ack_floor
from pubsub.jetstream.store.server_records import client_consumers
from pubsub.jetstream.streams.fetching import load_now, retrying
from pubsub.steps import awaited
from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoreFailed

if TYPE_CHECKING:
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["CopySummary", "continues", "pack_consumers", "summarize", "take_consumers"]

#: The bytes to digest in one step; a message counts as at least a 64th of them.
_STEP = 256 * 1024
#: The compressed bytes of the consumers of one copy, which is enough for several thousand. Those of
#: all copies are in one entry of the catalog.
_MOST_PACKED = 128 * 1024
#: The unacknowledged messages that are encoded in one step. A consumer with more of them is passed
#: on with its ack floor.
_MOST_PENDING = 4096
#: The compressed bytes that are read in one step.
_PIECE = 1024


class CopySummary(NamedTuple):
    """What ``StreamRecord.copies`` says about a copy. An empty digest equals no other."""

    #: The messages up to here were compared, or an operator has decided about them.
    last_seq: int = -1
    #: the digest of all that clients can see, but for times
    contents: str = ""
    #: that of the configuration and the messages, with their times
    history: str = ""

    def encode(self) -> str:
        """Return the text for the catalog."""
        return ":".join(map(str, self))

    @classmethod
    def decode(cls, text: str) -> CopySummary:
        """The inverse of :meth:`encode`. Level 1 has only ``contents``, or ``-`` without them."""
        if ":" not in text:
            return cls(contents=text.strip("-"))
        last_seq, contents, history, *_ = text.split(":")
        return cls(int(last_seq), contents, history)


def summarize(store: IStreamStore) -> Steps[CopySummary]:
    """Read a whole copy.

    :raises StoreFailed: a message cannot be read.
    """
    contents = hashlib.sha256(b"%d %d %b" % (store.first_seq, store.last_seq, store.config))
    for name, (_, kept) in sorted(client_consumers(store).items()):
        progress = kept.progress()
        state = name, progress.delivered[1], progress.ack_floor[1], len(progress.pending)
        contents.update(repr(state).encode())
        yield
    histories = yield from _histories(store, [store.last_seq], contents)
    return CopySummary(store.last_seq, contents.hexdigest(), histories[store.last_seq])


def continues(store: IStreamStore, others: Collection[CopySummary]) -> Steps[bool]:
    """Whether a copy continues all of some others, none of which has a higher last sequence.

    :raises StoreFailed: a message cannot be read.
    """
    histories = yield from _histories(store, [each.last_seq for each in others])
    return all(histories[each.last_seq] == each.history for each in others)


def _histories(
    store: IStreamStore, ends: Iterable[int], contents: Any = None
) -> Steps[dict[int, str]]:
    """Digest the messages up to each of some sequences.

    :param contents: another digest, which gets them without their times.
    """
    history, found, done, work = hashlib.sha256(store.config), {}, 0, 0
    for end in sorted(ends):
        while 0 < (seq := store.next_seq(None, done + 1)) <= end:
            message, done = (yield from retrying(load_now, store, seq)), seq
            if message is None:
                raise StoreFailed(f"message {seq} is lost")
            parts = message.subject, message.headers, message.payload
            data = struct.pack("<4Q", seq, *map(len, parts)) + b"".join(parts)
            history.update(struct.pack("<q", message.time) + data)
            if contents is not None:
                contents.update(data)
            work += max(len(data), _STEP // 64)
            if work >= _STEP:
                work = 0
                yield
        # without a message, only the incarnation shows that the sequences mean the same
        found[end] = history.hexdigest() + ("" if done else f"-{store.created}")
    return found


def pack_consumers(store: IStreamStore) -> Steps[str | None]:
    """Encode the consumers of a copy with their progress; ``None`` if they are too many."""
    packer, packed = zlib.compressobj(), bytearray()
    for name, (config, kept) in client_consumers(store).items():
        progress = kept.progress()
        is_large = len(progress.pending) + len(progress.redelivered) > _MOST_PENDING
        if is_large or getattr(kept, "damaged", False):
            progress = from_ack_floor(progress)._replace(redelivered={})
        tables = [*progress.pending.items()], [*progress.redelivered.items()]
        line = [name, config.decode(errors="surrogateescape"), *progress[:2], *tables]
        packed += packer.compress(json.dumps(line).encode() + b"\n")
        if len(packed) > _MOST_PACKED:
            return None
        yield
    return base64.b64encode(packed + packer.flush()).decode()


def _unpack(text: str) -> Iterator[tuple[str, bytes, ConsumerProgress]]:
    packed, unpacker, rest = base64.b64decode(text), zlib.decompressobj(), b""
    for at in range(0, len(packed), _PIECE):
        *lines, rest = (rest + unpacker.decompress(packed[at : at + _PIECE])).split(b"\n")
        for name, config, delivered, floor, pending, again in map(json.loads, lines):
            waiting = {seq: PendingAck(*each) for seq, each in pending}
            progress = ConsumerProgress(tuple(delivered), tuple(floor), waiting, dict(again))
            yield name, config.encode(errors="surrogateescape"), progress


def take_consumers(
    store: IStreamStore, packed: Iterable[str], *, is_continued: bool
) -> Steps[list[str]]:
    """Give a copy the consumers of others that it lacks; return their names.

    :param is_continued: whether it continues the others. Then its consumers also get the furthest
        progress. Otherwise the new ones begin at their ack floor, or at the end of this copy.
    :raises StoreFailed: they cannot be stored.
    """
    added, present = [], {**store.consumers()}
    for name, config, progress in (each for text in packed for each in _unpack(text)):
        if name not in present:
            floor = progress.ack_floor[0], min(progress.ack_floor[1], store.last_seq)
            start = ConsumerProgress((progress.delivered[0], floor[1]), floor)
            present[name] = config, store.add_consumer(name, config)
            present[name][1].replace(progress if is_continued else start)
            added.append(name)
        own, kept = present[name]
        # another record may be that of a deleted consumer with the same name
        if is_continued and config == own and _rank(progress) > _rank(kept.progress()):
            kept.replace(progress)
        yield
    yield from awaited(store.commit())
    return added


def _rank(progress: ConsumerProgress) -> tuple[int, ...]:
    return progress.ack_floor[1], progress.delivered[1], -len(progress.pending)
