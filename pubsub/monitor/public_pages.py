"""What strangers see of each JSON page; :mod:`pubsub.monitor.public` explains the shapes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pubsub.monitor.public import WITHHELD, Shape, fields, health_text, reduced, replaced_by

__all__ = ["SHAPES", "SOURCE"]

_PAGE = "server_id server_name now"
_LINK = "write_timeout tls_cert_not_after"


def _metadata(metadata: Mapping[str, str]) -> dict[str, str]:
    """Exporters make labels from metadata. Our own keys are options, and some have subjects."""
    return {key: text for key, text in metadata.items() if not key.startswith("pubsub.")}


def _finding(entry: dict[str, Any]) -> Any:
    """An error or a warning. One without a condition only repeats the request."""
    shown = reduced(entry, fields("type account stream consumer error warning condition remedy"))
    for name in ("error", "warning"):
        if name in shown and "condition" in shown:
            shown[name] = health_text(shown["condition"], shown[name])
    return shown


def _healthz(page: dict[str, Any]) -> dict[str, Any]:
    lists = {name: [*map(_finding, page[name])] for name in ("errors", "warnings") if name in page}
    return {"status": page["status"], **_finding(page), **lists}


_PEER = fields("name peer")
_META = fields("name leader peer", replicas=_PEER, snapshot=fields("last_time"))
_SETTINGS = fields("store_dir domain unique_tag")
_CLUSTER = fields(
    "name raft_group leader leader_since traffic_account",
    replicas=_PEER,
    desired=fields("created name", replicas=_PEER, status=fields("description type")),
)
_PROGRESS = fields("last_active")
_CONSUMER = fields(
    "stream_name name created ts waiting_keys sorting priorities",
    config=fields(
        "name durable_name description deliver_policy ack_policy replay_policy backoff",
        metadata=_metadata,
    ),
    delivered=_PROGRESS,
    ack_floor=_PROGRESS,
    dead_letters=fields(error=replaced_by(WITHHELD)),
    cluster=_CLUSTER,
)
#: A source or the origin of a mirror. Exporters tell those of one name apart by their prefixes.
SOURCE = fields(
    "name", external=fields("api deliver"), error=fields(description=replaced_by(WITHHELD))
)
_STREAM = fields(
    "name created stream_raft_group",
    cluster=_CLUSTER,
    config=fields(
        "name description retention discard storage compression consumer_limits",
        metadata=_metadata,
    ),
    state=fields("first_ts last_ts", lost=fields("msgs")),
    consumer_detail=_CONSUMER,
    direct_consumer_detail=_CONSUMER,
    mirror=SOURCE,
    sources=SOURCE,
    consumer_raft_groups=fields("name raft_group"),
)
_JSZ = fields(
    f"{_PAGE} api limits",
    config=_SETTINGS,
    meta_cluster=_META,
    account_details=fields("name id api", stream_detail=_STREAM),
)

_VARZ = fields(
    f"{_PAGE} {_LINK} version git_commit go host ip connect_urls ws_connect_urls http_host"
    " http_base_path start uptime http_req_stats config_load_time config_digest tags feature_flags"
    " allowed_algorithms key_algorithms system_account slow_consumer_stats stale_connection_stats"
    " disk_io_wait_stats queue_refusals limit_rejections",
    metadata=_metadata,
    cluster=fields(f"{_LINK} name addr urls"),
    gateway=fields(f"{_LINK} name host advertise", gateways=fields("name urls")),
    leaf=fields(f"{_LINK} host", remotes=fields("local_account urls")),
    mqtt=fields(f"{_LINK} host js_domain"),
    websocket=fields(f"{_LINK} host advertise allowed_origins"),
    jetstream=fields("limits", config=_SETTINGS, stats=fields("api"), meta=_META),
    ocsp_peer_cache=fields("cache_type"),
)

#: ``name_tag`` is the name of the account.
_CONNECTION = fields(
    "kind type ip start last_activity stop reason rtt uptime idle name lang version tls_version"
    " tls_cipher_suite account name_tag"
)
_GATEWAYS = {"*": fields(connection=_CONNECTION, accounts=fields("name interest_mode"))}
_ROUTE = fields("remote_id remote_name ip start last_activity rtt uptime idle account compression")
_ACCOUNT = fields(
    "account_name update_time name_tag sublist_stats",
    decoded_jwt=fields(nats=fields(limits=fields(tiered_limits=fields("*")))),
)
_TRAFFIC = fields("gateways routes leafs")
_RAFT_GROUP = fields(
    "id state leader leader_since voted_for traffic_account wal",
    peers={"*": fields("name last_seen")},
)

#: By the last part of the path. Of another page, strangers see the numbers at the top level.
SHAPES: Mapping[str, Shape] = {
    "varz": _VARZ,
    "connz": fields(_PAGE, connections=_CONNECTION),
    "routez": fields(_PAGE, routes=_ROUTE),
    "gatewayz": fields(
        f"{_PAGE} name host", outbound_gateways=_GATEWAYS, inbound_gateways=_GATEWAYS
    ),
    "leafz": fields(_PAGE, leafs=fields("name account ip rtt compression")),
    "subsz": fields(_PAGE),
    "subscriptionsz": fields(_PAGE),
    "accountz": fields(f"{_PAGE} system_account accounts", account_detail=_ACCOUNT),
    "accstatz": fields(_PAGE, account_statz=fields("acc name", sent=_TRAFFIC, received=_TRAFFIC)),
    "jsz": _JSZ,
    "mqttz": fields(_PAGE, accounts=fields("account"), unavailable={"*": replaced_by(WITHHELD)}),
    "raftz": {"*": {"*": _RAFT_GROUP}},
    "healthz": _healthz,
}
