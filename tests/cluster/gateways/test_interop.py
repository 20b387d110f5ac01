"""Superclusters of real processes, of this server and of nats-server.

nats-server is looked for on PATH (Debian's 2.9.10) and in the environment variable NATS_SERVER
(a newer one).
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.cluster.exchange import until_delivered
from tests.cluster.gateways.supercluster import (
    ACCOUNTS,
    Supercluster,
    answered,
    no_one_answers,
    responders,
    serves,
)
from tests.support.aio import until
from tests.support.certs import Authority

pytestmark = pytest.mark.compared

#: the server that starts first, and the one that connects to it
PAIRS = [
    ("native", "native"),
    ("python", "native"),
    *(("native", other) for other in ("debian", "newer")),
    *((other, "native") for other in ("debian", "newer")),
]


@pytest.fixture
def clusters(tmp_path: Path) -> Iterator[Supercluster]:
    """Starts clusters of processes, and stops them after the test."""
    with Supercluster(tmp_path) as made:
        yield made


def played(play: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run a scenario to its end."""
    asyncio.run(play())


async def two_clusters(one: Client, two: Client) -> None:
    """Exchange messages, requests and queue group messages between two clusters."""
    await until_delivered(one, two, "to.one")
    await until_delivered(two, one, "to.two")
    # there is no responder
    await until(lambda: no_one_answers(two, "service"))
    # if one side has the service, it receives the request, and the first answer arrives
    replies = await serves(one, "service", "one")
    await until(lambda: answered(two, "service", "one"))
    assert await responders(two, "service", 20) == {"one"}
    assert {reply.partition(".")[0] for reply in replies} == {"_INBOX"}
    # if both have the service, requests stay in their own cluster
    replies_of_two = await serves(two, "service", "two")
    assert await responders(two, "service", 20) == {"two"}
    assert await responders(one, "service", 20) == {"one"}
    assert len(replies_of_two) == 20


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_two_clusters_exchange_messages(clusters: Supercluster, first: str, second: str) -> None:
    """With headers, wildcards, requests, queue groups and accounts, in both directions."""
    clusters.join("e", first, "east")
    clusters.join("w", second, "west", gateways={"east": "e"})

    async def play() -> None:
        # the first cluster does not have the second in its configuration, but connects to it
        await clusters.formed()
        one, two = [await clusters.client(name) for name in "ew"]
        await two_clusters(one, two)
        # another account does not receive these messages, and can use the same subjects
        other = await clusters.client("e", "b")
        there = await clusters.client("w", "b")
        overheard = await other.subscribe(">")
        await other.flush()
        await one.publish("foo", b"secret")
        await two.publish("foo", b"secret")
        for client in (one, two):
            await client.flush()
        await until_delivered(other, there, "own")
        while overheard.pending_msgs:
            assert (await overheard.next_msg()).data == b"payload"
        # except for its imports
        await serves(one, "shared.service", "one")
        await until(lambda: answered(there, "shared.service", "one"))
        await until_delivered(there, one, "shared.stream")
        await until_delivered(other, two, "shared.stream")
        for client in (one, two, other, there):
            await client.close()

    played(play)
    for name, other in (("e", "west"), ("w", "east")):
        page = clusters.page(name, "gatewayz?accs=1&acc_name=A")
        [account] = page["outbound_gateways"][other]["accounts"]
        assert account["name"] == "A"
        assert clusters.page(name, "varz")["gateway"]["name"] == page["name"]


def test_two_clusters_configured_with_each_other_connect_once_in_each_direction(
    clusters: Supercluster,
) -> None:
    clusters.join("e", "native", "east", gateways={"west": "w", "east": "e"})
    clusters.join("w", "native", "west", gateways={"west": "w", "east": "e"})

    async def play() -> None:
        await clusters.formed()
        for name in "ew":
            await until(lambda name=name: len(clusters.reaching(name)) == 1)
            [inbound] = clusters.page(name, "gatewayz")["inbound_gateways"].values()
            assert len(inbound) == 1
        one, two = [await clusters.client(name) for name in "ew"]
        await two_clusters(one, two)
        for client in (one, two):
            await client.close()

    played(play)


def test_system_request_is_answered_by_all_clusters(clusters: Supercluster) -> None:
    """Each counts the servers of the other."""
    clusters.join("e", "native", "east")
    clusters.join("w", "debian", "west", gateways={"east": "e"})

    async def play() -> None:
        await clusters.formed()
        requester = await clusters.client("e", "sys")
        names: set[str] = set()
        active: dict[str, int] = {}

        async def answer(message: Msg) -> None:
            page = json.loads(message.data)
            if "statsz" in page:
                active[page["server"]["id"]] = page["statsz"]["active_servers"]
            else:
                names.add(page["data"]["name"])

        inbox = requester.new_inbox()
        await requester.subscribe(inbox, cb=answer)

        async def all_have() -> bool:
            await requester.publish("$SYS.REQ.SERVER.PING.GATEWAYZ", reply=inbox)
            await asyncio.sleep(0.1)
            return names == {"east", "west"}

        async def all_are_counted() -> bool:
            await requester.publish("$SYS.REQ.SERVER.PING", reply=inbox)
            await asyncio.sleep(0.1)
            return list(active.values()) == [2, 2]

        await until(all_have)
        await until(all_are_counted)
        await requester.close()

    played(play)


