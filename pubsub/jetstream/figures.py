"""JetStream's statistics and configuration for monitoring pages and server statistics.

This module must not import other modules of JetStream: servers without JetStream import it, too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds

if TYPE_CHECKING:
    from pubsub.config.options import JetStreamOptions
    from pubsub.jetstream.service import JetStream

__all__ = ["jetstream_block", "limits", "meta_block", "no_stats", "settings", "stats"]

#: nats-server's default, which it also shows with ``sync_interval: always``. The nats command does
#: not show ``sync_always`` without an interval.
_SYNC_INTERVAL = 120.0


def jetstream_block(
    service: JetStream | None, options: JetStreamOptions, *, with_directory: bool = True
) -> dict[str, Any]:
    """The field ``jetstream`` of ``/varz`` and of server statistics; empty without JetStream."""
    if service is None:
        return {}
    config = settings(service, options)
    if not with_directory:
        del config["store_dir"]
    # other servers compare the database, see pubsub.parts.jetstream_peers
    shared = omit_empty(database=service.database)
    meta = omit_empty(meta=meta_block(service, brief=not with_directory))
    return {"config": config, "stats": stats(service), **meta, "limits": limits(options), **shared}


def meta_block(service: JetStream, *, brief: bool = False) -> dict[str, Any]:
    """``MetaClusterInfo``; empty on a server that is not clustered."""
    if service.cluster is None:
        return {}
    from pubsub.jetstream.catalog.info import meta_cluster

    return meta_cluster(service.cluster.meta, brief=brief)


def no_stats(level: int) -> dict[str, Any]:
    """``JetStreamStats`` with all values 0."""
    numbers = ("memory", "storage", "reserved_memory", "reserved_storage", "accounts", "ha_assets")
    return {**dict.fromkeys(numbers, 0), "api": {"level": level, "total": 0, "errors": 0}}


def stats(service: JetStream) -> dict[str, Any]:
    """``JetStreamStats`` of all accounts."""
    usage, accounts = service.usage, service.accounts.values()
    host = service.cluster.meta.host if service.cluster is not None else None
    return {
        "memory": usage.stored["memory"],
        "storage": usage.stored["file"],
        "reserved_memory": usage.reserved["memory"],
        "reserved_storage": usage.reserved["file"],
        "accounts": len(accounts),
        "ha_assets": len(host.groups) if host is not None else 0,
        "api": {
            "level": service.api_level,
            "total": sum(account.requests for account in accounts),
            "errors": sum(account.refused for account in accounts),
        },
    }


def settings(service: JetStream, options: JetStreamOptions) -> dict[str, Any]:
    """``JetStreamConfig``."""
    return {
        "max_memory": service.usage.most["memory"],
        "max_storage": service.usage.most["file"],
        "store_dir": service.directory,
        **omit_empty(
            sync_interval=nanoseconds(options.sync_interval or _SYNC_INTERVAL),
            sync_always=not options.sync_interval,
            domain=service.domain,
            unique_tag=options.unique_tag,
            strict=options.strict,
        ),
    }


def limits(options: JetStreamOptions) -> dict[str, Any]:
    """``JSLimitOpts``."""
    return omit_empty(
        max_request_batch=options.max_request_batch,
        max_ack_pending=options.max_ack_pending,
        max_ha_assets=options.max_ha_assets,
        duplicate_window=nanoseconds(options.duplicate_window),
        default_max_consumers=options.default_max_consumers,
        max_batch_inflight_per_stream=options.max_batch_inflight_per_stream,
        max_batch_inflight_total=options.max_batch_inflight_total,
        max_batch_size=options.max_batch_size,
        max_batch_timeout=nanoseconds(options.max_batch_timeout),
    )
