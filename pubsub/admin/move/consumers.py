"""Adds the consumers that a backup of nats-server lacks, from their infos.

In a cluster, version 2.15.4 leaves all of them out. Earlier versions save only those whose files
are on the stream's leader. An info does not name the unacknowledged messages, so such a consumer
continues at its acknowledgement floor.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from pubsub.jetstream.backups.contents import SavedConsumer
from pubsub.jetstream.backups.records import pack_consumer, pack_end, pack_start
from pubsub.jetstream.fields import parse_moment
from pubsub.wire.s2 import frames

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["consumer_prefix", "unsaved_consumers"]


def _servers(info: Fields) -> list[str]:
    """The leader first; none outside a cluster."""
    cluster = info.get("cluster") or {}
    others = [each["name"] for each in cluster.get("replicas") or ()]
    return [cluster.get("leader", ""), *others] if cluster.get("name") else []


def unsaved_consumers(stream: DescribedStream, source: Side, target: Side) -> dict[str, Fields]:
    """The infos of the consumers to add. Only pubsub restores those."""
    if not source.is_nats_server or target.is_nats_server:
        return {}
    leader = _servers(stream.info)[:1]
    if source.has_archives:
        return stream.consumers if leader else {}
    return {
        name: each
        for name, each in stream.consumers.items()
        if each["config"].get("mem_storage") or not {*leader} <= {*_servers(each)}
    }


def consumer_prefix(stream: DescribedStream, consumers: dict[str, Fields]) -> bytes:
    """What has to precede the backup."""
    if not consumers:
        return b""
    chunks = [frames(b"", first=True), pack_start(parse_moment(stream.info["created"]))]
    for name, each in consumers.items():
        last = each["ack_floor" if each["num_ack_pending"] else "delivered"]["stream_seq"]
        position = {"consumer_seq": each["delivered"]["consumer_seq"], "stream_seq": last}
        saved = {"config": each["config"], "state": {"delivered": position, "ack_floor": position}}
        chunks += pack_consumer(SavedConsumer(name.encode(), json.dumps(saved).encode()))
    return b"".join([*chunks, pack_end()])
