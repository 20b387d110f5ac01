"""Heartbeats and acknowledgements for the jobs that a worker holds, in any framework.

They have their own thread and connection, because a job may block the worker's event loop. They
share that connection so that no heartbeat follows a NAK, where it would replace the retry delay.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
import uuid
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, TypeVar

from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error as NatsError
from nats.js.api import ConsumerConfig
from nats.protocol.parser import PERMISSIONS_ERR

#: By default, nats-py gives up after two minutes, and needs six to notice a silent server.
RECONNECT = {"max_reconnect_attempts": -1, "ping_interval": 5}

#: Seconds for a pull, between two attempts, and at most between two heartbeats.
_INTERVAL = 1.0
#: Together, these let an acknowledgement outlast an election.
_REQUEST_TIMEOUT, _MAX_ACK_ATTEMPTS = 2.0, 8
#: The server keeps 4,096 bytes of a reason, and a character has up to four.
_MAX_REASON = 1000
_PULL = "$JS.API.CONSUMER.MSG.NEXT."
_FAILURES = (NatsError, asyncio.TimeoutError)
#: The application's other callbacks expect its own event loop.
_LOGIN_CALLBACKS = ("signature_cb", "user_jwt_cb")

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


def delayed(subject: str, seconds: float) -> dict[str, Any]:
    """The ``subject`` and ``headers`` with which a job reaches its subject after a delay."""
    due = datetime.now(UTC) + timedelta(seconds=seconds)
    headers = {"Nats-Schedule": f"@at {due.isoformat()}", "Nats-Schedule-Target": subject}
    # A schedule replaces the previous one on its subject.
    return {"subject": f"{subject}.later.{uuid.uuid4().hex}", "headers": headers}


def _reason(error: BaseException) -> bytes:
    try:
        text = f"{type(error).__name__}: {error}"
    except Exception:  # noqa: BLE001
        text = type(error).__name__
    return " ".join(text[:_MAX_REASON].split()).removesuffix(":").encode(errors="replace")


class WorkerClient(Client):
    """A connection that outlasts any outage, and takes no extra jobs afterwards."""

    async def _process_err(self, err_msg: str) -> None:
        """nats-py would close for good, although a login or a connection limit can be restored."""
        if PERMISSIONS_ERR in err_msg:
            await super()._process_err(err_msg)
        else:
            _log.error("The server has sent the error %s; reconnecting", err_msg)
            await self._process_op_err(NatsError(f"nats: {err_msg}"))

    async def publish(self, subject: str, *args: Any, **options: Any) -> None:
        """Let a pull time out during an outage, instead of buffering it.

        Each buffered pull would later fetch a job, which would wait without heartbeats.
        """
        if self.is_connected or self.is_closed or not subject.startswith(_PULL):
            await super().publish(subject, *args, **options)

    async def drain(self) -> None:
        """Close at once if there is no server to drain with."""
        await (super().drain() if self.is_connected else self.close())

    async def close(self) -> None:
        """Close also during an outage, in which nats-py fails to write its buffer."""
        try:
            await super().close()
        except (OSError, RuntimeError, TypeError) as error:
            _log.warning("Buffered messages were not sent: %r", error)


class HeldJobs:
    """The jobs that one worker has taken from a consumer, which this class never creates.

    :param worker: the framework's connection. Close it only after :meth:`close`.
    :param options: the arguments of its ``connect``.
    """

    def __init__(
        self, stream: str, consumer: str, worker: Client, options: Mapping[str, Any]
    ) -> None:
        self._stream, self._consumer, self._worker = stream, consumer, worker
        self._options = {
            name: value
            for name, value in options.items()
            if name in _LOGIN_CALLBACKS or not name.endswith("_cb")
        }
        self._client = WorkerClient()
        self._js = self._client.jetstream(timeout=_REQUEST_TIMEOUT)
        self._config = ConsumerConfig()
        self._config_expires = 0.0
        self._config_lock = asyncio.Lock()
        #: The reply subjects of the jobs that get heartbeats.
        self._held: set[str] = set()
        self._answers: set[asyncio.Task[None]] = set()
        self._heartbeats: asyncio.Task[None] | None = None
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    async def open(self) -> None:
        """Connect, and wait until the consumer exists."""
        await self._in_thread(self._open())

    def fetch(self) -> asyncio.Future[Msg | None]:
        """Take and hold the next job. The result is ``None`` after a second without one."""
        return self._in_thread(self._fetch())

    def hold(self, job: Msg) -> None:
        """Send heartbeats for a job that the framework has fetched."""
        self._loop.call_soon_threadsafe(self._held.add, job.reply)

    def settle(
        self, job: Msg, error: BaseException | None, *, retry: bool = True, delay: float = 0
    ) -> None:
        """Acknowledge a job or report its failure, in the background. The first call counts.

        :param retry: whether a failed job gets its remaining attempts.
        :param delay: seconds until the next attempt, instead of the consumer's retry delay.
        """
        reason = None if error is None else _reason(error)

        def begin() -> None:
            if job.reply in self._held and not job.is_acked:
                task = self._loop.create_task(self._answer(job, reason, retry, delay))
                self._answers.add(task)
                task.add_done_callback(self._answers.discard)
            self._held.discard(job.reply)

        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(begin)

    async def close(self) -> None:
        """Finish the acknowledgements. Jobs that are still held come again after ``ack_wait``."""
        await self._in_thread(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _in_thread(self, work: Coroutine[Any, Any, _T]) -> asyncio.Future[_T]:
        return asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    # The remaining methods run in the thread.

    async def _open(self) -> None:
        await self._client.connect(**self._options)
        self._pulls = await self._js.pull_subscribe_bind(self._consumer, self._stream)
        while not await self._read_config():
            self._exit_if_closed()
            await asyncio.sleep(_INTERVAL)
        self._heartbeats = asyncio.create_task(self._send_heartbeats())

    async def _read_config(self) -> bool:
        try:
            self._config = (await self._js.consumer_info(self._stream, self._consumer)).config
        except _FAILURES as error:
            _log.warning("Consumer %s > %s is unavailable: %s", self._stream, self._consumer, error)
            return False
        return True

    async def _fetch(self) -> Msg | None:
        try:
            (job,) = await self._pulls.fetch(timeout=_INTERVAL)
            self._held.add(job.reply)
            return job
        except TimeoutError:
            return None
        except NatsError as error:
            _log.warning("Cannot fetch from %s > %s: %s", self._stream, self._consumer, error)
        await asyncio.sleep(_INTERVAL)
        return None

    async def _send_heartbeats(self) -> None:
        while True:
            await asyncio.sleep(min(_INTERVAL, (self._config.ack_wait or _INTERVAL) / 3))
            self._exit_if_closed()
            for reply in [*self._held]:
                if self._client.is_connected and reply in self._held:
                    with suppress(*_FAILURES):
                        await self._client.publish(reply, b"+WPI")

    def _exit_if_closed(self) -> None:
        """A connection closes only if the application has limited its reconnects."""
        for client in self._client, self._worker:
            if client.is_closed:
                _log.critical("The connection is closed for good: %s", client.last_error)
                # FastStream then polls without yielding, so it would not handle a signal.
                os._exit(1)

    async def _is_dead_letter(self, job: Msg) -> bool:
        """Whether the last attempt has failed. Without dead letters, TERM would lose the job."""
        async with self._config_lock:
            if self._loop.time() >= self._config_expires:
                await self._read_config()
                self._config_expires = self._loop.time() + _INTERVAL
        subject = (self._config.metadata or {}).get("pubsub.dead_letter_subject")
        return bool(subject) and 0 < (self._config.max_deliver or 0) <= job.metadata.num_delivered

    async def _answer(self, job: Msg, reason: bytes | None, retry: bool, delay: float) -> None:
        if reason is None:
            answer, attempts = b"+ACK", _MAX_ACK_ATTEMPTS
        elif not retry or await self._is_dead_letter(job):
            answer, attempts = b"+TERM " + reason, _MAX_ACK_ATTEMPTS
        else:
            # A repeated NAK could hit the next attempt while that runs.
            answer, attempts = b'-NAK {"delay": %d}' % (delay * 1e9) if delay else b"-NAK", 1
        for _ in range(attempts):
            try:
                await self._client.request(job.reply, answer, _REQUEST_TIMEOUT)
                return
            except _FAILURES:
                await asyncio.sleep(_INTERVAL)
        _log.warning(
            "Job %d may run again: its outcome is unconfirmed", job.metadata.sequence.stream
        )

    async def _close(self) -> None:
        await asyncio.gather(*self._answers)
        with suppress(*_FAILURES):
            if self._heartbeats is not None:
                self._heartbeats.cancel()
            if self._client.is_connected or self._client.is_reconnecting:
                await self._client.close()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
