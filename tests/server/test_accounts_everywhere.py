"""Accounts and their limits across two servers joined by a route."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest_twisted

from pubsub.config.build import configure
from pubsub.values.accounts import AccountLimits, AccountOptions, UserOptions
from tests.server.auth_visitor import refused, welcomed
from tests.server.conftest import Serve, Served
from tests.support.patience import until
from tests.support.reactor_peer import Peer

FULL = b"-ERR 'maximum account active connections exceeded'\r\n"
LOGIN = {"user": "a", "pass": "a"}


async def server(serve: Serve, limits: str, *routes: int) -> Served:
    """Start a server with a limited account."""
    urls = ", ".join(f'"nats://127.0.0.1:{port}"' for port in routes)
    text = f"""
        listen: "127.0.0.1:-1"
        system_account: SYS
        accounts {{
            SYS {{ users: [ {{ user: s, password: s }} ] }}
            A {{ users: [ {{ user: a, password: a }} ], limits {{ {limits} }} }}
        }}
        cluster {{ name: C, listen: "127.0.0.1:-1", routes: [{urls}] }}
    """
    options = configure(text=text, path="f").options
    return await serve(**{each.name: getattr(options, each.name) for each in fields(options)})


async def pair(serve: Serve, limits: str) -> tuple[Served, Served]:
    """Start two connected servers."""
    one = await server(serve, limits)
    two = await server(serve, limits, one.server.cluster.port)
    for each in (one, two):
        await until(lambda each=each: known(each), "they hear of each other")
    return one, two


def known(served: Served) -> bool:
    """Whether a server has received a message of another one."""
    return bool(served.server.part("system account").services._statsz.remotes.ids())


def remote_clients(served: Served) -> int:
    """Return the number of clients that other servers have reported."""
    return int(served.server.accounts._remote_counts.clients("A"))


async def turned_away(served: Served) -> bool:
    """Whether a client is refused because of the limit."""
    peer = await served.peer()
    await peer.info()
    return await refused(peer, LOGIN) == FULL


async def connect_client(served: Served, *others: Served) -> Peer:
    """Connect a client, and wait until the other servers have been notified."""
    before = [remote_clients(other) for other in others]
    peer = await welcomed(served, LOGIN)
    await until(lambda: [remote_clients(other) - 1 for other in others] == before, "it is told")
    return peer


@pytest_twisted.ensureDeferred
async def test_connections_of_both_servers_count_for_the_limit(serve: Serve) -> None:
    """Either server refuses a third one, until one of the two disconnects."""
    one, two = await pair(serve, "max_connections: 2")
    first, _second = await connect_client(one, two), await connect_client(two, one)
    assert await turned_away(one)
    assert await turned_away(two)
    first.transport.loseConnection()
    await until(lambda: not remote_clients(two), "it is told")
    await connect_client(two, one)
    assert await turned_away(one)


@pytest_twisted.ensureDeferred
async def test_connections_of_a_stopped_server_no_longer_count(serve: Serve) -> None:
    one, two = await pair(serve, "max_connections: 2")
    await connect_client(two, one)
    await connect_client(two, one)
    assert await turned_away(one)
    await two.server.close()
    await until(lambda: not remote_clients(one), "it has left")
    assert await connect_client(one)


@pytest_twisted.ensureDeferred
async def test_new_server_learns_the_counts_at_once(serve: Serve) -> None:
    """It requests them, and does not wait for the next report."""
    one = await server(serve, "max_connections: 2")
    await connect_client(one)
    await connect_client(one)
    two = await server(serve, "max_connections: 2", one.server.cluster.port)
    await until(lambda: remote_clients(two) == 2, "it is answered")
    assert await turned_away(two)


@pytest_twisted.ensureDeferred
async def test_last_connection_is_closed_when_the_limit_is_exceeded(serve: Serve) -> None:
    """Each server applies the limit that it knows; here the other one allows more."""
    one, two = await pair(serve, "max_connections: 5")
    await connect_client(one, two)
    kept_one, closed_one = await connect_client(two, one), await connect_client(two, one)
    account: Any = two.server.accounts.find("A")
    two.server.live.set_account(replace(account, limits=AccountLimits(max_connections=3)))
    closed = closed_one.closed()
    await welcomed(one, LOGIN)
    assert await closed == FULL
    assert await kept_one.round_trip(b"") == b""
    await until(lambda: remote_clients(one) == 1, "it is told")


@pytest_twisted.ensureDeferred
async def test_subscription_reaches_a_server_that_gets_the_account_later(serve: Serve) -> None:
    one, two = await pair(serve, "")

    async def add_and_connect(served: Served) -> Peer:
        served.server.live.set_account(AccountOptions("B"))
        served.server.live.add_user(UserOptions("b", "b", account="B"))
        return await welcomed(served, {"user": "b", "pass": "b"})

    early = await add_and_connect(one)
    await early.round_trip(b"SUB news 1\r\n")
    interest = two.server.router.subscriptions
    await until(lambda: b"news" in [each.subject for each in interest()], "it is told")
    late = await add_and_connect(two)
    late.send(b"PUB news 2\r\nhi\r\n")
    await early.until(b"MSG news 1 2\r\nhi\r\n")
