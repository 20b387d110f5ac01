"""Fetches messages from a distant archive before they are loaded, so that the server never waits
for the network."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.store_interfaces import IFetchingStreamStore

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, StoreFailed

__all__ = ["fetch", "fetched", "is_unavailable"]


def fetch(store: IStreamStore, seq: int) -> Deferred[StoreFailed | None] | None:
    """Begin to fetch a message, see :class:`~pubsub.store_interfaces.IFetchingStreamStore`.

    :return: ``None`` if the message can be loaded at once. Otherwise a Deferred that fires when it
        is worth another call, or with the reason why the message cannot be read.
    """
    if not IFetchingStreamStore.providedBy(store):
        return None
    return store.fetch(seq)


def fetched(store: IStreamStore, seq: int) -> Steps[None]:
    """Wait until a message can be loaded at once.

    :raises StoreFailed: it cannot be read at present.
    """
    while (ready := fetch(store, seq)) is not None:
        outcome: list[StoreFailed | None] = []
        yield ready.addCallback(outcome.append)
        if outcome[0] is not None:
            raise outcome[0]


def is_unavailable(store: IStreamStore, seq: int) -> bool:
    """Whether a message that the store has failed to load still exists, instead of being lost."""
    return bool(store.subject_of(seq)) and seq not in store.lost
