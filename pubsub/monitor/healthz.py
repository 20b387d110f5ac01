"""``/healthz``: finds a server's conditions, and answers by :mod:`pubsub.health.conditions`.

Texts and codes are those of nats-server 2.15 (``server/monitor.go``, ``healthz``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.config.options import LeafRemoteOptions
from pubsub.errors import go_quote
from pubsub.health import conditions as health
from pubsub.health.conditions import HealthCheck, HealthCondition, HealthProblem, classified
from pubsub.monitor.copies import find_copy
from pubsub.monitor.fullness import full_limits
from pubsub.monitor.query import Query
from pubsub.state.interfaces import IServerState
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.credentials.claims import OperatorClaims
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.jetstream.service import JetStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreProblem

__all__ = ["Health", "HealthFinding", "HealthzOptions", "findings", "healthz", "operator_claims"]

OK = 200
BAD_REQUEST = 400
NOT_FOUND = 404
INTERNAL_SERVER_ERROR = 500
SERVICE_UNAVAILABLE = 503

#: the boolean parameters, over HTTP and in the system account
_FLAGS = (
    "js-enabled", "js-enabled-only", "js-server-only", "js-meta-only", "leaf-remotes-connected",
    "operators-valid", "details", "startup",
)  # fmt: skip
#: The warnings in an answer without ``details``: one dead server may cause thousands.
_WARNINGS = 10
_MAX_MEMORY_SHARE = 0.9
#: nats-server answers these with status 500
_CLOSED = (health.NOT_RUNNING, health.NOT_LISTENING)
_UNWRITABLE = (health.DISK_FULL, health.WRITE_FAILED)

#: The description of JetStream's error 10167, which is part of the protocol.
_REFUSED = "too many requests"


@dataclass(frozen=True)
class HealthzOptions:
    """The options of a request."""

    account: str = ""
    stream: str = ""
    consumer: str = ""
    #: each entry of ``leafnodes { remotes }`` must be connected, unless it is disabled
    leaf_remotes_connected: bool = False
    #: the JWT of a trusted operator must be valid: otherwise, no client can log in
    operators_valid: bool = False
    #: a list of errors with types, rather than one text
    details: bool = False
    check: HealthCheck = health.ALERT
    #: in a cluster, check the catalog, but no streams
    meta_only: bool = False

    @classmethod
    def from_query(cls, query: Query) -> HealthzOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        return cls.read(query.boolean, query.text)

    @classmethod
    def read(cls, boolean: Callable[[str], bool], text: Callable[[str], str]) -> HealthzOptions:
        """From functions that return a parameter. Of several checks, the strictest one counts."""
        given = {name: boolean(name) for name in _FLAGS}
        given[health.LIVENESS.parameter] |= given["js-enabled"]
        checks = [each for each in HealthCheck if given.get(each.parameter)]
        return cls(
            text("account"), text("stream"), text("consumer"), given["leaf-remotes-connected"],
            given["operators-valid"], given["details"], checks[-1] if checks else health.ALERT,
            given["js-meta-only"],
        )  # fmt: skip

    @property
    def without_streams(self) -> bool:
        """Whether no condition of a stream can fail the check."""
        return self.check in (health.LIVENESS, health.READINESS)

    def is_failed_by(self, condition: HealthCondition) -> bool:
        """Whether the table says so, or the request is about just this condition."""
        return (
            self.check in condition.fails
            or (condition is health.HUB_DISCONNECTED and self.leaf_remotes_connected)
            or (condition is health.OPERATOR_INVALID and self.operators_valid)
            or (condition is health.STREAM_UNAVAILABLE and bool(self.stream))
        )


@dataclass(frozen=True)
class Health:
    """The answer: an HTTP status code and the page."""

    code: int
    page: dict[str, Any]


class HealthFinding(NamedTuple):
    """An error or a warning, depending on the check."""

    condition: HealthCondition
    text: str
    #: nats-server's type of the error
    kind: str = "CONNECTION"
    account: str = ""
    stream: str = ""

    def fields(self, key: str) -> dict[str, str]:
        """The entry of a list, with the text under ``key``."""
        about = omit_empty(account=self.account, stream=self.stream)
        advice = {"condition": self.condition.name, "remedy": self.condition.remedy}
        return {"type": self.kind, **about, key: self.text, **advice}


def healthz(state: IServerState, options: HealthzOptions) -> Steps[Health]:
    """The health of the server, for ``/healthz``."""
    if options.stream and not options.account:
        return _bad_request(options, _missing("account", "stream"))
    if options.consumer and not options.stream:
        return _bad_request(options, _missing("stream", "consumer"))
    found = yield from findings(state, options)
    errors = [each for each in found if options.is_failed_by(each.condition)]
    warnings = [each for each in found if not options.is_failed_by(each.condition)]
    service, answer = state.jetstream, Health(OK, {"status": "ok"})
    if errors:
        code = INTERNAL_SERVER_ERROR if errors[0].condition in _CLOSED else SERVICE_UNAVAILABLE
        shown = errors if options.details else errors[:1]
        answer = _faults(options, code, [each.fields("error") for each in shown])
    elif service and not options.without_streams and not (service.cluster and options.meta_only):
        answer = _assets(service, options)
    if warnings:
        shown = warnings if options.details else warnings[:_WARNINGS]
        answer.page["warnings"] = [each.fields("warning") for each in shown]
    return answer


def findings(state: IServerState, options: HealthzOptions) -> Steps[list[HealthFinding]]:
    """The present conditions of the server, and of the streams that a request is about."""
    if part := state.not_ready():
        return [_about_clients(health.NOT_RUNNING.problem(part))]
    found = [*map(_about_clients, _client_problems(state))]
    if options.without_streams:
        return found
    cluster = state.jetstream.cluster if state.jetstream is not None else None
    problems = [classified(p) for p in state.jetstream_problems(False) if _concerns(p, options)]
    if cluster is None:
        found += _blame_disk([*map(_about_streams, problems)])
    else:
        more = yield from _of_cluster(cluster, problems, options)
        found += _blame_disk(more) if cluster.lag.has_had_time else more
    if state.mqtt is not None and not options.meta_only and not options.stream:
        # if the sessions are on another server, that one reports its own fault
        condition = health.STREAM_UNAVAILABLE if state.options.has_links else health.PART_FAILED
        for name, text in state.mqtt.unavailable().items():
            if options.account in ("", name):
                cause = health.API_OVERLOADED if text.endswith(_REFUSED) else condition
                problem = f"MQTT sessions are unavailable: {text}"
                found.append(HealthFinding(cause, problem, "ACCOUNT", name))
    for text, account, stream, is_pause in state.registry.overloads.recent():
        condition = health.PUBLISHERS_SLOWED if is_pause else health.QUEUE_OVERLOADED
        if _concerns(condition.problem(text, account, stream), options):
            kind = "STREAM" if stream else "ACCOUNT" if account else "CONNECTION"
            found.append(HealthFinding(condition, text, kind, account, stream))
    if not options.meta_only:
        found += map(_about_clients, state.registry.late_deliveries.problems())
        full = yield from full_limits(state, options.account)
        found += [_about_streams(each) for each in full if _concerns(each, options)]
    if state.jetstream is not None and cluster is not None and not options.meta_only:
        for name, each in state.jetstream.accounts.items():
            drops = each.late_drops.problems(name) + each.failed_handovers.problems()
            found += [_about_streams(drop) for drop in drops if _concerns(drop, options)]
    return found


def _client_problems(state: IServerState) -> Iterator[HealthProblem]:
    yield from state.client_problems()
    for text in sorted(map(_not_connected, state.leafs.disconnected_remotes())):
        yield health.HUB_DISCONNECTED.problem(text)
    if state.options.operator and (text := _no_valid_operator(state)):
        yield health.OPERATOR_INVALID.problem(text)
    if 0 < state.tls_not_after < state.now():
        text = f"the TLS certificate expired at {rfc3339(state.tls_not_after)}"
        yield health.CERTIFICATE_EXPIRED.problem(text)
    usage = state.usage()
    limit = usage.lowest_limit(state.options.memory_limit)
    if 0 < limit * _MAX_MEMORY_SHARE < usage.rss:
        text = f"the process uses {usage.rss >> 20} of {limit >> 20} MiB of memory"
        yield health.MEMORY_LOW.problem(text)


def _about_clients(problem: HealthProblem) -> HealthFinding:
    prefix = "failed to be ready for connections after 1ms: " * (problem.condition in _CLOSED)
    return HealthFinding(problem.condition, prefix + problem.text)


def _of_cluster(
    cluster: ClusteredJetStream, problems: Sequence[HealthProblem], options: HealthzOptions
) -> Steps[list[HealthFinding]]:
    """The findings about the whole server, and then those about its streams."""
    from pubsub.monitor.cluster_health import absence_problem, meta_problem, stream_problems

    found = [_about_streams(each) for each in problems if not each.account]
    if (meta := meta_problem(cluster)) is not None:
        reasons = "; ".join(each.text for each in found)
        text = f"{meta.text}: {reasons}" if reasons else meta.text
        others = [each for each in found if each.condition is not meta.condition]
        found = [HealthFinding(meta.condition, text, "JETSTREAM"), *others]
    if not options.account and (absence := absence_problem(cluster)) is not None:
        found.append(_about_streams(absence))
    if not options.meta_only:
        assigned = yield from stream_problems(cluster, options.account, options.stream)
        found += [_about_streams(each) for each in problems if each.account]
        found += [_about_streams(each, " is not current") for each in assigned]
    return found


def _blame_disk(found: list[HealthFinding]) -> list[HealthFinding]:
    """A server that cannot write may not catch up before a client has made room. So the disk is
    the condition, and the startup probe lets that client in."""
    disk = [each.condition for each in found if each.condition in _UNWRITABLE and not each.account]
    return [
        each._replace(condition=disk[0])
        if disk and health.STARTUP in each.condition.fails
        else each
        for each in found
    ]


def _concerns(problem: StoreProblem, options: HealthzOptions) -> bool:
    """Whether a problem affects the account and the stream of a request."""
    pairs = ((problem.account, options.account), (problem.stream, options.stream))
    return all(not (affected and wanted) or affected == wanted for affected, wanted in pairs)


def _about_streams(problem: HealthProblem, state: str = "") -> HealthFinding:
    text, account, stream, unopened = problem
    if not stream:
        kind = "ACCOUNT" if account else "JETSTREAM"
        return HealthFinding(problem.condition, text, kind, account)
    state = " could not be recovered" if unopened else state
    text = f"JetStream stream '{account} > {stream}'{state}: {text}"
    return HealthFinding(problem.condition, text, "STREAM", account, stream)


def _assets(service: JetStream, options: HealthzOptions) -> Health:
    """Check that the requested account, stream and consumer exist."""
    assets = {"account": options.account, "stream": options.stream, "consumer": options.consumer}
    kind, text = _not_found(service, options)
    if not kind:
        return Health(OK, {"status": "ok"})
    # the missing asset, and those that it belongs to
    named = list(assets.items())[: list(assets).index(kind) + 1]
    return _faults(options, NOT_FOUND, [{"type": kind.upper(), **dict(named), "error": text}])


def _not_found(service: JetStream, options: HealthzOptions) -> tuple[str, str]:
    """The kind of the missing asset, and an error text; both empty if nothing is missing."""
    account, stream, consumer = (
        f'"{name}"' for name in (options.account, options.stream, options.consumer)
    )
    if not options.account:
        return "", ""
    # the catalog of a cluster knows only the accounts with streams
    known = service.accounts if service.cluster is None else service.cluster.meta.catalog.accounts
    if options.account not in known:
        return "account", f"JetStream account {account} not found"
    if not options.stream:
        return "", ""
    copy = find_copy(service, options.account, options.stream)
    if copy is None:
        return "stream", f"JetStream stream {stream} not found on account {account}"
    if options.consumer and copy.consumer_info(options.consumer) is None:
        text = f"JetStream consumer {consumer} not found for stream {stream} on account {account}"
        return "consumer", text
    return "", ""


def _faults(options: HealthzOptions, code: int, errors: list[dict[str, str]]) -> Health:
    if options.details:
        return Health(code, {"status": "error", "errors": errors})
    status = "error" if code in (BAD_REQUEST, INTERNAL_SERVER_ERROR) else "unavailable"
    first = {
        k: v for k, v in errors[0].items() if k not in ("type", "account", "stream", "consumer")
    }
    return Health(code, {"status": status, **first})


@lru_cache(maxsize=16)
def operator_claims(token: str) -> OperatorClaims:
    """Decode the JWT of an operator. Cached, or each request would verify a signature."""
    from pubsub.credentials.jwt import decode_operator

    return decode_operator(token)


def _no_valid_operator(state: IServerState) -> str:
    """nats-server's error text if no operator is valid, otherwise ``""``.

    It names the operator that expired last, or else the one that becomes valid first.
    """
    # loaded only in operator mode
    from pubsub.credentials.claims import time_problem

    now = state.now()
    operators = [operator_claims(token) for token in state.options.operator]
    if not all(time_problem(operator, now) for operator in operators):
        return ""
    expired = [operator for operator in operators if 0 < operator.expires <= now]
    if expired:
        last = max(expired, key=lambda operator: operator.expires)
        return f'trusted operator "{last.subject}" JWT expired at {rfc3339(last.expires)}'
    first = min(operators, key=lambda operator: operator.not_before)
    return f'trusted operator "{first.subject}" JWT is not valid before {rfc3339(first.not_before)}'


def _not_connected(remote: LeafRemoteOptions) -> str:
    """nats-server's error text, without credentials and the path of their file."""
    urls = " ".join(go_quote(f"{url.scheme}://{url.address}".encode()) for url in remote.urls)
    account = go_quote(remote.account.encode("utf-8", "replace"))
    return f"leafnode remote for account {account} (urls=[{urls}]) is not connected"


def _missing(name: str, kind: str) -> str:
    return f'"{name}" must not be empty when checking {kind} health'


def _bad_request(options: HealthzOptions, text: str) -> Health:
    return _faults(options, BAD_REQUEST, [{"type": "BAD_REQUEST", "error": text}])
