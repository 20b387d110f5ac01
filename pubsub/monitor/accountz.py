"""``/accountz``: the names of all accounts, or the details of one.

Names, order and omitted empty fields are as in nats-server 2.15's ``Accountz`` and
``AccountInfo`` (``server/monitor.go``).
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any

from pubsub.accounts.automatic import automatic_exports, automatic_imports
from pubsub.accounts.exports import find_export
from pubsub.errors import BadMonitorQuery
from pubsub.interfaces import ResponseType
from pubsub.monitor.subsz import SUBLIST_STATS, match_stats
from pubsub.state.interfaces import IServerState
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    LatencyOptions,
    MappingEntry,
    ServiceExport,
    ServiceImport,
    StreamImport,
)
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339

__all__ = ["accountz"]

_RESPONSES = {
    ResponseType.SINGLETON: "Singleton",
    ResponseType.STREAM: "Streamed",
    ResponseType.CHUNKED: "Chunked",
}
#: nats-server's default, which the page leaves out
_DEFAULT_THRESHOLD = 120.0
#: maximum number of requests on the page, which is created at once
_MOST_RESPONSES = 1024
#: The API of streams. In nats-server, it is a service of the system account, which servers of a
#: cluster have even without streams.
_STREAMS = "$JS.API.>"


def accountz(state: IServerState, account: str = "") -> dict[str, Any]:
    """The page, as a dictionary in the order of its fields.

    :param account: the name of one account; ``""`` for the names of all.
    :raises BadMonitorQuery: no account has this name.
    """
    page: dict[str, Any] = {
        "server_id": state.info.server_id,
        "now": rfc3339(state.now()),
        **omit_empty(system_account=state.system_account),
    }
    if not account:
        page["accounts"] = list(state.accounts.names())
        return page
    options = state.accounts.find(account)
    if options is None:
        raise BadMonitorQuery(f"Account {account} does not exist")
    page["account_detail"] = _detail(state, options)
    return page


def _detail(state: IServerState, account: AccountOptions) -> dict[str, Any]:
    stats = match_stats(state, account.name)
    now = state.now()
    exports, imports = list(account.exports), list(account.imports)
    if state.system_account:
        more_exports, more_imports = _automatic(state, account)
        exports += more_exports
        imports += more_imports
    return {
        "account_name": account.name,
        "update_time": rfc3339(state.config_time),
        **omit_empty(is_system=account.name == state.system_account),
        "expired": bool(account.expires) and account.expires <= now,
        "complete": True,
        "jetstream_enabled": (
            state.jetstream is not None and account.name in state.jetstream.accounts
        ),
        "leafnode_connections": state.accounts.leafnodes(account.name),
        "client_connections": state.accounts.connections(account.name),
        "subscriptions": stats["num_subscriptions"],
        **omit_empty(
            mappings={
                entry.source: _destinations(entry)
                for entry in sorted(account.mappings, key=attrgetter("source"))
            },
            exports=[_export(export) for export in exports],
            imports=[_import(state, each) for each in imports],
        ),
        **_claims(account),
        "sublist_stats": {name: stats[name] for name in SUBLIST_STATS},
        **omit_empty(responses=_responses(state, account)),
    }


def _destinations(entry: MappingEntry) -> list[dict[str, Any]]:
    """The destinations of a mapping; the remaining percentage keeps the subject."""
    shown = [
        {
            "subject": destination.subject,
            "weight": destination.weight,
            **omit_empty(cluster=destination.cluster),
        }
        for destination in entry.destinations
    ]
    everywhere = sum(each.weight for each in entry.destinations if not each.cluster)
    to_itself = any(each.subject == entry.source for each in entry.destinations)
    if everywhere < 100 and not to_itself:
        shown.append({"subject": entry.source, "weight": 100 - everywhere})
    return shown


def _latency(latency: LatencyOptions) -> dict[str, Any]:
    return {"sampling": latency.sampling or "headers", "results": latency.subject}


def _export(export: Export) -> dict[str, Any]:
    service = isinstance(export, ServiceExport)
    shown: dict[str, Any] = {
        "subject": export.subject,
        "type": "service" if service else "stream",
        **omit_empty(token_req=export.token_required),
    }
    if isinstance(export, ServiceExport):
        shown["response_type"] = _RESPONSES[export.response_type]
        if export.response_threshold != _DEFAULT_THRESHOLD:
            shown["response_threshold"] = nanoseconds(export.response_threshold)
        if export.latency is not None:
            shown["service_latency"] = _latency(export.latency)
    revoked = {name: rfc3339(when) for name, when in sorted(export.revocations.items())}
    shown.update(
        omit_empty(
            account_token_position=export.account_token_position,
            approved_accounts=list(export.accounts or ()),
            revoked_activations=revoked,
        )
    )
    return shown


def _import(state: IServerState, import_: StreamImport | ServiceImport) -> dict[str, Any]:
    local = import_.to or import_.subject
    service = isinstance(import_, ServiceImport)
    latency = _measured(state, import_) if isinstance(import_, ServiceImport) else None
    return {
        "subject": import_.subject,
        "account": import_.account,
        **omit_empty(to=local if service else ""),
        "local_subject": local,
        "type": "service" if service else "stream",
        "invalid": False,
        "share": isinstance(import_, ServiceImport) and import_.share,
        "tracking": False,
        **omit_empty(latency=_latency(latency) if latency is not None else None),
    }


def _responses(state: IServerState, account: AccountOptions) -> dict[str, Any]:
    """The requests to services of the account that have no answer yet, by their reply subjects."""
    shown = {}
    for answer, requester, reply, share, measured, export in state.router.pending_answers(
        account.name, _MOST_RESPONSES
    ):
        latency = None
        if measured and isinstance(export, tuple):
            service = find_export(account.exports, export[1], ServiceExport)
            latency = service.latency if isinstance(service, ServiceExport) else None
        subject = answer.decode("utf-8", "replace")
        shown[subject] = {
            "subject": reply.decode("utf-8", "replace"),
            "account": requester,
            "to": subject,
            "local_subject": subject,
            # nats-server's number for "service", which it shows only here
            "type": 2,
            "invalid": False,
            "share": share,
            "tracking": measured,
            **omit_empty(latency=_latency(latency) if latency is not None else None),
        }
    return shown


def _measured(state: IServerState, import_: ServiceImport) -> LatencyOptions | None:
    """The exporter's options for latency measurements of the service, if any."""
    exporter = state.accounts.find(import_.account)
    exports = exporter.exports if exporter is not None else ()
    export = find_export(exports, import_.subject, ServiceExport)
    return export.latency if isinstance(export, ServiceExport) else None


