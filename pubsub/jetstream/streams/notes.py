"""What a stream has to know about the headers of its messages: their ids and TTLs.

A stream that starts has to read its messages for that. A follower notes them as they arrive, so
that it can take over at once.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Sequence
from itertools import chain, compress, starmap
from operator import itemgetter
from typing import TYPE_CHECKING

from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns
from pubsub.jetstream.streams.id_records import ids_after
from pubsub.router.large_dicts import SequenceDict

if TYPE_CHECKING:
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Slices
    from pubsub.store_interfaces import IStreamStore

__all__ = ["MessageNotes", "MessageTtls"]

#: the first header of a name, as :func:`~pubsub.jetstream.streams.headers.read_headers` finds it
_ID, _TTL = (re.compile(rb"(?s)\r\n%b(?::|(?=\r\n))(.*?)\r\n" % name) for name in (h.MSG_ID, h.TTL))
#: The number of removed messages whose TTLs are forgotten with each entry.
_FEW = 1024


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
    :ivar last_seq: that of the store after the last entry.
    :ivar unread: the ids up to this sequence are only in the store; 0 if there are none.
    :ivar unread_at: a time after that of all those messages.
    """

    def __init__(self, config: StreamConfig, store: IStreamStore, now: int) -> None:
        self.config, self.last_seq = config, store.last_seq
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

    def add(self, messages: Sequence[Headed], records: Sequence[tuple[str, bytes]]) -> None:
        """Note the messages after ``last_seq``. There is no Python code for each id.

        :param records: the new ones of the store, with the ids of messages that are gone already.
        """
        seqs, times, _, headers = zip(*messages, strict=True) if messages else ((),) * 4
        if self.config.mirror is None:
            ids = _values(_ID, seqs, times, headers)
            if gone := [*ids_after(records, self.last_seq)]:
                # the time 0 only keeps the id of the last message, and is in no window
                rows = filter(itemgetter(1), chain.from_iterable(starmap(zip, (ids, *gone))))
                ids = (
                    IdColumns(*zip(*ordered, strict=True)) if (ordered := sorted({*rows})) else ids
                )
            if ids.ids:
                self.ids.add_all(ids)
                self.ids.forget(ids.times[-1])
        if self.config.allow_msg_ttl:
            for seq, time, value in zip(*_values(_TTL, seqs, times, headers), strict=True):
                # a copied message can have an invalid one
                if h.is_ttl(value):
                    self.ttls.add(seq, time, h.read_ttl(value))

    def applied(self, store: IStreamStore) -> None:
        """An entry was applied, and its messages are noted."""
        ends, added, self.last_seq = self.ttls.ends, store.last_seq - self.last_seq, store.last_seq
        # some more than were added: all of them could take too long
        for _ in range(2 * added + _FEW) if ends else ():
            if not ends or store.subject_of(ends[0][1]):
                break
            heapq.heappop(ends)

    def revert(self, store: IStreamStore, slices: Slices) -> None:
        """Forget the changes that a leader had not committed. It may have let messages expire."""
        self.ids.revert(store.last_seq, b"")
        self.last_seq, self.unread = store.last_seq, min(self.unread, store.last_seq)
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
