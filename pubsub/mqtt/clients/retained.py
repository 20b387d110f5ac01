"""Sends retained messages to new subscriptions, page by page, as fast as the client takes them."""

from __future__ import annotations

from collections import deque
from itertools import islice, takewhile
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.mqtt.channel import FROM_RETAINED, MOST_BYTES
from pubsub.mqtt.encoding import decode, encode, unpack_texts
from pubsub.mqtt.names import LONGEST_QUEUED
from pubsub.wire.mqtt.headers import qos_of
from pubsub.wire.mqtt.packets import RETAIN

if TYPE_CHECKING:
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.wire.mqtt.topics import Filter

__all__ = ["RetainedReader"]

#: filters in one request
_FILTERS = 64
#: Seconds between two looks at a client that has not taken the last page, or two requests without
#: an answer: at first, and at most.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 1.0


class RetainedReader:
    """The retained messages for one SUBSCRIBE.

    SUBACK waits for the first page, which fixes the last retained message. Otherwise a message that
    another client publishes after SUBACK could arrive twice.
    """

    def __init__(self, session: ClientSession) -> None:
        self._session = session
        #: with their entries in ``session.filters``
        self._filters: deque[tuple[Filter, tuple[int, int]]] = deque()
        self._seq = self._last = 0
        self._suback = b""
        self._pause = _FIRST_PAUSE

    def add(self, wanted: Filter) -> None:
        """Add a filter that was just subscribed to."""
        self._filters.append((wanted, self._session.filters[wanted]))

    def start(self, suback: bytes) -> None:
        """Send SUBACK and the messages, and let the session go on."""
        self._suback = suback
        self._request()

    def _is_current(self, entry: tuple[Filter, tuple[int, int]]) -> bool:
        return self._session.filters.get(entry[0]) is entry[1]

    def _answer(self) -> bool:
        """Send SUBACK, unless that was done; return whether it was sent now."""
        suback, self._suback = self._suback, b""
        if suback:
            self._session.client.send(suback)
        return bool(suback)

    def _request(self) -> None:
        session, filters = self._session, self._filters
        link, channel = session.client.link, session.account.channel
        if session.is_closed or link is None:
            return
        while filters and not self._is_current(filters[0]):
            filters.popleft()
            self._seq = 0
        is_full = not self._suback and link.pending_bytes + session.mqtt.held_bytes > MOST_BYTES
        if not filters or is_full or not channel.is_open:
            self._wait()
            return
        subjects = [
            each[0].subject for each in takewhile(self._is_current, islice(filters, _FILTERS))
        ]
        request = encode((subjects, self._seq, self._last))
        timeout = session.client.context.options.mqtt.js_api_timeout
        session.account.publisher.call(channel.retained, request, timeout, long=True).addCallback(
            self._send
        )

    def _wait(self) -> None:
        if self._filters:
            self._session.client.context.deadlines.add(self._pause, RetainedReader._request, self)
            self._pause = min(self._pause * 2, _LONGEST_PAUSE)
        if self._answer():
            self._session.go_on()

    def _write(self, page: list[bytes], options: int, identifier: int) -> bool:
        """Send the messages of a page; return whether some go through the session store."""
        session, texts, is_stored = self._session, iter(page), False
        qos, identifiers = options & 3, (identifier,) if identifier else ()
        for subject, headers, payload in zip(texts, texts, texts, strict=False):
            flags = min(qos, qos_of(headers)) << 1 | RETAIN if qos else RETAIN
            if session.name and len(subject) > LONGEST_QUEUED:
                flags = RETAIN
            if session.name and flags != RETAIN:
                is_stored = True
                session.send("put", subject, headers, payload, flags, identifier)
            else:
                session.mqtt.send(subject, headers, payload, flags, identifiers)
        return is_stored

    def _send(self, answer: bytes) -> None:
        session, filters = self._session, self._filters
        if session.is_closed:
            return
        try:
            position, page, done, self._seq, self._last = decode(answer, FROM_RETAINED)
        except ValueError:
            if self._suback:
                session.client.log(
                    LogLevel.warn, "Retained messages are late: no answer of JetStream"
                )
            session.account.channel.relocate_retained()
            self._wait()
            return
        is_first, is_stored, self._pause = self._answer(), False, _FIRST_PAUSE
        if position < len(filters) and self._is_current(filters[position]):
            is_stored = self._write(unpack_texts(*page), *filters[position][1])
        for _ in range(min(done, len(filters))):
            filters.popleft()

        def go_on() -> None:
            self._request()
            if is_first:
                session.go_on()

        if is_stored:
            session.sync(go_on)
            # at once, so that no later message on these topics gets into the queue before them
            session.account.channel.flush()
        else:
            go_on()