def _automatic(
    state: IServerState, account: AccountOptions
) -> tuple[list[ServiceExport], list[ServiceImport]]:
    """The services of the system account that every account imports automatically."""
    system = state.system_account
    exports: list[ServiceExport] = []
    imports = list(automatic_imports(account, system))
    if account.name == system:
        exports += automatic_exports(account.exports)
        if state.jetstream or state.options.cluster.port or state.options.gateway.port:
            exports.append(ServiceExport(_STREAMS))
    elif state.jetstream or _may_use_streams(account):
        imports.append(ServiceImport(system, _STREAMS, _STREAMS, share=True))
    return exports, imports


def _may_use_streams(account: AccountOptions) -> bool:
    claims: Any = account.claims
    return account.jetstream is not None or bool(claims and claims.limits.jetstream)


def _claims(account: AccountOptions) -> dict[str, Any]:
    """The fields from the account's JWT; only the name for a configured account."""
    claims: Any = account.claims
    tag = {"name_tag": account.name_tag or account.name}
    if claims is None:
        return tag
    # loaded only in operator mode
    from pubsub.credentials.jwt import written_claims

    revoked = {key: rfc3339(when) for key, when in sorted(claims.revocations.items())}
    return {
        "jwt": claims.token,
        "issuer_key": claims.issuer,
        **tag,
        **omit_empty(tags=list(claims.tags)),
        "decoded_jwt": written_claims(claims.token),
        **omit_empty(revoked_user=revoked),
    }
