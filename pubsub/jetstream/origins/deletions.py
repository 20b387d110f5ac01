"""Deletes the consumers of removed external origins, which may be disconnected for long.

A work queue or interest stream keeps messages for such a consumer. A dead link still has interest,
so only an answer ends a deletion. The pending ones are stored for a restart or another leader.

Other deletions are not stored, and are repeated only after admission control has refused them.
"""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.steps import awaited, for_each
from pubsub.wire.gojson import decode_object, go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.interest import InterestObservers
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["ConsumerDeletions"]

#: Seconds between two attempts, which double: permissions may forbid the request for ever.
_PAUSE, _LONGEST = 1.0, 3600.0
#: The number of pending deletions, as many sites never return.
_MOST = 1024
#: Seconds to wait for a refusal, and the longest pause after one.
_REFUSAL_TIMEOUT, _MAX_REFUSAL_DELAY = 30.0, 8.0


class ConsumerDeletions:
    """The unanswered requests of one stream."""

    _log = Logger()

    def __init__(
        self, stream: StreamContext, client: IInternalClient, interest: InterestObservers
    ) -> None:
        self._stream, self._client, self._interest = stream, client, interest
        #: by the subject of each request: its reply subject, and the subscription to that
        self._pending: dict[str, str] = {}
        self._inboxes: dict[str, bytes] = {}
        #: by subject, the reply subjects of :meth:`send_until_admitted`
        self._unadmitted: dict[str, bytes] = {}
        self._timer: IDelayedCall | None = None
        self._pause, self._is_changed = _PAUSE, False

    def load(self) -> None:
        """Read the record. Nothing is sent before :meth:`resume`."""
        record = OwnRecord.DELETIONS.get(self._stream.store)
        for subject, reply in decode_object(record.data).items() if record else ():
            self._pending[subject] = str(reply)
            self._interest.add(subject, self)

    def add(self, subject: str, reply: str) -> None:
        """Send a request until it is answered; :meth:`resume` has to follow."""
        self.discard(subject)
        if len(self._pending) >= _MOST:
            self.discard(oldest := next(iter(self._pending)))
            self.warn(oldest)
        self._pending[subject], self._is_changed = reply, True
        self._interest.add(subject, self)
        if not self._send(subject):
            self.warn(subject, "the stream sends that at the reconnection")

    def send_until_admitted(self, subject: str, reply: bytes) -> bool:
        """Send a request, and again after each refusal, even if the stream is deleted meanwhile.

        :return: whether it has a subscriber.
        """
        if (answer := self._request(subject, reply)) is not None:
            self._unadmitted[subject] = reply
            self._stream.account.slices.start(self._repeat(subject, reply, answer))
        return answer is not None

    def _request(self, subject: str, reply: bytes) -> Deferred[bytes] | None:
        """Return the payload of the answer, which is empty after a timeout; ``None`` if the request
        has no subscriber."""

        def end(payload: bytes) -> None:
            self._client.unsubscribe(sid)
            if timer.active():
                timer.cancel()
            answer.callback(payload)

        answer: Deferred[bytes] = Deferred()
        timer = self._stream.clock.callLater(_REFUSAL_TIMEOUT, end, b"")
        sid = self._client.subscribe(reply, lambda message: end(message.payload))
        if self._client.publish(subject.encode(), b"", reply) or answer.called:
            return answer
        end(b"")
        return None

    def _repeat(self, subject: str, reply: bytes, answer: Deferred[bytes] | None) -> Steps[None]:
        stream, pause = self._stream, _PAUSE
        while answer is not None and b'"code":429' in (yield from awaited(answer)):
            yield deferLater(stream.clock, pause)
            pause = min(2 * pause, _MAX_REFUSAL_DELAY)
            if self._unadmitted.get(subject) != reply:
                return
            # Another leader, or a new stream of this name, may use the consumer by now.
            is_replaced = stream.closed and stream.account.has_stream(stream.config.name)
            answer = None if is_replaced else self._request(subject, reply)
            if answer is None:
                self.warn(subject, "send that request if the consumer is unused", "was overloaded")
        if self._unadmitted.get(subject) == reply:
            del self._unadmitted[subject]

    def warn(
        self,
        subject: str,
        remedy: str = "send that request yourself",
        state: str = "is not connected",
    ) -> None:
        """Log that a request cannot be sent."""
        self._log.warn(
            "Stream {account} > {stream}: a removed origin {state}. A work queue"
            " or interest stream keeps its consumer until it gets {subject}: {remedy}",
            account=self._stream.account.name,
            stream=self._stream.config.name,
            subject=subject,
            remedy=remedy,
            state=state,
        )

    def discard(self, subject: str) -> None:
        """End a deletion, if it is pending."""
        self._unadmitted.pop(subject, None)
        if self._pending.pop(subject, None) is not None:
            self._is_changed = True
            self._interest.remove(subject, self)
            self._end_inbox(subject)

    def resume(self) -> None:
        """Store the changes, and retry soon."""
        self._store()
        if self._pending:
            self._plan(_PAUSE)

    def interest_changed(self, change: int) -> None:
        """Retry soon if an origin may have connected."""
        if change >= 0 and self._timer is not None:
            self._plan(_PAUSE)

    def _plan(self, pause: float) -> None:
        if self._timer is not None and self._timer.active():
            if self._pause <= pause:
                return
            self._timer.cancel()
        self._pause, self._timer = pause, self._stream.clock.callLater(pause, self._retry)

    def _retry(self) -> None:
        self._timer = None
        self._store()
        if self._pending:
            self._plan(min(2 * self._pause, _LONGEST))
            self._stream.account.slices.run(for_each([*self._pending], self._send))

    def _store(self) -> None:
        if self._is_changed and not self._stream.closed:
            self._is_changed = False
            if self._pending:
                OwnRecord.DELETIONS.put(self._stream.store, go_json(self._pending))
            else:
                OwnRecord.DELETIONS.delete(self._stream.store)
            self._stream.commits.changed()

    def _send(self, subject: str) -> bool:
        # a subscription is announced only to the links that led to its domain at the time
        self._end_inbox(subject)
        if subject not in self._pending or not self._stream.outlet.has_interest(subject.encode()):
            return False
        reply = self._pending[subject].encode()
        self._inboxes[subject] = self._client.subscribe(reply, partial(self._answered, subject))
        return bool(self._client.publish(subject.encode(), b"", reply))

    def _answered(self, subject: str, message: InternalMessage) -> None:
        # after a status or an error 5xx or 429, the origin may still have the consumer
        if message.payload and not re.search(rb'"code":(5|429)', message.payload):
            self.discard(subject)
            self.interest_changed(0)

    def _end_inbox(self, subject: str) -> None:
        if sid := self._inboxes.pop(subject, b""):
            self._client.unsubscribe(sid)

    def abandon(self) -> Steps[None]:
        """Log the pending requests in steps, as the stream will be deleted."""
        yield from for_each([*self._pending], self.warn)

    def close(self) -> None:
        """Stop sending; the record stays."""
        if self._timer is not None:
            self._timer.cancel()
        for subject in [*self._pending]:
            self.discard(subject)
        self._timer, self._is_changed = None, False
