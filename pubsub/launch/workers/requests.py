"""Requests between workers, for pages about all of them.

They are messages in an account that no client can use. An answer begins with the number of the
worker. Each further line is a JSON value, so that long answers can be encoded and decoded in steps.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from pubsub.steps import Collected, Slices, Steps, collect, discard
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient, InternalMessage

__all__ = ["Answer", "WorkerRequests"]

_SUBJECT = b"requests"
#: Seconds to wait for the other workers. A page without a worker that is busy for so long is better
#: than no page.
_TIMEOUT = 2.0
#: the number of values that are encoded in one step
_ENCODED = 32

#: Returns the values of an answer: ``(name, arguments)``.
Answer = Callable[[str, dict[str, Any]], "Steps[Iterable[Any]]"]


class WorkerRequests:
    """Sends requests to the other workers, and answers theirs.

    :param index: the number of this worker.
    :param client: of the server itself, in :data:`ACCOUNT`.
    :param clock: the reactor.
    :param count: returns the number of other workers.
    """

    _log = Logger()

    def __init__(
        self,
        index: int,
        client: IInternalClient,
        clock: Any,
        count: Callable[[], int],
        answer: Answer,
    ) -> None:
        self._index = index
        self._client = client
        self._clock = clock
        self._count = count
        self._answer = answer
        self._slices = Slices(clock)
        self._last = 0
        self._sent: set[bytes] = set()
        client.subscribe(_SUBJECT, self._received)

    def send(self, name: str, arguments: dict[str, Any]) -> Deferred[list[list[Any]]]:
        """Send a request to all other workers, and return the values of each answer, in the order
        of the workers."""
        self._last += 1
        inbox = b"answers.%d.%x.%d" % (self._index, id(self), self._last)
        answers: list[bytes] = []
        done: Deferred[list[list[Any]]] = Deferred()
        missing = self._count()
        late: IDelayedCall = self._clock.callLater(_TIMEOUT if missing else 0, lambda: end())

        def received(message: InternalMessage) -> None:
            answers.append(message.payload)
            if len(answers) == missing:
                late.cancel()
                end()

        def end() -> None:
            self._client.unsubscribe(sid)
            self._sent.discard(inbox)
            self._slices.run(_decoded(answers)).chainDeferred(done)

        sid = self._client.subscribe(inbox, received)
        self._sent.add(inbox)
        self._client.publish(_SUBJECT, json.dumps([name, arguments]).encode(), inbox)
        return done

    def _received(self, message: InternalMessage) -> None:
        if message.reply not in self._sent:
            name, arguments = json.loads(message.payload)
            answered = self._slices.run(self._respond(message.reply, name, arguments))
            answered.addErrback(
                lambda why: self._log.failure("No answer to {name}", why, name=name)
            )

    def _respond(self, reply: bytes, name: str, arguments: dict[str, Any]) -> Steps[None]:
        values = Collected((yield from self._answer(name, arguments)))
        lines: Collected[bytes] = Collected()
        for value in values:
            # this also encodes iterators
            lines.append(b"".join((yield from go_json_pieces(value))))
            if len(lines) % _ENCODED == 0:
                yield
        self._client.publish(reply, b"\n".join([b"%d" % self._index, *lines]))
        yield from discard(lines)
        yield from discard(values)


def _decoded(answers: list[bytes]) -> Steps[list[list[Any]]]:
    found: list[list[Any]] = []
    for answer in answers:
        found.append((yield from collect(map(json.loads, answer.split(b"\n")))))
    found.sort(key=lambda values: values[0])
    for values in found:
        del values[0]
    return found
