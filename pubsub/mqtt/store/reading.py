"""Reads many messages of a stream."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from pubsub.jetstream.compiled import is_compiled_store
from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.streams.fetching import NotCached, arrival, load_now, prefetch
from pubsub.mqtt.channel import MOST_BYTES
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, StoredMessage

__all__ = ["load_all", "load_first", "parts"]

#: Messages that are read in a step.
_PART = 128


def parts(
    store: IStreamStore, *patterns: bytes, seq: int = 1, most: int = _PART
) -> Iterator[Sequence[int]]:
    """The sequences of the messages that match, in parts for one step each."""
    selected = SubjectFilter(patterns) if patterns else None
    while seq:
        found, seq = store.search(selected, seq, most)
        yield found


def load_first(store: IStreamStore, seqs: Sequence[int]) -> Steps[list[StoredMessage]]:
    """Load the first of some messages and those that follow without a wait, up to ``MOST_BYTES``.
    The result is empty if the first one does not exist.

    :raises StoreFailed: the first one cannot be read.
    """
    messages: list[StoredMessage] = []
    if is_compiled_store(store):
        from pubsub.mqtt.native.runs import load_run

        messages += load_run(store, [*seqs])
        if messages:
            return messages
    while True:
        try:
            return _load_cached(store, seqs)
        except NotCached as miss:
            prefetch(store, seqs)
            yield from arrival(miss.ready)


def _load_cached(store: IStreamStore, seqs: Sequence[int]) -> list[StoredMessage]:
    messages: list[StoredMessage] = []
    size = 0
    for seq in seqs:
        try:
            message = load_now(store, seq)
        except StoreFailed, NotCached:
            if not messages:
                raise
            break
        if message is None:
            break
        messages.append(message)
        if (size := size + len(message.headers) + len(message.payload)) >= MOST_BYTES:
            break
    return messages


def load_all(
    store: IStreamStore,
    seqs: Sequence[int],
    loaded: Callable[[list[StoredMessage]], object],
    failed: Callable[[int, StoreFailed], object],
) -> Steps[None]:
    """Pass the messages that exist to ``loaded``, in one step or more."""
    while seqs:
        try:
            messages = yield from load_first(store, seqs)
        except StoreFailed as error:
            messages = []
            failed(seqs[0], error)
        loaded(messages)
        if seqs := seqs[len(messages) or 1 :]:
            yield
    yield
