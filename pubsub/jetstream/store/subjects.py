"""The subjects in the index of a stream (:mod:`pubsub.jetstream.store.index`)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.store_interfaces import SubjectState

if TYPE_CHECKING:
    from array import array

__all__ = ["IndexedSubject", "PackedSubjects", "remove_from_subjects"]


class PackedSubjects(NamedTuple):
    """Subjects with their numbers, as files have them. Numbers and lengths have 32 bits."""

    numbers: bytes | memoryview = b""
    lengths: bytes | memoryview = b""
    texts: bytes | memoryview = b""

    def items(self) -> Iterator[tuple[int, bytes]]:
        """Each number with its subject."""
        numbers, lengths = memoryview(self.numbers).cast("I"), memoryview(self.lengths).cast("I")
        texts, at = bytes(self.texts), 0
        for number, length in zip(numbers, lengths, strict=True):
            yield number, texts[at : at + length]
            at += length


class IndexedSubject:
    """A subject that has at least one message."""

    __slots__ = ("first", "last", "messages", "number", "text")

    def __init__(self, number: int, text: bytes, seq: int) -> None:
        self.number = number
        self.text = text
        self.first = self.last = seq
        self.messages = 1

    def state(self) -> SubjectState:
        """The first and the last message, and their number."""
        return SubjectState(self.first, self.last, self.messages)


def remove_from_subjects(
    by_text: dict[bytes, IndexedSubject],
    by_number: dict[int, IndexedSubject],
    numbers: array[int],
    start: int,
) -> tuple[dict[int, bytes], list[IndexedSubject]]:
    """Subtract removed messages from their subjects, and remove the subjects without messages.
    The first message of the others becomes unknown.

    :param numbers: the subject of each removed message from the sequence ``start`` on; 0 for other
        sequences.
    :return: the texts of these subjects by their numbers, and the remaining subjects whose last
        message was removed.
    """
    texts, without_last = {}, []
    counts = Counter(numbers)
    counts.pop(0, None)
    for number, count in counts.items():
        known = by_number[number]
        texts[number] = known.text
        known.messages -= count
        if not known.messages:
            del by_text[known.text], by_number[number]
            continue
        known.first = 0
        if 0 <= known.last - start < len(numbers) and numbers[known.last - start]:
            without_last.append(known)
    return texts, without_last


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.index_parts import IndexedSubject
    from pubsub.jetstream.native.removal import remove_from_subjects
