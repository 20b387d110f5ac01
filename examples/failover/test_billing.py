"""Tests the worker across a failover. Needs pytest-asyncio."""

import asyncio

import nats
import pytest
from billing import bill


@pytest.mark.asyncio
async def test_each_order_is_billed_once_across_a_failover(pubsub_cluster):
    client = await nats.connect(pubsub_cluster.urls, reconnect_time_wait=0.1)
    js = client.jetstream()
    await js.add_stream(name="ORDERS", subjects=["orders"], num_replicas=3)
    await js.add_stream(name="INVOICES", subjects=["invoices"], num_replicas=3)
    await js.add_consumer("ORDERS", durable_name="billing", ack_wait=1, max_ack_pending=1)
    for article in (b"tea", b"cake", b"milk"):
        await js.publish("orders", article)

    leader = pubsub_cluster.leader("ORDERS")
    done = asyncio.Event()

    async def send_mail(article):
        if article == b"cake" and not leader.paused:
            # the worst moment: the invoice is stored, and the order is not acknowledged
            leader.pause()
        if article == b"milk":
            done.set()

    # the worker uses another server, so that it need not notice the silence of its own
    other = next(server for server in pubsub_cluster.servers if server is not leader)
    await client.close()
    async with await nats.connect(other.url) as client:
        js = client.jetstream()
        worker = asyncio.create_task(bill(js, send_mail))
        await asyncio.wait_for(done.wait(), timeout=60)
        worker.cancel()
        count = (await js.stream_info("INVOICES")).state.messages
        invoices = [(await js.get_msg("INVOICES", n + 1)).data for n in range(count)]

    assert pubsub_cluster.leader("ORDERS") is not leader
    assert invoices == [b"tea", b"cake", b"milk"]
