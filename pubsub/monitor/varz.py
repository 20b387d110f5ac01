"""``/varz``: options, statistics and counters of the server.

Names, order and omitted empty fields are as in nats-server 2.15's ``Varz``
(``server/monitor.go``).
"""

from __future__ import annotations

from typing import Any

from pubsub.config.feature_flags import effective
from pubsub.config.options import Options
from pubsub.credentials.algorithms import JWT_NAMES, Algorithm, allowed_names
from pubsub.credentials.nkeys import algorithm_of
from pubsub.jetstream.figures import jetstream_block
from pubsub.monitor.gatewayz import gateway_block
from pubsub.monitor.goformat import number, uptime
from pubsub.monitor.healthz import operator_claims
from pubsub.monitor.leafz import leaf_block
from pubsub.monitor.mqtt import mqtt_block
from pubsub.monitor.routez import cluster_block
from pubsub.monitor.websocket import websocket_block
from pubsub.state.interfaces import IServerState
from pubsub.state.traffic import all_traffic, slow_consumers, stale_connections
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339

__all__ = ["varz"]

#: The server runs in one thread, whatever the number of cores.
_THREADS = 1


def varz(state: IServerState) -> dict[str, Any]:
    """The page, as a dictionary in the order of its fields."""
    now = state.now()
    return {
        **_identity(state),
        **_limits(state),
        "cluster": cluster_block(state),
        "gateway": gateway_block(state),
        "leaf": leaf_block(state),
        # nats-server shows an empty object when it is not configured.
        "mqtt": mqtt_block(state),
        "websocket": websocket_block(state),
        "jetstream": jetstream_block(state.jetstream, state.options.jetstream),
        **_deadlines(state.options),
        **_process(state, now),
        **_traffic(state),
        **_configuration(state),
        **_troubles(state),
    }


def _identity(state: IServerState) -> dict[str, Any]:
    info, tls = state.info, state.options.tls
    return {
        "server_id": info.server_id,
        "server_name": info.server_name,
        "version": info.version,
        "proto": info.proto,
        **omit_empty(git_commit=info.git_commit),
        "go": info.go,
        "host": info.host,
        "port": info.port,
        **omit_empty(
            auth_required=info.auth_required,
            tls_required=info.tls_required,
            tls_verify=info.tls_verify,
            tls_ocsp_peer_verify=tls is not None and tls.ocsp_peer is not None,
            ip=info.ip,
            connect_urls=list(info.connect_urls),
            ws_connect_urls=list(info.ws_connect_urls),
        ),
    }


def _limits(state: IServerState) -> dict[str, Any]:
    options: Options = state.options
    return {
        "max_connections": options.max_connections,
        **omit_empty(max_subscriptions=options.max_subscriptions),
        "ping_interval": nanoseconds(options.ping_interval),
        "ping_max": options.ping_max,
        "http_host": options.http_host or options.host,
        "http_port": options.http_port,
        "http_base_path": options.http_base_path,
        "https_port": options.https_port,
        "auth_timeout": number(options.authorization.timeout),
        "max_control_line": options.max_control_line,
        "max_connect_line": options.longest_connect,
        "max_payload": options.max_payload,
        "max_pending": options.max_pending,
    }


def _deadlines(options: Options) -> dict[str, Any]:
    # Without TLS nats-server shows the default timeout.
    tls_timeout = options.tls.timeout if options.tls is not None else 2.0
    write_timeout = "" if options.write_timeout == "default" else options.write_timeout
    return {
        "tls_timeout": number(tls_timeout),
        "write_deadline": nanoseconds(options.write_deadline),
        **omit_empty(write_timeout=write_timeout),
    }


def _process(state: IServerState, now: float) -> dict[str, Any]:
    usage = state.usage()
    return {
        "start": rfc3339(state.start),
        "now": rfc3339(now),
        "uptime": uptime(int(now - state.start)),
        "mem": usage.rss,
        "cores": usage.cores,
        "gomaxprocs": _THREADS,
        "cpu": number(usage.cpu),
    }