def test_third_cluster_is_found_through_the_second(clusters: Supercluster) -> None:
    clusters.join("n", "debian", "north")
    clusters.join("e", "native", "east", gateways={"north": "n"})
    clusters.join("w", "native", "west", gateways={"north": "n"})

    async def play() -> None:
        await clusters.formed()
        one, two = [await clusters.client(name) for name in "ew"]
        await until_delivered(one, two, "foo")
        for client in (one, two):
            await client.close()

    played(play)


@pytest.mark.parametrize("kind", ["native", "debian"])
def test_killed_server_reconnects(clusters: Supercluster, kind: str) -> None:
    """After ``kill -9``."""
    clusters.join("e", "native", "east", gateways={"west": "w"})
    clusters.join("w", kind, "west", gateways={"east": "e"})

    async def play() -> None:
        await clusters.formed()
        for name, other in (("w", "e"), ("e", "w")):
            clusters.servers[name].kill()
            await until(lambda other=other: not clusters.reached(other))
            await until(lambda other=other: not clusters.reaching(other))
            clusters.servers[name].start()
            await clusters.formed()
        one, two = [await clusters.client(name) for name in "ew"]
        await until_delivered(one, two, "foo")
        await until_delivered(two, one, "foo")
        for client in (one, two):
            await client.close()

    played(play)


@pytest.mark.parametrize("kind", ["native", "newer"])
def test_stopped_process_is_removed_and_reconnects(clusters: Supercluster, kind: str) -> None:
    """After SIGSTOP its connections stay open, but PINGs are not answered."""
    top = f'{ACCOUNTS}\nping_interval: "200ms"\nping_max: 2'
    clusters.join("e", "native", "east", gateways={"west": "w"}, top=top)
    clusters.join("w", kind, "west", gateways={"east": "e"})

    async def play() -> None:
        await clusters.formed()
        os.kill(clusters.servers["w"].pid, signal.SIGSTOP)
        try:
            await until(lambda: not clusters.reached("e"))
            await until(lambda: not clusters.reaching("e"))
        finally:
            os.kill(clusters.servers["w"].pid, signal.SIGCONT)
        await clusters.formed()
        one, two = [await clusters.client(name) for name in "ew"]
        await until_delivered(one, two, "foo")
        await until_delivered(two, one, "foo")
        for client in (one, two):
            await client.close()

    played(play)


@pytest.mark.parametrize("kind", ["debian", "newer"])
def test_gateways_with_tls_and_passwords_connect(
    clusters: Supercluster, kind: str, tmp_path: Path
) -> None:
    """Each verifies the certificate of the other."""
    authority = Authority(tmp_path)
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"], both=True)
    extra = (
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}",'
        f' ca_file: "{authority.cert_file}", verify_cert_and_check_known_urls: true }}\n'
        "authorization { user: u, password: p }"
    )
    clusters.join("e", "native", "east", gateways={"west": "w"}, extra=extra)
    clusters.join("w", kind, "west", gateways={"east": "e"}, extra=extra)

    async def play() -> None:
        await clusters.formed()
        one, two = [await clusters.client(name) for name in "ew"]
        await two_clusters(one, two)
        for client in (one, two):
            await client.close()

    played(play)


@pytest.mark.parametrize(("first", "second"), [("native", "newer"), ("newer", "native")])
def test_gateway_with_a_wrong_password_or_unknown_name_is_refused(
    clusters: Supercluster, first: str, second: str
) -> None:
    clusters.join("e", first, "east", extra="authorization { user: u, password: other }")
    clusters.join("n", first, "north", extra="reject_unknown_cluster: true")
    clusters.join("w", second, "west", gateways={"east": "e", "north": "n"})

    async def play() -> None:
        words = {"e": "authentication error", "n": 'Rejecting connection from gateway "west"'}
        for name, text in words.items():
            await until(lambda name=name, text=text: text in clusters.servers[name].log)
            assert not clusters.reaching(name)
        assert not clusters.reached("w")

    played(play)


@pytest.mark.parametrize("kinds", ["native native python native", "native debian newer native"])
def test_two_clusters_of_two_servers_exchange_messages(clusters: Supercluster, kinds: str) -> None:
    """Messages may pass through any of the servers."""
    one, two, three, four = kinds.split()
    clusters.join("e1", one, "east", gateways={"west": "w1"}, routes=["e2"])
    clusters.join("e2", two, "east", gateways={"west": "w1"}, routes=["e1"])
    clusters.join("w1", three, "west", gateways={"east": "e1"}, routes=["w2"])
    clusters.join("w2", four, "west", gateways={"east": "e1"}, routes=["w1"])

    async def play() -> None:
        await clusters.formed()
        members = {name: await clusters.client(name) for name in clusters.servers}
        for name, client in members.items():
            for other, publisher in members.items():
                if other != name:
                    await until_delivered(client, publisher, f"to.{name}")
        for name, client in members.items():
            await serves(client, f"of.{name}", name)
        for name in members:
            for requester in members.values():
                await until(
                    lambda requester=requester, name=name: answered(requester, f"of.{name}", name)
                )
                assert await responders(requester, f"of.{name}", 5) == {name}
        # after the end of one server of the other cluster, the remaining one is used
        await members.pop("w1").close()
        clusters.servers["w1"].kill()
        await until(lambda: answered(members["e1"], "of.w2", "w2"))
        await until(lambda: answered(members["w2"], "of.e2", "e2"))
        for client in members.values():
            await client.close()

    played(play)
