"""The rows that change options by a reload, and the options that no row can change."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from typing import Any

from pubsub.credentials.nkeys import KeyPair
from tests.operations.deployment import (
    ACCOUNTS,
    CROWD_EXPORT,
    HUB,
    PASSWORD,
    SERVERS,
    Config,
    Deployment,
    Named,
    account_jwt,
    operator_jwt,
    token,
    user_key,
    users,
)
from tests.operations.runner import Row, Runner

#: By pattern, why no row changes these options.
NOT_CHANGED = {
    "authorization.user": "excludes a list of users",
    "authorization.password": "excludes a list of users",
    "authorization.token": "excludes a list of users",
    "authorization.oidc*": "needs a provider; tests/auth/oidc reloads it under connected clients",
    "*.allow_anonymous": "has no effect beside a login; tests/server/test_strangers.py reloads it",
    "cluster.name": "must be the name of the gateway, which needs a restart",
    "cluster.permissions.allow_responses*": "is refused for routes",
    "resolver_tls.*": "serves only a URL resolver, to which no JWT can be pushed",
    "*.tls.verify_cert_and_check_known_urls": "has a meaning only for routes and gateways",
    **{
        f"{block}.tls.{name}": "is refused by a reload"
        for block in ("websocket", "mqtt", "http_gateway")
        for name in ("timeout", "connection_rate_limit", "verify_and_map")
    },
    "gateway*.tls.timeout": "is refused by a reload",
    "syslog": "would write to the log of the machine; remote_syslog has a row",
}

KB, MB, GB = 2**10, 2**20, 2**30
_GROUPS = {"everywhere": SERVERS, "hub": HUB, "linked": (*HUB, "far"), "storing": (*HUB, "leaf")}


def change(
    name: str,
    *,
    closes: tuple[str, ...] = (),
    asks: tuple[str, ...] = (),
    stays: bool = False,
    **where: Config,
) -> Row:
    """Return a row that reloads with patches, and then without them unless the change ``stays``.

    :param where: the patches, by server or group of servers.
    """
    patches = [(server, where[group]) for group in where for server in _GROUPS.get(group, [group])]
    servers = {server for server, _ in patches}

    async def act(runner: Runner) -> None:
        deployment, before = runner.deployment, runner.deployment.patches
        deployment.patches = [*before, *patches]
        if stays:
            await deployment.reload(*servers)
            return
        try:
            await deployment.reload(*servers)
            await runner.check()
        finally:
            deployment.patches = before
            await deployment.reload(*servers)

    return Row(name, act, closes, asks, tuple(where.values()))


def paths(config: Any, prefix: str = "") -> Iterator[str]:
    """Yield the paths of all options in a patch, as the table of options writes them."""
    if isinstance(config, Named | list):
        for entry in config.values() if isinstance(config, Named) else config:
            yield from paths(entry, prefix)
    elif isinstance(config, dict):
        for key, value in config.items():
            is_name = prefix.endswith(("permissions.streams.", "permissions.buckets."))
            path = prefix + ("*" if is_name or prefix == "accounts." else key)
            yield path
            yield from paths(value, f"{path}.")


def _file(name: str) -> Any:
    return lambda deployment, server: f"{deployment.directory}/{server}/{name}"


def _copy_of_jwts(deployment: Deployment, server: str) -> str:
    own = deployment.directory / server
    return str(shutil.copytree(own / "jwts", own / "moved", dirs_exist_ok=True))


def _same_file(name: str) -> Any:
    """Another spelling of a path, which is a change for the server."""
    return lambda deployment, server: f"{deployment.directory}/./{name.format(server)}.pem"


def _tls(peers: str, **more: Any) -> Config:
    """The options of a ``tls`` block, with values that all its connections satisfy."""
    return {
        "cert_file": _same_file(f"{{}}-{peers}-cert"),
        "key_file": _same_file(f"{{}}-{peers}-key"),
        "ca_file": _same_file("trusted"),
        "cipher_suites": ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"],
        "allow_insecure_cipher_suites": True,
        "curve_preferences": ["X25519", "CurveP256"],
        "min_version": "1.3",
        **more,
    }


def _pins(deployment: Deployment, _server: str) -> list[str]:
    return deployment.pins


def _listed(peers: str) -> Config:
    """The same certificate in ``certs``."""
    files = {f"{kind}_file": _same_file(f"{{}}-{peers}-{kind}") for kind in ("cert", "key")}
    return {"cert_file": None, "key_file": None, "certs": [files]}


def _of_listeners(tls: Config) -> Config:
    return {kind: {"tls": tls} for kind in ("websocket", "mqtt", "http_gateway")}


def _of_links(tls: Config) -> dict[str, Config]:
    """Return the patches that change all ``tls`` blocks of links."""
    gateway = {"tls": tls}
    return {
        "linked": {"gateway": {**gateway, "gateways": Named(other=gateway)}},
        "hub": {"cluster": {"tls": tls}, "leafnodes": {"tls": tls}},
        "leaf": {"leafnodes": {"remotes": Named(APP={"tls": tls})}},
    }


def _compression(mode: str | Config) -> dict[str, Config]:
    option = {"compression": mode}
    remotes = Named(APP=option, SPARE=option)
    return {
        "hub": {"cluster": option, "leafnodes": option},
        "leaf": {"leafnodes": {"remotes": remotes}},
    }


def _unused_remote(user: str, **options: Any) -> Config:
    account = ACCOUNTS["SPARE"].public_key
    return {
        "urls": lambda own, _: [own.leaf_url(user)],
        "account": account,
        "disabled": True,
        **options,
    }


_OCSP_PEER = {
    "verify": True,
    "ca_timeout": 3,
    "allowed_clockskew": 10,
    "warn_only": True,
    "unknown_is_good": True,
    "allow_when_ca_unreachable": True,
    "cache_ttl_when_next_update_unset": 60,
}
_VERIFIED = {"verify": True, "pinned_certs": _pins, "ocsp_peer": _OCSP_PEER}
_KNOWN_URLS = {"verify_cert_and_check_known_urls": True}
_NAMED_HOSTS = {**_KNOWN_URLS, "verify_and_map": True}
_LEAF_USERS = [
    {"user": "site", "password": PASSWORD, "account": "APP"},
    {"user": "spare", "password": PASSWORD, "account": "SPARE"},
    {"user": "other", "password": PASSWORD, "account": "SPARE", "proxy_required": True},
]
_PROXY = {"url": "http://127.0.0.1:1", "username": "u", "password": PASSWORD, "timeout": "5s"}
_RULES = {
    "publish": {"allow": [">"], "deny": ["secret.>"]},
    "subscribe": {"allow": [">"], "deny": ["secret.>"]},
}
_PERMISSIONS = {
    "streams": {"S": {"read": "s.{{name()}}", "consume": "c"}},
    "buckets": {"b": {"read": ">", "write": "{{name()}}"}},
    "objects": {"o": "read"},
    **_RULES,
    "allow_responses": {"max": 2, "expires": "1m"},
}
_OTHER_USERS = Named(
    full={
        **users("other")["other"],
        "permissions": _PERMISSIONS,
        "allowed_connection_types": ["STANDARD"],
        "proxy_required": True,
    },
    keyed={"nkey": user_key("other").public_key},
)
_ACCOUNT_LIMITS = {
    "max_memory": GB,
    "max_store": GB,
    "max_streams": 200,
    "max_consumers": 10_000,
    "max_ack_pending": 100_000,
    "cluster_traffic": "owner",
}
_STREAM_LIMITS = {"mem_max_stream_bytes": MB, "disk_max_stream_bytes": MB}
_EXPORTS = [
    CROWD_EXPORT,
    {"stream": "tick", "accounts": ["OTHER"]},
    {
        "service": "echo.*",
        "response_threshold": "5s",
        "latency": {"subject": "latency", "sampling": 100},
        "allow_trace": True,
    },
    {"service": "feed", "response_type": "stream"},
    {"stream": "tenant.*", "account_token_position": 2},
]
_IMPORTS = [
    {"stream": {"account": "APP", "subject": "tick"}, "prefix": "app", "allow_trace": True},
    {"service": {"account": "APP", "subject": "echo.n1"}, "to": "ask", "share": True},
]
_DECLARED = {"account": ACCOUNTS["APP"].public_key}
_COMPRESSION = {"mode": "s2_auto", "rtt_thresholds": ["1ms", "50ms", "100ms"]}
_LINK_TIMES = {"ping_interval": "20s", "ping_max": 9, "write_deadline": "50s"}
_LINK_TIMES |= {"write_timeout": "close"}
_GUEST = token("user", user_key("guest").public_key, ACCOUNTS["SPARE"], bearer_token=True)

ADD_USERS = change(
    "add and remove other users",
    hub={
        "accounts": {"APP": {"users": users("colleague")}},
        "authorization": {"users": users("x")},
    },
)

CHANGES = [
    ADD_USERS,
    change(
        "add and remove other accounts",
        hub={
            "accounts": {
                "OTHER": {
                    "nkey": ACCOUNTS["OTHER"].public_key,
                    "users": _OTHER_USERS,
                    "default_permissions": _PERMISSIONS,
                    "jetstream": {"max_bytes_required": True, **_STREAM_LIMITS},
                    "imports": _IMPORTS,
                },
                "APP": {"exports": _EXPORTS},
            }
        },
        leaf={"resolver_preload": {ACCOUNTS["OTHER"].public_key: account_jwt("OTHER")}},
    ),
    change(
        "options of the application's account",
        hub={
            "accounts": {
                "APP": {
                    "jetstream": _ACCOUNT_LIMITS,
                    "limits": {
                        "max_connections": 5000,
                        "max_subscriptions": 5000,
                        "max_payload": 512 * KB,
                        "max_leafnodes": 10,
                    },
                    "mappings": {"before": "after"},
                    "msg_trace": {"dest": "traces", "sampling": 50},
                    "streams": {"DECLARED": {"subjects": ["declared"]}},
                    "buckets": {"declared": {"history": 2}},
                }
            }
        },
        leaf={"streams": {"LOCAL": _DECLARED}, "buckets": {"local": _DECLARED}},
    ),
    change(
        "permissions that allow what the application does",
        hub={"accounts": {"APP": {"default_permissions": _RULES}}},
    ),
    change(
        "users outside of accounts, and proxies",
        hub={
            "authorization": {"users": _OTHER_USERS, "default_permissions": _PERMISSIONS},
            "proxies": {"trusted": [{"key": KeyPair.generate("U").public_key}]},
        },
    ),
    change(
        "options of the authenticators",
        everywhere={
            "authorization": {"timeout": 50},
            "allowed_algorithms": ["ed25519", "ed25519-nkey"],
        },
        hub={
            "authorization": {
                "plugin": None,
                "options": None,
                "plugins": [{"plugin": "oidc", "options": lambda own, _: own.oidc_options()}],
            }
        },
        asks=("oidc", "callout"),
        stays=True,
    ),
    change(
        "limits and times of clients",
        everywhere={
            "max_connections": 5000,
            "max_payload": 512 * KB,
            "max_control_line": 8 * KB,
            "max_connections_per_user": 5000,
            "max_connect_line": 32 * KB,
            "memory_limit": 4 * KB**3,
            "ping_interval": "1s",
            "ping_max": 100,
            "write_deadline": "50s",
            "no_fast_producer_stall": True,
            "stall_remote_publishers": True,
            "client_advertise": lambda own, server: f"localhost:{own.servers[server].port}",
        },
    ),
    change(
        "hooks, stamps and mappings",
        everywhere={
            "hooks": [{"plugin": "rate_limit", "options": {"user": {"messages": 100_000}}}],
            "stamp_sender": ["tick", "push.>"],
        },
        hub={"mappings": {"other.name": "new.name"}},
    ),
    change(
        "logging",
        everywhere={
            "log_file": _file("other.log"),
            "logtime": False,
            "logtime_utc": True,
            "log_format": "json",
            "debug": True,
            "log_stalls": "50ms",
            "connect_error_reports": 5,
            "reconnect_error_reports": 5,
        },
        n1={"trace": True, "max_traced_msg_len": 20},
        n2={"trace_verbose": True},
        leaf={"trace_headers": True},
        n3={"log_file": None, "remote_syslog": lambda own, _: own.syslog_url},
    ),
    change(
        "monitoring, and files of the process",
        everywhere={
            "http_debug": False,
            "http_login": True,
            "max_metric_series": 100,
            "http_login_origins": ["https://localhost"],
            "http_users": users("colleague"),
            "server_tags": ["zone:a"],
            "server_metadata": {"rack": "7"},
            "prof_block_rate": 1,
            "pid_file": _file("pid"),
            "ports_file_dir": _file(""),
        },
    ),
    change(
        "feature flags",
        everywhere={"feature_flags": {"js_ack_fc_v2": True, "js_api_reply_v2": True}},
    ),
    change(
        "limits of JetStream",
        leaf={"jetstream": {"balance_leaders": False}},
        storing={
            "jetstream": {
                "max_memory_store": GB,
                "max_file_store": GB,
                "backup_format": "2.9",
                "unique_tag": "zone",
                "max_buffered_size": 64 * MB,
                "max_outstanding_catchup": 8 * MB,
                "max_buffered_msgs": 1000,
                "request_queue_limit": 1000,
                "info_queue_limit": 1000,
                "max_concurrent_io": 8,
                "meta_compact": 1000,
                "meta_compact_size": 8 * MB,
                "meta_compact_sync": True,
                "limits": {
                    "max_ack_pending": 100000,
                    "max_ha_assets": 1000,
                    "max_request_batch": 1000,
                    "duplicate_window": "1h",
                    "default_max_consumers": 10000,
                    "max_consumers_per_user": 50,
                    "max_waiting_per_user": 50,
                    "batch": {
                        "max_inflight_per_stream": 5,
                        "max_inflight_total": 50,
                        "max_inflight_per_user": 5,
                        "max_msgs": 100,
                        "timeout": "5s",
                    },
                },
            }
        },
    ),
    change(
        "options of MQTT",
        hub={
            "mqtt": {
                "ack_wait": "2m",
                "max_ack_pending": 50,
                "stream_replicas": 3,
                "consumer_replicas": 3,
                "consumer_memory_storage": True,
                "consumer_inactive_threshold": "1h",
                "session_expiry": "2h",
                "max_queued": 500,
                "max_sessions": 100,
                "max_sessions_per_user": 20,
                "max_keepalive": "10m",
                "max_topic_aliases": 5,
                "receive_maximum": 50,
            }
        },
    ),
    change(
        "TLS of clients",
        everywhere={
            "tls": _tls("clients", timeout=50, handshake_first="10ms", insecure=True),
            "ocsp": True,
            "ocsp_cache": {"type": "local", "local_store": _file("ocsp")},
        },
        hub=_of_listeners(_tls("clients", insecure=True)),
        n1={"tls": {"verify": "optional"}},
        # the clients of n3 have certificates, and its other listeners have no clients
        n3={"tls": _VERIFIED, **_of_listeners({**_VERIFIED, "handshake_first": True})},
    ),
    change(
        "TLS of links",
        **_of_links(_tls("links", **_VERIFIED, handshake_first="10ms", connection_rate_limit=1000)),
    ),
    change(
        "time limits of handshakes, and known hosts",
        hub={
            "cluster": {"tls": {"timeout": 50, **_KNOWN_URLS}},
            "leafnodes": {"tls": {"timeout": 50}},
        },
        linked={"gateway": {"tls": _NAMED_HOSTS, "gateways": Named(other={"tls": _NAMED_HOSTS})}},
        leaf={
            "leafnodes": {"remotes": Named(APP={"tls": {"timeout": 50, "verify_and_map": True}})}
        },
    ),
    change(
        "lists of certificates for clients",
        everywhere={"tls": _listed("clients")},
        hub=_of_listeners(_listed("clients")),
    ),
    change("lists of certificates for links", **_of_links(_listed("links"))),
    change(
        "users of leaf nodes, and other remotes",
        n1={"leafnodes": {"authorization": {"users": _LEAF_USERS}}},
        n2={"leafnodes": {"authorization": {**_LEAF_USERS[2]}}},
        n3={
            "leafnodes": {
                "authorization": {"nkey": user_key("other").public_key},
                "tls": {"verify_and_map": True},
            }
        },
        leaf={
            "leafnodes": {
                "remotes": Named(
                    one=_unused_remote("one", credentials=lambda own, _: own.credentials("SPARE")),
                    two=_unused_remote("two", nkey=user_key("other").seed, proxy=_PROXY),
                )
            }
        },
    ),
    change(
        "options of routes",
        hub={
            "cluster": {
                **_LINK_TIMES,
                "authorization": {"timeout": 50},
                "advertise": lambda own, server: f"localhost:{own.port(server, 'cluster')}",
                "no_advertise": True,
                "connect_retries": 5,
                "connect_backoff": True,
                "permissions": _RULES,
            }
        },
    ),
    change(
        "options of leaf nodes",
        hub={
            "leafnodes": {**_LINK_TIMES, "min_version": "2.10.0", "authorization": {"timeout": 50}}
        },
        leaf={
            "leafnodes": {
                "reconnect": "500ms",
                "outage_timeout": "50s",
                "dial_timeout": "20s",
                "remotes": Named(
                    APP={
                        "no_randomize": True,
                        "first_info_timeout": "50s",
                        "dial_timeout": "20s",
                        "ignore_discovered_servers": True,
                        "jetstream_cluster_migrate": {"leader_migrate_delay": "1m"},
                    }
                ),
            }
        },
    ),
    change(
        "what the spare link has negotiated",
        leaf={
            "leafnodes": {
                "remotes": Named(
                    SPARE={
                        "hub": True,
                        "deny_imports": ["a"],
                        "deny_exports": ["b"],
                        "ws_compression": True,
                        "ws_no_masking": True,
                        "isolate_leafnode_interest": True,
                        "request_isolation": True,
                    }
                )
            }
        },
        closes=("spare link",),
    ),
    change(
        "options of the operator and the resolver",
        leaf={
            "operator": operator_jwt(tags=["renewed"]),
            "resolver": {
                "dir": _copy_of_jwts,
                "allow_delete": True,
                "hard_delete": True,
                "limit": 100,
                "interval": "1m",
                "timeout": "5s",
            },
            "resolver_pinned_accounts": [key.public_key for key in ACCOUNTS.values()],
            "default_sentinel": _GUEST,
            "resolver_tls": _tls("links", **_VERIFIED, timeout=50, insecure=True),
        },
    ),
    change("another type of resolver", leaf={"resolver": {"type": "cache", "ttl": "1h"}}),
]

#: These cannot be undone without closing links, so they are the last rows.
LAST_CHANGES = [
    change(
        "login, number and accounts of routes",
        hub={
            "cluster": {
                "authorization": {"user": "localhost", "password": "another"},
                "tls": {"verify_and_map": True},
                "routes": lambda own, _: own.routes("localhost:another"),
                "pool_size": 2,
                "accounts": ["APP"],
            }
        },
        closes=("routes",),
        stays=True,
    ),
    change(
        "switch compression on",
        **_compression("s2_fast"),
        closes=("routes", "leaf link", "spare link"),
        stays=True,
    ),
    change("level of compression", **_compression(_COMPRESSION)),
    change("no verification of other servers", **_of_links({"insecure": True}), stays=True),
]
