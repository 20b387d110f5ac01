"""``$JS.API.INFO``: the streams, consumers, usage and limits of an account."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.api.requests import ApiRequest, Body, Row
from pubsub.jetstream.limits import API_LEVEL
from pubsub.values.jetstream import TIER, JetStreamLimits

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.steps import Steps

__all__ = ["ROWS"]

_USED = ("memory", "storage", "reserved_memory", "reserved_storage", "streams", "consumers")
#: shown in place of limits that do not exist
_NONE = JetStreamLimits(0, 0, 0, 0, 0, 0, 0)


def _info(request: ApiRequest) -> Deferred[dict[str, Any]]:
    # other requests do not wait for the answers of other servers
    return request.account.slices.begin(_describe(request))


def _describe(request: ApiRequest) -> Steps[dict[str, Any]]:
    account, limits = request.account, request.account.limits
    answer: dict[str, Any] = yield from account.catalog.totals()
    api = {
        "level": API_LEVEL,
        "total": answer.pop("requests"),
        "errors": answer.pop("refused"),
    }
    answer["limits"] = _limits(_NONE if limits.tiers else limits)
    if account.domain:
        answer["domain"] = account.domain
    answer["api"] = api
    if limits.tiers:
        answer["tiers"] = _tiers(limits, answer)
    return answer


def _tiers(limits: JetStreamLimits, totals: Mapping[str, Any]) -> dict[str, Any]:
    """The usage and the limits of each tier. All streams are in the first one."""
    tiers = dict(limits.tiers)
    if totals["streams"]:
        tiers.setdefault(TIER, _NONE)
    return {
        name: {
            **{field: totals[field] if name == TIER else 0 for field in _USED},
            "limits": _limits(tiers[name]),
        }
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


ROWS = (Row("INFO", "account_info", _info, Body.OPTIONAL),)
