"""What damage has cost one stream, from the moment it is noticed until it is acknowledged.

A loss is acknowledged when the stream's oldest messages are removed up to the place of the damage,
by a purge or by a limit. ``pubsub-admin repair`` replaces the whole stream instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice

from twisted.logger import Logger

from pubsub.jetstream.store.files.damage import Fault, Finding
from pubsub.jetstream.store.files.ranges import SequenceRanges

__all__ = ["Losses"]

#: The number of lost sequences that a hint can repeat: those of one full segment.
_MOST_HINTED = 1 << 17


class Losses:
    """The damage of one stream.

    :ivar lost: the sequences of damaged messages. While there are any, there is a ``text``.
    :ivar text: describes the first damage that is not acknowledged; ``""`` if there is none.
    :ivar last_seq: the highest sequence that this damage concerns.
    :ivar unreadable: why a segment could not be read the last time, by its path.
    :ivar changed: called after each change of these.
    :ivar found: called when damage is found in the open stream.
    """

    _log = Logger()

    def __init__(self) -> None:
        self.lost = SequenceRanges()
        self.text = ""
        self.last_seq = 0
        self.unreadable: dict[str, str] = {}
        self.changed: Callable[[], object] = lambda: None
        self.found: Callable[[], object] = lambda: None
        #: the segments whose damage was logged since the start: one fault can hit many messages
        self._logged: set[str] = set()

    def add(self, text: str, last_seq: int) -> None:
        """Record damage that concerns no message after ``last_seq``."""
        self.text = self.text or text
        self.last_seq = max(self.last_seq, last_seq)

    def message_damaged(self, seq: int, path: str, offset: int) -> None:
        """Report a message whose bytes are wrong."""
        self.lost.add(seq, seq)
        self.segment_damaged(path, offset, seq)

    def segment_damaged(self, path: str, offset: int, last_seq: int) -> None:
        """Report wrong bytes in a segment, which concern no message after ``last_seq``."""
        finding = Finding(Fault.SEGMENT_DAMAGED, path, offset)
        if path not in self._logged:
            self._logged.add(path)
            finding.log()
        self.add(finding.text, last_seq)
        self.changed()
        self.found()

    def read_failed(self, path: str, error: OSError) -> None:
        """Report a segment that cannot be read. That is no loss: the next attempt may succeed."""
        if path not in self.unreadable:
            finding = Finding(Fault.SEGMENT_UNREADABLE, path, error.strerror or str(error))
            finding.log()
            self.unreadable[path] = finding.text
            self.changed()

    def readable(self, path: str) -> None:
        """End the report of :meth:`read_failed`: the segment was read, or is not needed."""
        if self.unreadable.pop(path, None) is not None:
            self.changed()

    def is_before(self, seq: int) -> bool:
        """Whether a removal of all messages below a sequence acknowledges anything."""
        return bool(self.text) and (self.last_seq < seq or (bool(self.lost) and self.lost[0] < seq))

    def remove_before(self, seq: int) -> None:
        """Forget the damage below a sequence, as all messages there are removed."""
        if not self.is_before(seq):
            return
        self.lost.discard(0, seq - 1)
        if self.last_seq < seq:
            self._log.info(
                "Corruption cleared: the affected messages were removed. The error was: {text}",
                text=self.text,
            )
            self.text, self.last_seq = "", 0
            self._logged.clear()
        self.changed()

    def hinted(self) -> Iterator[int]:
        """The lost sequences for hints. The manifest has all of them."""
        return islice(self.lost, _MOST_HINTED)
