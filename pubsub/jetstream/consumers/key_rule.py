"""The metadata that limits the unacknowledged messages of each key, and the keys of subjects."""

from __future__ import annotations

import re
from hashlib import blake2b
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.consumers.config import ACK_EXPLICIT, LAST_PER_SUBJECT, ORIGINAL
from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig

__all__ = [
    "LIMIT",
    "TOKENS",
    "KeyRule",
    "is_mark",
    "keys_of",
    "mark_of",
    "read_rule",
    "rule_of",
    "tokens_of",
]

#: The names in the metadata of a consumer.
LIMIT, TOKENS = "pubsub.max_ack_pending_per_key", "pubsub.key_tokens"
#: The last token that can be part of a key. NATS recommends no longer subjects.
_LAST_TOKEN = 16
#: A mark has 63 bits, like a time: ``10``, the tokens, and a hash of the key. As a time, it would
#: be after the year 2115.
_HASH_BITS = 45
_MARK = 0b10 << _LAST_TOKEN + _HASH_BITS
_NUMBER = re.compile(r"[0-9]{1,9}")


class KeyRule(NamedTuple):
    """What a key is, and how many of its messages may be unacknowledged."""

    limit: int
    #: one bit for each token of the key, the lowest for the first; 0 for the whole subject
    tokens: int


def read_rule(config: ConsumerConfig) -> KeyRule | None:
    """The rule of a consumer; ``None`` if it has none.

    :raises ValueError: the metadata is invalid, or does not fit the configuration.
    """
    limit, tokens = config.metadata.get(LIMIT), config.metadata.get(TOKENS)
    if limit is None:
        if tokens is not None:
            raise ValueError(f"{TOKENS} requires {LIMIT}")
        return None
    if not _NUMBER.fullmatch(limit) or not int(limit):
        raise ValueError(f"{LIMIT} must be a whole number from 1 to 999999999")
    if config.ack_policy != ACK_EXPLICIT:
        raise ValueError(f"{LIMIT} requires the ack policy explicit")
    if config.deliver_policy == LAST_PER_SUBJECT:
        raise ValueError(f"{LIMIT} can not be used with the deliver policy last_per_subject")
    if config.replay_policy == ORIGINAL:
        raise ValueError(f"{LIMIT} can not be used with the replay policy original")
    return KeyRule(int(limit), 0 if tokens is None else _read_tokens(tokens))


def _read_tokens(text: str) -> int:
    tokens = 0
    for part in text.split(",", _LAST_TOKEN):
        number = int(part) if _NUMBER.fullmatch(part.strip(" ")) else 0
        if not 0 < number <= _LAST_TOKEN or tokens >> number - 1 & 1:
            raise ValueError(
                f"{TOKENS} must be different numbers from 1 to {_LAST_TOKEN}, separated by commas"
            )
        tokens |= 1 << number - 1
    return tokens


def rule_of(config: ConsumerConfig) -> KeyRule | None:
    """The same for a stored consumer. One that a server without this feature has accepted may have
    any metadata: then it has no rule."""
    try:
        return read_rule(config)
    except ValueError:
        return None


def keys_of(subjects: list[bytes], tokens: int) -> list[bytes]:
    """The key of each subject. A token that a subject lacks counts as empty."""
    if not tokens:
        return subjects
    most = tokens.bit_length()
    places, missing = [at for at in range(most) if tokens >> at & 1], b"." * most
    split = ((subject + missing).split(b".", most) for subject in subjects)
    return [b".".join([parts[at] for at in places]) for parts in split]


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.keys import keys_of


def mark_of(key: bytes, tokens: int) -> int:
    """The number that stands for a key in stores."""
    hashed = int.from_bytes(blake2b(key, digest_size=8).digest(), "big")
    return _MARK | tokens << _HASH_BITS | hashed >> 64 - _HASH_BITS


def is_mark(time: int) -> bool:
    """Whether the stored time of a pending message is a result of :func:`mark_of`."""
    return _MARK <= time < _MARK + (_MARK >> 1)


def tokens_of(mark: int) -> int:
    """The tokens with which a mark was made."""
    return (mark - _MARK) >> _HASH_BITS
