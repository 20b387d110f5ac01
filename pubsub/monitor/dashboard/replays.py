"""Runs :mod:`pubsub.replay` for a page that has logged in, over a second WebSocket.

The page is the driver: it sends each request on its own client connection, and returns the answer
with a checksum in place of the payload. So this code has no access to streams, and the user's
permissions apply.

Both sides send lines of JSON. The page begins with its order, and then answers each line with
one: a request with JetStream's answer, and a report with whether to stop. The report after the
survey has the stage ``surveyed``, and its answer waits for the user.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections import deque
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol, connectionDone

from pubsub.errors import ClosedState
from pubsub.jetstream.fields import InvalidField
from pubsub.replay.letters import LetterSelection
from pubsub.replay.requests import ReplayFailed, ReplayRequests, StreamCall
from pubsub.replay.run import LetterReplay
from pubsub.replay.sources import StreamLetters
from pubsub.replay.targets import STREAM_NAME

if TYPE_CHECKING:
    from twisted.logger import LogLevel
    from twisted.python.failure import Failure

    from pubsub.client.protocol import ClientProtocol
    from pubsub.replay.requests import Fields, RequestBatch, Work
    from pubsub.steps import Steps

__all__ = ["PageReplay"]

#: The bytes of a line, which is decoded in one step, and of the answers to one batch. The headers
#: of a message take up to 88 kB.
_MAX_LINE, _MAX_ANSWERS = 256 * 1024, 6 * 2**20
#: The arrays and objects of those answers, since each takes far more memory than text.
_MAX_CONTAINERS = 20_000
#: The characters of a subject in an order: the default ``max_control_line``.
_MAX_SUBJECT = 4096
#: Seconds between two reports of progress.
_REPORT_INTERVAL = 0.25


class PageReplay(Protocol):
    """One count, replay or deletion. It ends with its socket, or with the login of the page."""

    transport: Any

    def __init__(self, login: ClientProtocol) -> None:
        self._login, self.context = login, login.context
        self.closed_state: ClosedState | None = None
        self._tail = b""
        self._lines: deque[bytes] = deque()
        #: the lines that the page has yet to send, and what it has sent for the current batch
        self._expected, self._size, self._containers = 1, 0, 0
        self._is_paused = False
        self._wakeup: Deferred[None] | None = None

    def connectionMade(self) -> None:
        """Wait for the order."""
        self.transport.registerProducer(self, True)
        self.context.slices.run(self._serve())

    def dataReceived(self, data: bytes) -> None:
        """Queue complete lines."""
        if self.closed_state is not None:
            return
        self._expected -= data.count(b"\n")
        self._size += len(data)
        self._containers += data.count(b"[") + data.count(b"{")
        *lines, self._tail = parts = (self._tail + data).split(b"\n")
        is_large = self._size > _MAX_ANSWERS or self._containers > _MAX_CONTAINERS
        if self._expected < 0 or is_large or max(map(len, parts)) > _MAX_LINE:
            self._end(
                {"error": "An answer is too large for the dashboard; use pubsub-admin replay"}
            )
        else:
            self._lines += lines
            self._wake()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End the work."""
        self.closed_state = self.closed_state or ClosedState.CLIENT_CLOSED
        self._wake()

    def close(self, state: ClosedState) -> None:
        """Close the socket."""
        if self.closed_state is None:
            self.closed_state = state
            self.transport.loseConnection()

    def log(self, level: LogLevel, text: str) -> None:
        """Log an error of the socket."""
        self._login.log(level, text)

    def pauseProducing(self) -> None:
        """The page does not read."""
        self._is_paused = True

    def resumeProducing(self) -> None:
        """The page reads again."""
        self._is_paused = False
        self._wake()

    def stopProducing(self) -> None:
        """Do nothing, as :meth:`connectionLost` follows."""

    def _wake(self) -> None:
        wakeup, self._wakeup = self._wakeup, None
        if wakeup is not None:
            wakeup.callback(None)

    def _send(self, fields: Fields) -> None:
        self._expected += 1
        if self.closed_state is None:
            self.transport.write(json.dumps(fields).encode() + b"\n")

    def _end(self, fields: Fields) -> None:
        self._send({**fields, "stage": "ended"})
        self.close(ClosedState.CLIENT_CLOSED)

    def _receive(self) -> Steps[Fields]:
        yield
        while self.closed_state is None and (self._is_paused or not self._lines):
            self._wakeup = Deferred()
            yield self._wakeup
        if self.closed_state is not None:
            raise ReplayFailed("the page has left")
        return dict(json.loads(self._lines.popleft()))

    def _serve(self) -> Steps[None]:
        run, error = None, ""
        try:
            order = yield from self._receive()
            _check_order(order)
            requests = ReplayRequests(self.context.clock.seconds)
            source = StreamLetters(requests, order["holder"], order["max_payload"], order["filter"])
            selection = LetterSelection(**order["selection"])
            run = LetterReplay(source, selection, sends=order["sends"], removes=order["removes"])
            yield from self._drive(run, run.survey(), "surveying")
            yield from self._report(run, "surveyed")
            if not run.is_stopping:
                yield from self._drive(run, run.run(), "running")
        except ReplayFailed as failure:
            error = str(failure)
        except (
            ValueError,
            TypeError,
            LookupError,
            AttributeError,
            ArithmeticError,
            RecursionError,
            InvalidField,
        ) as failure:
            error = f"The page has sent an invalid answer: {failure!r}"
        self._end({**(_progress(run) if run is not None else {}), "error": error})

    def _drive(self, run: LetterReplay, work: Work[None], stage: str) -> Steps[None]:
        answers: Any = None
        seconds = self.context.clock.seconds
        next_report = seconds() + _REPORT_INTERVAL
        while self.closed_state is None:
            try:
                batch = work.send(answers)
            except StopIteration:
                return
            if seconds() >= next_report:
                yield from self._report(run, stage)
                next_report = seconds() + _REPORT_INTERVAL
            answers = None if batch is None else (yield from self._exchange(batch))
            yield

    def _report(self, run: LetterReplay, stage: str) -> Steps[None]:
        self._size = self._containers = 0
        self._send({**_progress(run), "stage": stage})
        run.is_stopping |= bool((yield from self._receive())["stop"])

    def _exchange(self, batch: RequestBatch) -> Steps[list[Fields]]:
        self._size = self._containers = 0
        for request in batch.requests:
            if isinstance(request, StreamCall):
                fields = request._asdict()
            else:
                block = b64encode(b"\r\n".join([b"NATS/1.0", *request.headers, b"", b""]))
                fields = {"seq": request.seq, "subject": request.subject, "hdrs": block.decode()}
            self._send({**fields, "delay": batch.delay})
            yield
        answers = []
        for _ in batch.requests:
            answers.append((yield from self._receive()))
        return answers


def _check_order(order: Fields) -> None:
    """Each request of a batch repeats the name and the filter, which multiplies their size."""
    if not STREAM_NAME.fullmatch(order["holder"]):
        raise ReplayFailed("The name of the stream is invalid")
    for subject in order["filter"], order["selection"].get("subject", ""):
        if not isinstance(subject, str) or len(subject) > _MAX_SUBJECT:
            raise ReplayFailed("The subject is too long for the dashboard; use pubsub-admin replay")


def _progress(run: LetterReplay) -> Fields:
    return {
        "selected": run.selected,
        "groups": [group._asdict() for group in run.reasons.listed()],
        "others": run.reasons.others,
        "streams": [*run.streams.items()],
        "warnings": [*run.targets.warnings],
        "skipped": run.skipped.lines(),
        "done": run.done,
        "duplicates": run.duplicates,
        "originals": run.originals,
        "ack": run.last_ack,
        "obstacle": run.source.requests.obstacle,
    }
