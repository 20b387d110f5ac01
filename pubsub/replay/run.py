"""One replay: a survey that changes nothing, and then a second pass that moves the letters.

A letter is removed only after its stream has acknowledged the job. The id of the job depends only
on the letter, and on whether that is removed, so the stream drops the jobs that a second run
repeats. Hence a run keeps no state, and can be killed at any point. It holds one batch of letters
at a time.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.replay.letters import ReasonGroups, failure_header
from pubsub.replay.originals import Originals
from pubsub.replay.requests import (
    DENIED,
    JobPublish,
    RequestBatch,
    checked,
    error_code,
    is_transient,
)
from pubsub.replay.sources import BATCH_BYTES
from pubsub.replay.targets import MAX_REPORTED, ReplayTargets

if TYPE_CHECKING:
    from pubsub.replay.letters import Letter, LetterSelection
    from pubsub.replay.requests import Fields, Work
    from pubsub.replay.sources import StreamLetters

__all__ = ["LetterReplay", "SkippedLetters"]

#: The letters that are published together, and share a sync.
_BATCH = 256
#: A limited rate is spread over so many batches a second.
_BATCHES_PER_SECOND = 10
#: The causes and streams that a report names, and the sequences for each cause.
_MAX_NAMED, _MAX_EXAMPLES = 20, 10
#: The errors for a key that another client has written meanwhile.
_CONFLICTS = (
    errors.STREAM_WRONG_LAST_SEQUENCE.number,
    errors.STREAM_WRONG_LAST_SEQUENCE_CONSTANT.number,
)


class SkippedLetters:
    """The selected letters whose jobs are not sent, by cause."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._examples: dict[str, list[int]] = {}

    def add(self, seq: int, cause: str) -> None:
        """Count a letter."""
        cause = cause[:MAX_REPORTED]
        if cause not in self.counts and len(self.counts) >= _MAX_NAMED:
            cause = "other causes"
        self.counts[cause] += 1
        if self.counts[cause] <= _MAX_EXAMPLES:
            self._examples.setdefault(cause, []).append(seq)

    def lines(self) -> list[str]:
        """A sentence for each cause."""
        lines = []
        for cause, count in self.counts.items():
            seqs = ", ".join(map(str, self._examples[cause])) + ", ..." * (count > _MAX_EXAMPLES)
            lines.append(f"{count:,} cannot be sent again: {cause} (sequence {seqs})")
        return lines


