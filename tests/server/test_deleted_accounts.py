"""A deleted account leaves nothing behind."""

from __future__ import annotations

import gc
from pathlib import Path
from typing import Any

import pytest_twisted

from pubsub.config.options import JetStreamOptions
from pubsub.values.accounts import AccountOptions, UserOptions
from pubsub.values.jetstream import NO_LIMITS
from tests.server.auth_visitor import welcomed
from tests.server.conftest import Serve, Served
from tests.support.attributes import attributes
from tests.support.patience import until
from tests.support.reactor_peer import Peer


async def _request(peer: Peer, subject: bytes, payload: bytes = b"") -> None:
    peer.send(b"PUB %b r %d\r\n%b\r\n" % (subject, len(payload), payload))
    assert b"error" not in await peer.until(b"}\r\n")


async def _add_tenant(served: Served, name: str) -> None:
    live = served.server.live
    live.set_account(AccountOptions(name, jetstream=NO_LIMITS))
    live.add_user(UserOptions("tenant", "passw0rd-of-tenant", account=name))
    peer = await welcomed(served, {"user": "tenant", "pass": "passw0rd-of-tenant"})
    await peer.round_trip(b"SUB r 1\r\n")
    await _request(peer, b"$JS.API.STREAM.CREATE.S", b'{"name":"S"}')
    await _request(peer, b"S")
    await _request(peer, b"$JS.API.STREAM.DELETE.S")


def _holders(name: str) -> list[str]:
    """The attributes of the server's objects that are tables with this name."""
    gc.collect()
    return sorted(
        f"{type(each).__name__}.{attribute}"
        for each in gc.get_objects()
        if str(type(each).__module__).startswith("pubsub.")
        for attribute, value in attributes(each).items()
        if type(value) in (dict, set) and name in value
    )


@pytest_twisted.ensureDeferred
async def test_deleted_account_is_freed(serve: Serve, router: str, tmp_path: Path) -> None:
    name = f"tenant-of-{router}"
    options: dict[str, Any] = {
        "router": router,
        "jetstream": JetStreamOptions(enabled=True, store_dir=str(tmp_path)),
    }
    served = await serve(**options)
    server = served.server
    await _add_tenant(served, name)
    assert "SingleStreams.unserved" not in _holders(name)
    assert name in server.router.accounts()
    published = server.router.counters().in_msgs
    server.live.drop_account(name)

    def is_freed() -> bool:
        # the stream has left reference cycles with its links
        gc.collect()
        server._tick()
        return name not in server.router.accounts()

    await until(is_freed, "the removal from the router")
    assert server.router.counters().in_msgs == published
    # a reload must not bring the account back
    assert _holders(name) == ["LiveAccounts._own_accounts", "StreamDirectories._accounts"]
    await server.close()
    assert [*tmp_path.rglob(name)]
    await serve(**options)
    assert not [*tmp_path.rglob(name)]
