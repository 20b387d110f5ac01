"""Creates JetStream as the ``jetstream`` block configures it: its stores, directory and limits."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, cast

from twisted.logger import Logger

from pubsub.accounts.plugin_values import checked
from pubsub.config.feature_flags import effective
from pubsub.errors import ConfigError
from pubsub.jetstream.catalog.snapshot import has_been_member
from pubsub.jetstream.limits import QUEUE_LIMIT, ServerLimits
from pubsub.jetstream.other_stores import has_store, other_stores
from pubsub.jetstream.service import JetStream
from pubsub.jetstream.store.archive_interfaces import ArchiveRefused, IKeyedArchive, IListedArchive
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.ownership import ArchiveOwnership
from pubsub.jetstream.store.interfaces import IUpgradableStore
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.store.threads import disk_pool
from pubsub.jetstream.streams.config import FILE, MEMORY
from pubsub.jetstream.usage import Usage, disk_space, most_in_memory, most_on_disk
from pubsub.parts.default_store import SUBDIRECTORY, check_default_store, default_store
from pubsub.plugin_support.objects import check_object
from pubsub.plugins import installed, options_for, options_keyword, remedy_for_unknown
from pubsub.process.files import check_directory
from pubsub.store_interfaces import (
    EncryptionKeys,
    IAsyncStore,
    ICompressingStore,
    IEncryptionKeyPlugin,
    IExtendedStoreBackend,
    IReportingStore,
    IReservingStore,
    ISegmentArchive,
    ISegmentArchivePlugin,
    ISharedStore,
    ISharedStoreBackend,
    IStore,
    IStoreBackend,
    StoreExtras,
    StoreFailed,
)
from pubsub.values.places import concerning
from pubsub.wire.gotime import nanoseconds

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.config.options import JetStreamOptions
    from pubsub.health.conditions import HealthProblem
    from pubsub.interfaces import IStreamHook
    from pubsub.jetstream.shards.catalog import Shards
    from pubsub.parts.access import ServerAccess

__all__ = [
    "change_archive_keys",
    "open_archive",
    "check_alone",
    "check_other_stores",
    "check_plugin_options",
    "check_store_directory",
    "create_jetstream",
    "encryption_keys",
    "find_store",
    "open_shared_stores",
    "open_store",
    "recover_streams",
    "server_limits",
    "space_limits",
    "store_directory",
    "store_extras",
]

_GIB = 2**30
#: the names in nats-server's log
_CIPHERS = {"chachapoly": "ChaCha20-Poly1305", "aes": "AES-GCM"}
#: Keys are not stretched, so a key needs 128 random bits: 22 characters of Base64.
_SHORTEST_KEY = 22
_log = Logger()


def store_directory(options: JetStreamOptions) -> Path:
    """Return the directory for the streams of ``storage: file``."""
    return Path(options.store_dir, SUBDIRECTORY) if options.store_dir else default_store()


def check_store_directory(options: JetStreamOptions) -> None:
    """Check whether the directory can be created, without creating it.

    :raises ConfigError: it cannot.
    """
    directory = store_directory(options)
    try:
        check_directory(directory)
    except OSError as error:
        raise _unusable(directory, error) from error


def check_alone(directory: str) -> None:
    """Check the store of a server that cannot reach others.

    :raises ConfigError: it belongs to a cluster, whose streams must not get a second history.
    """
    if has_been_member(Disk(), directory):
        raise ConfigError(
            f"jetstream: {directory} belongs to a cluster, so the server needs a cluster or "
            "gateway block, and a system account. Without the other servers, its streams can be "
            "read with pubsub-admin"
        )


def check_other_stores(options: JetStreamOptions) -> Sequence[HealthProblem]:
    """Name streams in ``store_dir`` that the store does not read.

    :returns: the warnings for ``/healthz``.
    :raises ConfigError: there are some, and the store would be created empty beside them; or the
        default store belongs to another user.
    """
    problems = [] if options.store_dir else check_default_store()
    directory = store_directory(options)
    try:
        others = [*other_stores(directory, options.backend)]
        # a default directory may be shared with other programs
        is_new = bool(options.store_dir) and not has_store(directory, options.backend)
    except OSError as error:
        raise _unusable(directory, error) from error
    if others and is_new:
        with concerning("jetstream", "store_dir"):
            raise ConfigError(f"jetstream: {others[0]}")
    for other in others:
        _log.warn("{store}", store=str(other))
    return problems


def find_store(name: str) -> IStoreBackend:
    """Find the store plugin with this name.

    :raises ConfigError: there is none.
    """
    backends: dict[str, IStoreBackend] = {b.name: b for b in installed(IStoreBackend)}
    if name not in backends:
        shared = [backend.name for backend in installed(ISharedStoreBackend)]
        known = ", ".join(sorted([*backends, *shared]))
        remedy = remedy_for_unknown(name, IStoreBackend)
        with concerning("jetstream", "backend"):
            raise ConfigError(f"jetstream: there is no store {name!r}; installed: {known}{remedy}")
    return backends[name]


def _store_keywords(backend: IStoreBackend, options: JetStreamOptions) -> dict[str, Any]:
    written = options.backend_options
    return options_keyword(backend, "store", written, "jetstream", "backend_options")


def check_plugin_options(options: JetStreamOptions) -> None:
    """Read the options of the store, the archive and the key source, without opening them.

    :raises ConfigError: a plugin is not installed, or has declared other options.
    """
    shared = [each for each in installed(ISharedStoreBackend) if each.name == options.backend]
    if shared:
        options_for(shared[-1], options.backend_options, "jetstream", "backend_options")
    else:
        _store_keywords(find_store(options.backend), options)
    for name, interface, block in (
        ("key_source", IEncryptionKeyPlugin, options.key_source),
        ("archive", ISegmentArchivePlugin, options.archive),
    ):
        if block is not None:
            with concerning("jetstream", name):
                plugin = _find_plugin(interface, name.replace("_", " "), block.plugin)
                options_for(plugin, block.options, "options")


def open_shared_stores(
    options: JetStreamOptions, access: ServerAccess
) -> Sequence[ISharedStore] | None:
    """Return the streams that this server shares with others: one store, or several shards.

    Return ``None`` if it shares none.

    :raises ConfigError: the options of the store are invalid.
    """
    backends = {backend.name: backend for backend in installed(ISharedStoreBackend)}
    backend: ISharedStoreBackend | None = backends.get(options.backend)
    if backend is None:
        _store_keywords(find_store(options.backend), options)
        return None
    with concerning("jetstream", "backend_options"):
        stores: Sequence[ISharedStore] = backend.open_shared(
            str(store_directory(options)),
            access.clock,
            access.server_name,
            options.sync_interval,
            options_for(backend, options.backend_options),
            store_extras(options),
        )
        awaited = ("acquire", "lost", "release", "close")
        for store in stores:
            check_object(
                store, f"jetstream: the store {backend.name!r}", ISharedStore, awaited=awaited
            )
        return stores


def create_jetstream(
    options: JetStreamOptions,
    access: ServerAccess,
    hook: Callable[[], IStreamHook | None],
    shared: IStore | None = None,
    flags: Mapping[str, bool] = MappingProxyType({}),
    shards: Shards | None = None,
) -> JetStream:
    """Open the stores, and create a JetStream that does not answer requests yet.

    :param hook: gives the current hook for messages, if there is one.
    :param shared: the store of ``storage: file``, if it is open already.
    :param flags: the configured feature flags.
    :param shards: contains ``shared``, if this server can have a part of the streams.
    :raises ConfigError: the store is not installed, or its directory is not usable.
    """
    service = JetStream(
        access,
        {
            MEMORY: MemoryStore(access.clock),
            FILE: open_store(options, access.clock, disk_pool(access.clock))
            if shared is None
            else shared,
        },
        Usage({FILE: options.max_file_store, MEMORY: options.max_memory_store}),
        server_limits(options, flags),
        access.accounts.jetstream_limits,
        options.domain,
        time.time_ns,
        strict=options.strict,
        hook=hook,
        shards=shards,
    )
    service.directory = str(store_directory(options))
    if options.max_file_store < 0:
        service.usage.disk_space = disk_space(service.directory)
    return service


def recover_streams(service: JetStream, options: JetStreamOptions) -> None:
    """Recover the streams, and start to answer requests.

    :raises pubsub.store_interfaces.StoreFailed: a store cannot be read.
    """
    store = service.stores.get(FILE)
    if IUpgradableStore.providedBy(store) and not service.has_peers:
        IUpgradableStore(store).upgrade()
    service.open()
    most = service.usage.most = space_limits(options, service.usage)
    count = sum(len(account.streams) for account in service.accounts.values())
    _log.info(
        "JetStream: {what} in {path}, up to {disk:.1f} GiB on disk and {memory:.1f} GiB in memory",
        # A cluster member starts its streams later, so a count would look like a total loss.
        what="store" if service.has_peers else f"{count} streams",
        streams=count,
        path=service.directory,
        disk=most[FILE] / _GIB,
        memory=most[MEMORY] / _GIB,
    )


def open_store(
    options: JetStreamOptions,
    clock: IReactorTime,
    in_thread: Callable[..., Deferred[Any]],
    directory: Path | None = None,
) -> IStore:
    """Open the store of ``storage: file``.

    :param directory: by default that of the options. It is created if it does not exist.
    :raises ConfigError: the store is not installed, or its directory is not usable.
    """
    backend, directory = find_store(options.backend), directory or store_directory(options)
    place = str(directory), clock, in_thread, options.sync_interval
    keywords = _store_keywords(backend, options)
    try:
        _make_directory(directory)
        if options.encryption_key or options.key_source or options.archive:
            extended, extras = _extended(backend), store_extras(options, directory)
            store = extended.open_extended(*place, extras, **keywords)
            if (listed := IListedArchive(extras.archive, None)) is not None:
                # a full disk must not prevent the start
                with suppress(OSError):
                    ArchiveOwnership(Disk(), str(directory)).set_location(listed.location)
        else:
            store = backend.open(*place, **keywords)
    except (OSError, StoreFailed) as error:
        raise _unusable(directory, error) from None
    label = f"jetstream: the store {backend.name!r}"
    check_object(store, label, IStore, iterated=["recover"])
    for optional in (IAsyncStore, ICompressingStore, IReportingStore, IReservingStore):
        if optional(store, None) is None and all(hasattr(store, name) for name in optional.names()):
            text = "{label} has the methods of {name}, which are unused until it declares that"
            _log.warn(text, label=label, name=optional.__name__)
    return store


def _make_directory(directory: Path) -> None:
    """Create a directory and its parents so that a power failure cannot take their names."""
    missing = [each for each in (directory, *directory.parents) if not each.exists()]
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for each in missing:
        Disk().sync_directory(str(each.parent))


def _extended(backend: IStoreBackend) -> IExtendedStoreBackend:
    """Return the same plugin if it can encrypt files, and use an archive.

    :raises ConfigError: it cannot.
    """
    extended: IExtendedStoreBackend | None = IExtendedStoreBackend(backend, None)
    if extended is None:
        with concerning("jetstream", "backend"):
            text = f"jetstream: the store {backend.name!r} supports no encryption and no archive"
            raise ConfigError(text)
    return extended


def encryption_keys(options: JetStreamOptions) -> EncryptionKeys | None:
    """Return the keys, if the store is encrypted.

    :raises ConfigError: a plugin is not installed, or fails.
    """
    current, previous = options.encryption_key, options.prev_encryption_key
    if options.key_source is not None:
        source = options.key_source
        with concerning("jetstream", "key_source"):
            plugin = _find_plugin(IEncryptionKeyPlugin, "key source", source.plugin)
            label = f"jetstream: the result of {source.plugin!r}"
            found = plugin.keys(options_for(plugin, source.options, "options"))
            keys = checked(found, tuple[str | None, str | None], label)
            current, previous = keys[0] or "", keys[1] or ""
            if not current:
                raise ConfigError(f"jetstream: {source.plugin!r} returned no key")
    return EncryptionKeys(current, previous, options.cipher) if current else None


def store_extras(options: JetStreamOptions, directory: Path | None = None) -> StoreExtras:
    """Return the encryption keys, and the open archive.

    :param directory: that of the store; by default that of the options.
    :raises ConfigError: a plugin is not installed, or fails.
    """
    keys = encryption_keys(options)
    if keys is not None:
        _log.info("JetStream encryption: {cipher}", cipher=_CIPHERS[options.cipher])
        if len(keys.current.encode()) < _SHORTEST_KEY:
            _log.warn(
                "The encryption key has only {size} bytes and can be guessed; "
                "create one with: openssl rand -base64 32",
                size=len(keys.current.encode()),
            )
    if options.archive is None:
        return StoreExtras(keys)
    archive = open_archive(options, directory or store_directory(options))
    return StoreExtras(keys, archive, options.archive.keep)


def open_archive(options: JetStreamOptions, directory: Path) -> ISegmentArchive | None:
    """Return the archive of the store in a directory, if it has one.

    :raises ConfigError: its plugin is not installed, or fails.
    """
    if options.archive is None:
        return None
    with concerning("jetstream", "archive"):
        plugin = _find_plugin(ISegmentArchivePlugin, "archive", options.archive.plugin)
        try:
            archive = plugin.open(options_for(plugin, options.archive.options, "options"))
        except ArchiveRefused as error:
            # If the options have been right, the newer messages must not depend on the service.
            if not ArchiveOwnership(Disk(), str(directory)).has_used(error.archive.location):
                raise
            _log.warn("Starting anyway, but {error}", error=error.message)
            archive = error.archive
        check_object(archive, f"jetstream: the archive {plugin.name!r}", ISegmentArchive)
    return cast("ISegmentArchive", archive)


def change_archive_keys(service: JetStream, options: JetStreamOptions) -> None:
    """Give an archive in S3 the keys of a reloaded configuration."""
    archive = getattr(service.stores.get(FILE), "archive", None)
    if options.archive is not None and (keyed := IKeyedArchive(archive, None)) is not None:
        keyed.change_keys(options.archive.options)


def _find_plugin(interface: Any, noun: str, name: str) -> Any:
    plugins = {plugin.name: plugin for plugin in installed(interface)}
    if name not in plugins:
        known = ", ".join(sorted(plugins))
        remedy = remedy_for_unknown(name, interface)
        raise ConfigError(f"jetstream: there is no {noun} {name!r}; installed: {known}{remedy}")
    return plugins[name]


def server_limits(
    options: JetStreamOptions, flags: Mapping[str, bool] = MappingProxyType({})
) -> ServerLimits:
    """Return the limits for the streams and consumers of all accounts.

    :param flags: the configured feature flags.
    """
    known = effective(flags)
    changes = max(options.request_queue_limit, 0) or QUEUE_LIMIT
    return ServerLimits(
        options.max_ack_pending,
        options.max_request_batch,
        nanoseconds(options.duplicate_window),
        options.default_max_consumers,
        options.max_batch_inflight_per_stream,
        options.max_batch_inflight_total,
        options.max_batch_size,
        nanoseconds(options.max_batch_timeout),
        options.backup_format,
        known["js_ack_fc_v2"],
        known["js_api_reply_v2"],
        max(options.max_buffered_size, 0) or ServerLimits.max_buffered_size,
        options.max_consumers_per_user,
        (changes, max(options.info_queue_limit, 0) or changes),
        options.max_batch_inflight_per_user,
        options.max_waiting_per_user,
    )


def space_limits(options: JetStreamOptions, usage: Usage) -> dict[str, int]:
    """Return the maximum bytes by storage. The defaults depend on the free memory and disk
    space."""
    disk, memory = options.max_file_store, options.max_memory_store
    if disk < 0:
        disk = most_on_disk(str(store_directory(options)), usage)
    return {FILE: disk, MEMORY: memory if memory >= 0 else most_in_memory()}


def _unusable(directory: Path, error: Exception) -> ConfigError:
    refusal = ConfigError(f"jetstream: {directory} cannot be used: {error}")
    refusal.path = ("jetstream", "store_dir")
    return refusal
