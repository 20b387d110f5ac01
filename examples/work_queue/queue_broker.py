"""A taskiq broker that leaves retries and dead letters to the server."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator
from contextvars import ContextVar
from typing import Any

from nats.aio.msg import Msg
from queue_jobs import RECONNECT, HeldJobs, WorkerClient, delayed
from taskiq import AckableMessage, BrokerMessage, TaskiqMessage, TaskiqMiddleware, TaskiqResult
from taskiq.exceptions import NoResultError, TaskRejectedError
from taskiq_nats import PullBasedJetStreamBroker

_log = logging.getLogger(__name__)
#: The results of the job that the current asyncio task runs: none yet, or one.
_results: ContextVar[list[TaskiqResult[Any]] | None] = ContextVar("results", default=None)
#: Whether that job has ended without an error.
succeeded = ContextVar("succeeded", default=False)


class RecordOutcome(TaskiqMiddleware):
    """Settles a job when its asyncio task ends. The broker adds it as its first middleware.

    taskiq's own acknowledgement has no outcome, and never comes if a middleware raises an error.
    """

    def pre_execute(self, message: TaskiqMessage) -> TaskiqMessage:
        task = asyncio.current_task()
        if isinstance(self.broker, QueueBroker) and _results.get() is None and task is not None:
            results: list[TaskiqResult[Any]] = []
            _results.set(results)
            self.broker.settle_after(task, message.task_id, results)
        return message

    def post_execute(self, message: TaskiqMessage, result: TaskiqResult[Any]) -> None:
        succeeded.set(not result.is_err)
        if (results := _results.get()) is not None:
            results[:] = [result]


async def settle(job: Msg) -> None:
    """Send an ACK or a NAK, for a broker that has :class:`RecordOutcome` and its own ``listen``."""
    await (job.ack() if succeeded.get() else job.nak())


class QueueBroker(PullBasedJetStreamBroker):
    """Uses a stream and a consumer as they are declared. The label ``delay`` has seconds."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **{**RECONNECT, **options})
        self.client = WorkerClient()  # type: ignore[misc]
        self.add_middlewares(RecordOutcome())
        self._jobs: HeldJobs | None = None
        #: The jobs that have not begun, by their task id, which a redelivery repeats.
        self._waiting: dict[str, list[tuple[HeldJobs, Msg]]] = {}

    async def _add_or_reuse_stream(self) -> None:
        """Leave the stream to the server."""

    async def _startup_consumer(self) -> None:
        """Leave the consumer to the server. Binding to it sends no request."""
        self.consumer = await self.js.pull_subscribe_bind(self.durable, self.stream_name)

    async def kick(self, message: BrokerMessage) -> None:
        if seconds := float(message.labels.get("delay", 0)):
            later = delayed(self.subject, seconds)
            headers = message.labels | later["headers"]
            await self.js.publish(later["subject"], message.message, headers=headers)
        else:
            await super().kick(message)

    async def listen(self) -> AsyncGenerator[AckableMessage]:
        await self._close_jobs()
        options = {"servers": self.servers, **self.connection_kwargs}
        jobs = self._jobs = HeldJobs(self.stream_name, self.durable, self.client, options)
        await jobs.open()
        while True:
            fetch = jobs.fetch()
            try:
                job = await asyncio.shield(fetch)
            except asyncio.CancelledError:
                # The last pull may still bring a job, which would lose one of its attempts.
                if (job := await fetch) is None:
                    raise
            if job is not None:
                self._expect(jobs, job)
                yield AckableMessage(data=job.data, ack=lambda: None)

    def _expect(self, jobs: HeldJobs, job: Msg) -> None:
        """Remember a job until it begins, or fail it if taskiq is going to skip it."""
        try:
            message = self.formatter.loads(job.data)
            message.parse_labels()
            if self.find_task(message.task_name) is None:
                raise LookupError(f"unknown task {message.task_name}")
        except Exception as error:  # noqa: BLE001
            jobs.settle(job, error)
        else:
            self._waiting.setdefault(message.task_id, []).append((jobs, job))

    def settle_after(
        self, task: asyncio.Task[Any], task_id: str, results: list[TaskiqResult[Any]]
    ) -> None:
        """Report the outcome of a job when the asyncio task that has just begun it ends."""
        if task_id not in self._waiting:
            # A subclass has fetched the job, and settles it.
            return
        jobs, job = self._waiting[task_id].pop(0)
        if not self._waiting[task_id]:
            del self._waiting[task_id]

        def report(_: object) -> None:
            error = asyncio.CancelledError() if task.cancelled() else task.exception()
            if error is not None:
                _log.error("Job %s has failed outside its function", task_id, exc_info=error)
            elif not isinstance(results[0].error, NoResultError):
                error = results[0].error
            jobs.settle(job, error, retry=not isinstance(error, TaskRejectedError))

        task.add_done_callback(report)

    async def _close_jobs(self) -> None:
        jobs, self._jobs = self._jobs, None
        if jobs is not None:
            await jobs.close()

    async def shutdown(self) -> None:
        await self._close_jobs()
        await super().shutdown()
