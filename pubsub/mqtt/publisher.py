"""Publishes in the name of the server what the router publishes for a PUBLISH of a client."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.connection.deadlines import Deadline, Deadlines
from pubsub.errors import MessageNotStored, quoted
from pubsub.jetstream.patterns import PatternTree
from pubsub.mqtt import names
from pubsub.mqtt.pieces import Pieces, cut
from pubsub.mqtt.sparkplug import with_time_of_death
from pubsub.router.internal import InternalClient
from pubsub.wire.mqtt.headers import is_retained, qos_of, retained_headers, with_lines

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.accounts.registry import Accounts
    from pubsub.connection.rate_limited_log import RateLimitedLog
    from pubsub.interfaces import InternalMessage, IRouter
    from pubsub.mqtt.channel import WillMessage

__all__ = ["EVERYWHERE", "TO_RETAIN", "TO_SESSIONS", "Publisher", "StreamSubjects"]

#: Seconds for the acknowledgements of a message: the default of ``js_api_timeout``.
_TIMEOUT = 5.0

#: The places of a message, as bits: its subject, the retained messages, and the session store.
_TO_SUBJECT, TO_RETAIN, TO_SESSIONS = 1, 2, 4
EVERYWHERE = 7
_STORED = b'{"stream"'


class StreamSubjects:
    """The subjects on which the streams of an account store and acknowledge messages."""

    def __init__(self) -> None:
        self.by_stream: dict[str, Sequence[str]] = {}
        self._tree: PatternTree[str] = PatternTree()

    def update(self, stream: str, subjects: Sequence[str]) -> bool:
        """Replace the subjects of a stream; return whether they differ."""
        if subjects == self.by_stream.get(stream, ()):
            return False
        for subject in self.by_stream.pop(stream, ()):
            self._tree.remove(subject, stream)
        for subject in subjects:
            self._tree.add(subject, stream)
            self.by_stream[stream] = subjects
        return True

    def listens(self, subject: bytes) -> bool:
        """Whether a stream acknowledges the messages on a subject."""
        return bool(self._tree.matching(subject.decode(errors="replace")))


class Publisher(InternalClient):
    """The server's client for MQTT in one account.

    :param max_payload: returns that of the server.
    :ivar prefix: begins the subjects on which only this client receives.
    :ivar domain: that of the streams whose acknowledgements count.
    """

    _log = Logger()

    def __init__(
        self,
        router: IRouter,
        accounts: Accounts,
        account: str,
        clock: IReactorTime,
        faults: RateLimitedLog,
        max_payload: Callable[[], int],
    ) -> None:
        super().__init__(router, account, clock)
        self.prefix = names.SERVERS + os.urandom(8).hex().encode()
        self.router_id = id(router)
        self.streams = StreamSubjects()
        self.domain = ""
        self._accounts = accounts
        self._faults = faults
        self._max_payload = max_payload
        self.pieces = Pieces()
        self._requests: dict[bytes, Deferred[bytes]] = {}
        self._deadlines = Deadlines(clock)
        self._timeouts: dict[bytes, Deadline] = {}
        self._count = 0
        # one subscription, since each has to be announced to other servers
        self.subscribe(self.prefix + b".r.*", self._answered)

    @property
    def is_idle(self) -> bool:
        """Whether no :meth:`call` is in flight."""
        return not self._requests

    def publish_long(self, subject: bytes, data: bytes, reply: bytes = b"") -> bool:
        """Publish for a receiver that joins :attr:`pieces`; return whether there is one."""
        account, most = self._accounts.find(self._account), self._max_payload()
        if account is not None and account.limits.max_payload > 0:
            most = min(most, account.limits.max_payload)
        return all(self.publish(subject, piece, reply) for piece in cut(data, most))

    def call(
        self,
        subject: bytes,
        payload: bytes,
        timeout: float,
        headers: bytes = b"",
        *,
        long: bool = False,
    ) -> Deferred[bytes]:
        """Send a request. The result is the answer, ``b""`` if there is none in time."""
        self._count += 1
        reply = b"%b.r.%d" % (self.prefix, self._count)
        answer = self._requests[reply] = Deferred()
        publish = self.publish_long if long else partial(self.publish, headers=headers)
        if not publish(subject, payload, reply):
            self._end(reply, b"")
        elif not answer.called:
            self._timeouts[reply] = self._deadlines.add(timeout, self._end, reply)
        return answer

    def _answered(self, message: InternalMessage) -> None:
        if (answer := self.pieces.join(message.payload)) is None:
            return
        # a message also reaches the domains behind leaf node connections
        if answer.startswith(b"{"):
            domain = answer.partition(b',"domain":"')[2].partition(b'"')[0]
            has_origin = answer.startswith(_STORED) or (domain and answer.startswith(b'{"error"'))
            if has_origin and domain != self.domain.encode():
                return
        self._end(message.subject, answer)

    def _end(self, reply: bytes, result: bytes = b"") -> None:
        if reply in self._requests:
            self._deadlines.cancel(self._timeouts.pop(reply, None))
            self._requests.pop(reply).callback(result)

    def mapped(self, subject: bytes) -> bytes:
        """The subject after the mappings of the account."""
        return self._accounts.mapped(self._account, subject)

    def distribute(
        self, subject: bytes, headers: bytes, payload: bytes, places: int = EVERYWHERE
    ) -> Deferred[bytes]:
        """Publish a message with the headers of MQTT, and its copies.

        The Deferred fires when all that keep the message have committed it, with the first of their
        acknowledgements or ``b""``. It may fail with :class:`~pubsub.errors.MessageNotStored`.
        """
        calls = self._send_copies(subject, headers, payload, places)
        return gatherResults([*calls.values()]).addCallback(_first_acknowledgement)

    def _send_copies(
        self, subject: bytes, headers: bytes, payload: bytes, places: int
    ) -> dict[int, Deferred[bytes]]:
        qos, calls = qos_of(headers), {}
        if places & _TO_SUBJECT:
            if qos and self.streams.listens(subject):
                calls[_TO_SUBJECT] = self.call(subject, payload, _TIMEOUT, headers)
            else:
                self.publish(subject, payload, headers=headers)
        if places & TO_RETAIN and is_retained(headers):
            block = retained_headers(headers, subject, not payload)
            calls[TO_RETAIN] = self.call(names.RETAINED + subject, payload, _TIMEOUT, block)
        if places & TO_SESSIONS and qos:
            calls[TO_SESSIONS] = self.call(names.MESSAGES + subject, payload, _TIMEOUT, headers)
        return calls

    def publish_will(
        self, will: WillMessage, now: float, places: int = EVERYWHERE
    ) -> Deferred[int]:
        """Publish a will, and log if it is not stored. The result is the places to try again."""
        headers = will.headers
        if will.lifetime:
            headers = with_lines(headers, b"Nmqtt-Expires:%d\r\n" % (now + will.lifetime))
        subject, payload = (
            self.mapped(will.subject),
            with_time_of_death(will.subject, will.payload, now),
        )
        # a mapping may drop it
        calls = self._send_copies(subject, headers, payload, places if subject else 0)

        def answered(answers: list[bytes]) -> int:
            try:
                _first_acknowledgement(answers)
            except MessageNotStored:
                self.report(Failure(), subject)
            # each attempt for a stream that is full would reach the subscribers, too
            return sum(
                place
                for place, answer in zip(calls, answers, strict=True)
                if not answer or not (answer.startswith(_STORED) or place == _TO_SUBJECT)
            )

        return gatherResults([*calls.values()]).addCallback(answered)

    def report(self, failure: Failure, subject: bytes) -> None:
        """Log a failure of :meth:`distribute` that no client receives."""
        failure.trap(MessageNotStored)
        if not self.link.closed and self._faults.admits(self.prefix):
            self._log.error(
                "Account {account}: an MQTT message on {subject} may not be stored: {error}",
                account=self._account,
                subject=quoted(subject.decode(errors="replace")),
                error=failure.getErrorMessage(),
            )

    def close(self) -> None:
        """Stop publishing, and end the requests."""
        super().close()
        self._deadlines.stop()
        for reply in [*self._requests]:
            self._end(reply, b"")


def _first_acknowledgement(answers: list[bytes]) -> bytes:
    for answer in answers:
        if not answer.startswith(_STORED):
            raise MessageNotStored(
                answer[:256].decode(errors="replace") or "no answer of JetStream"
            )
    return answers[0] if answers else b""
