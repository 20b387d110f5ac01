"""``$JS.API.INFO``: the streams, consumers, usage and limits of an account."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.api.requests import ApiRequest, Body, Row
from pubsub.jetstream.limits import API_LEVEL
from pubsub.values.jetstream import NO_TIER, TIER, JetStreamLimits

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.steps import Steps

__all__ = ["ROWS"]

_STORED = ("memory", "storage")
_BYTES = (*_STORED, "reserved_memory", "reserved_storage")
_USED = (*_BYTES, "streams", "consumers")


def _info(request: ApiRequest) -> Deferred[dict[str, Any]]:
    # other requests do not wait for the answers of other servers
    return request.account.slices.begin(_describe(request))


def _describe(request: ApiRequest) -> Steps[dict[str, Any]]:
    account, limits = request.account, request.account.limits
    totals = yield from account.homes.totals()
    if request.restriction is not None:
        # The usage includes streams for which the user has no grant.
        totals = dict.fromkeys((*_USED, "requests", "refused"), 0)
    used = _by_replicas(totals, is_tiered=bool(limits.tiers))
    answer: dict[str, Any] = {name: sum(each[name] for each in used.values()) for name in _USED}
    answer["limits"] = _limits(NO_TIER if limits.tiers else limits)
    if account.domain:
        answer["domain"] = account.domain
    answer["api"] = {"level": API_LEVEL, "total": totals["requests"], "errors": totals["refused"]}
    if limits.tiers:
        answer["tiers"] = _tiers(limits, used)
    return answer


def _by_replicas(totals: Mapping[str, int], *, is_tiered: bool) -> dict[str, dict[str, int]]:
    """The usage of each tier. As in nats-server, the stored bytes are those of all replicas, and so
    are the reserved ones of an account without tiers."""
    used = {TIER: {name: totals[name] for name in _USED}}
    for key, number in totals.items():
        tier, _, name = key.partition(".")
        if name and tier != TIER:
            used[TIER][name] -= number
            copies = int(tier[1:]) if name in (_STORED if is_tiered else _BYTES) else 1
            used.setdefault(tier, dict.fromkeys(_USED, 0))[name] = number * copies
    return used


def _tiers(limits: JetStreamLimits, used: Mapping[str, Mapping[str, int]]) -> dict[str, Any]:
    """The usage and the limits of the tiers that the account has, or whose streams it has kept."""
    tiers = {name: NO_TIER for name, each in used.items() if each["streams"]} | dict(limits.tiers)
    return {
        name: {**used.get(name, dict.fromkeys(_USED, 0)), "limits": _limits(tiers[name])}
        for name in sorted(tiers)
    }


def _limits(limits: JetStreamLimits) -> dict[str, Any]:
    return {
        "max_memory": limits.max_memory,
        "max_storage": limits.max_storage,
        "max_streams": limits.max_streams,
        "max_consumers": limits.max_consumers,
        "max_ack_pending": limits.max_ack_pending,
        "memory_max_stream_bytes": limits.memory_max_stream_bytes,
        "storage_max_stream_bytes": limits.storage_max_stream_bytes,
        "max_bytes_required": limits.max_bytes_required,
    }


ROWS = (Row("INFO", "account_info", _info, Body.OPTIONAL, is_reading=True, needs_no_leader=True),)
