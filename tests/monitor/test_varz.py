"""/varz: options and counters of the server."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.config.options import AuthorizationOptions, OcspPeerOptions, Options, TlsOptions
from pubsub.credentials.nkeys import KeyPair
from pubsub.monitor.varz import varz
from tests.auth.jwt.world import World
from tests.credentials.signing import signed
from tests.monitor.fakes import FakeServer, fields
from tests.support.credentials.post_quantum import key_pair
from tests.support.credentials.post_quantum import token as made_token

#: What nats-server 2.15.2 shows when started with ``-m`` and nothing else, in its order.
KEYS = fields("""
server_id server_name version proto go host port max_connections ping_interval ping_max http_host
http_port http_base_path https_port auth_timeout max_control_line max_connect_line
max_payload max_pending cluster
gateway leaf mqtt websocket jetstream tls_timeout write_deadline start now uptime mem cores
gomaxprocs cpu connections total_connections routes remotes leafnodes in_msgs in_bytes
in_client_msgs in_client_bytes out_msgs out_bytes out_client_msgs out_client_bytes slow_consumers
stale_connections stalled_clients subscriptions http_req_stats config_load_time config_digest
feature_flags key_algorithms system_account slow_consumer_stats stale_connection_stats
disk_io_wait_stats
""")


def test_fields_and_their_order_match_nats_server(server: FakeServer) -> None:
    page = varz(server)
    assert list(page) == KEYS
    assert list(page["feature_flags"]) == [
        "js_ack_fc_v2", "js_api_reply_v2", "js_raft_delete_range", "js_snapshot_sources",
    ]  # fmt: skip
    for kind in ("slow_consumer_stats", "stale_connection_stats"):
        assert list(page[kind]) == ["clients", "routes", "gateways", "leafs"]
    assert list(page["disk_io_wait_stats"]) == ["waiters", "waits", "wait_time", "max_wait_time"]


def test_default_options_have_the_units_of_go(server: FakeServer) -> None:
    page = varz(server)
    shown = {name: page[name] for name in KEYS if name in page}
    assert shown["max_connections"] == 65536
    assert shown["ping_interval"] == 120_000_000_000
    assert shown["http_host"] == "0.0.0.0"
    assert repr(shown["auth_timeout"]) == repr(shown["tls_timeout"]) == "2"
    assert shown["write_deadline"] == 10_000_000_000
    assert shown["start"] == "2026-08-21T14:50:11Z"
    assert shown["now"] == "2026-08-21T15:52:16.25Z"
    assert shown["uptime"] == "1h2m5s"
    assert (shown["mem"], shown["cores"], shown["cpu"]) == (40960, 2, 12.5)
    assert shown["config_load_time"] == "2026-08-21T14:50:11.5Z"


def test_counters_come_from_router_and_registry(busy: FakeServer) -> None:
    registry = busy.registry
    registry.totals.connections, registry.totals.stalls = 9, 4
    registry.slow_consumers, registry.stale_connections = 2, 1
    busy.cluster.members.slow_consumers = 3
    busy.http_requests.update({"/varz": 2, "/connz": 1})
    page = varz(busy)
    assert (page["connections"], page["total_connections"]) == (2, 9)
    assert (page["in_msgs"], page["in_bytes"]) == (3, 30)
    assert (page["out_client_msgs"], page["out_client_bytes"]) == (5, 50)
    assert page["subscriptions"] == 2
    assert page["slow_consumers"] == 5
    assert page["slow_consumer_stats"] == {"clients": 2, "routes": 3, "gateways": 0, "leafs": 0}
    assert (page["stale_connections"], page["stale_connection_stats"]["clients"]) == (1, 1)
    assert page["stalled_clients"] == 4
    assert list(page["http_req_stats"].items()) == [("/connz", 1), ("/varz", 2)]


def test_configured_options_are_shown(server: FakeServer) -> None:
    server.options = Options(
        max_subscriptions=10, http_host="127.0.0.1", http_port=8222, http_base_path="/nats",
        authorization=AuthorizationOptions(timeout=3.5), tls=TlsOptions(timeout=1.0),
        write_timeout="retry", server_tags=("a", "b"), server_metadata={"z": "1", "a": "2"},
        config_digest="sha256:00",
    )  # fmt: skip
    server.info = replace(
        server.info, git_commit="abc", auth_required=True, tls_required=True, tls_verify=True,
        ip="192.0.2.7", connect_urls=("192.0.2.7:4222",),
    )  # fmt: skip
    server.tls_not_after = 1787323811.0
    page = varz(server)
    order = list(page)
    assert order[:14] == [
        "server_id", "server_name", "version", "proto", "git_commit", "go", "host", "port",
        "auth_required", "tls_required", "tls_verify", "ip", "connect_urls", "max_connections",
    ]  # fmt: skip
    assert order[order.index("max_connections") + 1] == "max_subscriptions"
    assert order[order.index("write_deadline") + 1] == "write_timeout"
    assert order[order.index("config_digest") + 1 :][:2] == ["tags", "metadata"]
    assert order[-1] == "tls_cert_not_after"
    assert page["http_host"] == "127.0.0.1"
    assert page["auth_timeout"] == 3.5
    assert page["tls_timeout"] == 1
    assert list(page["metadata"]) == ["a", "z"]
    assert page["tls_cert_not_after"] == "2026-08-21T14:50:11Z"


def test_trusted_proxies_are_shown(server: FakeServer) -> None:
    server.options = Options(trusted_proxies=("UA", "UB"))
    server.tls_not_after = 1787323811.0
    page = varz(server)
    assert list(page)[-3:] == ["disk_io_wait_stats", "proxies", "tls_cert_not_after"]
    assert page["proxies"] == {"trusted": [{"key": "UA"}, {"key": "UB"}]}


def test_operators_are_shown_with_their_claims(server: FakeServer) -> None:
    assert "trusted_operators_jwt" not in varz(server)
    token = World().operator_jwt(tags=["one"])
    server.options = Options(operator=(token,))
    server.accounts.refused_by_list = 2
    page = varz(server)
    assert page["trusted_operators_jwt"] == [token]
    (claims,) = page["trusted_operators_claim"]
    assert (claims["name"], claims["nats"]["tags"]) == ("O", ["one"])
    assert page["pinned_account_fails"] == 2


@pytest.mark.parametrize(
    "fields",
    [
        {"type": "operator"},
        {"type": "operator", "nats": None},
        {"type": "operator", "nats": {"signing_keys": None}},
        {"nats": {"type": "operator", "version": 2, "signing_keys": None}},
    ],
)
def test_operator_without_optional_fields_is_shown(server: FakeServer, fields: dict) -> None:
    key, is_old = KeyPair.generate("O"), "type" in fields
    head = {"typ": "jwt", "alg": "ed25519"} if is_old else None
    token = signed({"iss": key.public_key, "sub": key.public_key, **fields}, key, head, is_old)
    server.options = Options(operator=(token,))
    assert varz(server)["key_algorithms"] == ["ed25519"]


def test_algorithms_of_keys_are_shown(server: FakeServer) -> None:
    page = varz(server)
    assert "allowed_algorithms" not in page
    assert page["key_algorithms"] == ["ed25519"]
    server.options = Options(
        operator=(made_token("operator"),), allowed_algorithms=("ML-DSA-65", "ED25519")
    )
    page = varz(server)
    assert page["allowed_algorithms"] == ["ML-DSA-65", "ed25519", "ed25519-nkey"]
    assert page["key_algorithms"] == ["ML-DSA-44", "ML-DSA-65", "ed25519"]
    server.options = Options(trusted_keys=(key_pair("operator").public_key,))
    assert varz(server)["key_algorithms"] == ["ML-DSA-65", "ed25519"]


def test_without_a_system_account_none_is_shown(server: FakeServer) -> None:
    server.system_account = ""
    assert "system_account" not in varz(server)


def test_ocsp_is_shown_if_it_is_used(server: FakeServer) -> None:
    assert not [name for name in varz(server) if "ocsp" in name]
    server.options = Options(tls=TlsOptions(verify=True, ocsp_peer=OcspPeerOptions()))
    server.ocsp_cache = {"cache_type": "local", "cache_hits": 3, "cache_misses": 0}
    page = varz(server)
    assert page["tls_ocsp_peer_verify"] is True
    assert page["ocsp_peer_cache"] == {"cache_type": "local", "cache_hits": 3}
    assert list(page)[list(page).index("ocsp_peer_cache") + 1] == "slow_consumer_stats"
