"""The identity of a stream, by which its mirrors and sources notice that it was replaced.

A stream that is created again has another identity, and so has a restored one: the sequences after
its backup may have been used before, for other messages. But up to the end of the backup, it is the
same stream. So it keeps the identities of its *ancestors*, each with the last sequence that they
share, and a copy that knows one of them continues there.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.values.digests import short_hash
from pubsub.wire.gojson import InvalidJson, decode_object, go_json

if TYPE_CHECKING:
    from pubsub.store_interfaces import IStreamStore

__all__ = ["IDENTITY", "SHARED", "add_ancestor", "identity_at", "is_as_restored", "shared_with"]

#: the header with the identity of a stream
IDENTITY = b"Nats-Stream-Identity"
#: the header of an answer with the last sequence that the stream shares with the expected one
SHARED = b"Pubsub-Restored-Sequence"
_LENGTH = 8
#: Stands for the identity of an ancestor whose backup does not name it, as those of nats-server.
_ANY = "*"
#: The number of ancestors to keep. A copy learns the new identity as soon as it is connected.
_MOST = 16


def identity_at(created: int) -> bytes:
    """The identity of a stream that was created at a time, in nanoseconds since 1970."""
    return short_hash(render_moment(created), _LENGTH)


def _ancestors(store: IStreamStore) -> dict[str, int]:
    """The last shared sequence by identity, the oldest ancestor first."""
    known = OwnRecord.ANCESTORS.get(store)
    try:
        fields: Mapping[str, Any] = decode_object(known[0]) if known is not None else {}
    except InvalidJson:
        # records come from backups, too
        return {}
    return {name: seq for name, seq in fields.items() if type(seq) is int and seq >= 0}


def add_ancestor(store: IStreamStore, created: int | None) -> None:
    """Record that a stream was restored just now.

    :param created: when the saved stream was created, ``None`` if the backup does not tell.
    """
    last = store.last_seq
    ancestors = {name: min(seq, last) for name, seq in _ancestors(store).items()}
    ancestors[_ANY if created is None else identity_at(created).decode()] = last
    OwnRecord.ANCESTORS.put(store, go_json(dict([*ancestors.items()][-_MOST:])))


def is_as_restored(store: IStreamStore) -> bool:
    """Whether all sequences of a stream are those of an ancestor."""
    return store.last_seq in _ancestors(store).values()


def shared_with(store: IStreamStore, identity: bytes) -> int | None:
    """The last sequence that a stream shares with an earlier one; ``None`` if it was not restored
    from that one."""
    ancestors = _ancestors(store)
    return ancestors.get(identity.decode(errors="replace"), ancestors.get(_ANY))
