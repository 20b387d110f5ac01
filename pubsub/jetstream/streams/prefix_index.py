"""Keeps the table of a stream's prefixes equal to its store.

Nothing of it is stored or replicated, so it works with any store. It is built in steps from the
messages: at a start, on a new leader, for a new quota, and when the store has lost something.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.streams.fetching import NotCached, retrying
from pubsub.jetstream.streams.headers import MARKER_REASON
from pubsub.jetstream.streams.prefixes import ABSENT, COUNTED, MARKER, SUPERSEDED, PrefixTable
from pubsub.jetstream.streams.stored_headers import HeaderReader
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.quota_rule import QuotaRule
    from pubsub.steps import Steps

__all__ = ["PrefixIndex", "is_delete_marker"]

#: The headers by which clients recognize a deleted key, each with a test of its value.
_MARKERS: dict[bytes, Callable[[bytes | None], bool]] = {
    b"KV-Operation": (b"DEL", b"PURGE").__contains__,
    MARKER_REASON: bool,
}
#: The number of messages that are added in a step, which takes a few milliseconds at most.
_PART = 1024
#: The number of messages that are loaded one by one in a step.
_LOADED = 64
#: The seconds of counting from which on the log explains why publishers have waited.
_SLOW = 1.0

_log = Logger()


def is_delete_marker(headers: bytes) -> bool:
    """Whether a message of a bucket deletes its key."""
    return bool(headers) and any(test(get_header(headers, key)) for key, test in _MARKERS.items())


class PrefixIndex:
    """The prefixes of one stream, for one rule.

    :param built: called when :meth:`build_soon` has completed the table.
    """

    def __init__(self, stream: StreamContext, rule: QuotaRule, built: Callable[[], object]) -> None:
        self._stream, self._store, self._built = stream, stream.store, built
        self._counts_keys = rule.counts_keys
        trimmed = MARKER if rule.counts_keys else ABSENT if rule.rejects else COUNTED
        self._table = PrefixTable(rule.tokens, rule.most, trimmed)
        self._is_building = self.is_closed = False
        self.reset()
        stream.watchers[self._removing] = None

    def reset(self) -> None:
        """Forget all messages."""
        self._table.clear()
        #: The table has exactly the messages below this sequence; with 0, it has all.
        self._next: int = self._store.first_seq if self._store.messages else 0
        #: when the counting has begun
        self._since: float | None = None
        #: for each header of markers: its reader, and the first sequence that it has not read
        self._readers = {key: HeaderReader(key, strict=False) for key in _MARKERS}
        self._unread = dict.fromkeys(_MARKERS, 0)
        #: the markers that these have found, from ``_next`` on
        self._markers: set[int] = set()
        #: keys that have lost their last revision, so that an earlier one may count again
        self._uncovered: Sequence[bytes] = ()

    def close(self) -> None:
        """Stop following the stream, and free the memory."""
        self.is_closed = True
        self._stream.watchers.pop(self._removing, None)
        self.reset()

    def table(self) -> PrefixTable | None:
        """The table, which is valid until the next removal; ``None`` while it is incomplete."""
        # A store drops a corrupt message without a notice.
        if not self._next and len(self._table) != self._store.messages:
            self.reset()
        if self._uncovered:
            self._restore_revisions()
        return None if self._next else self._table

    # building

    def build(self) -> Steps[None]:
        """Complete the table in steps. Several callers share the work."""
        while (yield from retrying(self._advance)):
            yield

    def build_soon(self) -> None:
        """Complete the table in the background."""
        if not self._is_building and self.table() is None:
            self._is_building = True
            self._stream.account.slices.run(self._build_later())

    def _build_later(self) -> Steps[None]:
        try:
            # The caller may be changing the stream.
            yield
            yield from self.build()
        finally:
            self._is_building = False
        if not self.is_closed:
            self._built()

    def _advance(self) -> bool:
        """Read some headers or subjects; return whether there is more to do."""
        if self.is_closed or self.table() is not None:
            return False
        if self._since is None:
            self._since = self._stream.clock.seconds()
        end = self._store.last_seq + 1
        if not self._counts_keys:
            known = end
        elif COMPILED and capabilities(self._store).has_plain_files:
            known = self._scan_markers(end)
        else:
            known = self._load_markers(end)
        most = min(_PART, max(known - self._next, 1))
        seqs, following = self._store.search(None, self._next, most)
        seqs = seqs[: bisect_left(seqs, known)]
        subjects = self._subjects(seqs)
        self._table.add_all(subjects, seqs, self._kinds(subjects, seqs))
        self._next = max(self._next, min(following or end, known))
        if self._next >= end:
            self._next = 0
            self._markers.clear()
            if (seconds := self._stream.clock.seconds() - self._since) >= _SLOW:
                _log.warn(
                    "Stream {account} > {stream}: publishers had to wait {seconds:.1f} s while "
                    "{count} messages were counted for the quota",
                    account=self._stream.account.name,
                    stream=self._stream.config.name,
                    seconds=seconds,
                    count=len(self._table),
                )
        return self.table() is None

    def _scan_markers(self, end: int) -> int:
        """Find the next markers; return the sequence below which all are known."""
        for key, unread in self._unread.items():
            if unread <= self._next < end:
                found, rest = self._readers[key].read(self._store, range(self._next, end))
                pairs = zip(found.seqs, found.values, strict=True)
                self._markers.update(seq for seq, value in pairs if _MARKERS[key](value))
                self._unread[key] = rest.start if rest else end
        return min(end, *self._unread.values())

    def _load_markers(self, end: int) -> int:
        """The same for a store in which a scan would load each message once for each header."""
        seqs, following = self._store.search(None, self._next, _LOADED)
        for seq in seqs:
            try:
                message = self._readers[MARKER_REASON].load(self._store, seq)
            except NotCached:
                if seq == seqs[0]:
                    raise
                return seq
            if message is not None and is_delete_marker(message.headers):
                self._markers.add(seq)
        return following or end

    def _kinds(self, subjects: Sequence[bytes], seqs: Sequence[int]) -> list[int]:
        if not self._counts_keys:
            return [COUNTED] * len(seqs)
        kinds = [MARKER if seq in self._markers else COUNTED for seq in seqs]
        self._markers.difference_update(seqs)
        if self._store.messages > self._store.subject_count:
            for at, state in enumerate(map(self._store.subject_state, subjects)):
                if state is None or state.last != seqs[at]:
                    kinds[at] += SUPERSEDED
        return kinds

    def _subjects(self, seqs: Sequence[int]) -> list[bytes]:
        read = getattr(self._store, "subjects_of", None)
        return [*map(self._store.subject_of, seqs)] if read is None else read(seqs)

    # following the stream

    def appending(self, subject: bytes, headers: bytes) -> None:
        """Add the message that the store gets next."""
        table, kind = self.table(), COUNTED
        if self._counts_keys:
            kind = MARKER if is_delete_marker(headers) else COUNTED
            if (state := self._store.subject_state(subject)) is not None:
                self._table.supersede(state.last)
        if table is None:
            self.build_soon()
        else:
            table.add(subject, self._store.last_seq + 1, kind)

    def _removing(self, seqs: Sequence[int], replaced: bool) -> None:
        if self._uncovered:
            self._restore_revisions()
        if isinstance(seqs, range) and self._is_purge(seqs):
            self._keep_from(seqs.stop)
            return
        listed = self._table.discard_all(seqs)
        if self._counts_keys and self._store.messages > self._store.subject_count:
            self._uncovered = self._subjects(seqs if self._next else listed)
        elif len(seqs) > 1 and not self._table:
            # The compiled table keeps the memory of removed messages for later ones.
            self._table.clear()

    def _is_purge(self, seqs: range) -> bool:
        """Whether it is faster to list the messages that stay."""
        store = self._store
        is_long = seqs.start <= store.first_seq and len(seqs) > _PART
        return is_long and store.count(None, seqs.stop) < len(seqs)

    def _keep_from(self, seq: int) -> None:
        kept: list[int] = []
        while seq:
            found, seq = self._store.search(None, seq)
            kept += [each for each in found if self._table.kind_of(each) != ABSENT]
        kinds = [*map(self._table.kind_of, kept)]
        self._table.clear()
        self._table.add_all(self._subjects(kept), kept, kinds)

    def _restore_revisions(self) -> None:
        subjects, self._uncovered = self._uncovered, ()
        for subject in filter(None, subjects):
            state = self._store.subject_state(subject)
            if state is not None and (kind := self._table.kind_of(state.last)) >= SUPERSEDED:
                self._table.discard_all((state.last,))
                self._table.add(subject, state.last, kind - SUPERSEDED)
