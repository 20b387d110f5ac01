"""A web shop and its worker: ``uvicorn shop:app``. Without ``NATS_URL``, it embeds a server."""

import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from fastapi import FastAPI, HTTPException, Request
from faststream import AckPolicy
from faststream.nats import JStream, NatsBroker, NatsRouter, PullSub
from faststream.nats.annotations import NatsBroker as Broker
from nats.js.errors import KeyNotFoundError
from pydantic import BaseModel

from pubsub.embed import serve

CONFIG = Path(__file__).with_name("server.conf")


class Order(BaseModel):
    """The body of a request, and of a message."""

    id: int
    article: str


# The server declares the stream. FastStream would do so only once per process, not for each test.
queue = JStream("ORDERS", declare=False)
workers = NatsRouter()


@workers.subscriber(
    "orders.new",
    stream=queue,
    durable="packers",
    pull_sub=PullSub(),
    ack_policy=AckPolicy.NACK_ON_ERROR,
)
async def pack(order: Order, broker: Broker) -> None:
    """The order leaves the queue when this function returns."""
    parcels = await broker.key_value("parcels")
    await parcels.put(str(order.id), f"packed {order.article}".encode())


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, NatsBroker]]:
    async with AsyncExitStack() as stack:
        url = os.environ.get("NATS_URL") or (await stack.enter_async_context(serve(CONFIG))).url
        broker = await stack.enter_async_context(NatsBroker(url.split(","), routers=[workers]))
        await broker.start()
        yield {"broker": broker}


app = FastAPI(lifespan=lifespan)


@app.post("/orders", status_code=202)
async def accept(order: Order, request: Request) -> str:
    """Answer when the order is on disk."""
    headers = {"Nats-Msg-Id": str(order.id)}
    ack = await request.state.broker.publish(order, "orders.new", stream="ORDERS", headers=headers)
    return "known" if ack.duplicate else "accepted"


@app.get("/orders/{number}")
async def status(number: int, request: Request) -> str:
    parcels = await request.state.broker.key_value("parcels")
    try:
        return (await parcels.get(str(number))).value.decode()
    except KeyNotFoundError:
        raise HTTPException(404, "not packed yet") from None
