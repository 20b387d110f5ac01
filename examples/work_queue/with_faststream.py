"""A FastStream worker for the declared queue."""

from contextlib import asynccontextmanager

from faststream import AckPolicy
from faststream.nats import JStream, NatsBroker, PullSub


@asynccontextmanager
async def worker(urls, resize):
    """Call ``resize`` for each job, and yield a function that submits one."""
    broker = NatsBroker(urls)

    @broker.subscriber(
        "jobs",
        stream=JStream("JOBS", declare=False),
        durable="workers",
        pull_sub=PullSub(timeout=1),
        ack_policy=AckPolicy.NACK_ON_ERROR,
    )
    async def handle(picture: str) -> None:
        await resize(picture)

    async with broker:
        await broker.start()
        yield lambda picture: broker.publish(picture, "jobs", stream="JOBS", timeout=5)
