"""With the configuration of ``examples/shop``, one user's runaway loops harm no other user.

The tests make what users share so small that a few seconds of those loops would use it up.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections import Counter
from contextlib import AsyncExitStack, ExitStack, suppress
from itertools import count

import nats
import pytest
from nats.js.errors import APIError

from pubsub.consensus.library import missing
from pubsub.testing.child import ChildServer
from pubsub.testing.cluster import ChildCluster
from tests.auth.oidc.clients import EXAMPLE, Visitor, refusal
from tests.auth.oidc.logins import public, token
from tests.support.pages import page_text
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.slow

USER_LIMITS = r", max_keys_per_prefix: \d+|metadata .*|max_connections_per_user.*|hooks: [^]]*]"


def shop_config(directory, *, has_user_limits=True):
    text = (EXAMPLE / "server.conf").read_text()
    (keys := directory / "keys.json").write_text(json.dumps({"keys": [public()]}))
    for option, added in {
        "max_value_size": "num_replicas: 3, max_bytes: 20KB",
        "max_msg_size": "num_replicas: 3, max_msgs: 140",
        "max_subscriptions": "max_connections: 20",
        # A request gets no answer if a change of leader takes 4.5 s, as on a busy machine.
        "store_dir": "balance_leaders: false, election_timeout: 10s",
        "oidc {": "timeout: 60",
        "audience": f'jwks_file: "{keys}"',
    }.items():
        assert text.count(option) == 1
        text = text.replace(option, f"{added}, {option}")
    path = directory / "server.conf"
    path.write_text(text if has_user_limits else re.sub(USER_LIMITS, "", text))
    return path


def token_of(name):
    return token(iss="http://127.0.0.1:9000", sub=name)


class Tab:
    """What ``shop.js`` does, with nats-py."""

    def __init__(self, name, server):
        self.name, self.server, self.errors = name, server, []

    async def __aenter__(self):
        async def note(error):
            self.errors.append(error)

        self.connection = await nats.connect(
            self.server.url, token=token_of(self.name), allow_reconnect=False, error_cb=note
        )
        self.jetstream = self.connection.jetstream(timeout=PATIENCE)
        self.carts = await self.jetstream.key_value("carts")
        return self

    async def __aexit__(self, *_):
        await self.connection.close()

    async def add(self, number):
        return await self.carts.put(f"{self.name}.{number}", b"tea" * 30)

    async def order(self, number):
        """All users choose the same message ids."""
        subject, headers = f"orders.{self.name}.new", {"Nats-Msg-Id": str(number)}
        return await self.jetstream.publish(subject, b"%d" % number, headers=headers)

    async def stored_orders(self):
        info = await self.jetstream.stream_info("ORDERS", subjects_filter="orders.>")
        return sum((info.state.subjects or {}).values())


async def run_away(tab, numbers, sockets, times):
    """Run all loops at once; each ignores the server's rejections."""

    async def repeat(action, times):
        for _ in range(times):
            with suppress(APIError):
                await action()

    def connect():
        with suppress(ConnectionError):
            sockets.enter_context(Visitor(tab.server, token_of(tab.name)))

    await asyncio.gather(
        repeat(lambda: tab.add(next(numbers)), times),
        repeat(lambda: tab.carts.delete(f"{tab.name}.{next(numbers)}"), times),
        repeat(lambda: tab.order(next(numbers)), times),
        repeat(tab.carts.watchall, 40),
        repeat(lambda: asyncio.to_thread(connect), 30),
        *(repeat(lambda: tab.jetstream.stream_info("ORDERS"), 1) for _ in range(400)),
    )


@pytest.mark.skipif(bool(missing()), reason="needs the Raft library")
def test_runaway_loops_on_three_servers_cause_no_error_or_loss_for_another_user(tmp_path):
    async def main(servers):
        async with AsyncExitStack() as stack:
            ann = await stack.enter_async_context(Tab("ann", servers[0]))
            changes = await ann.carts.watchall()
            assert await changes.updates(PATIENCE) is None
            orders = await ann.jetstream.subscribe("orders.ann.>", ordered_consumer=True)

            async def visit(number):
                """Load the page anew, and shop. The first tab follows live."""
                async with Tab("ann", servers[number % 3]) as tab:
                    await tab.add(number)
                    assert not (await tab.order(number)).duplicate
                    assert {*await tab.carts.keys()} == {f"ann.{n}" for n in range(number + 1)}
                    assert await tab.stored_orders() == number + 1
                    assert tab.errors == []
                assert (await changes.updates(PATIENCE)).key == f"ann.{number}"
                assert (await orders.next_msg(PATIENCE)).data == b"%d" % number

            await visit(0)
            tabs = [await stack.enter_async_context(Tab("bob", each)) for each in servers]
            numbers = count()
            loops = asyncio.gather(*(run_away(each, numbers, sockets, 80) for each in tabs))
            for number in range(1, 19):
                await visit(number)
                # Ann stays below her own rate limits, and comes back to each server at the end.
                await asyncio.wait([loops], timeout=0.3 if number < 15 else None)
            await loops
            assert (ann.errors, await tabs[0].stored_orders()) == ([], 100)

    with ChildCluster(tmp_path, shop_config(tmp_path)) as cluster, ExitStack() as sockets:
        for stream in "ORDERS", "KV_carts":
            cluster.leader(stream, timeout=PATIENCE)
        asyncio.run(main(cluster.servers))
        rejections = Counter()
        for server in cluster.servers:
            rejections += json.loads(page_text(server, "varz"))["limit_rejections"]
        limits = {"max_keys_per_prefix", "max_consumers_per_user", "max_connections_per_user"}
        assert {*rejections} == limits
        log = "".join(server.log for server in cluster.servers)
        assert {*re.findall(r"Rate limit: user '(\w+)'", log)} == {"bob"}


def test_without_limits_per_user_the_same_loops_block_and_erase_another_user(tmp_path):
    async def main():
        async with Tab("ann", server) as ann, Tab("bob", server) as bob:
            await ann.order(0)
            assert await ann.stored_orders() == 1
            await run_away(bob, count(), sockets, 160)
            assert await ann.stored_orders() == 0
            with pytest.raises(APIError, match="maximum bytes"):
                await ann.add(1000)
            with suppress(ConnectionError):
                assert "maximum connections" in refusal(server, token_of("ann"))

    config = shop_config(tmp_path, has_user_limits=False)
    (tmp_path / "server").mkdir()
    with ChildServer(tmp_path / "server", config) as server, ExitStack() as sockets:
        asyncio.run(main())
