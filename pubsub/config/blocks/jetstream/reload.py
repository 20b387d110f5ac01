"""The rules for changing the ``jetstream`` block by a reload.

A reload can change all limits, the format of backups, and the keys of an archive in S3.
(nats-server only raises ``max_memory_store`` and ``max_file_store``, and only if they were set.) It
can turn JetStream on and off. While it is on, its files and its domain stay where they are.
"""

from __future__ import annotations

from dataclasses import fields, replace

from pubsub.config.blocks.jetstream.options import ArchiveOptions, JetStreamOptions
from pubsub.errors import ReloadRefused

__all__ = ["LIMITS", "check_jetstream"]

#: the attributes that a reload can change
LIMITS = frozenset(
    [
        "max_memory_store",
        "max_file_store",
        "max_ack_pending",
        "max_request_batch",
        "duplicate_window",
        "default_max_consumers",
        "max_consumers_per_user",
        "max_waiting_per_user",
        "request_queue_limit",
        "info_queue_limit",
        "max_batch_inflight_per_stream",
        "max_batch_inflight_total",
        "max_batch_inflight_per_user",
        "max_batch_size",
        "max_batch_timeout",
        "backup_format",
        "max_ha_assets",
        "unique_tag",
        "balance_leaders",
        "max_buffered_size",
    ]
)
#: stands for secrets, as in nats-server
_REDACTED = "[REDACTED]"


def check_jetstream(old: JetStreamOptions, new: JetStreamOptions) -> None:
    """Return if all changes are allowed while the server runs.

    :raises ReloadRefused: another option changed.
    """
    if old.enabled != new.enabled:
        return
    old, new = (replace(each, archive=_without_keys(each.archive)) for each in (old, new))
    for field in fields(JetStreamOptions):
        before, after = getattr(old, field.name), getattr(new, field.name)
        if before != after and field.name not in LIMITS:
            texts = (_worded(value) if field.repr else _REDACTED for value in (before, after))
            raise ReloadRefused(f"jetstream.{field.name}", *texts)


def _without_keys(archive: ArchiveOptions | None) -> ArchiveOptions | None:
    keys = "access_key", "secret_key"
    if archive is None or archive.plugin != "s3":
        return archive
    if not all((key := archive.options.get(name)) and isinstance(key, str) for name in keys):
        return archive
    return replace(archive, options={k: v for k, v in archive.options.items() if k not in keys})


def _worded(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
