"""Each way in which the files of a store can be wrong, and what the store decides then.

The code that reads a file only names the row of :class:`Fault` that applies. The decision of that
row says whether the store or the stream opens, what is logged, and whether ``/healthz`` and
``pubsub-admin verify`` fail. Three rules stand behind the rows:

- Only the entries whose bytes were hit are lost. In an encrypted or compressed file, these are the
  entries of one frame.
- The store cannot know more than its files say, so the evidence is in several of them: the entries
  and headers of a log are numbered, and the ``manifest`` knows where each log ended.
- Bytes that may be needed are kept, and files that the store does not understand stay as they are.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from twisted.logger import Logger, LogLevel

from pubsub.store_interfaces import StoreFailed

__all__ = ["CannotOpen", "Decision", "Fault", "FileFindings", "Finding"]

_log = Logger()


class Decision(Enum):
    """What the store does about a fault."""

    #: The store does not open, and changes nothing.
    REFUSE = auto()
    #: The stream does not open, and keeps its name and its files. This is a problem of the store.
    KEEP_CLOSED = auto()
    #: All that is left is served. This is a problem of the store until it is acknowledged.
    REPORT = auto()
    #: Nothing known to be confirmed is lost by this. The store logs a warning, and goes on.
    WARN = auto()


_NEWER = "{path} was written by a newer version of pubsub"
_TORN = "{detail} look like a write that a crash has interrupted"


class Fault(Enum):
    """The table. A text has the fields ``path`` and ``detail``."""

    def __init__(self, decision: Decision, text: str) -> None:
        self.decision = decision
        self.text = text

    # the marker
    MARKER_DAMAGED = Decision.WARN, "{path} is damaged or missing; it is written again"
    MARKER_NEWER = Decision.REFUSE, _NEWER + " or by another program"
    # the keys, of which the file has two copies
    KEYS_COPY_DAMAGED = Decision.WARN, "one copy of the keys in {path} is damaged; it is replaced"
    KEYS_DAMAGED = Decision.REFUSE, "{path} is damaged, and the key opens neither of its copies"
    KEYS_MISSING = Decision.REFUSE, "{path} is missing, and without it, no stream can be decrypted"
    KEYS_NEWER = Decision.REFUSE, _NEWER + " (format of keys: {detail})"
    # the manifest
    MANIFEST_DAMAGED = Decision.WARN, "{path} is damaged or missing; streams are opened without it"
    MANIFEST_NEWER = Decision.REFUSE, _NEWER + " (format of the manifest: {detail})"
    # journals; the log of a stream reports the messages that it lacks afterwards
    JOURNAL_WRITE_DAMAGED = Decision.WARN, "{path} is damaged at {detail}; the rest is replayed"
    JOURNAL_INCOMPLETE = Decision.WARN, "a part of {path} is not replayed: " + _TORN
    JOURNAL_DAMAGED = (
        Decision.REPORT,
        "a journal was damaged or missing, so any stream may lack its last messages; see {path}",
    )
    JOURNAL_NEWER = Decision.REFUSE, _NEWER + " (format of the journal: {detail})"
    # the directory of a stream
    STREAM_MISSING = (
        Decision.KEEP_CLOSED,
        "{path} is missing; restore it, or drop the stream with pubsub-admin repair",
    )
    STREAM_UNREADABLE = Decision.KEEP_CLOSED, "cannot recover {path}: {detail}"
    STREAM_WITHOUT_ENTRIES = (
        Decision.KEEP_CLOSED,
        "the whole log in {path} is damaged or missing; restore it, or move the directory away",
    )
    STREAM_SUPERSEDED = Decision.WARN, "{path} is not a current stream; moved it to {detail}"
    # segments, also those in an archive
    SEGMENT_TORN = (
        Decision.WARN,
        "the end of {path} is damaged, but was not confirmed; see {detail}",
    )
    SEGMENT_INCOMPLETE = Decision.WARN, "{path} is truncated: " + _TORN
    SEGMENT_DAMAGED = Decision.REPORT, "{path} is damaged at {detail}; the messages there are lost"
    SEGMENT_CUT = Decision.REPORT, "{path} is too short; the messages at its end are lost"
    SEGMENT_MISSING = Decision.REPORT, "{path} is missing; the messages in it are lost"
    SEGMENT_FOREIGN = Decision.WARN, "{path} has no readable entry of this log; see {detail}"
    SEGMENT_NEWER = Decision.KEEP_CLOSED, _NEWER
    SEGMENT_UNREADABLE = Decision.REPORT, "cannot read {path}: {detail}"
    # files that refer to an archive; one without a readable name is a foreign segment
    REFERENCE_DAMAGED = Decision.WARN, "{path} is damaged; the archive is read instead"
    REFERENCE_NEWER = Decision.KEEP_CLOSED, _NEWER + " (format of the archive: {detail})"
    ARCHIVE_MISSING = Decision.KEEP_CLOSED, "{path} is archived, but no archive is configured"
    # files that only repeat others
    HINT_DAMAGED = Decision.WARN, "{path} is damaged or of another version; its segment is read"
    REDO_DAMAGED = Decision.WARN, "{path} is incomplete or damaged; it is discarded"
    # in any directory
    STRAY = Decision.WARN, "{path} is no file of the store; it is ignored"


class Finding(NamedTuple):
    """A fault of one file.

    :ivar place: where in a log the fault is, if it is in one.
    """

    fault: Fault
    path: str
    detail: object = ""
    place: int = 0

    @property
    def text(self) -> str:
        """The description for the operator."""
        return self.fault.text.format(path=self.path, detail=self.detail)

    def log(self) -> None:
        """Log the fault."""
        level = LogLevel.warn if self.fault.decision is Decision.WARN else LogLevel.error
        _log.emit(level, "{text}", text=self.text, path=self.path, fault=self.fault.name)


class CannotOpen(StoreFailed):
    """A store or a stream must not be opened."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(finding.text)
        self.finding = finding


class FileFindings:
    """The faults that were found while files were read, each one once."""

    def __init__(self) -> None:
        self._found: dict[Finding, None] = {}

    def add(self, fault: Fault, path: str, detail: object = "", place: int = 0) -> None:
        """Apply the decision about a fault.

        :raises CannotOpen: the store or the stream must not be opened.
        """
        finding = Finding(fault, path, detail, place)
        if fault.decision in (Decision.REFUSE, Decision.KEEP_CLOSED):
            raise CannotOpen(finding)
        self._found[finding] = None

    def take(self) -> list[Finding]:
        """Return the faults so far, and forget them."""
        found, self._found = [*self._found], {}
        return found
