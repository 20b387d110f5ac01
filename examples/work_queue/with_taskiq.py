"""A taskiq worker for the declared queue."""

import asyncio
from contextlib import asynccontextmanager

from queue_broker import QueueBroker, RecordOutcome
from taskiq.api import run_receiver_task


@asynccontextmanager
async def worker(urls, resize):
    """Call ``resize`` for each job, and yield a function that submits one."""
    broker = QueueBroker(urls, subject="jobs", stream_name="JOBS", durable="workers")
    broker.add_middlewares(RecordOutcome())

    @broker.task("resize")
    async def handle(picture: str) -> None:
        await resize(picture)

    await broker.startup()
    receiver = asyncio.create_task(run_receiver_task(broker))
    try:
        yield handle.kiq
    finally:
        receiver.cancel()
        await asyncio.wait([receiver])
        await broker.shutdown()
