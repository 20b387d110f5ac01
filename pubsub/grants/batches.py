"""Each restricted user has its own batch ids, so it cannot continue, commit or end another's batch.

An id gets the prefix of the user's inboxes. The client's server writes it into the header of an
atomic batch, and the stream takes that of a fast batch from the reply subject.
"""

from __future__ import annotations

import re

__all__ = ["batch_user", "plain_batch_id", "with_own_batch_id"]

#: up to the value, unless that is empty: then the message is in no batch
_HEADER = re.compile(rb"\r\nNats-Batch-Id:[^\S\r\n]*(?=\S)")
_PREFIX = re.compile(rb"\A_INBOX\.[0-9a-f]{32}\.")


def with_own_batch_id(inbox: bytes, headers: bytes) -> bytes:
    """Return headers that have passed their check, with a prefix before the batch id."""
    return _HEADER.sub(lambda found: found[0] + inbox, headers)


def batch_user(batch_id: bytes) -> bytes:
    """Return the prefix of an id, which stands for its user; ``b""`` if that is not restricted."""
    return found[0] if (found := _PREFIX.match(batch_id)) else b""


def plain_batch_id(batch_id: bytes) -> bytes:
    """Return an id as its client knows it."""
    return _PREFIX.sub(b"", batch_id)
