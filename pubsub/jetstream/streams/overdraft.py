"""Lets a dead letter exceed a storage limit if it takes the place of its message.

Otherwise a queue that has filled the store could not get rid of a failed job. The excess is bounded
because a dead letter is larger than its message, and because another server cannot vouch for one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.config import LIMITS, MEMORY
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["MOVE_HEADER", "may_overdraw", "may_overdraw_memory"]

#: A dead letter has this header if storing it acknowledges its message.
MOVE_HEADER = b"Dead-Letter-Move"
#: The excess, as a share of the limit, at which moves stop. At twice that, a server is unhealthy.
_MAX_EXCESS = 0.05


def may_overdraw(stream: StreamContext, headers: bytes) -> bool:
    """Whether a message for which the server or the account has no room is stored anyway."""
    config = stream.config
    if _freed_storage(stream, headers) != config.storage:
        return False
    stream.count()
    return bool(stream.account.is_within_limits(config.storage, config.num_replicas, _MAX_EXCESS))


def may_overdraw_memory(stream: StreamContext, headers: bytes) -> bool:
    """The same for the memory budget, which a job also relieves by moving from memory to a file."""
    return _freed_storage(stream, headers) in (stream.config.storage, MEMORY)


def _freed_storage(stream: StreamContext, headers: bytes) -> str:
    """The storage that a message leaves when this dead letter is stored; ``""`` if none does."""
    if get_header(headers, MOVE_HEADER) != b"true":
        return ""
    # The id has the stream, the consumer, the sequence and the time of the failed message.
    tokens = (get_header(headers, h.MSG_ID) or b"").split(b".", 4)
    if len(tokens) != 4:
        return ""
    name, durable = (each.decode(errors="replace") for each in tokens[:2])
    account = stream.account
    hosted = account.streams.get(name)
    origin = account.homes.find(name) if hosted is None else hosted.stream.config
    if origin is None or origin.retention == LIMITS:
        return ""
    if hosted is not None:
        consumer = hosted.consumers.get(durable)
        if consumer is None or not consumer.dead_letters.is_moving(h.read_number(tokens[2])):
            return ""
    return str(origin.storage)
