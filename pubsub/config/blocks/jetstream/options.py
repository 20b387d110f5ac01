"""The options of the ``jetstream`` block."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

__all__ = ["ArchiveOptions", "JetStreamOptions", "KeySourceOptions"]


@dataclass(frozen=True)
class KeySourceOptions:
    """``jetstream { key_source }``: the plugin that returns the keys."""

    plugin: str = "file"
    #: passed to the plugin as they were written
    options: Mapping[str, object] = field(default_factory=dict, repr=False)


@dataclass(frozen=True)
class ArchiveOptions:
    """``jetstream { archive }``: where older parts of streams are kept."""

    plugin: str = "directory"
    #: passed to the plugin as they were written
    options: Mapping[str, object] = field(default_factory=dict, repr=False)
    #: bytes of each stream that stay in ``store_dir``
    keep: int = 0


@dataclass(frozen=True)
class JetStreamOptions:
    """Where and how streams are stored. -1 means no limit, and so does 0 in ``limits``."""

    enabled: bool = False
    #: the server creates a subdirectory in it; ``""`` for one in the directory of temporary files
    store_dir: str = ""
    #: the plugin that stores the streams of ``storage: file``
    backend: str = "file"
    #: passed to a plugin for shared streams as they were written
    backend_options: Mapping[str, object] = field(default_factory=dict, repr=False)
    #: seconds between two syncs; 0.0: an acknowledgement means that the message is on disk
    sync_interval: float = 0.0
    #: everything in files is encrypted with it; ``""`` for no encryption
    encryption_key: str = field(default="", repr=False)
    #: the key before the last change: files are readable with it once more
    prev_encryption_key: str = field(default="", repr=False)
    #: returns both keys, instead of the two options; ``None`` without one
    key_source: KeySourceOptions | None = None
    #: ``chachapoly`` or ``aes``
    cipher: str = "chachapoly"
    #: ``None`` without an archive
    archive: ArchiveOptions | None = None
    #: the oldest nats-server that has to restore the backups
    backup_format: str = "2.15"
    #: refuse requests with unknown fields
    strict: bool = True
    #: maximum bytes of all streams together
    max_memory_store: int = -1
    max_file_store: int = -1
    #: the name of this JetStream among leaf nodes
    domain: str = ""
    max_ack_pending: int = 0
    max_request_batch: int = 0
    #: seconds
    duplicate_window: float = 0.0
    #: consumers of a stream when neither the stream nor the account limits them; -1 for any number
    default_max_consumers: int = 1000
    #: limits of batches; 0 means the default, which differs between both kinds of batches
    max_batch_inflight_per_stream: int = 0
    max_batch_inflight_total: int = 0
    max_batch_size: int = 0
    #: seconds
    max_batch_timeout: float = 0.0
    #: the streams with several replicas that this server may have
    max_ha_assets: int = 0
    #: the prefix of a tag in which the servers of a stream have to differ, in lower case
    unique_tag: str = ""
    #: ``will_extend``, ``no_extend`` or ``""``
    extension_hint: str = ""
    #: the bytes of messages that may wait for the replicas of a stream; 0 or less for the default
    max_buffered_size: int = 128 * 1024 * 1024
    #: whether this server gives and takes leaderships of streams to even out their numbers
    balance_leaders: bool = True
    #: own consumers of a user with grants on one stream; 0 or less for any number
    max_consumers_per_user: int = 100
    #: API requests of an account that may wait, and reading ones; 0 or less for the defaults
    request_queue_limit: int = 0
    info_queue_limit: int = 0
    #: seconds after which a silent leader is replaced; 0.0 for 1.5, or for 3 with gateways
    election_timeout: float = 0.0
    #: Of a user with grants: open batches of each kind, and waiting pull requests on one consumer.
    #: 0 or less for any number.
    max_batch_inflight_per_user: int = 0
    max_waiting_per_user: int = 0
