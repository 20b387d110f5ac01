"""The rows of the ``jetstream`` block."""

from __future__ import annotations

from pubsub.config.blocks.jetstream.reload import LIMITS
from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS", "WITHOUT_EFFECT"]

#: the name of missing features in error messages
_MISSING = "TPM key storage"
#: These tune the queues between the threads of nats-server, and its replication. This server stops
#: reading from publishers instead of queueing, and replicates in another way.
WITHOUT_EFFECT = (
    "max_buffered_msgs",
    "max_concurrent_io",
    "max_outstanding_catchup",
    "meta_compact",
    "meta_compact_size",
    "meta_compact_sync",
)
_TUNING = "Tunes nats-server; has no effect here, and is logged"


def _stream(
    name: str,
    kind: K,
    description: str,
    *aliases: str,
    default: object = None,
    secret: bool = False,
    unit: str = "",
    choices: tuple[str, ...] = (),
) -> Option:
    reloadable = name.startswith("limits") or name in LIMITS or name in WITHOUT_EFFECT
    return Option(f"jetstream.{name}", kind, description, aliases, default, secret=secret,
                  unit=unit, choices=choices, attribute=None, reloadable=reloadable)  # fmt: skip


def _own(
    name: str,
    kind: K,
    description: str,
    default: object = None,
    *,
    secret: bool = False,
    choices: tuple[str, ...] = (),
) -> Option:
    """An option that nats-server does not have."""
    return Option(f"jetstream.{name}", kind, description, (), default, secret=secret,
                  own=True, choices=choices, attribute=None,
                  reloadable=name.removeprefix("limits.") in LIMITS)  # fmt: skip


def _missing(
    name: str,
    kind: K,
    description: str,
    *aliases: str,
    default: object = None,
    secret: bool = False,
) -> Option:
    return Option(f"jetstream.{name}", kind, description, aliases, default, secret=secret,
                  unsupported=_MISSING)  # fmt: skip


