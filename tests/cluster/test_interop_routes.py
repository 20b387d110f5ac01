"""Clusters of real processes, of this server and of nats-server.

nats-server is looked for on PATH (Debian's 2.9.10) and in the environment variable NATS_SERVER
(a newer one).
"""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import nats
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.cluster.exchange import exchange_messages, until_delivered
from tests.support.aio import until
from tests.support.certs import Authority
from tests.support.needs.programs import program, version_of
from tests.support.patience import PATIENCE, wait_for
from tests.support.servers import Cluster

pytestmark = pytest.mark.compared

#: the server that starts first, and the one that connects to it
PAIRS = [
    *(("native", "native"), ("python", "native")),
    *((ours, other) for ours in ("native", "python") for other in ("debian", "newer")),
    *((other, "native") for other in ("debian", "newer")),
]


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_two_servers_exchange_messages(cluster: Cluster, first: str, second: str) -> None:
    """With headers, queue groups and requests, in both directions, until they unsubscribe."""
    cluster.join("a", first)
    cluster.join("b", second, "a")

    async def play() -> None:
        one = await nats.connect(cluster.servers["a"].url)
        two = await nats.connect(cluster.servers["b"].url)
        await exchange_messages(one, two)
        await until_delivered(two, one, "back")
        # INFO for clients contains the address of the other server
        both = {cluster.servers[name].port for name in "ab"}
        for client in (one, two):
            await until(lambda client=client: {url.port for url in client.servers} >= both)
        await one.close()

        def is_removed() -> bool:
            routes = cluster.page("b", "routez?subs=1")["routes"]
            listed = [route.get("subscriptions_list", []) for route in routes]
            return not any("service" in text for texts in listed for text in texts)

        await until(is_removed)
        await two.close()

    asyncio.run(play())
    for name in "ab":
        varz = cluster.page(name, "varz")
        assert varz["remotes"] == 1
        assert varz["cluster"]["name"] == "C"


@pytest.mark.parametrize(("first", "second"), [pair for pair in PAIRS if "python" not in pair])
def test_killed_server_reconnects(cluster: Cluster, first: str, second: str) -> None:
    """After ``kill -9``."""
    cluster.join("a", first)
    cluster.join("b", second, "a")

    async def play() -> None:
        await until(lambda: cluster.peers("a") == {"b"} and cluster.peers("b") == {"a"})
        for name, other in (("b", "a"), ("a", "b")):
            cluster.servers[name].kill()
            await until(lambda other=other: cluster.peers(other) == set())
            cluster.servers[name].start()
            await until(lambda other=other, name=name: cluster.peers(other) == {name})
        one = await nats.connect(cluster.servers["a"].url)
        two = await nats.connect(cluster.servers["b"].url)
        await until_delivered(one, two, "foo")
        await until_delivered(two, one, "foo")
        await one.close()
        await two.close()

    asyncio.run(play())


@pytest.mark.parametrize("kind", ["native", "debian", "newer"])
def test_stopped_process_is_removed_and_reconnects(cluster: Cluster, kind: str) -> None:
    """After SIGSTOP its connections stay open, but PINGs are not answered."""
    cluster.join("a", "native", extra='ping_interval: "200ms", ping_max: 2')
    cluster.join("b", kind, "a")

    async def play() -> None:
        await until(lambda: cluster.peers("a") == {"b"})
        os.kill(cluster.servers["b"].pid, signal.SIGSTOP)
        try:
            # the names of old servers are requested from the servers themselves, and this one is
            # stopped
            await until(lambda: not cluster.page("a", "routez")["routes"])
        finally:
            os.kill(cluster.servers["b"].pid, signal.SIGCONT)
        await until(lambda: cluster.peers("a") == {"b"})

    asyncio.run(play())


@pytest.mark.parametrize("kinds", ["native native python", "debian native native newer"])
def test_new_server_that_knows_one_member_connects_to_all(cluster: Cluster, kinds: str) -> None:
    names = "abcd"[: len(kinds.split())]
    for name, kind in zip(names, kinds.split(), strict=True):
        cluster.join(name, kind, *(["a"] if name != "a" else []))

    async def play() -> None:
        for name in names:
            await until(lambda name=name: cluster.peers(name) == set(names) - {name})

    asyncio.run(play())


