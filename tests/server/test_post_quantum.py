"""Clients with post-quantum keys, whose CONNECT is longer than other lines may be."""

from __future__ import annotations

import base64
import json

import pytest_twisted

from pubsub.credentials.signatures import CLIENT_NONCE
from pubsub.values.accounts import UserOptions
from tests.server.conftest import Serve, Served
from tests.support.credentials.post_quantum import key_pair
from tests.support.reactor_peer import Peer


async def authenticated(served: Served, name: str) -> Peer:
    """Connect a client with the key of this name."""
    pair, peer = key_pair(name), await served.peer()
    nonce = (await peer.info())["nonce"]
    signature = pair.sign(nonce.encode("ascii"), CLIENT_NONCE)
    fields = {
        "verbose": True,
        "nkey": pair.public_key,
        "sig": base64.urlsafe_b64encode(signature).decode("ascii").rstrip("="),
    }
    peer.send(b"CONNECT " + json.dumps(fields).encode("ascii") + b"\r\n")
    assert await peer.until(b"\r\n") == b"+OK\r\n"
    return peer


@pytest_twisted.ensureDeferred
async def test_reload_closes_clients_with_algorithms_that_are_no_longer_allowed(
    serve: Serve, router: str
) -> None:
    names = ("user", "user87", "short_user")
    users = tuple(UserOptions(nkey=key_pair(name).public_key) for name in names)
    served = await serve(users=users, router=router)
    peers = [await authenticated(served, name) for name in names]
    served.reload(allowed_algorithms=("ed25519", "ML-DSA-87"))
    assert await peers[0].closed() == b"-ERR 'Authorization Violation'\r\n"
    for peer in peers[1:]:
        assert await peer.round_trip(b"") == b""
