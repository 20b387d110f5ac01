"""Leaf nodes as real processes, in each combination of this server and nats-server.

nats-server is looked for on PATH (Debian's 2.9.10) and in the environment variable NATS_SERVER
(a newer one).
"""

from __future__ import annotations

import asyncio

import nats
import pytest
from nats.aio.msg import Msg

from tests.cluster.leaf_pairs import Inbox, Pair, linked, settled
from tests.support.aio import until
from tests.support.ports import free_port
from tests.support.relay import Relay
from tests.support.servers import ALL_PAIRS, Processes

pytestmark = pytest.mark.compared

#: hub and leaf node
PAIRS = ALL_PAIRS
each_pair = pytest.mark.parametrize(("hub", "spoke"), PAIRS)


@each_pair
def test_messages_requests_and_queue_groups_cross(
    processes: Processes, hub: str, spoke: str
) -> None:
    pair = Pair(processes, hub, spoke)

    async def run() -> None:
        await pair.linked()
        here, there = await pair.client(pair.hub), await pair.client(pair.spoke)
        up, down, mine, theirs = Inbox(), Inbox(), Inbox(), Inbox()
        await here.subscribe("up.>", cb=up.receive)
        await there.subscribe("down.*", cb=down.receive)
        await here.subscribe("work", "q", cb=theirs.receive)
        await there.subscribe("work", "q", cb=mine.receive)

        async def answer(message: Msg) -> None:
            await message.respond(b"answer to " + message.data)

        await here.subscribe("svc", cb=answer)
        await there.subscribe("svc2", cb=answer)
        await settled(there, here, "here")
        await settled(here, there, "there")
        await there.publish("up.x", b"1", headers={"k": "v"})
        await here.publish("down.x", b"2")
        for _ in range(10):
            await there.publish("work", b"")
        assert (await there.request("svc", b"a", timeout=10)).data == b"answer to a"
        assert (await here.request("svc2", b"b", timeout=10)).data == b"answer to b"
        await until(lambda: up.messages and down.messages and len(mine.messages) == 10)
        assert up.received == [("up.x", b"1")]
        assert up.messages[0].headers == {"k": "v"}
        assert down.received == [("down.x", b"2")]
        assert theirs.messages == []
        with pytest.raises(nats.errors.NoRespondersError):
            await there.request("nobody", b"", timeout=10)
        await pair.close()

    asyncio.run(run())


@each_pair
def test_each_account_has_its_own_remote(processes: Processes, hub: str, spoke: str) -> None:
    pair = Pair(
        processes,
        hub,
        spoke,
        hub_top="accounts { A { users [ { user: a, password: a } ] } }",
        listener="authorization { users [ { user: l, password: s3cret, account: A } ] }",
        userinfo="l:s3cret@",
        remote="account: B",
        spoke_top="accounts { B { users [ { user: b, password: b } ] } }",
    )

    async def run() -> None:
        await pair.linked()
        here = await pair.client(pair.hub, user="a", password="a")
        there = await pair.client(pair.spoke, user="b", password="b")
        inbox = Inbox()
        await here.subscribe("x", cb=inbox.receive)
        await settled(there, here, "here")
        await settled(here, there, "there")
        await there.publish("x", b"from B")
        await until(lambda: inbox.messages)
        assert inbox.received == [("x", b"from B")]
        assert [leaf["account"] for leaf in processes.page("hub", "leafz")["leafs"]] == ["A"]
        await pair.close()

    asyncio.run(run())


@each_pair
def test_permissions_apply_at_both_ends(processes: Processes, hub: str, spoke: str) -> None:
    pair = Pair(
        processes,
        hub,
        spoke,
        hub_top="""
            accounts { A { users [
                { user: a, password: a }
                { user: l, password: l, permissions {
                    publish { allow: ["in.>", "sync.>", "_INBOX.>"], deny: "in.not" }
                    subscribe { allow: ["out.>", "sync.>", "_INBOX.>"] }
                } }
            ] } }
        """,
        userinfo="l:l@",
        remote='deny_imports: "out.not"\ndeny_exports: "in.neither"',
    )

    async def run() -> None:
        await pair.linked()
        here = await pair.client(pair.hub, user="a", password="a")
        there = await pair.client(pair.spoke)
        inside, outside = Inbox(), Inbox()
        await here.subscribe(">", cb=inside.receive)
        await there.subscribe("out.*", cb=outside.receive)
        await there.subscribe("hidden", cb=outside.receive)
        await settled(there, here, "sync.here")
        await settled(here, there, "sync.there")
        for subject in ("in.not", "in.neither", "up.hidden", "in.yes"):
            await there.publish(subject, b"")
        for subject in ("hidden", "out.not", "out.yes"):
            await here.publish(subject, b"")
        await here.flush()
        await until(lambda: ("in.yes", b"") in inside.received and outside.messages)
        subjects = {subject for subject, _ in inside.received if subject.startswith(("in.", "up."))}
        assert subjects == {"in.yes"}
        assert outside.received == [("out.yes", b"")]
        assert linked(processes, "hub")
        await pair.close()

    asyncio.run(run())


@pytest.mark.parametrize(("hub", "spoke"), [("debian", "native"), ("newer", "native")])
def test_fifty_reconnects_leave_nothing(processes: Processes, hub: str, spoke: str) -> None:
    """Like tests.faults.test_flapping_leafs, with hubs of nats-server."""
    port = free_port()

    async def run(relay: Relay) -> None:
        processes.start("hub", hub, f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
        processes.start(
            "spoke",
            spoke,
            "leafnodes { reconnect: 100ms\n"
            f' remotes [ {{ url: "127.0.0.1:{relay.port}", ignore_discovered_servers: true }} ] }}',
        )
        here = await nats.connect(processes.servers["hub"].url)
        there = await nats.connect(processes.servers["spoke"].url)
        inbox = Inbox()
        await here.subscribe("a.>", cb=inbox.receive)
        await there.subscribe("b", "q", cb=inbox.receive)
        await here.flush()
        await there.flush()

        def figures(name: str) -> int:
            return int(processes.page(name, "subsz")["num_subscriptions"])

        await until(lambda: linked(processes, "hub") and linked(processes, "spoke"))
        await settled(there, here, "here")
        before = {name: figures(name) for name in ("hub", "spoke")}
        for turn in range(50):
            relay.cut()
            await until(lambda: linked(processes, "spoke", 0), "the spoke sees the break")
            relay.mend()
            await until(lambda: linked(processes, "spoke"), "the spoke is back")
            if turn % 10 == 0:
                await settled(there, here, "here")
        await settled(there, here, "here")
        await until(lambda: linked(processes, "hub"))
        await until(
            lambda: {name: figures(name) for name in before} == before, "what was there before"
        )
        await here.close()
        await there.close()

    with Relay(port) as relay:
        asyncio.run(run(relay))
