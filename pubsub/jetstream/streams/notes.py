"""What a stream has to know about the headers of its messages: their ids and TTLs.

A stream that starts has to read its messages for that. A follower notes them as they arrive, so
that it can take over at once.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Callable, Sequence
from itertools import compress
from operator import itemgetter
from typing import TYPE_CHECKING

from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns
from pubsub.router.large_dicts import SequenceDict

if TYPE_CHECKING:
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Slices
    from pubsub.store_interfaces import IStreamStore

__all__ = ["MessageNotes", "MessageTtls"]

#: the first header of a name, as :func:`~pubsub.jetstream.streams.headers.read_headers` finds it
_ID, _TTL = (re.compile(rb"(?s)\r\n%b(?::|(?=\r\n))(.*?)\r\n" % name) for name in (h.MSG_ID, h.TTL))


class MessageTtls:
    """The messages that have a TTL.

    :ivar ends: a heap of (expiry time, sequence).
    :ivar kept: the messages with ``Nats-TTL: never``, which ``max_age`` does not remove.
    :ivar unread: the sequences whose TTLs are only in the store.
    """

    def __init__(self, unread: range = range(0)) -> None:
        self.ends: list[tuple[int, int]] = []
        self.kept: SequenceDict[None] = SequenceDict()
        self.unread = unread

    @classmethod
    def of(cls, config: StreamConfig, store: IStreamStore) -> MessageTtls:
        """Those of a store whose messages were not read."""
        return cls(range(store.first_seq, store.last_seq + 1)) if config.allow_msg_ttl else cls()

    def add(self, seq: int, stored: int, ttl: int) -> None:
        """Add a message; ``stored`` and ``ttl`` are nanoseconds."""
        if ttl == h.NO_EXPIRY:
            self.kept[seq] = None
        else:
            heapq.heappush(self.ends, (stored + ttl, seq))

    def free(self, slices: Slices) -> None:
        """Free the memory in steps."""
        slices.empty(self.ends)
        slices.empty(self.kept)


class MessageNotes:
    """The ids and TTLs of the messages in a store.

    :param now: nanoseconds since 1970.
    :ivar unread: the ids up to this sequence are only in the store; 0 if there are none.
    :ivar unread_at: a time after that of all those messages.
    """

    def __init__(self, config: StreamConfig, store: IStreamStore, now: int) -> None:
        self.config = config
        self.ids = Duplicates(config.duplicate_window)
        self.unread, self.unread_at = store.last_seq, max(now, store.last_time)
        self.ttls = MessageTtls.of(config, store)

    def fits(self, config: StreamConfig) -> bool:
        """Whether the notes are also complete for another configuration."""
        own = self.config
        return (own.duplicate_window, own.allow_msg_ttl, own.mirror is None) == (
            config.duplicate_window,
            config.allow_msg_ttl,
            config.mirror is None,
        )

    def add(self, messages: Sequence[Headed], exists: Callable[[int], object]) -> None:
        """Note messages that follow all earlier ones. There is no Python code for each id.

        :param exists: tells whether the store has the message with a sequence.
        """
        seqs, times, _, headers = zip(*messages, strict=True)
        if self.config.mirror is None:
            self.ids.add_all(_values(_ID, seqs, times, headers))
            self.ids.forget(times[-1])
        if self.config.allow_msg_ttl:
            ends = self.ttls.ends
            # about as many as were added: all of them could take too long
            for _ in range(2 * len(seqs)):
                if ends and not exists(ends[0][1]):
                    heapq.heappop(ends)
                else:
                    break
            for seq, time, value in zip(*_values(_TTL, seqs, times, headers), strict=True):
                # a copied message can have an invalid one
                if h.is_ttl(value):
                    self.ttls.add(seq, time, h.read_ttl(value))

    def revert(self, store: IStreamStore, slices: Slices) -> None:
        """Forget the changes that a leader had not committed. It may have let messages expire."""
        self.ids.revert(store.last_seq, b"")
        self.ttls.free(slices)
        self.ttls = MessageTtls.of(self.config, store)

    def free(self, slices: Slices) -> None:
        """Free the memory in steps."""
        self.ttls.free(slices)
        if self.ids:
            slices.run(self.ids.clear())


def _values(
    header: re.Pattern[bytes], seqs: Sequence[int], times: Sequence[int], headers: Sequence[bytes]
) -> IdColumns:
    """The messages in which a header is not empty, with its values."""
    found = [*map(header.search, headers)]
    values = [*map(bytes.strip, map(itemgetter(1), filter(None, found)))]
    return IdColumns(
        [*compress(compress(seqs, found), values)],
        [*compress(compress(times, found), values)],
        [*filter(None, values)],
    )
