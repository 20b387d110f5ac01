"""Service latency across real processes.

nats-server is looked for on PATH (Debian's 2.9.10) and in the environment variable NATS_SERVER
(a newer one).
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.cluster.gateways.supercluster import Supercluster
from tests.support.aio import until
from tests.support.patience import PATIENCE
from tests.support.servers import ALL_PAIRS, Cluster, Processes

pytestmark = pytest.mark.compared

#: the kinds of the requester's and the responder's server
PAIRS = ALL_PAIRS

ACCOUNTS = """
accounts {
  SHOP {
    users: [ { user: shop, password: p } ]
    exports: [ { service: "price.*", latency: { sampling: 100, subject: lat } } ]
  }
  WEB {
    users: [ { user: web, password: p } ]
    imports: [ { service: { account: SHOP, subject: "price.*" }, share: true } ]
  }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
"""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Stops all started servers after the test."""
    with ExitStack() as made:
        yield made


async def client(servers: Processes, name: str, user: str) -> Client:
    return await nats.connect(servers.servers[name].url, user=user, password="p", name=user)


async def measured(
    servers: Processes, requester_server: str, serving: str
) -> tuple[dict[str, Any], int]:
    """Repeat :func:`measured_once` until the system time is positive.

    The round trips were measured by an earlier PING. If they were longer than now, the remaining
    system time is negative, and servers report 0. New clients have new round trips.
    """
    for _ in range(5):
        metric, duration = await measured_once(servers, requester_server, serving)
        if metric["system"]:
            break
    return metric, duration


async def measured_once(
    servers: Processes, requester_server: str, serving: str
) -> tuple[dict[str, Any], int]:
    """The measurement of one request, received by a client of the asking server; and the
    nanoseconds that the service took by its own clock."""
    shop, observer = [await client(servers, name, "shop") for name in (serving, requester_server)]
    web = await client(servers, requester_server, "web")
    metrics = await observer.subscribe("lat")

    duration = 0

    async def answer(message: Msg) -> None:
        nonlocal duration
        begun = time.monotonic_ns()
        await asyncio.sleep(0.02)
        duration = time.monotonic_ns() - begun
        await message.respond(b"12.50")

    await shop.subscribe("price.*", cb=answer)
    for each in (shop, observer, web):
        await each.flush()

    async def answered() -> bool:
        try:
            return (await web.request("price.bike", b"", timeout=0.5)).data == b"12.50"
        except nats.errors.TimeoutError, nats.errors.NoRespondersError:
            return False

    # requests fail, and are also measured, until the interest has been propagated
    await until(answered)
    metric: dict[str, Any] = {}
    while metric.get("status") != 200:
        metric = json.loads((await metrics.next_msg(PATIENCE)).data)
    # one measurement for each request
    await web.request("price.bike", b"", timeout=PATIENCE)
    metric = json.loads((await metrics.next_msg(PATIENCE)).data)
    assert not metrics.pending_msgs
    for each in (shop, observer, web):
        await each.close()
    return metric, duration


def check(metric: dict[str, Any], duration: int, requester_server: str, serving: str) -> None:
    """Check the clients in a measurement, and that its times include that of the service and add
    up."""
    assert metric["type"] == "io.nats.server.metric.v1.service_latency"
    assert metric["id"]
    assert metric["status"] == 200
    requestor, responder = metric["requestor"], metric["responder"]
    assert (requestor["acc"], requestor["name"], requestor["server"]) == (
        "WEB",
        "web",
        requester_server,
    )
    assert (responder["acc"], responder["name"], responder["server"]) == ("SHOP", "shop", serving)
    # the server subtracts the round trip, which it measured at another time
    assert metric["service"] + responder["rtt"] >= duration
    assert metric["total"] >= duration
    assert metric["total"] == pytest.approx(
        metric["service"] + metric["system"] + requestor["rtt"] + responder["rtt"], abs=1000
    )


@pytest.mark.parametrize(("requester_server", "serving"), PAIRS)
def test_requester_and_service_at_two_servers_of_a_cluster(
    tmp_path: Path, stack: ExitStack, requester_server: str, serving: str
) -> None:
    cluster = stack.enter_context(Cluster(tmp_path))
    cluster.join("a", requester_server, top=ACCOUNTS)
    cluster.join("b", serving, "a", top=ACCOUNTS)

    async def play() -> None:
        await until(lambda: cluster.peers("a") == {"b"})
        check(*await measured(cluster, "a", "b"), "a", "b")

    asyncio.run(play())


@pytest.mark.parametrize(
    ("requester_server", "serving"), [pair for pair in PAIRS if "debian" not in pair]
)
def test_requester_and_service_in_two_clusters(
    tmp_path: Path, stack: ExitStack, requester_server: str, serving: str
) -> None:
    """The reply has a gateway prefix."""
    clusters = stack.enter_context(Supercluster(tmp_path))
    clusters.join("e", requester_server, "east", top=ACCOUNTS)
    clusters.join("w", serving, "west", gateways={"east": "e"}, top=ACCOUNTS)

    async def play() -> None:
        await clusters.formed()
        check(*await measured(clusters, "e", "w"), "e", "w")

    asyncio.run(play())
