"""Exports the streams to a store directory of nats-server."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from pubsub.admin.places import check_owner
from pubsub.admin.survey import unchanged_streams
from pubsub.admin.transferred import Transferred
from pubsub.errors import ConfigError
from pubsub.jetstream.natsfiles.directory import user_of
from pubsub.jetstream.natsfiles.writing import exported_consumers, write_stream
from pubsub.jetstream.store.interfaces import IReplicatedStream
from pubsub.runtime.durable import sync_file_system
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pathlib import Path

    from pubsub.admin.places import StorePlace

__all__ = ["export_streams"]

_REPLICA = "this is one replica, and another may have later messages; num_replicas is 1"


def export_streams(
    place: StorePlace, target: Path, progress: Callable[[str, int], object]
) -> Iterator[Transferred]:
    """Export all streams; yield the results one by one.

    :param target: ``store_dir`` of nats-server.
    :param progress: called with the name of the stream and the size of each message.
    :raises ConfigError: there is no store, or nats-server is running.
    """
    base = target / "jetstream"
    check_owner(base)
    user = user_of(base) if base.exists() else 0
    if user:
        raise ConfigError(f"{base} is in use by process {user}: stop nats-server first")
    with unchanged_streams(place) as streams:
        for account, stream in streams:
            directory = base / account / "streams" / stream.name
            if directory.exists():
                error = f"{directory} exists already"
                yield Transferred(account, stream.name, error=error)
                continue
            notes: tuple[str, ...] = ()
            if IReplicatedStream.providedBy(stream) and stream.group:
                if stream.applied is None:
                    error = "this replica was catching up; export that of another server"
                    yield Transferred(account, stream.name, error=error)
                    continue
                # in memory only: a single stream passes over damaged messages
                stream.drop_position().addErrback(lambda failure: failure.trap(StoreFailed))
                notes = (_REPLICA,)
            # nats-server removes directories with a dot when it starts
            unfinished = directory.with_name(f".{stream.name}")
            shutil.rmtree(unfinished, ignore_errors=True)
            # The files with the configurations have the default mode.
            for path in (base, base / account, directory.parent, unfinished):
                path.mkdir(0o700, parents=True, exist_ok=True)
            count = write_stream(unfinished, stream, partial(progress, stream.name))
            sync_file_system(unfinished)
            unfinished.rename(directory)
            consumers = len([*exported_consumers(stream)])
            faults = (f"damaged messages left out: {len(stream.lost)}",) if stream.lost else ()
            yield Transferred(account, stream.name, count, consumers, "", faults, notes)
