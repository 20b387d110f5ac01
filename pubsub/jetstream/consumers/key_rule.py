"""The metadata for order per key, turns and priorities, and the keys of subjects."""

from __future__ import annotations

import re
from hashlib import blake2b
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.consumers.config import ACK_EXPLICIT, LAST_PER_SUBJECT, ORIGINAL
from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pubsub.jetstream.consumers.config import ConsumerConfig

__all__ = [
    "LIMIT",
    "MOST_PRIORITIES",
    "ORDER",
    "PRIORITIES",
    "PRIORITY_TOKEN",
    "TOKENS",
    "UNLIMITED",
    "KeyRule",
    "is_mark",
    "joined",
    "keys_of",
    "mark_of",
    "read_rule",
    "rule_of",
    "tokens_of",
    "tokens_within",
]

#: The names in the metadata of a consumer.
LIMIT, TOKENS = "pubsub.max_ack_pending_per_key", "pubsub.key_tokens"
ORDER, PRIORITIES, PRIORITY_TOKEN = "pubsub.key_order", "pubsub.priorities", "pubsub.priority_token"
#: Each delivery looks for the first priority that has a job.
MOST_PRIORITIES = 8
#: The limit of a consumer without one.
UNLIMITED = 2**62
#: The last token that can be part of a key. NATS recommends no longer subjects.
_LAST_TOKEN = 16
#: A mark has 63 bits, like a time: ``10``, the tokens, and a hash of the key. As a time, it would
#: be after the year 2115.
_HASH_BITS = 45
_MARK = 0b10 << _LAST_TOKEN + _HASH_BITS
_NUMBER = re.compile(r"[0-9]{1,9}")
_TOKEN = re.compile(r"[^\s.*>\ud800-\udfff]{1,255}")


class KeyRule(NamedTuple):
    """What a key is, how many of its messages may be unacknowledged, and which go first."""

    limit: int
    #: One bit for each token of the key, the lowest for the first; 0 for the whole subject. With
    #: priorities alone, this is their token.
    key_tokens: int
    has_turns: bool = False
    #: the most urgent one first
    priorities: tuple[bytes, ...] = ()
    #: the bit of their token
    priority_token: int = 0

    @property
    def tokens(self) -> int:
        """Those that the messages of one line have in common."""
        return joined(self.key_tokens, self.priority_token or self.key_tokens)

    @property
    def has_keys(self) -> bool:
        """Whether the keys have an effect of their own."""
        return self.has_turns or self.limit != UNLIMITED

    @property
    def sorts(self) -> bool:
        """Whether the whole backlog is put into lines."""
        return self.has_turns or bool(self.priorities)


def read_rule(config: ConsumerConfig) -> KeyRule | None:
    """The rule of a consumer; ``None`` if it has none.

    :raises ValueError: the metadata is invalid, or does not fit the configuration.
    """
    metadata = config.metadata
    limit, tokens, order = metadata.get(LIMIT), metadata.get(TOKENS), metadata.get(ORDER)
    if tokens is not None and limit is None and order is None:
        raise ValueError(f"{TOKENS} requires {LIMIT} or {ORDER}")
    if limit is not None and not (_NUMBER.fullmatch(limit) and int(limit)):
        raise ValueError(f"{LIMIT} must be a whole number from 1 to 999999999")
    if order not in (None, "turns"):
        raise ValueError(f"{ORDER} must be turns")
    priorities, priority_token = _read_priorities(metadata)
    if limit is None and order is None and not priorities:
        return None
    entry = LIMIT if limit else ORDER if order else PRIORITIES
    if config.ack_policy != ACK_EXPLICIT:
        raise ValueError(f"{entry} requires the ack policy explicit")
    if config.deliver_policy == LAST_PER_SUBJECT:
        raise ValueError(f"{entry} can not be used with the deliver policy last_per_subject")
    if config.replay_policy == ORIGINAL:
        raise ValueError(f"{entry} can not be used with the replay policy original")
    key_tokens = 0 if tokens is None else _read_tokens(tokens)
    return KeyRule(
        int(limit or UNLIMITED),
        key_tokens if limit or order else priority_token,
        bool(order),
        priorities,
        priority_token,
    )


def _read_priorities(metadata: Mapping[str, str]) -> tuple[tuple[bytes, ...], int]:
    text, token = metadata.get(PRIORITIES), metadata.get(PRIORITY_TOKEN)
    if text is None and token is None:
        return (), 0
    if text is None or token is None:
        raise ValueError(f"{PRIORITIES} and {PRIORITY_TOKEN} require each other")
    names = [name.strip(" ") for name in text.split(",", MOST_PRIORITIES)]
    if not len({*filter(_TOKEN.fullmatch, names)}) == len(names) <= MOST_PRIORITIES:
        raise ValueError(
            f"{PRIORITIES} must be 1 to {MOST_PRIORITIES} different tokens without wildcards, "
            "separated by commas"
        )
    if not (_NUMBER.fullmatch(token) and 0 < int(token) <= _LAST_TOKEN):
        raise ValueError(f"{PRIORITY_TOKEN} must be a number from 1 to {_LAST_TOKEN}")
    return tuple(name.encode() for name in names), 1 << int(token) - 1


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


def joined(tokens: int, others: int) -> int:
    """The tokens whose keys tell apart all subjects that one of these choices does."""
    return tokens and others and tokens | others


def tokens_within(tokens: int, outer: int) -> int:
    """The places of some tokens in the keys that are made of the ``outer`` ones."""
    if not outer:
        return tokens
    places = [at for at in range(outer.bit_length()) if outer >> at & 1]
    return sum(1 << place for place, at in enumerate(places) if tokens >> at & 1)


def is_mark(time: int) -> bool:
    """Whether the stored time of a pending message is a result of :func:`mark_of`."""
    return _MARK <= time < _MARK + (_MARK >> 1)


def tokens_of(mark: int) -> int:
    """The tokens with which a mark was made."""
    return (mark - _MARK) >> _HASH_BITS
