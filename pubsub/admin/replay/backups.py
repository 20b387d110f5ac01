"""Reads the messages of a backup as letters for a running stream."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterator
from typing import TYPE_CHECKING

from pubsub.errors import UsageError
from pubsub.jetstream.backups.contents import Content, Removal
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.jetstream.streams import headers as h
from pubsub.replay.letters import Letter, LetterSelection, failure_header
from pubsub.replay.requests import ReplayFailed
from pubsub.replay.sources import BATCH_BYTES, StreamLetters
from pubsub.router.subjects import is_valid_literal
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pathlib import Path

    from pubsub.replay.requests import Fields, ReplayRequests, Work

__all__ = ["BackupLetters", "find_archive"]

#: The names that the nats CLI gives an archive.
_ARCHIVES = ("stream.arc.s2", "stream.tar.s2")
#: The bytes of one read.
_CHUNK = 256 * 1024
#: The server's headers that a job keeps: without them, it would run early or never expire.
_KEPT = (b"Nats-TTL:", b"Nats-Schedule:", b"Nats-Schedule-")
#: The id of a replayed message, with the sequence and the time that it has in its backup.
_RESTORED = re.compile(rb"restored\.(\d{1,20})\.(\d{1,20})")


def find_archive(path: Path, stream: str) -> Path:
    """The archive itself, or the one in the backup of a stream or an account.

    :raises UsageError: there is none.
    """
    for each in (path, *(place / name for place in (path, path / stream) for name in _ARCHIVES)):
        if each.is_file():
            return each
    raise UsageError(f"{path} is neither an archive nor a directory with {' or '.join(_ARCHIVES)}")


def _is_key(subject: bytes) -> bool:
    return is_valid_literal(subject) and subject.decode(errors="ignore").encode() == subject


class BackupLetters(StreamLetters):
    """The messages of an archive that a stream does not have any more.

    :ivar present: the selected messages that were passed over because the stream has them.
    """

    def __init__(
        self, requests: ReplayRequests, name: str, max_payload: int, archive: Path
    ) -> None:
        super().__init__(requests, name, max_payload)
        self._archive = archive
        self._deleted = SequenceRanges()
        self._selection = LetterSelection()
        self._unread: Iterator[Content] = iter(())
        #: the time of the last message of the archive
        self._end = 0
        self.present = 0

    def _contents(self) -> Iterator[Content]:
        reader = BackupReader()
        try:
            with self._archive.open("rb") as file:
                while chunk := file.read(_CHUNK):
                    yield from reader.feed(chunk)
        except ValueError as error:
            raise ReplayFailed(f"{self._archive} is not a valid backup: {error}") from None
        if not reader.is_complete:
            raise ReplayFailed(f"{self._archive} is not a valid backup: it is truncated")

    def open(self, selection: LetterSelection) -> Work[None]:
        """Verify the whole archive. The older format names its deleted messages only at the end."""
        yield from self._read_state()
        config = self._info["config"]
        if config.get("allow_msg_counter") or self.name.startswith("OBJ_"):
            raise ReplayFailed(
                f"cannot replay into {self.name}: that would corrupt its counters or objects. "
                "Restore the backup elsewhere, and copy what you need"
            )
        self.has_keys = self.name.startswith("KV_") or config.get("max_msgs_per_subject") == 1
        self._selection, first, last = selection, 0, 0
        for content in self._contents():
            if isinstance(content, StoredMessage):
                first, last = first or content.seq, content.seq
                self._end = max(self._end, content.time)
            elif isinstance(content, Removal):
                for pair in content.ranges:
                    self._deleted.add(*pair)
            yield None
        self.rewind(max(first, selection.first), min(last, selection.last))

    def rewind(self, first: int, last: int) -> None:
        """Begin to read a range of sequences."""
        super().rewind(first, last)
        self._unread = self._contents()

    def read(self) -> Work[list[Letter]]:
        """Return the next selected messages, if any, and advance the position."""
        letters: list[Letter] = []
        size = 0
        while self.position <= self.last and len(letters) < self._max_gets and size < BATCH_BYTES:
            if (content := next(self._unread, None)) is None:
                raise ReplayFailed(f"{self._archive} has changed")
            if isinstance(content, StoredMessage) and content.seq >= self.position:
                self.position, letter = content.seq + 1, self._saved_letter(content)
                if letter.seq not in self._deleted and self._selection.matches(letter):
                    letters.append(letter)
                    size += letter.size
            yield None
        state = self._info["state"]
        seqs = [each.seq for each in letters if state["first_seq"] <= each.seq <= state["last_seq"]]
        found = yield from self._get([{"seq": seq} for seq in seqs])
        # A stream that was created again has other messages at the same sequences.
        stored = {(each["seq"], parse_moment(each["time"])) for each in found if each is not None}
        missing = [each for each in letters if (each.seq, each.time) not in stored]
        self.present += len(letters) - len(missing)
        current = yield from self.conditions(missing)
        missing = [each for each in missing if each.seq in current]
        # A worker may finish these before the second pass.
        for seq in {each.seq for each in letters} - {each.seq for each in missing}:
            self._deleted.add(seq, seq)
        return missing

    def conditions(self, letters: list[Letter]) -> Work[dict[int, list[bytes]]]:
        """Leave out the letters whose keys have newer values, and let the stream refuse the others
        if their keys change meanwhile."""
        found = yield from super().conditions(letters)
        # The other subjects are reported as invalid.
        keyed = [each for each in letters if self.has_keys and _is_key(each.subject)]
        for start in range(0, len(keyed), self._max_gets):
            part = keyed[start : start + self._max_gets]
            keys = [each.subject.decode() for each in part]
            lasts = yield from self._get([{"last_by_subj": key} for key in keys])
            # Behind a delete marker, the history may have a later value than the letter.
            firsts = yield from self._get([{"seq": 1, "next_by_subj": key} for key in keys])
            for letter, first, last in zip(part, firsts, lasts, strict=True):
                if self._supersedes(first, letter) or self._supersedes(last, letter):
                    del found[letter.seq]
                    self.outdated += 1
                else:
                    revision = last["seq"] if last else 0
                    found[letter.seq] = [b"%b: %d" % (h.EXPECTED_LAST_SUBJECT_SEQ, revision)]
        return found

    def _supersedes(self, message: Fields | None, letter: Letter) -> bool:
        """Whether a message is later than a letter, and no deletion that the replay is to undo."""
        if message is None:
            return False
        headers = b64decode(message.get("hdrs", ""))
        seq, time = message["seq"], parse_moment(message["time"])
        if restored := _RESTORED.fullmatch(get_header(headers, h.MSG_ID) or b""):
            seq, time = map(int, restored.groups())
        is_marker = get_header(headers, b"KV-Operation") or get_header(headers, h.MARKER_REASON)
        if is_marker and time > self._end:
            return False
        # A clock can go back, and a stream that was created again has other sequences.
        return bool(seq >= letter.seq or time > letter.time)

    def _saved_letter(self, message: StoredMessage) -> Letter:
        seq, time, subject, headers, payload = message
        reason, size = failure_header(headers, b"Reason"), len(headers) + len(payload)
        job_id = f"restored.{seq}.{time}"
        return Letter(seq, time, self.name, subject, "", reason, job_id, headers, payload, size)

    def defect(self, letter: Letter) -> str:
        """Why the message is no job; empty if it is one."""
        is_marker = get_header(letter.headers, h.MARKER_REASON) is not None
        return "the message is a delete marker" if is_marker else ""

    def job_headers(self, letter: Letter) -> list[bytes]:
        """The headers without those that applied to the first publish, such as a rollup."""
        kept = [
            line
            for line in filter(None, letter.headers.split(b"\r\n")[1:])
            if not line.lstrip().lower().startswith(b"nats-")
            or (line.startswith(_KEPT) and not line.startswith(h.SCHEDULE_NEXT))
        ]
        return kept + self._original_id(letter, h.MSG_ID)
