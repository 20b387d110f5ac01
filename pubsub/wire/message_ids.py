"""The key by which a stream recognizes a duplicate.

It is the value of ``Nats-Msg-Id``, unless the server of a restricted user has added::

    Pubsub-Scoped-Id: $USER.<32 digits>.<the same value>

The header is stored, so replicas, restarted streams and those that source the message find the same
key. It counts only beside the id that it repeats: an application may copy all headers of a message,
and set another id. ``jetstream/native/headers.pyx`` and ``stored_headers.pyx`` have compiled twins.

A source can give a copy the scope ``$COPY.<32 digits>.``: 16 digits of the user's scope, and 16 of
the payload's digest. Its key then stands for both id and payload, even after its removal.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from hashlib import sha256
from itertools import compress, repeat
from operator import eq, getitem, itemgetter
from typing import cast

from pubsub.wire.headers import get_header, get_of_each

__all__ = [
    "MSG_ID",
    "SCOPED_ID",
    "copy_scope",
    "id_key",
    "id_keys",
    "plain_id",
    "published_key",
    "with_scoped_id",
]

MSG_ID = b"Nats-Msg-Id"
SCOPED_ID = b"Pubsub-Scoped-Id"
_SCOPE = re.compile(rb"\A\$(?:USER|COPY)\.([0-9a-f]{16})[0-9a-f]{16}\.")
_NO_USER = b"0" * 16
_AFTER_SCOPE = slice(39, None)
_SCOPED_LINE = re.compile(rb"(?i)\r\n%b:[^\r]*" % SCOPED_ID)


def with_scoped_id(scope: bytes, block: bytes) -> bytes:
    """Put the id of a well-formed block into a scope, whichever one the block has named."""
    block = _SCOPED_LINE.sub(b"", block)
    if message_id := get_header(block, MSG_ID):
        return b"%b%b: %b%b\r\n\r\n" % (block[:-2], SCOPED_ID, scope, message_id)
    return block


def id_key(block: bytes, message_id: bytes) -> bytes:
    """Return the key for the id in a block, which is not empty."""
    scoped = get_header(block, SCOPED_ID)
    return scoped if scoped and scoped[_AFTER_SCOPE] == message_id else message_id


def id_keys(blocks: Sequence[bytes], ids: list[bytes]) -> list[bytes]:
    """The same for many blocks, without Python code for each."""
    found, values = get_of_each(blocks, SCOPED_ID)
    if not values:
        return ids
    by_block = dict(zip(compress(blocks, found), values, strict=True))
    scoped = [*map(by_block.get, blocks, repeat(b""))]
    applies = map(eq, map(itemgetter(_AFTER_SCOPE), scoped), ids)
    return cast("list[bytes]", [*map(getitem, zip(ids, scoped, strict=True), applies)])


def copy_scope(key: bytes, payload: bytes) -> bytes:
    """Return the scope that binds a key to a payload; the same for a copy of a copy."""
    user = scope[1] if (scope := _SCOPE.match(key)) else _NO_USER
    return b"$COPY.%b%b." % (user, sha256(payload).hexdigest()[:16].encode())


def published_key(key: bytes) -> bytes:
    """Return the key that a message had before it was copied, if that can be told."""
    return plain_id(key) if key.startswith(b"$COPY." + _NO_USER) else key


def plain_id(key: bytes) -> bytes:
    """Return an id as its publisher has sent it."""
    return _SCOPE.sub(b"", key)