ROWS = (
    Option("jetstream", K.ANY, "Streams: true, false or a block", since="2.2", default=False,
           attribute="jetstream", go_name="JetStream", reloadable=True,
           flag=Flag(("js", "jetstream"), "", "JetStream", "Enable JetStream functionality")),
    Option("store_dir", K.STRING, "Set the storage directory", ("storedir",),
           attribute=None,
           flag=Flag(("sd", "store_dir"), "<dir>", "JetStream")),
    _stream("enabled", K.BOOL, "Enable JetStream", "enable"),
    _stream("strict", K.BOOL, "Refuse requests with unknown fields",
            default=True),
    _stream("store_dir", K.STRING, "Directory of the streams", "store", "storedir"),
    _stream("sync_interval", K.STRICT_DURATION,
            "Time between syncs to disk, or always to sync before each acknowledgement, "
            "as streams with replicas do in any case", "sync",
            default="always", unit="seconds"),
    _own("backend", K.STRING, "Store plugin for streams with file storage", default="file"),
    _own("backend_options", K.ANY,
         "Options of the store plugin; postgresql accepts url, takeover and shards", secret=True),
    _own("archive", K.BLOCK, "Move older parts of streams to other storage"),
    _own("archive.plugin", K.STRING, "Plugin for the archive", default="directory"),
    _own("archive.options", K.ANY, "Options of the archive plugin", secret=True),
    _own("archive.keep", K.SIZE, "Bytes of each stream that stay in store_dir", default=0),
    _own("backup_format", K.CHOICE, "Oldest nats-server version that can restore the backups",
         default="2.15", choices=("2.15", "2.9")),
    _stream("max_memory_store", K.SIZE, "Memory limit for streams", "max_mem_store", "max_mem"),
    _stream("max_file_store", K.SIZE, "Disk limit for streams", "max_file"),
    _stream("domain", K.STRING, "Name of this JetStream, the same on all its servers"),
    _stream("encryption_key", K.STRING, "Encrypt the files of streams with this secret", "key",
            "ek", secret=True),
    _stream("prev_encryption_key", K.STRING, "The previous key, when changing encryption_key",
            "prev_key", "prev_ek", secret=True),
    _own("key_source", K.BLOCK, "Plugin that returns the encryption keys"),
    _own("key_source.plugin", K.STRING, "Name of the plugin", default="file"),
    _own("key_source.options", K.ANY, "Options of the plugin; file accepts path and previous_path",
         secret=True),
    _stream("cipher", K.CHOICE, "Cipher for new files; chacha is the same as chachapoly",
            default="chachapoly", choices=("chachapoly", "chacha", "aes")),
    _stream("extension_hint", K.CHOICE,
            "will_extend: a leaf node with enabled: false uses the JetStream of its hub",
            choices=("will_extend", "no_extend")),
    _stream("unique_tag", K.STRING,
            "Prefix of a tag in which the servers of a stream's replicas have to differ"),
    _own("balance_leaders", K.BOOL,
         "Even out the numbers of replicated streams that the servers lead", default=True),
    _own("election_timeout", K.STRICT_DURATION,
         "Time after which a silent leader is replaced; at least 1s, and by default 1.5s, or 3s "
         "with gateways"),
    _stream("max_outstanding_catchup", K.SIZE, _TUNING),
    _stream("max_buffered_size", K.SIZE,
            "Bytes that a stream queues for a slow disk or slow replicas before it rejects "
            "messages; also the total buffered during leader handovers",
            default=128 * 1024 * 1024),
    _stream("max_buffered_msgs", K.INTEGER, _TUNING),
    _stream("request_queue_limit", K.INTEGER,
            "API requests of one account that may wait, other than reading ones; by default 10000"),
    _stream("info_queue_limit", K.INTEGER,
            "The same for infos, lists and gets; by default request_queue_limit"),
    _stream("max_concurrent_io", K.INTEGER, _TUNING),
    _stream("meta_compact", K.INTEGER, _TUNING),
    _stream("meta_compact_size", K.SIZE, _TUNING),
    _stream("meta_compact_sync", K.BOOL, _TUNING),
    _stream("limits", K.BLOCK, "Limits of this server"),
    _stream("limits.max_ack_pending", K.INTEGER, "Maximum max_ack_pending of a consumer",
            default=0),
    _stream("limits.max_ha_assets", K.INTEGER,
            "Maximum number of replicated streams on this server; consumers do not count",
            default=0),
    _stream("limits.max_request_batch", K.INTEGER, "Maximum batch size of a pull request",
            default=0),
    _stream("limits.duplicate_window", K.DURATION, "Maximum duplicate window of a stream",
            unit="seconds"),
    _stream("limits.default_max_consumers", K.INTEGER,
            "Maximum number of consumers per stream if neither stream nor account sets a limit",
            default=1000),
    _own("limits.max_consumers_per_user", K.INTEGER,
         "Maximum number of own consumers per stream of a user with grants; -1 for no limit",
         default=100),
    _own("limits.max_waiting_per_user", K.INTEGER,
         "Maximum number of waiting pull requests per consumer of a user with grants; 0 for no "
         "limit", default=0),
    _stream("limits.batch", K.BLOCK, "Limits of batches; 0 selects the default"),
    _stream("limits.batch.max_inflight_per_stream", K.INTEGER,
            "Maximum number of open batches per stream", default=0),
    _stream("limits.batch.max_inflight_total", K.INTEGER,
            "Maximum number of open batches in all streams", default=0),
    _own("limits.batch.max_inflight_per_user", K.INTEGER,
         "Maximum number of open atomic batches, and of fast ones, of a user with grants in all "
         "streams; by default no limit", default=0),
    _stream("limits.batch.max_msgs", K.INTEGER, "Maximum number of messages in an atomic batch",
            default=0),
    _stream("limits.batch.timeout", K.DURATION, "Maximum time between messages of a batch",
            unit="seconds"),
    _missing("tpm", K.BLOCK, "Keep the encryption key in a TPM"),
    _missing("tpm.keys_file", K.STRING, "File of the sealed keys"),
    _missing("tpm.encryption_password", K.STRING, "Password of the keys", secret=True),
    _missing("tpm.srk_password", K.STRING, "Password of the TPM", secret=True),
    _missing("tpm.pcr", K.INTEGER, "Register to seal with", default=22),
    _missing("tpm.cipher", K.CHOICE, "As jetstream.cipher"),
    Option("default_js_domain", K.MAP,
           "By account without JetStream here, the domain for its requests and its MQTT sessions; "
           '"" lets them cross leaf node links without a domain', go_name="JsAccDefaultDomain"),
)  # fmt: skip