class LetterReplay:
    """Sends the jobs of the selected letters, removes the letters, or does both.

    :param rate: the most letters per second; 0 for no limit.
    :ivar selected: the letters that the survey has found; ``streams`` counts their valid jobs.
    :ivar done: the letters that were sent or, without ``sends``, removed.
    :ivar duplicates: those of them whose jobs the stream already had.
    :ivar originals: the jobs that the survey has found still in their work queues.
    :ivar is_stopping: set by the driver to end after the current batch.
    """

    def __init__(
        self,
        source: StreamLetters,
        selection: LetterSelection,
        *,
        sends: bool = True,
        removes: bool = True,
        rate: float = 0.0,
    ) -> None:
        self.source, self._selection, self._requests = source, selection, source.requests
        self._sends, self._removes, self._rate = sends, removes, rate
        self._batch = max(1, min(_BATCH, int(rate / _BATCHES_PER_SECOND))) if rate else _BATCH
        self._next_batch = self._requests.seconds()
        self._first = self._last = 0
        self.targets = ReplayTargets(self._requests)
        self.reasons, self.skipped = ReasonGroups(), SkippedLetters()
        self.streams: Counter[str] = Counter()
        self.selected = self.done = self.duplicates = self.originals = 0
        self.last_ack: Fields | None = None
        self.is_stopping = False

    def survey(self) -> Work[None]:
        """Count the selected letters, and find the warnings of ``targets``."""
        yield from self.source.open(self._selection)
        self.targets = ReplayTargets(self._requests, spares_keys=self.source.has_keys)
        originals = Originals(self.source, self.targets.warn)
        while self._has_more():
            accepted = []
            for letter in (yield from self.source.read()):
                if self._selection.matches(letter):
                    self._first, self._last = self._first or letter.seq, letter.seq
                    self.selected += 1
                    self.reasons.add(letter.reason)
                    if (yield from self._accepts(letter)):
                        is_named = letter.stream in self.streams or len(self.streams) < _MAX_NAMED
                        self.streams[letter.stream if is_named else "other streams"] += 1
                        accepted.append(letter)
                yield None
            if self._removes:
                self.originals += sum(len(it) for _, it in (yield from originals.find(accepted)))

    @property
    def rest(self) -> str:
        """The range of sequences after the last complete batch, as ``FIRST-LAST``, or empty."""
        return f"{self._first}-{self._last}" if self._first <= self._last else ""

    def _has_more(self) -> bool:
        return self.source.position <= self.source.last and not self.is_stopping

    def _accepts(self, letter: Letter) -> Work[bool]:
        if not self._sends:
            return True
        cause = self.source.defect(letter)
        if not cause and self._removes and failure_header(letter.headers, b"Omitted-Headers"):
            cause = "the letter lacks some headers of its job"
        if cause := cause or (yield from self.targets.check(letter)):
            self.skipped.add(letter.seq, cause)
        return not cause

    def run(self) -> Work[None]:
        """Move the letters that the survey has found.

        :raises ReplayFailed: a stream is unavailable, or a permission is missing.
        """
        if not self.streams:
            return
        if self._removes:
            yield from self.source.check_removal()
        # The streams may have changed while the user was reading the survey.
        self.targets = ReplayTargets(self._requests, spares_keys=self.source.has_keys)
        self.skipped, originals = SkippedLetters(), Originals(self.source, self.targets.warn)
        self.source.rewind(self._first, self._last)
        batch: list[Letter] = []
        size = 0
        while self._has_more():
            for letter in (yield from self.source.read()):
                if self._selection.matches(letter) and (yield from self._accepts(letter)):
                    batch.append(letter)
                    size += letter.size
                if len(batch) == self._batch or size >= BATCH_BYTES:
                    yield from self._move(batch, originals)
                    batch, size = [], 0
                yield None
        yield from self._move(batch, originals)

    def _move(self, letters: list[Letter], originals: Originals) -> Work[None]:
        seconds = self._requests.seconds
        # The delays are short, so that a stop takes effect at any rate.
        while letters and not self.is_stopping and (delay := self._next_batch - seconds()) > 0:
            yield RequestBatch((), min(delay, 1.0))
        if self.is_stopping or not letters:
            return
        if self._rate:
            self._next_batch = seconds() + len(letters) / self._rate
        seqs, failure = [letter.seq for letter in letters], None
        if self._sends:
            seqs, failure = yield from self._publish(letters)
            self.done += len(seqs)
        if self._removes:
            # first the originals, since only their letters lead to them
            moved = {*seqs}
            for queue, kept in (
                yield from originals.find([it for it in letters if it.seq in moved])
            ):
                yield from queue.remove(kept)
            yield from self.source.remove(seqs)
            self.done += 0 if self._sends else len(seqs)
        if failure is not None:
            checked(failure, "publish a job")
        self._first = letters[-1].seq + 1

    def _publish(self, letters: list[Letter]) -> Work[tuple[list[int], Fields | None]]:
        """Return the sequences of the acknowledged letters, and an error that ends the run."""
        stored: list[int] = []
        for part in _with_distinct_subjects(letters) if self.source.has_keys else [letters]:
            seqs, failure = yield from self._publish_together(part)
            stored += seqs
            if failure is not None:
                return stored, failure
        return stored, None

    def _publish_together(self, letters: list[Letter]) -> Work[tuple[list[int], Fields | None]]:
        conditions = yield from self.source.conditions(letters)
        letters, jobs = [letter for letter in letters if letter.seq in conditions], []
        for letter in letters:
            # A job that was sent as a trial may be gone, and must not count for its letter.
            job_id = f"{letter.job_id}.moved" if self._removes else letter.job_id
            # A subject mapping could lead to another stream than the one that was checked.
            own = f"Nats-Msg-Id: {job_id}", f"Nats-Expected-Stream: {letter.stream}"
            headers = [*map(str.encode, own), *conditions[letter.seq]]
            headers += self.source.job_headers(letter)
            jobs.append(JobPublish(letter.seq, letter.subject.decode(), headers, letter.payload))
            yield None
        stored, failure = [], None
        for letter, answer in zip(letters, (yield from self._requests.send(jobs)), strict=True):
            if is_transient(answer) or error_code(answer) == DENIED:
                failure = answer
            elif conditions[letter.seq] and answer.get("error", {}).get("err_code") in _CONFLICTS:
                self.source.outdated += 1
            elif "error" in answer:
                self.skipped.add(letter.seq, str(answer["error"].get("description")))
            elif answer.get("stream") != letter.stream or not answer.get("seq"):
                self.skipped.add(letter.seq, f"the answer is not from {letter.stream}")
            else:
                stored.append(letter.seq)
                self.duplicates += bool(answer.get("duplicate"))
                self.last_ack = answer
        return stored, failure


def _with_distinct_subjects(letters: list[Letter]) -> list[list[Letter]]:
    """Split letters so that each follows the acknowledgement of the one before on its subject."""
    parts: dict[int, list[Letter]] = {}
    counts: Counter[bytes] = Counter()
    for letter in letters:
        counts[letter.subject] += 1
        parts.setdefault(counts[letter.subject], []).append(letter)
    return [*parts.values()]
