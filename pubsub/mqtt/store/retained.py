"""Reads retained messages for new subscriptions.

They are in an ordinary stream, in the layout of nats-server. A subscriber requests page after page,
so the service keeps nothing for it. It gets no message that was stored after its first request:
the subscription has received that one. The exception is a message from a source of the stream,
which replaces its predecessor without reaching any subscription.

In a cluster, that takes two round trips on the routes. The subscriber's server makes one before the
first request, so that later messages reach the subscription. The service makes one before it
answers, so that earlier ones have reached the stream.
"""

from __future__ import annotations

import base64
import json
from bisect import bisect
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.task import deferLater
from zope.interface import implementer

from pubsub.health.work_queue import WorkQueue
from pubsub.jetstream.errors import OutcomeUnknown
from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.interfaces import IStreamService
from pubsub.jetstream.streams.fetching import is_unavailable
from pubsub.jetstream.streams.headers import SOURCE
from pubsub.mqtt import names
from pubsub.mqtt.channel import NOTHING_RETAINED, TO_RETAINED
from pubsub.mqtt.encoding import decode, encode, pack_texts
from pubsub.mqtt.store.base import StreamService
from pubsub.mqtt.store.reading import load_first
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN
from pubsub.wire.headers import get_header
from pubsub.wire.mqtt.headers import expires_at, to_headers
from pubsub.wire.mqtt.topics import Filter

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.mqtt.channel import AfterRoutes
    from pubsub.mqtt.publisher import Publisher
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["RetainedService"]

#: The messages of a page, which take about a millisecond on each side, and the searches for it.
_PAGE, _SEARCHES = 256, 256
#: The seconds for which a request waits for messages that the stream has yet to store, and between
#: two looks. A flood must not hold it until its timeout.
_PATIENCE, _GLANCE = 1.0, 0.001
#: The sequences after its first request in which a subscriber gets messages from sources. Without
#: a limit, one that is slower than a source would never get to its next filter.
_SOURCED = 1_000_000
#: The requests that are answered at a time; they share the wait for a commit.
_MAX_RUNNING = 64
#: The part of its timeout for which a request may wait, so that the answer arrives in time.
_MAX_WAIT_SHARE = 0.8
#: begins the headers that this server has written
_OURS = b"NATS/1.0\r\nNmqtt-Pub:"


def _converted(headers: bytes, payload: bytes) -> tuple[bytes, bytes]:
    """The headers and the payload for subscribers; no payload if the message is a deletion."""
    try:
        # nats-server has written it; its early versions wrote JSON
        if (text := get_header(headers, b"Nmqtt-RFlags")) is not None:
            flags = int(text, 16)
        else:
            fields = json.loads(payload)
            flags, payload = int(fields["flags"]), base64.b64decode(fields.get("msg", ""))
    except LookupError, RecursionError, TypeError, ValueError, OverflowError:
        return headers, payload
    return to_headers(min(flags >> 1 & 3, 2), True, {}, 0), payload if flags >= 0 else b""


def _expiry(message: StoredMessage) -> float:
    # a deletion stays for a moment, so that mirrors get it
    return expires_at(message.headers) if message.payload else message.time / 1e9 + 5


