"""What the store of a stream offers besides :class:`~pubsub.store_interfaces.IStreamStore`.

The store of a plugin may be a subclass of ours. It inherits our shortcuts, but these would bypass
its overrides, so it gets only those that it defines itself.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from zope.interface import providedBy

from pubsub.jetstream.extensions import COMPILED
from pubsub.store_interfaces import IBinaryRecordStore, IFetchingStreamStore

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.stream import FileStream

__all__ = ["Capabilities", "capabilities", "files_of", "staleness"]


class Capabilities(NamedTuple):
    """The capabilities of one kind of store."""

    #: It is a store of this package, and no subclass of one.
    is_built_in: bool
    #: It is the file store or the memory store, whose index may be read directly.
    has_plain_index: bool
    #: Compiled code can read and write it.
    is_compiled: bool
    #: It is the file store, whose log may be read directly.
    has_plain_files: bool
    #: It has ``prefetch``, ``time_now`` and ``backlog`` of the file store.
    prefetches: bool
    #: It provides ``IFetchingStreamStore``.
    fetches: bool
    #: It takes any bytes as the ``config`` of a record.
    has_binary_records: bool
    #: ``begin_commit`` and ``commit_queue`` can replace ``commit``.
    queues_commits: bool
    #: The compiled ``remove_each`` can replace ``remove_all``.
    removes_each: bool


def capabilities(store: object) -> Capabilities:
    """Return the capabilities of a store. An open stream has them as ``capabilities``."""
    kind: type = type(store)
    return _of(kind, providedBy(store))


def files_of(store: object) -> FileStream | None:
    """Return a store if it is the file store, or a subclass of it."""
    return cast("FileStream", store) if capabilities(store).prefetches else None


def staleness(store: object) -> str:
    """Why a store still shows changes that it has refused; ``""`` if it does not. Only the file
    store has to read the disk to revert them."""
    if (files := files_of(store)) is None or not files.is_stale:
        return ""
    cause = "; ".join(filter(None, (str(files.failure), files.read_error)))
    return f"{cause}; it is offline until its files can be read"


@lru_cache
def _of(kind: type, provided: Any) -> Capabilities:
    is_built_in = kind.__module__.startswith("pubsub.jetstream.store.")
    # by name, since the stores import this module
    bases = {
        base.__name__ for base in kind.__mro__ if base.__module__.startswith("pubsub.jetstream.")
    }
    is_plain = is_built_in and "ReplicatedStream" in bases
    return Capabilities(
        is_built_in=is_built_in,
        has_plain_index=is_plain,
        is_compiled=COMPILED and is_plain,
        has_plain_files=is_built_in and "FileStream" in bases,
        prefetches="FileStream" in bases,
        fetches=provided.isOrExtends(IFetchingStreamStore),
        has_binary_records=is_built_in or provided.isOrExtends(IBinaryRecordStore),
        queues_commits="ReplicatedStream" in bases and "begin_commit" in vars(kind),
        removes_each=COMPILED and "remove_each" in vars(kind),
    )
