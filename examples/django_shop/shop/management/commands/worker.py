"""``python manage.py worker``."""

import asyncio
import logging
import signal
from argparse import ArgumentParser
from contextlib import suppress
from typing import Any

from asgiref.sync import async_to_sync, sync_to_async
from django.core.management.base import BaseCommand, CommandError
from django.db import close_old_connections
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error as NatsError
from shop import jobs
from shop.connection import connect
from shop.models import Order

#: seconds between two heartbeats of a running job, well below ``ack_wait`` in streams.conf
HEARTBEAT = 5.0
#: characters of an exception for the dead letter, whose reason has up to 4,096 bytes
_MAX_REASON = 1000

_log = logging.getLogger(__name__)


class Command(BaseCommand):
    """Jobs run in the main thread, like any Django code. The connection has another thread."""

    help = "Pack orders, one at a time. SIGTERM and Ctrl+C let the current job finish."

    def add_arguments(self, parser: ArgumentParser) -> None:
        purpose = "for tests: retry at once, and exit when the queue is empty"
        parser.add_argument("--burst", action="store_true", help=purpose)

    def handle(self, *args: Any, burst: bool, **options: Any) -> None:
        self.stopping = False
        before = {each: signal.signal(each, self.stop) for each in (signal.SIGINT, signal.SIGTERM)}
        try:
            async_to_sync(self.work)(burst)
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def stop(self, *_: object) -> None:
        self.stopping = True

    async def work(self, burst: bool) -> None:
        others = asyncio.all_tasks()
        try:
            await self.connect_and_take_jobs(burst)
        finally:
            # nats-py can miss a cancellation while it tries to connect, and would go on forever.
            while tasks := asyncio.all_tasks() - others:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks, timeout=0.1)

    async def connect_and_take_jobs(self, burst: bool) -> None:
        # The worker waits for a server that has yet to start, or that restarts.
        connecting = asyncio.create_task(connect(max_reconnect_attempts=-1, ping_interval=5))
        while not connecting.done():
            if self.stopping:
                return
            await asyncio.wait([connecting], timeout=1)
        client = connecting.result()
        try:
            await self.take_jobs(client, burst)
        finally:
            # During an outage, nats-py fails to write its buffer.
            with suppress(OSError, RuntimeError):
                await client.close()

    async def take_jobs(self, client: Client, burst: bool) -> None:
        js = client.jetstream()
        queue = await js.pull_subscribe_bind("workers", "JOBS")
        self.stdout.write("Waiting for jobs")
        while not self.stopping:
            if client.is_closed:
                raise CommandError(f"The server has closed the connection: {client.last_error}")
            if not client.is_connected:
                # Pulls would pile up in the client's buffer, and later take a job each.
                await asyncio.sleep(0.1)
                continue
            try:
                if burst and not (await js.stream_info("JOBS")).state.messages:
                    return
                for job in await queue.fetch(timeout=1):
                    await self.run(client, job, burst)
            except TimeoutError:
                pass
            except NatsError as error:
                _log.warning("The queue is unavailable: %s", error)
                await asyncio.sleep(1)

    async def run(self, client: Client, job: Msg, burst: bool) -> None:
        packing = asyncio.create_task(_pack(job.data))
        while not (await asyncio.wait([packing], timeout=HEARTBEAT))[0]:
            with suppress(NatsError):
                await job.in_progress()
        try:
            order = packing.result()
        except Order.DoesNotExist as error:
            _log.error("Job %r has no order, and becomes a dead letter", job.data)
            await _terminate(client, job, error)
        except Exception as error:  # noqa: BLE001  the server retries the job
            _log.exception("Attempt %d of job %r has failed", job.metadata.num_delivered, job.data)
            if await _is_last_attempt(client, job):
                await _terminate(client, job, error)
            else:
                # Without a delay of its own, the job waits as long as streams.conf says.
                await job.nak(delay=0.001 if burst else None)
        else:
            await client.publish(f"customers.{order.customer_id}.packed", order.article.encode())
            await job.ack()
            self.stdout.write(f"Packed order {order.pk}")


async def _is_last_attempt(client: Client, job: Msg) -> bool:
    """Whether the job becomes a dead letter now. Without dead letters, TERM would lose it."""
    config = (await client.jetstream().consumer_info("JOBS", "workers")).config
    has_letters = "pubsub.dead_letter_subject" in (config.metadata or {})
    return has_letters and 0 < (config.max_deliver or 0) <= job.metadata.num_delivered


async def _terminate(client: Client, job: Msg, error: Exception) -> None:
    """``job.term()`` cannot give the reason, by which dead letters are grouped and replayed."""
    reason = " ".join(f"{type(error).__name__}: {error}"[:_MAX_REASON].split())
    await client.publish(job.reply, b"+TERM " + reason.encode(errors="replace"))


@sync_to_async
def _pack(data: bytes) -> Order:
    # Django drops broken and expired database connections only around requests.
    close_old_connections()
    return jobs.pack(int(data))
