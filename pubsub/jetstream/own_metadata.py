"""The keys in metadata that configure this server: a misspelt one would silently have no effect.

An unknown key is no error, since a later release may know it, and nats-server accepts any.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.consumers.dead_letters import MOVE, SUBJECT
from pubsub.jetstream.consumers.key_rule import LIMIT, ORDER, PRIORITIES, PRIORITY_TOKEN, TOKENS
from pubsub.jetstream.consumers.retries import DELAYS
from pubsub.jetstream.origins.heartbeats import IDLE_HEARTBEAT
from pubsub.jetstream.streams.config import READS, StreamConfig
from pubsub.jetstream.streams.protection import PROTECTED
from pubsub.jetstream.streams.quota_rule import QUOTA_KEYS, shared_prefix

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["describe_unknown_keys", "warn_of_unknown_keys"]

_PREFIX = "pubsub."
_OF_STREAMS = (PROTECTED, READS, IDLE_HEARTBEAT, *QUOTA_KEYS)
_OF_CONSUMERS = (SUBJECT, MOVE, DELAYS, LIMIT, TOKENS, ORDER, PRIORITIES, PRIORITY_TOKEN)
#: The most keys in a warning, and the most characters of each: a client chooses both.
_MOST, _LONGEST = 5, 48

_log = Logger()


def describe_unknown_keys(metadata: Mapping[str, str], stream: StreamConfig | None) -> str:
    """The warning about keys with our prefix that mean nothing, or else about a quota that tells
    no users apart; ``""`` if there is neither.

    :param stream: the stream that has the metadata; ``None`` for a consumer.
    """
    known = _OF_CONSUMERS if stream is None else _OF_STREAMS
    unknown = [
        key for key in metadata if key[: len(_PREFIX)].lower() == _PREFIX and key not in known
    ]
    if stream is not None and READS in metadata and not _uses_reads(stream):
        unknown.append(READS)
    if not unknown:
        text = "" if stream is None else shared_prefix(stream)
        return text and f"has one quota for all: {text}"
    shown = [key[:_LONGEST] for key in unknown[:_MOST]]
    more = f" and {len(unknown) - _MOST} more" if len(unknown) > _MOST else ""
    hints = dict.fromkeys(_hint(key, known) for key in shown)
    return f"has metadata without effect: {', '.join(map(repr, shown))}{more}. {' '.join(hints)}"


def _uses_reads(stream: StreamConfig) -> bool:
    is_local = stream.metadata.get(READS) == "local"
    return is_local and (stream.allow_direct or stream.answers_for_origin)


def _hint(key: str, known: tuple[str, ...]) -> str:
    if key in known:
        return f"{READS} takes local, and needs allow_direct."
    if key in (*_OF_STREAMS, *_OF_CONSUMERS):
        return f"{key} is for {'streams' if key in _OF_STREAMS else 'consumers'}."
    # With their common prefix, all keys would be similar.
    name, *names = (each[len(_PREFIX) :].lower() for each in (key, *known))
    near = difflib.get_close_matches(name, names, n=1, cutoff=0.5)
    return f"Did you mean {_PREFIX}{near[0]}?" if near else f"Known keys are {', '.join(known)}."


def warn_of_unknown_keys(
    stream: StreamContext, metadata: Mapping[str, str], consumer: str = ""
) -> None:
    """Log that warning for a stream, or for a consumer of it."""
    text = describe_unknown_keys(metadata, None if consumer else stream.config)
    account, name = stream.account, stream.config.name
    # not ``may_log``: these lines must not use up those for the errors of the stream
    if text and account.faults.admits((account.name, name, _PREFIX)):
        _log.warn(
            "{kind} {name} {text}",
            kind="Consumer" if consumer else "Stream",
            name=" > ".join(filter(None, (account.name, name, consumer))),
            text=text,
        )
