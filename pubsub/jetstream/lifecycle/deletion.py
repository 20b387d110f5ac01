"""Stores the decision to delete a stream that no catalog of a cluster has.

The end of a stream cannot be undone: its consumers are notified, and those in its sources are
deleted. So the decision is durable first. If it cannot be stored, the stream goes on unchanged.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, succeed

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.lifecycle.unserved import UNDELETED, UnservedStream
from pubsub.jetstream.store.interfaces import IMarkableStream
from pubsub.jetstream.streams import protection
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.steps import Steps

__all__ = ["delete_single"]


def delete_single(account: JetStreamAccount, name: str, force: bool) -> Steps[Deferred[None]]:
    """Delete a stream; the Deferred fires when its messages are gone.

    :param force: even if it is protected.
    :raises ApiError: there is no stream of that name, it is protected, or it cannot be opened.
    :raises StoreFailed: the stream stays as it is.
    """
    if (offline := account.unserved.get(name)) is not None:
        if not force:
            offline.check_deletion()
        try:
            yield from awaited(account.unserved.delete(name))
        finally:
            if name not in account.unserved:
                account.release_subjects(name, offline.subjects)
        return succeed(None)
    stream = account.find(name).stream
    if not force:
        protection.check_deletion(stream.config)
    store = IMarkableStream(stream.store, None)
    if store is None:
        return (yield from account.delete_stream(name)).addErrback(_keep_name, account, stream)
    stream.context.commits.flush()
    try:
        yield from awaited(store.mark_deleted())
        return (yield from account.delete_stream(name))
    except ApiError:
        # The stream was stopped between two steps, and may run again. If its store is closed
        # by now, the next server to open that completes the deletion.
        with suppress(StoreFailed):
            yield from awaited(store.unmark_deleted())
        raise


def _keep_name(failure: Failure, account: JetStreamAccount, stream: Stream) -> Failure:
    """A stream that the store of a plugin has failed to destroy must not look absent."""
    is_free = stream.name not in account.streams and stream.name not in account.unserved
    if failure.check(StoreFailed) and is_free:
        reason = UNDELETED.format(failure.value)
        account.unserved.add(
            UnservedStream(stream.name, stream.config.storage, stream.store, reason)
        )
    return failure
