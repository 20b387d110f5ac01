"""What the first page names beside the health checks: quorum, offline streams, and consumers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.fields import NO_TIME, parse_moment
from pubsub.monitor.ages import AgeReader
from pubsub.monitor.copies import stream_copies
from pubsub.steps import result_of

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.service import JetStream
    from pubsub.monitor.dashboard.table import Row
    from pubsub.steps import Steps

__all__ = ["failing_consumers", "lacks_quorum", "offline_streams", "stall", "stuck_consumers"]

#: Seconds without progress after which a consumer is stuck, unless its ``ack_wait`` is longer.
#: That is the default of ``ack_wait``.
_STUCK = 30.0
#: Seconds for which a job that was given up counts as new, as in the example alert.
_RECENT = 600.0
_SECOND = 1_000_000_000


def _missing(meta: MetaGroup, servers: set[int]) -> set[int]:
    return {key for key in servers if key != meta.server and not meta.is_in_reach(key)}


def lacks_quorum(meta: MetaGroup) -> bool:
    """Whether this server reaches too few others for a meta leader."""
    from pubsub.jetstream.catalog.info import voters

    voting = voters(meta)
    return 0 < len(voting) <= 2 * len(_missing(meta, voting))


def offline_streams(
    cluster: ClusteredJetStream, *, is_public: bool = False
) -> Steps[dict[tuple[str, str], str]]:
    """Why streams are not served, by account and name. Each server has the whole catalog."""
    meta, found = cluster.meta, {}
    for account in [*meta.catalog.accounts]:
        for record in [*meta.catalog.account(account).records.values()]:
            # the new servers of a stream that moves do not vote yet
            servers = {*(record.present or record.wanted)}
            missing = _missing(meta, servers)
            if record.offline:
                found[account, record.name] = "cannot be served" if is_public else record.offline
            elif 0 < len(servers) <= 2 * len(missing):
                names = sorted(meta.name_of(key) or "a removed server" for key in missing)
                found[account, record.name] = f"waits for {', '.join(names)}"
            yield
    return found


def stuck_consumers(service: JetStream) -> Steps[list[dict[str, Any]]]:
    """The consumers on this server that have work and make no progress, the largest lag first."""
    found = yield from _consumer_rows(service, partial(stall, ages=AgeReader()))
    return sorted(found, key=lambda row: -row["lag"])


def failing_consumers(service: JetStream) -> Steps[list[dict[str, Any]]]:
    """The consumers on this server that have lately given jobs up, and then those with waiting
    retries. The reasons are left out, since this needs no login."""
    found = yield from _consumer_rows(service, _failing)
    return sorted(
        found, key=lambda row: (not (row["has_dead_letters"] or row["given_up"]), -row["retrying"])
    )


def _consumer_rows(
    service: JetStream, describe: Callable[[Consumer], Row | Steps[Row]]
) -> Steps[list[dict[str, Any]]]:
    found = []
    for copy in stream_copies(service):
        if (hosted := copy.hosted) is not None:
            for name in [*hosted.consumers]:
                consumer = hosted.consumers.get(name)
                if consumer is None or hosted.stream.context.closed:
                    continue
                if row := (yield from result_of(describe(consumer))):
                    found.append({"account": copy.account, "stream": copy.name, **row})
                yield
        yield
    return found


def _failing(consumer: Consumer) -> Row:
    if not (consumer.handles_failures or consumer.given_up):
        return None
    stream, last = consumer.unfinished.stream, consumer.dead_letters.last_ended
    row = {
        "retrying": consumer.state().get("num_waiting_retry", 0),
        "has_dead_letters": last is not None and stream.clock.seconds() - last < _RECENT,
        "given_up": consumer.given_up * (stream.now() - consumer.last_given_up < _RECENT * _SECOND),
    }
    return {"name": consumer.name, **row} if any(row.values()) else None


def stall(consumer: Consumer, ages: AgeReader) -> Steps[Row]:
    """Describe a consumer if it is stuck: it has had work for a while, and made no progress."""
    config, stream = consumer.config, consumer.unfinished.stream
    if config.direct or consumer.sender.is_paused:
        return None
    state = consumer.state()
    retrying = state.get("num_waiting_retry", 0)
    unacknowledged, lag = state["num_ack_pending"], state["num_pending"] + state["num_ack_pending"]
    # retries are meant to wait, and so are the later messages of their keys
    keys = consumer.sender.keys
    behind = keys.held_back if retrying and keys is not None else 0
    if lag <= retrying + behind:
        return None
    limit = max(_STUCK, config.ack_wait / _SECOND if unacknowledged else 0)
    # so are messages with a backoff or a delay from their worker
    progress = consumer.unfinished.progress
    deadline = None if state["num_pending"] or progress.waiting_again else progress.next_deadline()
    if deadline is not None and deadline - stream.clock.seconds() > limit:
        return None
    delivered, acknowledged = (
        parse_moment(state[name].get("last_active", NO_TIME)) for name in ("delivered", "ack_floor")
    )
    # deliveries are no progress while they are repeated
    is_repeating = unacknowledged > retrying and state["num_redelivered"]
    times = config.pause_until, acknowledged, consumer.last_in_progress
    last = max(*times, 0 if is_repeating else delivered)
    # a restart forgets these times, and a new leader some of them
    idle = min((stream.now() - last) / _SECOND, stream.clock.seconds() - consumer.started)
    # On a quiet subject, the last progress is long ago whenever a message arrives.
    if idle > limit and (age := (yield from ages.read(consumer))) is not None:
        idle = min(idle, age)
    if idle <= limit:
        return None
    return {"name": consumer.name, "lag": lag, "unacknowledged": unacknowledged, "idle": idle}
