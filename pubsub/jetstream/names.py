"""Names of streams and consumers, and subjects that are reserved for JetStream."""

from __future__ import annotations

import re
import secrets

from pubsub.jetstream.service_rules import is_service_subject
from pubsub.values.digests import short_hash

__all__ = ["HASH_LENGTH", "MAX_NAME", "is_reserved", "is_valid_name", "random_name"]

#: File systems do not accept longer names.
MAX_NAME = 255
#: the length of nats-server's hashes of names
HASH_LENGTH = 8
_FORBIDDEN = frozenset(" \t\r\n\f.*>\\/")
_NAME_LENGTH = 8

#: Subjects on which the server itself publishes or subscribes.
_RESERVED = re.compile(
    rb"_R_\.|_GR_\.|\$GR\.|\$JS\.(?:API|ACK|FC|SNAPSHOT|EVENT)(?:\.|\Z)|\$JS\.[^.]+\.API(?:\.|\Z)"
)


def is_valid_name(name: str) -> bool:
    """Whether a stream or consumer may have this name; the length is not checked."""
    return bool(name) and _FORBIDDEN.isdisjoint(name)


def random_name() -> str:
    """Generate a name of 8 letters and digits for a consumer."""
    return short_hash(secrets.token_hex(16), _NAME_LENGTH).decode()


def is_reserved(subject: bytes) -> bool:
    """Whether the server must not publish to this subject on behalf of a client."""
    return _RESERVED.match(subject) is not None or is_service_subject(subject)