@pytest.mark.parametrize("other", ["native", "debian", "newer"])
def test_routes_with_tls_and_passwords_connect(
    cluster: Cluster, other: str, tmp_path: Path
) -> None:
    """Each verifies the certificate of the other."""
    authority = Authority(tmp_path)
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"], both=True)
    extra = (
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}",'
        f' ca_file: "{authority.cert_file}", verify: true }}\n'
        "authorization { user: u, password: p }"
    )
    cluster.join("a", "native", extra=extra)
    cluster.join("b", other, "a", extra=extra)
    cluster.join("c", "python", "b", extra=extra)

    async def play() -> None:
        for name in "abc":
            await until(lambda name=name: cluster.peers(name) == set("abc") - {name})
        one = await nats.connect(cluster.servers["a"].url)
        two = await nats.connect(cluster.servers["b"].url)
        await exchange_messages(one, two)
        await one.close()
        await two.close()

    asyncio.run(play())


@pytest.mark.parametrize(
    ("first", "second"), [("native", "native"), ("native", "newer"), ("newer", "native")]
)
def test_rotation_of_the_authority_loses_no_message(
    cluster: Cluster, first: str, second: str, tmp_path: Path
) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    both = tmp_path / "both.pem"
    both.write_bytes(Path(old.cert_file).read_bytes() + Path(new.cert_file).read_bytes())
    issued = old.issue("before", both=True), new.issue("after", both=True)
    before, after = (f'cert_file: "{it.cert_file}", key_file: "{it.key_file}"' for it in issued)
    extra = f'tls {{ {before}, ca_file: "{both}" }}'
    cluster.join("a", first, extra=extra)
    cluster.join("b", second, "a", extra=extra)
    ours = [name for name, kind in zip("ab", (first, second), strict=True) if kind == "native"]

    def rotate() -> None:
        for change in (before, after), (str(both), new.cert_file):
            for name in "ab":
                cluster.reload(name, *change)
        wait_for(
            lambda: not any("warnings" in cluster.page(name, "healthz") for name in ours),
            "the new handshakes",
        )

    async def play() -> None:
        await until(lambda: all(cluster.page(name, "routez")["num_routes"] == 4 for name in "ab"))
        one, two = [await nats.connect(cluster.servers[name].url) for name in "ab"]
        subscription = await two.subscribe("numbers")
        await until_delivered(one, two, "ready")
        rotation, sent = asyncio.ensure_future(asyncio.to_thread(rotate)), 0
        while not rotation.done():
            await one.publish("numbers", b"%d" % sent)
            assert int((await subscription.next_msg(PATIENCE)).data) == sent
            sent += 1
        await rotation
        await one.close()
        await two.close()

    asyncio.run(play())
    for name in ours:
        assert cluster.servers[name].log.count("has passed a new handshake") == 4


@pytest.mark.parametrize("kind", ["native", "newer"])
def test_accounts_are_separate_on_all_servers(cluster: Cluster, kind: str) -> None:
    users = (f"{name.upper()} {{ users: [{{user: {name}, password: {name}}}] }}" for name in "ab")
    top = f"accounts {{ {', '.join(users)} }}"
    # with a dedicated connection for A, except with old versions
    pinned = "accounts: [A]" if kind == "newer" else ""
    cluster.join("a", "native", top=top, extra=pinned)
    cluster.join("b", kind, "a", top=top, extra=pinned)

    async def play() -> None:
        def url(name: str, user: str) -> str:
            return f"nats://{user}:{user}@127.0.0.1:{cluster.servers[name].port}"

        here = await nats.connect(url("a", "a"))
        there = await nats.connect(url("b", "a"))
        other_user = await nats.connect(url("b", "b"))
        inbox = await other_user.subscribe(">")
        await other_user.flush()
        await until_delivered(there, here, "secret")
        with pytest.raises(nats.errors.TimeoutError):
            await inbox.next_msg(0.2)
        for client in (here, there, other_user):
            await client.close()

    asyncio.run(play())
    accounts = {route.get("account") for route in cluster.page("a", "routez")["routes"]}
    assert ("A" in accounts) is (kind == "newer")


