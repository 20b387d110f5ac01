"""Performs the requests of a replay with nats-py."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, Any, cast

import nats

from pubsub.replay.requests import DENIED, UNANSWERED, JobPublish, StreamCall

if TYPE_CHECKING:
    from nats.aio.msg import Msg

    from pubsub.admin.move.side import Side
    from pubsub.replay.requests import Fields, Work

__all__ = ["ReplayDriver"]

#: Seconds without any answer until the open requests count as lost. Admission control refuses
#: a request sooner.
_REQUEST_TIMEOUT = 10.0
#: Seconds between two reports of progress, and between two checks of the connection.
_POLL_INTERVAL = 0.1


class _HeaderLines:
    """Headers for nats-py, which only calls ``items``. A dictionary would lose repeated names."""

    def __init__(self, lines: list[bytes]) -> None:
        self._pairs = [line.decode().split(":", 1) for line in lines]
        self.size = len(b"NATS/1.0\r\n\r\n") + sum(
            len(f"{name.strip()}: {value.strip()}\r\n".encode()) for name, value in self._pairs
        )

    def items(self) -> list[list[str]]:
        """The names with their values."""
        return self._pairs


def _error(text: str, kind: str = "") -> Fields:
    return {"error": {"description": text, "kind": kind}}


class ReplayDriver:
    """Sends batches of requests on one connection, without a task for each request."""

    def __init__(self, side: Side) -> None:
        self._side, self._client = side, side.client
        self._inbox, self._numbers = side.client.new_inbox(), count()
        #: by reply subject: the index and the subject of each request without an answer
        self._open: dict[str, tuple[int, str]] = {}
        self._answers: dict[int, Fields] = {}
        self._complete = asyncio.Event()
        self._last_activity = 0.0

    async def listen(self) -> None:
        """Subscribe to answers and errors."""
        self._side.error_observer = self._note_error
        await self._client.subscribe(f"{self._inbox}.*", cb=self._collect)

    def _answer(self, reply: str, answer: Fields) -> None:
        if (request := self._open.pop(reply, None)) is not None:
            self._answers[request[0]], self._last_activity = answer, time.monotonic()
            if not self._open:
                self._complete.set()

    async def _collect(self, message: Msg) -> None:
        reply = message.subject
        if message.headers and message.headers.get("Status") == "503" and reply in self._open:
            self._answer(reply, _error(f"no responders on {self._open[reply][1]}", UNANSWERED))
            return
        try:
            answer = json.loads(message.data)
            is_jetstream = (
                ("stream" in answer and "seq" in answer)
                or "code" in answer.get("error", {})
                or answer["type"].startswith("io.nats.")
            )
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:
            # A plain subscriber of a job's subject can answer before the stream does.
            return
        if is_jetstream and isinstance(answer, dict) and isinstance(answer.get("error", {}), dict):
            self._answer(reply, answer)

    def _note_error(self, text: str) -> None:
        for reply, (_, subject) in [*self._open.items()]:
            if f'violation for publish to "{subject.lower()}"' in text.lower():
                self._answer(reply, _error(f"no permission to publish to {subject}", DENIED))

    async def drive(self, work: Work[None], report: Callable[[], object]) -> None:
        """Do some work, and call ``report`` from time to time.

        :raises MoveFailed: the connection is lost.
        """
        answers: Any = None
        next_report = 0.0
        while True:
            try:
                batch = work.send(answers)
            except StopIteration:
                return
            if time.monotonic() >= next_report:
                report()
                # The client has to answer pings while a long archive is read.
                await asyncio.sleep(0)
                next_report = time.monotonic() + _POLL_INTERVAL
            if batch is not None and batch.delay:
                await asyncio.sleep(batch.delay)
            try:
                answers = None if batch is None else await self._exchange(batch.requests)
            except nats.errors.Error as error:
                raise self._side.failure(f"cannot be sent a request: {error}") from None

    async def _exchange(self, requests: Sequence[StreamCall | JobPublish]) -> list[Fields]:
        self._answers = {}
        for index, request in enumerate(requests):
            if not self._client.is_connected:
                break
            reply = f"{self._inbox}.{next(self._numbers)}"
            if isinstance(request, StreamCall):
                subject = self._side.api_subject(f"{request.verb}.{request.stream}")
                self._open[reply] = index, subject
                body = json.dumps(request.body).encode() if request.body else b""
                await self._client.publish(subject, body, reply)
            else:
                self._open[reply] = index, request.subject
                await self._publish(request, reply)
        self._complete.clear()
        self._last_activity = time.monotonic()
        while self._open and self._client.is_connected:
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._complete.wait(), _POLL_INTERVAL)
            if time.monotonic() - self._last_activity > _REQUEST_TIMEOUT:
                for reply, (_, subject) in [*self._open.items()]:
                    self._answer(reply, _error(f"no answer on {subject}", UNANSWERED))
        if len(self._answers) < len(requests):
            raise self._side.failure("has closed the connection")
        return [self._answers[index] for index in range(len(requests))]

    async def _publish(self, job: JobPublish, reply: str) -> None:
        try:
            headers = _HeaderLines(job.headers)
            # The client does not count the headers, and the server would close the connection.
            if headers.size + len(job.payload) > self._client.max_payload:
                self._answer(reply, _error("the job and its headers exceed max_payload"))
            else:
                await self._client.publish(job.subject, job.payload, reply, cast("Any", headers))
        except ValueError, nats.errors.BadHeaderError, nats.errors.BadSubjectError:
            self._answer(reply, _error("a header is malformed, or is not UTF-8"))
