"""The table of the sources of a stream, or of the origin of a mirror."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.monitor.copies import find_copy

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["source_counts", "source_table"]


def _infos(hosted: HostedStream) -> list[dict[str, Any]]:
    found = hosted.origins.describe()
    return [found["mirror"]] if "mirror" in found else found.get("sources", [])


def source_counts(hosted: HostedStream) -> dict[str, int]:
    """How many sources a stream has, and how many of them have an error or no contact yet."""
    infos = _infos(hosted)
    return {"total": len(infos), "failing": sum("error" in s or s["active"] < 0 for s in infos)}


def source_table(state: IServerState, query: Query) -> Steps[dict[str, Any]]:
    """All sources of the stream that ``account`` and ``stream`` name, as in its info: a stream has
    a thousand at most. The page sorts them, as it does those from the API."""
    yield
    service = state.jetstream
    copy = service and find_copy(service, query.text("account"), query.text("stream"))
    if copy and copy.hosted is not None:
        return {"sources": _infos(copy.hosted)}
    replica = copy.replica if copy else None
    return {} if replica is None else {"leader": replica.site.name_of(replica.leader)}
