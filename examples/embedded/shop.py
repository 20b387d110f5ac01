"""A web shop, its worker and their NATS server in one process: ``uvicorn shop:app``."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Request
from faststream import AckPolicy
from faststream.nats import JStream, NatsBroker, NatsRouter, PullSub, RetentionPolicy
from faststream.nats.annotations import NatsBroker as Broker
from nats.js.errors import KeyNotFoundError
from pydantic import BaseModel

from pubsub.embed import serve


class Order(BaseModel):
    """The body of a request, and of a message."""

    id: int
    article: str


queue = JStream("ORDERS", retention=RetentionPolicy.WORK_QUEUE)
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
    async with (
        serve(jetstream=True, store_dir="data") as server,
        NatsBroker(server.url, routers=[workers]) as broker,
    ):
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
