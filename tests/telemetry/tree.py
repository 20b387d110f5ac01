"""Two servers whose spans about a message are one tree."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import nats

from pubsub.testing.child import OWN_COMMAND
from tests.support.patience import PATIENCE, wait_for
from tests.support.servers import Processes
from tests.telemetry.collector import attributes, collecting

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
HEADERS = {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}

CONFIG = """
listen: "127.0.0.1:-1"
parts: [ { plugin: opentelemetry, options { endpoint: "%s", service_name: here } } ]
accounts { A { users: [ {user: a, password: a} ], %s } }
no_auth_user: a
"""


async def _publish_for(url: str, other: str) -> None:
    """Publish a traced message at one server, for a subscriber of another one."""
    publisher, reader = await nats.connect(url), await nats.connect(other)
    inbox = await reader.subscribe("orders.*")
    await reader.flush()
    for _ in range(200):
        # until the first server knows of the subscription
        await publisher.publish("orders.new")
        with suppress(nats.errors.TimeoutError):
            await inbox.next_msg(0.3)
            break
    await publisher.publish("orders.new", b"hi", headers=HEADERS)
    while not (await inbox.next_msg(PATIENCE)).data:
        pass  # an earlier message
    await publisher.close()
    await reader.close()


def check_tree(tmp_path: Path, first: Sequence[str] | None = None) -> None:
    """Send a message through two servers, and check that their spans are one tree.

    Only the second server has the part ``opentelemetry``.

    :param first: the command of the first server, by default this one.
    """
    accounts = "msg_trace: traces"
    with collecting() as collector, Processes(tmp_path) as site:
        config = (CONFIG % (collector.url, accounts)).replace('listen: "127.0.0.1:-1"', "")
        without = re.sub("parts:.*", "", config)
        a = site.start("a", first or OWN_COMMAND, site.cluster("a", []), without)
        b = site.start("b", OWN_COMMAND, site.cluster("b", "a"), config)
        asyncio.run(_publish_for(a.url, b.url))
        wait_for(lambda: len(collector.spans) == 4, "the export of all spans")
    spans = {(span.name, attributes(span)["nats.server"]): span for span in collector.spans}
    path = [spans[key] for key in (("receive", "a"), ("send", "a"), ("receive", "b"))]
    path.append(spans["deliver", "b"])
    assert [span.parent_span_id for span in path[1:]] == [span.span_id for span in path[:-1]]
