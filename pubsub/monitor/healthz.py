"""``/healthz``: whether clients can connect and all streams are available.

A request can also check whether the hubs are connected. Texts and codes are those of nats-server
2.15 (``server/monitor.go``, ``healthz``).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.config.options import LeafRemoteOptions
from pubsub.errors import go_quote
from pubsub.gojson import omit_empty
from pubsub.monitor.copies import find_copy
from pubsub.monitor.query import Query
from pubsub.server_interfaces import IServerState
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.jetstream.service import JetStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreProblem

__all__ = ["Health", "HealthzOptions", "healthz"]

OK = 200
BAD_REQUEST = 400
NOT_FOUND = 404
INTERNAL_SERVER_ERROR = 500
SERVICE_UNAVAILABLE = 503


#: parameters that exclude streams from the checks
WITHOUT_STREAMS = ("js-enabled", "js-enabled-only", "js-server-only")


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
    #: do not check streams
    without_streams: bool = False
    #: in a cluster, check the catalog, but no streams
    meta_only: bool = False

    @classmethod
    def from_query(cls, query: Query) -> HealthzOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        given = [query.boolean(name) for name in WITHOUT_STREAMS]
        meta_only = query.boolean("js-meta-only")
        leaf_remotes = query.boolean("leaf-remotes-connected")
        operators = query.boolean("operators-valid")
        details = query.boolean("details")
        return cls(
            query.text("account"), query.text("stream"), query.text("consumer"), leaf_remotes,
            operators, details, any(given), meta_only,
        )  # fmt: skip


@dataclass(frozen=True)
class Health:
    """The answer: an HTTP status code and the page."""

    code: int
    page: dict[str, Any]


def healthz(state: IServerState, options: HealthzOptions) -> Steps[Health]:
    """The health of the server, for ``/healthz``."""
    if options.stream and not options.account:
        return _unwell(options, BAD_REQUEST, "BAD_REQUEST", _missing("account", "stream"))
    if options.consumer and not options.stream:
        return _unwell(options, BAD_REQUEST, "BAD_REQUEST", _missing("stream", "consumer"))
    unreachable = state.not_ready()
    if unreachable:
        text = f"failed to be ready for connections after 1ms: {unreachable}"
        return _unwell(options, INTERNAL_SERVER_ERROR, "CONNECTION", text)
    if options.leaf_remotes_connected:
        texts = [_not_connected(remote) for remote in state.leafs.disconnected_remotes()]
        if texts:
            return _unavailable(options, sorted(texts))
    if options.operators_valid and state.options.operator:
        text = _no_valid_operator(state)
        if text:
            return _unavailable(options, [text])
    if options.without_streams:
        return Health(OK, {"status": "ok"})
    service = state.jetstream
    cluster = service.cluster if service is not None else None
    problems = [each for each in state.jetstream_problems(False) if _concerns(each, options)]
    if cluster is None:
        errors = [_error(each) for each in problems]
    else:
        errors = yield from _cluster_errors(cluster, problems, options)
    if state.mqtt is not None and not options.meta_only and not options.stream:
        errors += [
            {"type": "ACCOUNT", "account": name, "error": f"MQTT sessions are unavailable: {text}"}
            for name, text in state.mqtt.unavailable().items()
            if options.account in ("", name)
        ]
    if errors:
        return _faults(options, SERVICE_UNAVAILABLE, errors)
    if service is None or (cluster is not None and options.meta_only):
        return Health(OK, {"status": "ok"})
    return _assets(service, options)


def _cluster_errors(
    cluster: ClusteredJetStream, problems: Sequence[StoreProblem], options: HealthzOptions
) -> Steps[list[dict[str, str]]]:
    """The errors of the whole server, and then those of its streams."""
    from pubsub.monitor.cluster_health import meta_error, stream_problems

    errors = [_error(each) for each in problems if not each.account]
    if text := meta_error(cluster):
        reasons = "; ".join(error["error"] for error in errors)
        errors = [{"type": "JETSTREAM", "error": f"{text}: {reasons}" if reasons else text}]
    if options.meta_only or (errors and not options.details):
        return errors
    assigned = yield from stream_problems(cluster, options.account, options.stream)
    errors += [_error(each) for each in problems if each.account]
    return errors + [_error(each, " is not current") for each in assigned]


def _concerns(problem: StoreProblem, options: HealthzOptions) -> bool:
    """Whether a problem affects the account and the stream of a request."""
    pairs = ((problem.account, options.account), (problem.stream, options.stream))
    return all(not (affected and wanted) or affected == wanted for affected, wanted in pairs)


def _error(problem: StoreProblem, state: str = "") -> dict[str, str]:
    text, account, stream, unopened = problem
    if not stream:
        kind = "ACCOUNT" if account else "JETSTREAM"
        return {"type": kind, **omit_empty(account=account), "error": text}
    state = " could not be recovered" if unopened else state
    text = f"JetStream stream '{account} > {stream}'{state}: {text}"
    return {"type": "STREAM", "account": account, "stream": stream, "error": text}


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
    return Health(code, {"status": "unavailable", "error": errors[0]["error"]})


def _no_valid_operator(state: IServerState) -> str:
    """nats-server's error text if no operator is valid, otherwise ``""``.

    It names the operator that expired last, or else the one that becomes valid first.
    """
    # loaded only in operator mode
    from pubsub.credentials.claims import time_problem
    from pubsub.credentials.jwt import decode_operator

    now = state.now()
    operators = [decode_operator(token) for token in state.options.operator]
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


def _unavailable(options: HealthzOptions, texts: list[str]) -> Health:
    if not options.details:
        return Health(SERVICE_UNAVAILABLE, {"status": "unavailable", "error": texts[0]})
    errors = [{"type": "CONNECTION", "error": text} for text in texts]
    return Health(SERVICE_UNAVAILABLE, {"status": "error", "errors": errors})


def _missing(name: str, kind: str) -> str:
    return f'"{name}" must not be empty when checking {kind} health'


def _unwell(options: HealthzOptions, code: int, kind: str, text: str) -> Health:
    page: dict[str, Any] = {"status": "error"}
    if options.details:
        page["errors"] = [{"type": kind, "error": text}]
    else:
        page["error"] = text
    return Health(code, page)