@implementer(IStreamService)
class RetainedService(StreamService):
    """The service of ``$MQTT_rmsgs``.

    :param timeout: the seconds after which servers repeat a request.
    """

    problem = ""

    def __init__(
        self,
        hosted: HostedStream,
        client: Publisher,
        timeout: float,
        after_routes: AfterRoutes | None = None,
    ) -> None:
        super().__init__(hosted, _expiry)
        self._hosted = hosted
        self._client = client
        self._after_routes = after_routes
        self._queue = WorkQueue(self.stream.account.slices, _MAX_RUNNING, timeout * _MAX_WAIT_SHARE)

    def start(self) -> None:
        """Answer requests."""
        super().start()
        self._client.subscribe(self.address, self._requested)
        self._offered = NOTHING_RETAINED[self._client.router_id, self.address] = self._has_none

    def revert(self) -> None:
        """Do nothing: all state is in the stream."""

    def stop(self) -> None:
        """Answer no more requests."""
        super().stop()
        NOTHING_RETAINED.pop((self._client.router_id, self.address), None)
        self._client.close()

    def _has_none(self, subject: bytes) -> bool:
        stream = self.stream
        if self._hosted.has_backlog or not stream.commits.idle or stream.replication is not None:
            return False
        if not stream.store.messages:
            return True
        selected = SubjectFilter([names.RETAINED + each for each in Filter(subject).subjects])
        found, seq = stream.store.search(selected, 1, 1)
        return not found and not seq

    def _requested(self, request: InternalMessage) -> None:
        try:
            if request.reply and (data := self._client.pieces.join(request.payload)) is not None:
                filters, seq, last = decode(data, TO_RETAINED)
                answer = self.guarded(self._answer(request.reply, filters, seq, last), self.epoch)
                add = partial(self._queue.add, answer, len(data), self._drop)
                if last or self._after_routes is None:
                    add()
                else:
                    # outside of the queue, or a distant server would limit the rate of answers
                    self._after_routes(self.stream.account.name, add)
        except ValueError as error:
            self.report_invalid(error)

    def _drop(self) -> None:
        self.stream.overload.add(
            "mqtt_retained", "it drops requests for retained messages, which are retried"
        )

    def _answer(self, reply: bytes, filters: Sequence[bytes], seq: int, last: int) -> Steps[None]:
        # the messages of this turn have to reach the stream first
        yield
        stream = self.stream
        must_confirm = stream.commits.is_in_doubt
        deadline = stream.clock.seconds() + _PATIENCE
        if not last:
            yield from self._catch_up(deadline)
            last = stream.store.last_seq
            # a later leader may have acknowledged a message a moment ago
            must_confirm = stream.replication is not None or not stream.commits.idle
        if must_confirm:
            try:
                yield from awaited(stream.commits.outcome())
            except OutcomeUnknown:
                return
            except StoreFailed:
                # what is left can be read, also with a full disk
                last = min(last, stream.store.last_seq)
        page: list[bytes] = []
        position = done = 0
        end = last + _SOURCED * bool(stream.config.sources)
        pause = stream.clock.seconds() + TURN / 4
        for _ in range(_SEARCHES):
            if done == len(filters) or page:
                break
            position, wanted = done, Filter(filters[done], b"")
            selected = SubjectFilter([names.RETAINED + each for each in wanted.subjects])
            found, seq = stream.store.search(selected, max(seq, 1), _PAGE)
            taken, searched = 0, stream.store.last_seq
            if older := found[: bisect(found, end)]:
                try:
                    messages = yield from load_first(stream.store, older)
                except StoreFailed as error:
                    messages = []
                    if stream.may_log():
                        self._log.error("A retained message is unreadable: {e}", e=str(error))
                    if is_unavailable(stream.store, older[0]):
                        # the subscriber tries again
                        return
                owed = [m for m in messages if m.seq <= last or get_header(m.headers, SOURCE)]
                # the subscriber already has the messages that wait, and these may replace some
                yield from self._catch_up(deadline)
                if stream.store.last_seq != searched:
                    owed = [m for m in owed if stream.store.subject_of(m.seq)]
                self._add(page, wanted, owed)
                taken = len(messages) or 1
            if taken < len(found):
                seq = found[taken]
            elif not seq and searched < stream.store.last_seq:
                seq = searched + 1
            if not 0 < seq <= end:
                done, seq = done + 1, 0
            # no step between reading and sending: a later message would arrive before its page
            if not page and done < len(filters) and stream.clock.seconds() >= pause:
                yield
                pause = stream.clock.seconds() + TURN / 4
        self._client.publish_long(reply, encode((position, pack_texts(page), done, seq, last)))

    def _catch_up(self, deadline: float) -> Steps[None]:
        clock = self.stream.clock
        while not self._hosted.catch_up() and clock.seconds() < deadline:
            yield deferLater(clock, _GLANCE)

    def _add(self, page: list[bytes], wanted: Filter, messages: list[StoredMessage]) -> None:
        """Add the messages that the filter receives to a page."""
        start, skips_dollar = len(names.RETAINED), wanted.skips_dollar
        for message in messages:
            _, _, subject, headers, payload = message
            subject = subject[start:]
            if headers[: len(_OURS)] != _OURS:
                headers, payload = _converted(headers, payload)
            if payload and not (skips_dollar and subject[:1] == b"$"):
                page += subject, headers, payload
