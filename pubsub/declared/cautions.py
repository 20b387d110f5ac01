"""Finds what is valid in declarations, but probably a mistake."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from pubsub.router.subjects import overlaps

if TYPE_CHECKING:
    from pubsub.jetstream.declarations import DeclaredStream

__all__ = ["unknown_metadata", "unstored_dead_letters"]


def unknown_metadata(streams: Sequence[DeclaredStream]) -> Iterator[tuple[str, str]]:
    """Yield the label and the warning of each entry with a ``pubsub.`` key that has no effect."""
    for stream in streams:
        for consumer in ("", *stream.consumers):
            if text := stream.metadata_warning(consumer):
                yield _label(stream, consumer), text


def unstored_dead_letters(streams: Sequence[DeclaredStream]) -> Iterator[tuple[str, str]]:
    """The same for the dead-letter subjects that no declared stream of the account stores."""
    for stream in streams:
        for consumer, subject in stream.dead_letter_subjects.items():
            stored = (
                s for each in streams if each.account == stream.account for s in each.subjects
            )
            if not any(overlaps(subject.encode(), each.encode()) for each in stored):
                text = f"has the dead-letter subject {subject}, which no declared stream stores"
                yield _label(stream, consumer), text


def _label(stream: DeclaredStream, consumer: str) -> str:
    return " > ".join(filter(None, (stream.account, stream.config["name"], consumer)))
