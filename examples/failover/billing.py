"""A worker that writes one invoice for each order."""

import asyncio
from collections.abc import Awaitable, Callable

import nats.errors
from nats.js import JetStreamContext


async def bill(js: JetStreamContext, send_mail: Callable[[bytes], Awaitable[None]]) -> None:
    orders = await js.pull_subscribe_bind("billing", "ORDERS")
    while True:
        try:
            for order in await orders.fetch(timeout=1):
                headers = {"Nats-Msg-Id": f"invoice-{order.metadata.sequence.stream}"}
                await js.publish("invoices", order.data, headers=headers, timeout=1)
                await send_mail(order.data)
                await order.ack()
        except TimeoutError, nats.errors.Error:
            # no order, or no leader: an order without an acknowledgement comes again
            await asyncio.sleep(0.1)
