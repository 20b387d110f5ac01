"""Requests for the number of subscribers, to a hub whose leaf node uses an imported stream."""

from __future__ import annotations

import json

import pytest_twisted

from pubsub.config.build import configure
from pubsub.config.options import Options
from tests.server.auth_visitor import welcomed
from tests.server.conftest import Serve, Served
from tests.support.patience import until
from tests.support.reactor_peer import Peer

HUB = """
leafnodes { listen: "127.0.0.1:-1" }
system_account: SYS
accounts {
  SYS {
    users: [ { user: admin, password: p } ]
    exports: [ { service: "$SYS.DEBUG.SUBSCRIBERS" } ]
  }
  SHOP {
    users: [ { user: shop, password: p } ]
    exports: [ { stream: "orders.>" } ]
    imports: [ { service: { account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS" } } ]
  }
  DEPOT {
    users: [ { user: depot, password: p } ]
    imports: [ { stream: { account: SHOP, subject: "orders.>" } } ]
  }
}
"""
LEAF = 'leafnodes { remotes: [ { url: "nats://depot:p@127.0.0.1:%d" } ] }'


async def _serve(serve: Serve, router: str, text: str) -> Served:
    text = f'listen: "127.0.0.1:-1"\nrouter: {router}\n{text}'
    options = configure(text=text, path="server.conf").options
    return await serve(**{name: getattr(options, name) for name in Options.__dataclass_fields__})


async def _request(client: Peer, subject: bytes, payload: bytes) -> bytes:
    client.send(b"PUB %b inbox %d\r\n%b\r\n" % (subject, len(payload), payload))
    assert (await client.until(b"\r\n")).startswith(b"MSG inbox 1 ")
    return (await client.until(b"\r\n")).rstrip()


@pytest_twisted.ensureDeferred
async def test_hub_counts_its_clients_while_a_leaf_node_subscribes_through_an_import(
    serve: Serve, router: str
) -> None:
    """The interest of the leaf node has a shadow in the exporting account, and is not counted."""
    hub = await _serve(serve, router, HUB)
    leaf = await _serve(serve, router, LEAF % hub.server.leafs.port)
    depot = await welcomed(leaf, {})
    await depot.round_trip(b"SUB orders.new 1\r\n")
    await until(lambda: list(hub.server.router.matching("SHOP", b"orders.new")), "the interest")
    admin, shop = [await welcomed(hub, {"user": name, "pass": "p"}) for name in ("admin", "shop")]
    await admin.round_trip(b"SUB inbox 1\r\n")
    await shop.round_trip(b"SUB inbox 1\r\nSUB orders.new 2\r\n")
    question = json.dumps({"acc": "SHOP", "subject": "orders.new"}).encode()
    assert await _request(admin, b"$SYS.REQ.ACCOUNT.NSUBS", question) == b"1"
    assert await _request(shop, b"$SYS.DEBUG.SUBSCRIBERS", b"orders.new") == b"1"
    shop.send(b"PUB orders.new 2\r\nhi\r\n")
    assert await depot.until(b"hi\r\n") == b"MSG orders.new 1 2\r\nhi\r\n"
