"""Names of streams and consumers, and subjects that are reserved for JetStream."""

from __future__ import annotations

import secrets

from pubsub.jetstream.service_rules import is_service_subject
from pubsub.router.on_behalf import is_control
from pubsub.values.digests import short_hash

__all__ = ["HASH_LENGTH", "MAX_NAME", "is_reserved", "is_valid_name", "random_name"]

#: File systems do not accept longer names.
MAX_NAME = 255
#: the length of nats-server's hashes of names
HASH_LENGTH = 8
_FORBIDDEN = frozenset(" \t\r\n\f.*>\\/")
_NAME_LENGTH = 8

#: The reply subjects of imports and gateways.
_REPLIES = (b"_R_.", b"_GR_.", b"$GR.")


def is_valid_name(name: str) -> bool:
    """Whether a stream or consumer may have this name; the length is not checked."""
    return bool(name) and _FORBIDDEN.isdisjoint(name)


def random_name() -> str:
    """Generate a name of 8 letters and digits for a consumer."""
    return short_hash(secrets.token_hex(16), _NAME_LENGTH).decode()


def is_reserved(subject: bytes) -> bool:
    """Whether the server must not publish to this subject on behalf of a client."""
    return subject.startswith(_REPLIES) or is_control(subject) or is_service_subject(subject)
