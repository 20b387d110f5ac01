"""Accounts, their imports, and requests about them, with clients of several workers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.launch.workers.server import WorkerServer, running
from tests.support.client import Client

CONFIG = """
accounts {
    SHOP {
        users: [{user: shop, password: p}]
        exports: [
            {service: "price.*"}
            {service: "slow", latency: {sampling: 100, subject: "measured"}}
            {stream: "offers.>"}
        ]
    }
    BUYER {
        users: [{
            user: buyer, password: p
            permissions: {publish: ["price.*", "slow", "$SYS.>", "plain.*"], subscribe: ">"}
        }]
        imports: [
            {service: {account: SHOP, subject: "price.*"}}
            {service: {account: SHOP, subject: "slow"}}
            {stream: {account: SHOP, subject: "offers.>"}, prefix: "shop"}
            {service: {account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS"}}
        ]
    }
    SYS { exports: [{service: "$SYS.DEBUG.SUBSCRIBERS"}] }
}
system_account: SYS
"""
ALL_WAYS = pytest.mark.parametrize(("one", "other"), [(0, 1), (1, 0), (1, 2), (1, 1)])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WorkerServer]:
    """A server with three workers and two accounts."""
    with running(tmp_path_factory.mktemp("workers"), CONFIG, 3) as server:
        yield server


def user(server: WorkerServer, worker: int, name: str) -> Client:
    """Connect a user to a worker."""
    return server.client(worker, user=name, **{"pass": "p"})


def ask(client: Client, subject: str, payload: str = "") -> Any:
    """Send a request, and return the only answer."""
    client.run("SUB answers 1")
    client.send(f"PUB {subject} answers {len(payload)}", payload)
    answer = client.line(), client.line()
    assert client.run("UNSUB 1") == []
    return json.loads(answer[1])


@ALL_WAYS
def test_imported_service(server: WorkerServer, one: int, other: int) -> None:
    shop, buyer = user(server, one, "shop"), user(server, other, "buyer")
    shop.run(f"SUB price.{one}{other} 1")
    buyer.run("SUB answers 1")
    buyer.send(f"PUB price.{one}{other} answers 1", "?")
    header = shop.until("?")[0].split()
    assert header[1:3] == [f"price.{one}{other}", "1"]
    shop.send(f"PUB {header[3]} 2", "42")
    assert buyer.until("42") == ["MSG answers 1 2", "42"]
    shop.close()
    buyer.close()


@ALL_WAYS
def test_imported_stream(server: WorkerServer, one: int, other: int) -> None:
    shop, buyer = user(server, one, "shop"), user(server, other, "buyer")
    buyer.run("SUB shop.offers.* 1")
    shop.run("PUB offers.tea 1", "1")
    assert buyer.until("1") == ["MSG shop.offers.tea 1 1", "1"]
    shop.close()
    buyer.close()


@pytest.mark.parametrize("worker", [0, 1, 2])
def test_user_gets_information_about_itself(server: WorkerServer, worker: int) -> None:
    found = ask(user(server, worker, "buyer"), "$SYS.REQ.USER.INFO")["data"]
    assert (found["user"], found["account"]) == ("buyer", "BUYER")
    assert found["permissions"]["publish"]["allow"] == ["price.*", "slow", "$SYS.>", "plain.*"]


@pytest.mark.parametrize("worker", [0, 1, 2])
def test_subscribers_of_all_workers_are_counted(server: WorkerServer, worker: int) -> None:
    subscribers = [user(server, each, "buyer") for each in (0, 1, 2, 1)]
    for subscriber in subscribers:
        subscriber.run("SUB plain.counted 1")
    assert ask(user(server, worker, "buyer"), "$SYS.DEBUG.SUBSCRIBERS", "plain.counted") == 4
    for subscriber in subscribers:
        subscriber.close()


@pytest.mark.parametrize("worker", [0, 1, 2])
def test_account_gets_information_about_itself(server: WorkerServer, worker: int) -> None:
    client = user(server, worker, "buyer")
    rows = ask(client, "$SYS.REQ.ACCOUNT.PING.CONNZ")["data"]["connections"]
    assert client.cid in [row["cid"] for row in rows]


@ALL_WAYS
def test_latency_of_a_service_is_measured_once(server: WorkerServer, one: int, other: int) -> None:
    """Both workers contribute to the measurement."""
    shop, buyer = user(server, one, "shop"), user(server, other, "buyer")
    shop.run("SUB slow 1", "SUB measured 2")
    buyer.run("SUB answers 1")
    buyer.send("PUB slow answers 1", "?")
    shop.send(f"PUB {shop.until('?')[0].split()[3]} 1", "!")
    assert buyer.until("!")
    assert shop.line().startswith(b"MSG measured 2")
    measured = json.loads(shop.line())
    assert measured["responder"]["user"] == "shop"
    assert measured["requestor"]["acc"] == "BUYER"
    assert shop.run() == []
    shop.close()
    buyer.close()
