"""Gives a stream other servers: the rules for scaling, moving, and replacing one of them.

Each function returns the record to write. It changes only which servers are *wanted*. The group
keeps its voters until the new ones have everything, so only :func:`given_up` can lose data.

Changes of the number of replicas may follow each other at once, and a server may be replaced at any
time. A move needs a stream at rest, and allows no other move and no scaling until it has ended.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.catalog.records import GONE, FormerPlacement
from pubsub.jetstream.catalog.state import share_of
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import MEMORY, Placement, StreamConfig
from pubsub.jetstream.streams.memory_share import out_of_memory
from pubsub.jetstream.usage import no_space
from pubsub.wire.gojson import decode_object, go_json

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.catalog.records import ServerRecord, StreamRecord
    from pubsub.jetstream.interfaces import IStreamAccount

    #: Returns a record with other servers, and adds none of some.
    Change = Callable[[StreamRecord, Collection[int]], StreamRecord]

__all__ = [
    "UNMOVABLE",
    "cancelled",
    "check_change",
    "check_room",
    "fits",
    "given_up",
    "is_unmovable",
    "moved",
    "replaced",
    "updated",
    "within_memory",
]

UNMOVABLE = "this server's store supports neither several replicas nor moves"


def is_unmovable(meta: MetaGroup, record: StreamRecord) -> bool:
    """Whether a stream is in a store that no other server can copy."""
    holders = filter(None, map(meta.catalog.servers.get, record.present))
    return any(not each.replicates for each in holders) and share_of(record).storage != MEMORY


def _is_move(before: StreamConfig, after: StreamConfig) -> bool:
    """Whether an update asks for other servers. Without a placement, a stream stays where it is."""
    return after.placement is not None and after.placement != before.placement


def check_change(record: StreamRecord, before: StreamConfig, after: StreamConfig) -> None:
    """Check that an update fits the change of servers that is under way.

    :raises ApiError: it does not.
    """
    scales = (before.num_replicas, before.retention) != (after.num_replicas, after.retention)
    if _is_move(before, after):
        if scales:
            raise ApiError(errors.STREAM_MOVE_AND_SCALE)
        _check_at_rest(record)
    elif scales and record.origin is not None and record.origin.is_move:
        raise ApiError(errors.STREAM_MOVE_IN_PROGRESS)


def check_room(
    meta: MetaGroup, record: StreamRecord, before: StreamConfig, after: StreamConfig
) -> None:
    """Check that all servers of a stream can reserve what an update adds to ``max_bytes``.

    :raises ApiError: one cannot.
    """
    more = after.max_bytes - max(before.max_bytes, 0)
    if more <= 0 or after.num_replicas < before.num_replicas or _is_move(before, after):
        return
    if not all(meta.catalog.has_room(key, after.storage, more) for key in record.wanted):
        raise no_space(after.storage)


def within_memory(
    meta: MetaGroup, account: IStreamAccount, record: StreamRecord, size: int, change: Change
) -> StreamRecord:
    """Make a change that adds only servers whose memory budgets have room for ``size`` bytes."""
    full = {k for k, r in meta.reports.items() if 0 <= r.memory_budget < r.memory_used + size}
    full -= {*record.wanted, *record.present}
    changed = change(record, ())
    # a server that is given up must not wait for room
    if changed.copies != record.copies or full.isdisjoint(changed.wanted):
        return changed
    with suppress(ApiError):
        if full.isdisjoint((other := change(record, full)).wanted):
            return other
    raise out_of_memory(account, meta.name_of(min(full.intersection(changed.wanted))))


def _check_at_rest(record: StreamRecord) -> None:
    if record.origin is not None and record.origin.is_move:
        raise ApiError(errors.STREAM_MOVE_IN_PROGRESS)
    if record.origin is not None or not {*record.present} <= {*record.wanted}:
        raise ApiError(errors.STREAM_RECONFIGURE_IN_PROGRESS)


def _wanting(record: StreamRecord, wanted: Sequence[int], now: int, *, moves: bool) -> StreamRecord:
    """Return the record with these servers. A cancellation undoes all changes that are stacked."""
    if sorted(wanted) == sorted(record.wanted):
        return record
    origin = record.origin
    if origin is None or not origin.config:
        origin = FormerPlacement(record.wanted, record.config, now, moves)
    return record._replace(wanted=tuple(wanted), origin=origin)


def updated(
    meta: MetaGroup,
    before: StreamConfig,
    after: StreamConfig,
    now: int,
    record: StreamRecord,
    avoid: Collection[int],
) -> StreamRecord:
    """Return the record with the servers that an update calls for. This server leads the stream.

    :raises ApiError: there are too few suitable ones.
    """
    # the leader stays, and rather one that is online than one that is not
    keep = sorted(record.wanted, key=lambda key: (key != meta.server, not meta.is_online(key)))
    if _is_move(before, after):
        return _wanting(record, _placed_again(meta, after, keep, avoid), now, moves=True)
    if after.num_replicas == before.num_replicas:
        return record
    only = meta.catalog.servers.get(keep[0]) if len(keep) == 1 < after.num_replicas else None
    if only is not None and 0 < only.max_ha_assets <= meta.catalog.load[only.key, "replicated"]:
        raise ApiError(errors.INSUFFICIENT_RESOURCES)
    return _wanting(record, meta.place(after, keep=keep, avoid=avoid), now, moves=False)


def _placed_again(
    meta: MetaGroup, config: StreamConfig, servers: Sequence[int], avoid: Collection[int]
) -> Sequence[int]:
    """Choose servers for a new placement. Those that fit it stay, and need not copy anything."""
    known = meta.catalog.servers
    keep = [
        key for key in servers if key in known and fits(config.placement or Placement(), known[key])
    ]
    if keep:
        # another cluster may have enough suitable servers
        with suppress(ApiError):
            return meta.place(config, keep=keep, avoid=avoid)
    return meta.place(config, meta.cluster, avoid=avoid, moves=True)


def fits(placement: Placement, server: ServerRecord) -> bool:
    """Whether a server has the cluster and the tags of a placement."""
    return placement.cluster in ("", server.cluster) and all(
        (tag.removeprefix("!").lower() in server.tags) != tag.startswith("!")
        for tag in placement.tags
    )


def moved(
    meta: MetaGroup,
    config: StreamConfig,
    server: int,
    tags: Sequence[str],
    now: int,
    record: StreamRecord,
    avoid: Collection[int],
) -> StreamRecord:
    """Return the record with another server in the place of one. If its cluster has none, the
    whole stream goes to another cluster.

    :param server: the one that leaves; 0 for any.
    :param tags: those that the new servers need, beside those of the stream's placement.
    :raises ApiError: the server does not have the stream, or the stream cannot move.
    """
    if server and server not in record.wanted:
        raise ApiError(errors.CLUSTER_PEER_NOT_MEMBER)
    _check_at_rest(record)
    placement = config.placement or Placement()
    config = replace(config, placement=replace(placement, tags=(*placement.tags, *tags)))
    leaving = server or min(record.wanted, key=meta.is_online)
    keep = [key for key in record.wanted if key != leaving]
    try:
        wanted = meta.place(config, meta.cluster, keep, [leaving, *avoid], moves=True)
    except ApiError as error:
        near = [key for key, each in meta.catalog.servers.items() if each.cluster == meta.cluster]
        try:
            wanted = meta.place(config, avoid=[*near, *avoid], moves=True)
        except ApiError:
            raise error from None
    return _wanting(record, wanted, now, moves=True)


def replaced(
    meta: MetaGroup, record: StreamRecord, server: int, now: int, avoid: Collection[int] = ()
) -> StreamRecord:
    """Return the record with another server of the same cluster in the place of a wanted one. That
    cannot be cancelled, and a cancelled move does not return to that server either.

    :raises ApiError: there is no other one, or the stream cannot move.
    """
    known = meta.catalog.servers
    if is_unmovable(meta, record):
        raise ApiError(errors.PEER_REMAP)
    changed = meta.without(record, server, avoid, shrink=False)
    (added,) = {*changed.wanted} - {*record.wanted}
    if server in known and known[added].cluster != known[server].cluster:
        raise ApiError(errors.PEER_REMAP)
    origin = record.origin or FormerPlacement(record.wanted, b"", now, is_move=False)
    if origin.config and added not in origin.servers:
        former = tuple(added if key == server else key for key in origin.servers)
        origin = origin._replace(servers=former)
    return changed._replace(origin=origin)


def given_up(meta: MetaGroup, record: StreamRecord, server: int, now: int) -> StreamRecord:
    """Return the record of a stream without a quorum, which does not wait for an offline server any
    more. That stays wanted if no other one can take its place."""
    if server in record.wanted:
        with suppress(ApiError):
            record = replaced(meta, record, server, now)
    others = (each for each in record.copies if each[0] != server)
    return record._replace(copies=(*others, (server, record.created, GONE)))


def cancelled(
    meta: MetaGroup, record: StreamRecord, config: StreamConfig
) -> tuple[StreamRecord, StreamConfig]:
    """Return the record and the configuration with the servers, the number of replicas and the
    placement from before the change that is under way. The way back counts as that change.

    :raises ApiError: there is no such change.
    """
    origin = record.origin
    if origin is None or not origin.config:
        raise ApiError(errors.STREAM_RECONFIGURE_NOT_IN_PROGRESS)
    before = StreamConfig.from_json(decode_object(origin.config), unknown=lambda name: None)
    config = replace(config, num_replicas=before.num_replicas, placement=before.placement)
    wanted = tuple(key for key in origin.servers if key in meta.catalog.servers)
    if wanted != origin.servers:
        wanted = meta.place(config, meta.cluster, wanted, moves=True)
    return record._replace(wanted=wanted, config=go_json(config.to_json())), config