def test_versions_of_the_compared_servers_are_known() -> None:
    assert version_of(program("NATS_SERVER", "nats-server")) >= (2, 9)


@pytest.mark.parametrize(
    ("first", "second"), [("native", "python"), ("native", "newer"), ("newer", "python")]
)
def test_pool_size_accounts_and_name_change_in_a_reload(
    cluster: Cluster, first: str, second: str
) -> None:
    """One server after the other."""
    users = "accounts { A { users: [ { user: a, password: a } ] } }"
    for name, kind, *routes in (("a", first), ("b", second, "a")):
        cluster.join(name, kind, *routes, extra="pool_size: 2 #", top=users)

    def dedicated(name: str) -> int:
        return sum(route.get("account") == "A" for route in cluster.page(name, "routez")["routes"])

    async def exchange(subject: str) -> None:
        clients = [
            await nats.connect(cluster.servers[name].url, user="a", password="a") for name in "ab"
        ]
        await until_delivered(*clients, subject)
        await until_delivered(*reversed(clients), subject)
        for client in clients:
            await client.close()

    async def play() -> None:
        await until(lambda: cluster.meshed())
        await exchange("before")
        changes = (
            ("pool_size: 2", "accounts: [A], pool_size: 2", 1, 4),
            ("accounts: [A], pool_size: 2", "pool_size: 4", 0, 5),
        )
        for before, after, own, routes in changes:
            for name in "ab":
                cluster.reload(name, before, after)
            await until(lambda own=own: dedicated("a") == dedicated("b") == own, after)
            await until(
                lambda routes=routes: cluster.page("a", "routez")["num_routes"] == routes, after
            )
            await exchange("after")
        for name in "ab":
            cluster.reload(name, "name: C", "name: D")
            assert cluster.page(name, "varz")["cluster"]["name"] == "D"
        await exchange("renamed")

    asyncio.run(play())


#: an account whose users may request the number of subscribers of a subject
COUNTED = """
accounts {
    A {
        users: [ { user: a, password: a } ]
        imports: [ { service: { account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS" } } ]
    }
    SYS { exports: [ { service: "$SYS.DEBUG.SUBSCRIBERS" } ] }
}
system_account: SYS
"""


@pytest.mark.parametrize(
    ("first", "second"), [("native", "python"), ("native", "newer"), ("newer", "native")]
)
def test_request_for_subscribers_gets_one_answer(cluster: Cluster, first: str, second: str) -> None:
    """With the sum of all servers."""
    cluster.join("a", first, top=COUNTED)
    cluster.join("b", second, "a", top=COUNTED)

    async def play() -> None:
        await until(cluster.meshed)
        clients = [
            await nats.connect(cluster.servers[name].url, user="a", password="a") for name in "ab"
        ]
        for client in clients:
            await client.subscribe("counted")
            await client.flush()
        await until_delivered(*clients, "seen")
        for client in clients:
            answers: list[bytes] = []

            async def received(message: Msg, answers: list[bytes] = answers) -> None:
                answers.append(message.data)

            await client.subscribe("answers", cb=received)

            async def all_counted(client: Client = client, answers: list[bytes] = answers) -> bool:
                # servers exchange the numbers of connections only at intervals
                answers.clear()
                await client.publish("$SYS.DEBUG.SUBSCRIBERS", b"counted", reply="answers")
                await until(lambda: answers)
                return answers == [b"2"]

            await until(all_counted)
            # a second answer would arrive before this
            await until_delivered(*clients, "settled")
            await until_delivered(*reversed(clients), "settled")
            assert answers == [b"2"]
        for client in clients:
            await client.close()

    asyncio.run(play())
