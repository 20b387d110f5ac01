"""A server with a port for each kind of peer, and the first lines of such peers."""

from __future__ import annotations

import json
from typing import Any

from tests.hostile.peers import hello
from tests.support.ports import free_port
from tests.support.servers import Cluster, Server

__all__ = ["CONNECTS", "WELCOME", "open_house"]

#: the CONNECT of a client and of each kind of server
CONNECTS: dict[str, dict[str, Any]] = {
    "client": {"lang": "go", "version": "1.0", "verbose": False, "pedantic": False},
    "route": {"name": "NX", "cluster": "C", "headers": True, "lnoc": True, "lnocu": True},
    "leaf": {"name": "x", "server_id": "NX", "version": "2.15.3", "headers": True},
    "gateway": {"name": "NX", "gateway": "G", "headers": True},
}
_INFO = {
    "server_id": "NX", "server_name": "x", "version": "2.15.3", "proto": 1, "host": "127.0.0.1",
    "port": 1, "headers": True,
}  # fmt: skip


def _lines(kind: str, **info: object) -> bytes:
    connect = b"CONNECT %b\r\n" % json.dumps(CONNECTS[kind]).encode()
    return connect + (b"INFO %b\r\n" % json.dumps({**_INFO, **info}).encode() if info else b"")


#: the lines that complete the handshake, by port
WELCOME: dict[str, bytes] = {
    "client": hello(headers=True),
    "route": _lines("route", cluster="C"),
    "leaf": _lines("leaf"),
    "gateway": _lines(
        "gateway", gateway="G", gateway_url="127.0.0.1:1", gateway_urls=["127.0.0.1:1"],
        gateway_iom=True,
    ),
}  # fmt: skip


def open_house(cluster: Cluster, router: str) -> tuple[Server, dict[str, int]]:
    """Start the server ``a`` of the cluster; return it with its ports by kind of peer."""
    leaf, gateway = free_port(), free_port()
    # nats-server requires a system account for both
    top = (
        "accounts { SYS {} }\nsystem_account: SYS\n"
        f'leafnodes {{ listen: "127.0.0.1:{leaf}" }}\n'
        f'gateway {{ name: C, listen: "127.0.0.1:{gateway}" }}\n'
    )
    a = cluster.join("a", router, top=top)
    return a, {"client": a.port, "route": cluster.port("a"), "leaf": leaf, "gateway": gateway}
