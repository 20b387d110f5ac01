"""Finds out whether a stream rejects publishes for lack of room."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.host import HostedStream

__all__ = ["reached_limit"]


def reached_limit(hosted: HostedStream) -> str:
    """The limit that leaves no room for another message of average size; ``""`` if none does."""
    # servers without JetStream import this module, too
    from pubsub.jetstream.streams.config import NEW
    from pubsub.jetstream.streams.space import Space

    config, store = hosted.stream.config, hosted.stream.store
    size = store.size + max(store.size // max(store.messages, 1), 1)
    if 0 < config.max_msgs <= store.messages:
        return "max_msgs" if config.discard == NEW else ""
    if 0 < config.max_bytes < size:
        return "max_bytes" if config.discard == NEW else ""
    return "storage limit" if size > Space(hosted.stream.context).ceiling() else ""
