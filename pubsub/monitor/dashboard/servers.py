"""The health of this server, and the other servers as far as its monitoring pages name them."""

from __future__ import annotations

from heapq import nsmallest
from typing import TYPE_CHECKING, Any

from pubsub._release import VERSION
from pubsub.health.conditions import (
    CATCHING_UP,
    MEMBER_OFFLINE,
    NOT_LISTENING,
    NOT_RUNNING,
    STREAM_UNAVAILABLE,
    STREAM_UNOPENED,
)
from pubsub.monitor.combined import combined
from pubsub.monitor.dashboard.samples import figures, figures_of
from pubsub.monitor.dashboard.streams import storage
from pubsub.monitor.healthz import HealthFinding, HealthzOptions, findings
from pubsub.monitor.public import health_text
from pubsub.monitor.varz import varz
from pubsub.steps import collect

if TYPE_CHECKING:
    from pubsub.jetstream.service import JetStream
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["own_server"]

#: The number of problems that are named.
_NAMED = 10


def own_server(state: IServerState, *, is_public: bool = False) -> Steps[dict[str, Any]]:
    """The row of this server in the table of servers.

    :param is_public: it is for a stranger, see :mod:`pubsub.monitor.public`.
    """
    found = yield from findings(state, HealthzOptions())
    found = [_in_plain_words(state, each) for each in found]
    if is_public:
        found = yield from collect(map(_for_strangers, found))
    errors = [each for each in found if each.condition.fails]
    service = state.jetstream
    cluster = service.cluster if service is not None else None
    offline = {
        (each.account, each.stream): "cannot be opened"
        for each in errors
        if each.condition is STREAM_UNOPENED and each.stream
    }
    stuck: list[dict[str, Any]] = []
    failing: list[dict[str, Any]] = []
    no_quorum = False
    if service is not None:
        # loaded only with JetStream
        from pubsub.monitor.dashboard import incidents

        stuck = yield from incidents.stuck_consumers(service)
        failing = yield from incidents.failing_consumers(service)
        if cluster is not None:
            offline |= yield from incidents.offline_streams(cluster, is_public=is_public)
            no_quorum = incidents.lacks_quorum(cluster.meta)
    # These only repeat that a stream is offline. One error stays, as /healthz fails.
    symptoms = {(each, *key) for key in offline for each in (STREAM_UNAVAILABLE, CATCHING_UP)}
    found = [each for each in found if (each.condition, each.account, each.stream) not in symptoms]
    errors = [each for each in found if each.condition.fails] or errors[:1]
    warnings = [each for each in found if not each.condition.fails]
    page = None if state.workers is None else (yield from combined(state, varz))
    return {
        "id": state.info.server_id,
        "name": state.info.server_name,
        "version": VERSION,
        "no_quorum": no_quorum,
        "cause": errors[0].text if errors else "",
        "offline": [[*key, offline[key]] for key in nsmallest(_NAMED, offline)],
        "total_offline": len(offline),
        "stuck": stuck[:_NAMED],
        "total_stuck": len(stuck),
        "failing": failing[:_NAMED],
        "total_failing": len(failing),
        "problems": _with_remedies(errors),
        "total_problems": len(errors),
        "warnings": _with_remedies(warnings),
        "total_warnings": len(warnings),
        "is_leaving": state.control.lame_duck,
        **(figures(state) if page is None else figures_of(page)),
        "uptime": state.now() - state.start,
        "storage": storage(state),
        "sync": _sync_seconds(service) if service is not None else 0.0,
        "leaders": len(cluster.homes.balance) if cluster is not None else None,
        "meta_leader": cluster.meta.name_of(cluster.meta.leader) if cluster is not None else "",
        "has_links": state.options.has_links,
        "others": _others(state),
    }


def _in_plain_words(state: IServerState, finding: HealthFinding) -> HealthFinding:
    """``/healthz`` has nats-server's text for a closed port, which names no cause."""
    if finding.condition not in (NOT_RUNNING, NOT_LISTENING):
        return finding
    if state.control.lame_duck:
        return finding._replace(text="it is in lame duck mode, and takes no new clients")
    return finding._replace(text="it is starting or stopping, and takes no clients")


def _for_strangers(finding: HealthFinding) -> HealthFinding:
    text = health_text(finding.condition.name, finding.text)
    if finding.stream and text != finding.text:
        text = f"JetStream stream '{finding.account} > {finding.stream}': {text}"
    return finding._replace(text=text)


def _with_remedies(found: list[HealthFinding]) -> list[str]:
    # the text about offline members has its own remedy, with the commands
    return [
        each.text if each.condition is MEMBER_OFFLINE else f"{each.text}. {each.condition.remedy}"
        for each in found[:_NAMED]
    ]


def _others(state: IServerState) -> dict[str, bool]:
    """Whether each is online. Only JetStream remembers names; else a missing one is an address."""
    members, service = state.cluster.members, state.jetstream
    others = {each.remote_name or each.remote_id: True for each in members.routes()}
    if service is not None and service.cluster is not None and service.cluster.meta.catalog.servers:
        meta = service.cluster.meta
        servers = meta.catalog.servers.items()
        return others | {each.name: meta.is_in_reach(k) for k, each in servers if k != meta.server}
    return others | dict.fromkeys(members.unreached(), False)


def _sync_seconds(service: JetStream) -> float:
    """The time of the latest syncs, or the mean on an idle server."""
    log = service.cluster.meta.log if service.cluster is not None else None
    return service.disk.pace or (log.sync_seconds / log.syncs if log and log.syncs else 0.0)