def _traffic(state: IServerState) -> dict[str, Any]:
    members = state.cluster.members
    traffic, of_clients = all_traffic(state), state.router.counters()
    totals = state.registry.totals
    return {
        "connections": len(state.registry.open),
        "total_connections": totals.connections,
        "routes": sum(1 for _ in members.routes()),
        "remotes": len(members.remotes),
        "leafnodes": len(state.leafs.linked()),
        "in_msgs": traffic.in_msgs,
        "in_bytes": traffic.in_bytes,
        "in_client_msgs": of_clients.in_msgs,
        "in_client_bytes": of_clients.in_bytes,
        "out_msgs": traffic.out_msgs,
        "out_bytes": traffic.out_bytes,
        "out_client_msgs": of_clients.out_msgs,
        "out_client_bytes": of_clients.out_bytes,
        "slow_consumers": sum(slow_consumers(state).values()),
        "stale_connections": sum(stale_connections(state).values()),
        "stalled_clients": totals.stalls,
        "subscriptions": int(state.router.stats()["num_subscriptions"]),
    }


def _configuration(state: IServerState) -> dict[str, Any]:
    options: Options = state.options
    return {
        "http_req_stats": dict(sorted(state.http_requests.items())),
        "config_load_time": rfc3339(state.config_time),
        "config_digest": options.config_digest,
        **omit_empty(
            tags=list(options.server_tags),
            metadata=dict(sorted(options.server_metadata.items())),
        ),
        "feature_flags": effective(options.feature_flags),
        **omit_empty(
            trusted_operators_jwt=list(options.operator),
            trusted_operators_claim=[_claims(token) for token in options.operator],
            allowed_algorithms=list(allowed_names(options.allowed_algorithms)),
            key_algorithms=_key_algorithms(options),
            system_account=state.system_account,
            pinned_account_fails=state.accounts.refused_by_list,
            ocsp_peer_cache=omit_empty(**state.ocsp_cache),
        ),
    }


def _key_algorithms(options: Options) -> list[str]:
    """Return the algorithms of the keys of the server and its operators, named as in
    ``allowed_algorithms``."""
    keys = [*options.trusted_keys]
    for token in options.operator:
        claims = operator_claims(token)
        keys += [claims.subject, *claims.signing_keys]
    # the server itself has a key with Ed25519
    used = {Algorithm.ED25519, *map(algorithm_of, keys)}
    # two names belong to Ed25519
    names = {algorithm: name for name, algorithm in JWT_NAMES.items()}
    return [name for algorithm, name in names.items() if algorithm in used]


def _claims(token: str) -> Any:
    # loaded only in operator mode
    from pubsub.credentials.jwt import written_claims

    return written_claims(token)


def _troubles(state: IServerState) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "slow_consumer_stats": slow_consumers(state),
        "stale_connection_stats": stale_connections(state),
        "disk_io_wait_stats": {"waiters": 0, "waits": 0, "wait_time": 0, "max_wait_time": 0},
    }
    totals = state.registry.totals
    accounts = [*state.jetstream.accounts.values()] if state.jetstream is not None else []
    shown |= omit_empty(
        waiting_connections=totals.admission.waiting,
        shed_connections=totals.admission.shed,
        publisher_pauses=totals.publisher_pauses,
        publisher_pause_seconds=totals.publisher_pause_seconds,
        mqtt_refused_msgs=totals.mqtt_refused,
        queue_refusals=dict(state.registry.overloads.counts),
        limit_rejections=dict(state.registry.rejections.counts),
        grant_withheld_msgs=totals.grant_withheld_msgs,
        grant_denials=totals.grant_denials + sum(account.denied for account in accounts),
        fenced_msgs=sum(account.late_drops.total for account in accounts),
    )
    trusted = state.options.trusted_proxies
    if trusted:
        shown["proxies"] = {"trusted": [{"key": key} for key in trusted]}
    if state.tls_not_after:
        shown["tls_cert_not_after"] = rfc3339(state.tls_not_after)
    return shown
