"""The configuration and the streams of a hub, and those that all its sites have."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

__all__ = ["DOWN", "MAX_PAYLOAD", "UP", "WORKED", "accounts", "collector", "remote", "site_streams"]

MAX_PAYLOAD = 512 * 1024
#: the streams of a site that the hub sources, with their retention
UP = {"LOG": "limits", "QUEUE": "workqueue", "EVENTS": "interest"}
#: the streams of the hub that each site mirrors
DOWN: dict[str, dict[str, Any]] = {
    "PLAN": {"subjects": ["plan"]},
    "KV_B": {"subjects": ["$KV.B.>"], "max_msgs_per_subject": 1, "allow_direct": True},
}
#: the streams of a site that have the consumer ``worker``
WORKED = ("TASKS", "PLAN")


def accounts(sites: Iterable[str] = (), *, narrow: bool = True, long_acks: bool = False) -> str:
    """The users ``A`` and ``worker``, and at the hub one for each site."""
    acks = [f"$JS.ACK.{'*.*.' * long_acks}{name}.worker.>" for name in WORKED]
    pulls = ["$JS.API.CONSUMER.MSG.NEXT.*.worker", "$JS.*.API.CONSUMER.MSG.NEXT.*.worker"]
    limited = {"worker": {"publish": [*pulls, *acks], "subscribe": ["_INBOX.>"]}}
    for name in sites:
        both = ["$JSC.R.>", "$JS.FC.>"]
        limited[name] = {
            "publish": [*both, "$JS.S.*", "$JS.hub.API.CONSUMER.>", "_INBOX.>"],
            "subscribe": [*both, "$JS.M.*", f"$JS.{name}.API.CONSUMER.>", *acks],
        }
    users: list[Any] = [{"user": name, "password": "secret"} for name in ("A", *limited)]
    for user in users[1:] if narrow else ():
        user["permissions"] = limited[user["user"]]
    return f"""
        max_payload: {MAX_PAYLOAD}
        feature_flags {{ js_ack_fc_v2: {json.dumps(long_acks)} }}
        accounts {{ A {{ jetstream: enabled, users: {json.dumps(users)} }}, SYS {{}} }}
        system_account: SYS
        no_auth_user: A
    """


def remote(site: str, addresses: Iterable[str]) -> str:
    """The ``leafnodes`` block of a site."""
    urls = json.dumps([f"nats://{site}:secret@{each}" for each in addresses])
    local = 'deny_exports: "local.>", deny_imports: "local.>"'
    return f"leafnodes {{ remotes: [{{ urls: {urls}, account: A, {local} }}] }}\n"


def _origin(domain: str, name: str) -> dict[str, Any]:
    return {"name": name, "external": {"api": f"$JS.{domain}.API"}}


def site_streams() -> dict[str, dict[str, Any]]:
    """The streams of each site. ``LOG`` sources ``RAW``, which adds a header to its messages."""
    streams: dict[str, dict[str, Any]] = {
        name: {"subjects": [f"local.{name}"], "retention": retention}
        for name, retention in {"RAW": "limits", "TASKS": "workqueue", **UP}.items()
    }
    streams["LOG"]["sources"] = [{"name": "RAW"}]
    for name, config in DOWN.items():
        streams[name] = {**config, "subjects": [], "mirror": _origin("hub", name)}
    return streams


def collector(name: str, sites: Iterable[str]) -> dict[str, Any]:
    """The hub's stream for one of :data:`UP`."""
    return {"subjects": [f"hub.{name}"], "sources": [_origin(site, name) for site in sites]}
