"""A server that connects to a hub, and the lines of that hub."""

from __future__ import annotations

import json
from typing import Any

from tests.cluster.leafnodes.world import Server, World

INFO = {
    "server_id": "NHUB",
    "server_name": "there",
    "version": "2.9.10",
    "headers": True,
    "client_id": 7,
    "leafnode_urls": ["10.0.0.1:7422"],
    "nonce": "abc",
    "info_on_connect": True,
    "max_payload": 1048576,
}


def info(**fields: Any) -> bytes:
    """Return an INFO line."""
    return b"INFO %b \r\n" % json.dumps({**INFO, **fields}).encode()


def second(**fields: Any) -> bytes:
    """The INFO that answers CONNECT."""
    return info(connect_info=True, remote_account="THERE", **fields)


def connect_of(data: bytes) -> dict[str, Any]:
    """Return the fields of the CONNECT line in ``data``."""
    verb, _, argument = data.partition(b" ")
    assert verb == b"CONNECT"
    connect: dict[str, Any] = json.loads(argument.splitlines()[0])
    return connect


def spoke(world: World, remote: str = "", more: str = "", url: str = "127.0.0.1") -> Server:
    """A server that connects to the hub at 7422."""
    text = f'leafnodes {{ remotes [ {{ url: "{url}", no_randomize: true\n{remote} }} ] }}\n{more}'
    return world.server("spoke", text)
