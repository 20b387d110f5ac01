"""Finds the jobs that a work queue has kept although they have dead letters.

A consumer that does not move its jobs leaves them in the queue after ``max_deliver``, and the next
consumer would run them. So they are removed with their letters. Any publisher can forge a letter,
and a new stream uses the sequences again: an original also has the subject and payload of its
letter, and is not younger.
"""

from __future__ import annotations

from base64 import b64decode
from itertools import groupby
from typing import TYPE_CHECKING

from pubsub.jetstream.fields import parse_moment
from pubsub.replay.letters import failure_header
from pubsub.replay.requests import ReplayFailed
from pubsub.replay.sources import StreamLetters
from pubsub.replay.targets import STREAM_NAME

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.replay.letters import Letter
    from pubsub.replay.requests import Work

__all__ = ["Originals"]

#: The streams that are remembered, and the digits of a sequence.
_MAX_QUEUES, _MAX_DIGITS = 100, 19


class _Queue(StreamLetters):
    """The stream that letters name."""

    def keeps_jobs(self) -> Work[bool]:
        """Return whether it is a work queue; fail if its messages could not be removed."""
        yield from self._read_state()
        if is_queue := bool(self._info["config"].get("retention") == "workqueue"):
            yield from self.check_removal()
        return is_queue

    def originals(self, letters: list[Letter]) -> Work[list[int]]:
        """Return the sequences of those that it has."""
        seqs = []
        for at in range(0, len(letters), self._max_gets):
            part = letters[at : at + self._max_gets]
            messages = yield from self._get([{"seq": _sequence(letter)} for letter in part])
            for letter, message in zip(part, messages, strict=True):
                if (
                    message is not None
                    and message["subject"].encode(errors="replace") == letter.subject
                    and b64decode(message.get("data", "")) == letter.payload
                    and parse_moment(message["time"]) <= letter.time
                ):
                    seqs.append(message["seq"])
                yield None
        return seqs


class Originals:
    """The originals of the letters of one run.

    :param warn: receives why some of them stay.
    """

    def __init__(self, source: StreamLetters, warn: Callable[[str], None]) -> None:
        self._source, self._warn = source, warn
        #: ``None`` for a stream that keeps its messages
        self._queues: dict[str, _Queue | None] = {}

    def find(self, letters: list[Letter]) -> Work[list[tuple[StreamLetters, list[int]]]]:
        """Return queues, each with sequences of originals."""
        found: list[tuple[StreamLetters, list[int]]] = []
        for name, group in groupby(filter(_sequence, letters), lambda letter: letter.stream):
            try:
                if (queue := (yield from self._queue(name))) is not None:
                    found.append((queue, (yield from queue.originals([*group]))))
            except ReplayFailed as failure:
                self._queues[name] = None
                self._warn(f"the jobs that {name} has kept stay there: {failure}")
        return found

    def _queue(self, name: str) -> Work[_Queue | None]:
        if name not in self._queues:
            if len(self._queues) >= _MAX_QUEUES:
                self._queues.clear()
            queue = _Queue(self._source.requests, name, self._source.max_payload)
            self._queues[name] = queue if (yield from queue.keeps_jobs()) else None
        return self._queues[name]


def _sequence(letter: Letter) -> int:
    """Where the original may be; 0 if it was acknowledged."""
    if letter.reason != "max_deliver" or failure_header(letter.headers, b"Move") == "true":
        return 0
    text = failure_header(letter.headers, b"Sequence")
    is_number = text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS
    return int(text) if is_number and STREAM_NAME.fullmatch(letter.stream) else 0
