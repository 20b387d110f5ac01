"""A taskiq broker that leaves retries and dead letters to the server."""

import asyncio
from contextlib import suppress
from contextvars import ContextVar
from functools import partial

from nats.js.errors import ServiceUnavailableError
from taskiq import AckableMessage, TaskiqMiddleware
from taskiq_nats import PullBasedJetStreamBroker

succeeded = ContextVar("succeeded", default=False)


class RecordOutcome(TaskiqMiddleware):
    """Runs in the asyncio task of a job, before taskiq acknowledges it."""

    def post_execute(self, message, result):
        succeeded.set(not result.is_err)


async def settle(job):
    await (job.ack() if succeeded.get() else job.nak())


class QueueBroker(PullBasedJetStreamBroker):
    """Uses the consumer as it is declared, and sends a NAK for a failed job."""

    async def _startup_consumer(self):
        self.consumer = await self.js.pull_subscribe_bind(self.durable, self.stream_name)

    async def listen(self):
        while True:
            with suppress(asyncio.TimeoutError, ServiceUnavailableError):
                for job in await self.consumer.fetch(timeout=1):
                    yield AckableMessage(data=job.data, ack=partial(settle, job))
