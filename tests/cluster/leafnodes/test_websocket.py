"""Leaf nodes that connect over WebSocket, with exact frames."""

from __future__ import annotations

from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.logger import capturedLogs

from pubsub.config.build import configure
from pubsub.monitor.leafz import LeafzOptions, leafz
from pubsub.monitor.query import Query
from pubsub.server import PubSubServer
from tests.support.certs import Authority
from tests.support.finished import finished
from tests.support.patience import until
from tests.support.peer_frames import REQUEST
from tests.support.websocket_peer import browser

CONFIG = """
listen: "127.0.0.1:-1"
LEAFNODES
websocket { listen: "127.0.0.1:-1", no_tls: true, OPTIONS }
"""
LISTENER = 'leafnodes { listen: "127.0.0.1:-1" }'
#: a user for clients and leaf nodes over WebSocket only
USERS = """
authorization {
  users [ {user: web, password: w, connection_types: [ LEAFNODE_WS ]}, {user: u, password: p} ]
}
"""
CONNECT = b'CONNECT {"name":"edge","cluster":"edge","version":"2.15.0"}\r\nPING\r\n'


async def opened(options: str = "", leafnodes: str = LISTENER, users: str = "") -> PubSubServer:
    text = CONFIG.replace("OPTIONS", options).replace("LEAFNODES", leafnodes) + users
    one = PubSubServer(configure(text=text, path="f").options, reactor)
    await one.open()
    return one


@pytest_twisted.ensureDeferred
async def test_leaf_node_joins_over_websocket() -> None:
    one = await opened()
    leaf = await browser(one)
    info = await leaf.upgrade(path=b"/leafnode")
    assert (info["port"], info["compression"]) == (one.leafs.port, "off")
    leaf.send(CONNECT)
    await leaf.peer.until(b"PONG\r\n")
    (linked,) = one.leafs.linked()
    assert " - lid_ws:" in linked.label()
    (row,) = finished(leafz(one, LeafzOptions.from_query(Query())))["leafs"]
    assert (row["name"], row["websocket"]) == ("edge", True)
    leaf.peer.transport.loseConnection()
    await until(lambda: not one.leafs.linked())
    await one.close()


@pytest_twisted.ensureDeferred
async def test_no_auth_user_of_the_listener_applies() -> None:
    """The user may connect in this way only."""
    one = await opened("no_auth_user: web", users=USERS)
    leaf = await browser(one)
    await leaf.upgrade(path=b"/leafnode")
    leaf.send(CONNECT)
    await leaf.peer.until(b"PONG\r\n")
    (linked,) = one.leafs.linked()
    assert linked.identity.user == "web"
    await one.close()


@pytest_twisted.ensureDeferred
async def test_leaf_node_without_credentials_is_refused() -> None:
    one = await opened(users=USERS)
    leaf = await browser(one)
    await leaf.upgrade(path=b"/leafnode")
    leaf.send(CONNECT)
    assert b"-ERR 'Authorization Violation'\r\n" in await leaf.peer.closed()
    await one.close()


@pytest_twisted.ensureDeferred
async def test_server_without_leaf_nodes_refuses_the_request() -> None:
    one = await opened(leafnodes="")
    leaf = await browser(one)
    leaf.peer.send(REQUEST.replace(b"GET /", b"GET /leafnode"))
    assert (await leaf.peer.until(b"\r\n\r\n")).startswith(b"HTTP/1.1 404 ")
    await one.close()


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("authority", ["ca-ca.pem", ""])
async def test_this_server_joins_a_hub_with_tls(tmp_path: Path, authority: str) -> None:
    """Without the authority, the certificate of the hub is refused."""
    issued = Authority(tmp_path).issue("server")
    tls = f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}" }}'
    text = f'listen: "127.0.0.1:-1"\n{LISTENER}\nwebsocket {{ listen: "127.0.0.1:-1", {tls} }}'
    hub = PubSubServer(configure(text=text, path="f").options, reactor)
    await hub.open()
    trusted = f'tls {{ ca_file: "{tmp_path / authority}" }}' if authority else ""
    remote = f'url: "wss://127.0.0.1:{hub.websockets.port}", {trusted}'
    text = f'listen: "127.0.0.1:-1"\nleafnodes {{ reconnect: 1, remotes [ {{ {remote} }} ] }}'
    spoke = PubSubServer(configure(text=text, path="f").options, reactor)
    await spoke.open()
    if authority:
        await until(lambda: bool(spoke.leafs.linked() and hub.leafs.linked()))
        assert spoke.leafs.linked()[0].tls.version == "1.3"
    else:
        unknown = "certificate signed by unknown authority"
        with capturedLogs() as events:
            await until(lambda: any(unknown in str(each.get("reason")) for each in events))
        assert not hub.leafs.linked()
    await spoke.close()
    await hub.close()
