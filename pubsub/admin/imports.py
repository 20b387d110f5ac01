"""Imports the streams of nats-server."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from pubsub.admin.offline import TOGETHER, OfflineClock
from pubsub.admin.places import check_owner
from pubsub.admin.transferred import Transferred
from pubsub.errors import ConfigError
from pubsub.jetstream.api.streams import with_level
from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.backups.filling import INCOMPLETE, StreamFiller
from pubsub.jetstream.catalog.snapshot import MetaFiles, has_been_member
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField, parse_moment
from pubsub.jetstream.natsfiles.directory import cluster_size, find_streams, nats_directory, user_of
from pubsub.jetstream.natsfiles.stream import StreamFiles
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.server_records import OwnRecord, client_consumers
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.rules import check_stream
from pubsub.parts.mqtt_rules import register_stream_rules
from pubsub.parts.stores import open_store, server_limits, store_extras
from pubsub.plugins import installed
from pubsub.steps import complete
from pubsub.store_interfaces import IStoreBackend, StoreFailed
from pubsub.values.jetstream import NO_LIMITS
from pubsub.wire.gojson import InvalidJson, go_json

if TYPE_CHECKING:
    from pathlib import Path

    from pubsub.admin.places import StorePlace
    from pubsub.jetstream.natsfiles.directory import StreamDirectory
    from pubsub.store_interfaces import IStore, IStreamStore

__all__ = ["import_streams"]


def import_streams(
    source: Path,
    place: StorePlace,
    start: Callable[[int], Callable[[str, int], object]] = lambda size: lambda name, done: None,
) -> Iterator[Transferred]:
    """Import all streams in a store directory of nats-server; yield the results one by one.

    :param start: called with the size of all files; returns a function that is called with the name
        of the current stream and the size of each file that was read.
    :raises ConfigError: there are none, or a server uses one of the directories.
    """
    backend = place.options.backend
    if backend not in {each.name for each in installed(IStoreBackend)}:
        raise ConfigError(
            f"streams cannot be imported into the store {backend!r}; use nats stream backup"
        )
    if has_been_member(Disk(), str(place.directory)):
        raise ConfigError(
            f"{place.directory} belongs to a cluster, whose catalog would not know the streams; "
            "import them before the server first joins it, or use nats stream restore"
        )
    check_owner(place.directory)
    source = nats_directory(source)
    user = user_of(source)
    if user:
        raise ConfigError(f"{source} is in use by process {user}: stop nats-server first")
    streams = find_streams(source, store_extras(place.options, place.directory).keys)
    if not streams:
        raise ConfigError(f"there are no streams of nats-server in {source}")
    progress = start(sum(stream.size for stream in streams))
    clock = OfflineClock()
    store = open_store(place.options, clock, clock.in_thread, place.directory)
    known = {}
    for account, stream in store.recover():
        if stream.config == INCOMPLETE:
            # an earlier import was interrupted
            clock.finish(stream.destroy())
        else:
            known[account, stream.name] = stream
    try:
        for each in streams:
            if (each.account, each.name) in known:
                yield Transferred(
                    each.account, each.name, error="a stream with this name already exists"
                )
            else:
                yield _Import(each, store, clock, place).run(partial(progress, each.name))
    finally:
        for stream in known.values():
            clock.finish(stream.close())
        clock.finish(store.close())


class _Import:
    """The import of one stream."""

    def __init__(
        self, source: StreamDirectory, store: IStore, clock: OfflineClock, place: StorePlace
    ) -> None:
        self._source = source
        self._store = store
        self._clock = clock
        self._meta_files = MetaFiles(Disk(), str(place.directory))
        self._limits = NO_LIMITS, server_limits(place.options)
        self._files = StreamFiles(self._damaged)
        self._faults: list[str] = []
        self._notes: list[str] = []
        self._replicas = 1
        self._stream: IStreamStore | None = None

    def _damaged(self, path: str, offset: int, last: int) -> None:
        place = f"{self._source.path}/{path} is damaged at {offset}"
        if path.endswith(".blk"):
            place += f"; messages after {last} are lost, up to the next one that is imported"
        self._faults.append(place)

    def run(self, progress: Callable[[int], object]) -> Transferred:
        """Import the stream, or remove what was imported of it."""
        account, name = self._source.account, self._source.name
        try:
            messages, consumers = self._fill(progress)
        except (ApiError, InvalidArchive, InvalidField, InvalidJson, OSError, StoreFailed) as error:
            if self._stream is not None:
                self._clock.finish(self._stream.destroy())
            return Transferred(account, name, error=str(error), faults=tuple(self._faults))
        faults, notes = tuple(self._faults), tuple(self._notes)
        return Transferred(account, name, messages, consumers, "", faults, notes)

    def _fill(self, progress: Callable[[int], object]) -> tuple[int, int]:
        """Import the stream; return the numbers of its messages and consumers."""
        contents = self._source.read(self._files, progress)
        first = next(contents)
        filler = StreamFiller(
            self._config(),
            self._create,
            self._limits,
            lambda size: None,
            time.time_ns,
            self._files.bounds,
        )
        complete(filler.add(first))
        written = 0
        for content in contents:
            complete(filler.add(content))
            if self._stream is not None and self._stream.size - written > TOGETHER:
                self._clock.finish(self._stream.commit())
                written = self._stream.size
        if self._stream is not None and self._replicas > 1:
            OwnRecord.FORMER_REPLICAS.put(self._stream, go_json({"num_replicas": self._replicas}))
        self._clock.finish(complete(filler.complete()))
        assert self._stream is not None, "every stream has a range of sequences"
        found = self._stream.messages, len(client_consumers(self._stream))
        self._clock.finish(self._stream.close())
        return found

    def _config(self) -> StreamConfig:
        """The configuration of the stream, without what this server does not support."""
        config = StreamConfig.from_json(self._files.config, unknown=lambda name: None)
        if config.num_replicas > 1:
            self._notes.append(f"it gets its {config.num_replicas} replicas back in a cluster")
            self._replicas = config.num_replicas
            servers = cluster_size(self._source.path.parents[2])
            self._meta_files.write_imported(max(servers, config.num_replicas))
            config = replace(config, num_replicas=1)
        register_stream_rules()
        return complete(check_stream(with_level(config), *self._limits, create=False))

    def _create(self, first_seq: int) -> IStreamStore:
        created = self._files.config.get("Created")
        moment = max(parse_moment(created), 0) if isinstance(created, str) else time.time_ns()
        source = self._source
        self._stream = self._store.create(
            source.account, source.name, INCOMPLETE, moment, first_seq
        )
        return self._stream
