"""The requests of a replay, and their retries.

A replay is a generator. Its *driver* has the connection: it performs each :class:`RequestBatch`,
and resumes the generator with the decoded answers in the same order. ``None`` only ends a step.

A driver reports its own failures in the form of JetStream's errors, with a ``kind``:
:data:`UNANSWERED`, :data:`DENIED`, or none if only this message cannot be sent.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Any, NamedTuple, TypeAlias, TypeVar

from pubsub.errors import PubSubError
from pubsub.grants.publishing import CODE
from pubsub.jetstream import errors

__all__ = [
    "DENIED",
    "UNANSWERED",
    "Fields",
    "JobPublish",
    "ReplayFailed",
    "ReplayRequests",
    "RequestBatch",
    "StreamCall",
    "Work",
    "checked",
    "error_code",
    "is_transient",
]

Fields: TypeAlias = dict[str, Any]
_Result = TypeVar("_Result")

UNANSWERED, DENIED = "unanswered", "denied"
#: By the error, the seconds for which a request is retried. A minute covers a failover, and is
#: within the default duplicate window. An overload can last longer, but a refusal has no effect.
_RETRY_SECONDS: dict[object, float] = {
    UNANSWERED: 60.0,
    errors.CLUSTER_NOT_AVAIL.number: 60.0,
    errors.STREAM_OFFLINE.number: 60.0,
    errors.STREAM_DUPLICATE_MESSAGE_CONFLICT.number: 60.0,
    errors.STREAM_TOO_MANY_REQUESTS.number: 300.0,
}
#: The delay before a retry doubles from the first of these seconds to the second.
_MIN_RETRY_DELAY, _MAX_RETRY_DELAY = 0.05, 2.0


class ReplayFailed(PubSubError):
    """The replay cannot continue."""


class StreamCall(NamedTuple):
    """A request to ``$JS.API.VERB.STREAM``."""

    verb: str
    stream: str
    body: Fields | None = None


class JobPublish(NamedTuple):
    """A message to publish.

    :ivar seq: the sequence of its letter, for a driver that keeps payloads to itself.
    :ivar headers: lines without their ends.
    """

    seq: int
    subject: str
    headers: list[bytes]
    payload: bytes


class RequestBatch(NamedTuple):
    """Requests to send together, after a delay in seconds."""

    requests: Sequence[StreamCall | JobPublish]
    delay: float = 0.0


Work: TypeAlias = Generator[RequestBatch | None, list[Fields], _Result]


def error_code(answer: Fields) -> object:
    """The driver's kind of error, or else JetStream's number; ``None`` without either."""
    if not (error := answer.get("error")):
        return None
    # A denial by grants has the number of "bad request", so only its status shows it.
    return error.get("kind") or (DENIED if error.get("code") == CODE else error.get("err_code"))


def is_transient(answer: Fields) -> bool:
    """Whether the answer is an error that says nothing about its request."""
    return error_code(answer) in _RETRY_SECONDS


def checked(answer: Fields, action: str) -> Fields:
    """Return an answer, or raise :class:`ReplayFailed` if it is an error."""
    if "error" in answer:
        raise ReplayFailed(f"cannot {action}: {answer['error'].get('description')}")
    return answer


class ReplayRequests:
    """Retries requests. Each is idempotent: a job has a message id, and a deletion a sequence.

    :param seconds: a monotonic clock.
    :ivar obstacle: the error that has been retried for a while; otherwise empty.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.seconds = seconds
        self.obstacle = ""

    def send(self, requests: Sequence[StreamCall | JobPublish]) -> Work[list[Fields]]:
        """Return the last answer to each request."""
        began, delay = self.seconds(), _MIN_RETRY_DELAY
        answers = (yield RequestBatch(requests)) if requests else []
        while True:
            spent = self.seconds() - began
            limits = (_RETRY_SECONDS.get(error_code(answer), -1.0) for answer in answers)
            failed = [at for at, limit in enumerate(limits) if spent < limit]
            if not failed:
                self.obstacle = ""
                return answers
            if spent >= _MAX_RETRY_DELAY:
                self.obstacle = str(answers[failed[0]]["error"].get("description"))
            retried = yield RequestBatch([requests[at] for at in failed], delay)
            for at, answer in zip(failed, retried, strict=True):
                answers[at] = answer
            delay = min(2 * delay, _MAX_RETRY_DELAY)

    def call(self, verb: str, stream: str, **body: object) -> Work[Fields]:
        """The same for one API request."""
        (answer,) = yield from self.send([StreamCall(verb, stream, body or None)])
        return answer
