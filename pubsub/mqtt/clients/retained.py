"""Sends retained messages to new subscriptions, page by page, as fast as the client takes them."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice, takewhile
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.jetstream.streams.headers import SOURCE
from pubsub.mqtt.channel import FROM_RETAINED, MOST_BYTES, NOTHING_RETAINED
from pubsub.mqtt.clients.replacements import RetainedWatch
from pubsub.mqtt.encoding import decode, encode, pack_texts, unpack_texts
from pubsub.mqtt.names import LONGEST_QUEUED
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.steps import for_each
from pubsub.wire.mqtt.headers import qos_of
from pubsub.wire.mqtt.packets import RETAIN
from pubsub.wire.mqtt.topics import Filter

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.steps import Steps

__all__ = ["RetainedProbe", "RetainedReader"]

#: filters in one request
_FILTERS = 64
#: So many filters are looked up at once in a stream of this process, which saves the request.
_FEW = 4
#: Seconds between two looks at a client that has not taken the last page, or two requests without
#: an answer: at first, and at most.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.001, 1.0
_SOURCED = b"\r\n%b:" % SOURCE


class RetainedReader:
    """The retained messages for one SUBSCRIBE.

    SUBACK waits for the first page, which fixes the last retained message. Otherwise a message that
    another client publishes after SUBACK could arrive twice.

    If a persistent session may get some with QoS 1 or 2, SUBACK also waits until the store has a
    *reading* for them: see :mod:`pubsub.mqtt.store.readings`.
    """

    def __init__(self, session: ClientSession) -> None:
        self._session = session
        #: with their entries in ``session.filters``
        self._filters: deque[tuple[Filter, tuple[int, int]]] = deque()
        self._seq = self._last = 0
        #: the moment of its latest request, unless that is the first
        self._asked = 0
        self._suback = b""
        #: the subjects below ``$SYS.broker.`` that follow SUBACK
        self.statistics: list[bytes] = []
        #: that of its reading, or 0
        self._number = 0
        self._needs_reading = False
        self._pause = _FIRST_PAUSE

    def add(self, wanted: Filter) -> None:
        """Add a filter that was just subscribed to."""
        self._filters.append((wanted, self._session.filters[wanted]))
        self._needs_reading |= bool(self._session.name and self._filters[-1][1][0] & 3)
        self._watch(wanted)

    def _watch(self, wanted: Filter) -> None:
        session = self._session
        if wanted in session.filters and not session.is_closed:
            session.watch = session.watch or RetainedWatch(session)
            session.watch.add(self, wanted)

    def resume(self, number: int, filters: Sequence[bytes], position: Sequence[int]) -> Steps[None]:
        """Go on with the reading of an earlier connection."""
        self._number, (left, self._seq, self._last) = number, position
        subjects, present = unpack_texts(*filters), self._session.filters

        def add(subject: bytes) -> None:
            wanted = Filter(subject, b"")
            self._filters.append((wanted, present.get(wanted, (0, 0))))
            self._watch(wanted)

        yield from for_each(subjects[len(subjects) - left :], add)
        self._request()

    def _begin_reading(self) -> None:
        self._needs_reading, self._number = False, int.from_bytes(os.urandom(6), "big") + 1
        subjects = pack_texts([each[0].subject for each in self._filters])
        self._session.send("reading", self._number, subjects, self._position)

    @property
    def _position(self) -> tuple[int, int, int]:
        return len(self._filters), self._seq, self._last

    def start(self, suback: bytes) -> None:
        """Send SUBACK and the messages, and let the session go on."""
        self._suback, session, filters = suback, self._session, self._filters
        # after an answer of the session store, earlier messages have reached their stream, too
        if session.deliveries is not None and len(filters) <= _FEW:
            account = session.account
            has_none = NOTHING_RETAINED.get((account.publisher.router_id, account.channel.retained))
            while has_none and filters and has_none(filters[0][0].subject):
                filters.popleft()
        if 0 < len(filters) <= _FEW:
            session.account.probe.add(self)
        else:
            self._request()

    def _is_current(self, entry: tuple[Filter, tuple[int, int]]) -> bool:
        return self._session.filters.get(entry[0]) is entry[1]

    def _answer(self) -> bool:
        """Send SUBACK, unless that was done; return whether it was sent now."""
        suback, self._suback = self._suback, b""
        if suback:
            self._session.client.send(suback)
            if self.statistics:
                self._session.account.statistics.send(self._session, self.statistics)
        return bool(suback)

    def _request(self) -> None:
        session, filters = self._session, self._filters
        link, channel = session.client.link, session.account.channel
        if session.is_closed or link is None:
            return
        while filters and not self._is_current(filters[0]):
            filters.popleft()
            self._seq = 0
        if self._number and not filters:
            self._store([], 0, 0, self._wait)
            return
        is_full = link.pending_bytes + session.mqtt.held_bytes > MOST_BYTES
        # the store must not get a copy of all retained messages for a client that takes none
        is_full |= bool(self._number) and session.mqtt.room <= 0
        if not filters or (is_full and not self._suback) or not channel.is_open:
            self._wait()
            return
        subjects = [
            each[0].subject for each in takewhile(self._is_current, islice(filters, _FILTERS))
        ]
        self._asked = session.account.replacements.moment() if self._last else 0
        self._ask(subjects).addCallback(self._send)

    def _ask(self, subjects: list[bytes]) -> Deferred[bytes]:
        account, options = self._session.account, self._session.client.context.options.mqtt
        request = encode((subjects, self._seq, self._last))
        return account.publisher.call(
            account.channel.retained, request, options.js_api_timeout, long=True
        )

    def _wait(self) -> None:
        if self._filters and self._needs_reading:
            self._begin_reading()
            self._session.sync(self._wait)
            return
        if self._filters:
            self._session.client.context.deadlines.add(self._pause, RetainedReader._request, self)
            self._pause = min(self._pause * 2, _LONGEST_PAUSE)
        elif self._session.watch is not None:
            self._session.watch.finish(self)
        if self._answer():
            self._session.go_on()

    def _write(
        self, page: list[bytes], wanted: Filter, options: int, identifier: int
    ) -> list[bytes]:
        """Send the messages of a page, but return those that go through the session store."""
        session, texts = self._session, iter(page)
        stored: list[bytes] = []
        qos, identifiers = options & 3, (identifier,) if identifier else ()
        if (watch := session.watch) is None:
            # SUBACK has closed the connection
            return stored
        subscribed = watch.since[wanted]
        for subject, headers, payload in zip(texts, texts, texts, strict=False):
            # a source may have brought it since the first request, and after a live message
            since = max(subscribed, self._asked) if _SOURCED in headers else subscribed
            if watch.is_outdated(subject, payload, since):
                continue
            flags = min(qos, qos_of(headers)) << 1 | RETAIN if qos else RETAIN
            if session.name and len(subject) > LONGEST_QUEUED:
                flags = RETAIN
            if session.name and flags != RETAIN:
                stored += subject, headers, payload
                watch.expect(subject, headers, payload, since)
            else:
                session.mqtt.send(subject, headers, payload, flags, identifiers)
        return stored

    def _store(
        self, page: list[bytes], options: int, identifier: int, then: Callable[[], object]
    ) -> None:
        session = self._session
        session.send(
            "page", self._number, self._position, pack_texts(page), options & 3, identifier
        )
        if not self._filters:
            self._number = 0
        session.sync(then)
        # at once, so that no later message on these topics gets into the queue before them
        session.account.channel.flush()

    def _send(self, answer: bytes) -> None:
        session, filters = self._session, self._filters
        if session.is_closed:
            return
        try:
            position, page, done, seq, self._last = decode(answer, FROM_RETAINED)
        except ValueError:
            if self._suback:
                session.client.log(
                    LogLevel.warn, "Retained messages are late: no answer of JetStream"
                )
            session.account.channel.relocate_retained()
            self._wait()
            return
        if self._needs_reading and (page[0] or done < len(filters)):
            # the page may be out of date after the commit, so it is read again
            self._begin_reading()
            session.sync(self._request)
            return
        is_first, self._seq, self._pause = self._answer(), seq, _FIRST_PAUSE
        stored, subscription = [], (0, 0)
        if position < len(filters) and self._is_current(filters[position]):
            subscription = filters[position][1]
            if subscription[0] & 3 == 2 and session.client.context.options.mqtt.reject_qos2_publish:
                # they may be from before that option, or from another server
                subscription = 1, subscription[1]
            stored = self._write(unpack_texts(*page), filters[position][0], *subscription)
        for _ in range(min(done, len(filters))):
            filters.popleft()

        def go_on() -> None:
            self._request()
            if is_first:
                session.go_on()

        if self._number and page[0]:
            self._store(stored, *subscription, go_on)
        else:
            go_on()


class RetainedProbe:
    """Asks once for the SUBSCRIBEs of a turn whether their filters match anything.

    A fleet subscribes all at once, and mostly to topics without a retained message. The answer
    holds for the filters up to the first match; the other readers ask for themselves.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._readers: list[RetainedReader] = []
        self._soon = EndOfTurnCall(clock, self._ask)

    def add(self, reader: RetainedReader) -> None:
        """Take a reader with few filters that has not begun."""
        self._readers.append(reader)
        if len(self._readers) * _FEW >= _FILTERS:
            self._ask()
        else:
            self._soon.plan()

    def close(self) -> None:
        """Stop, after the last client was closed."""
        self._soon.cancel()

    def _ask(self) -> None:
        readers, self._readers = self._readers, []
        if len(readers) > 1 and readers[0]._session.account.channel.is_open:
            subjects = [each[0].subject for reader in readers for each in reader._filters]
            readers[0]._ask(subjects).addCallback(self._answered, readers)
        else:
            for reader in readers:
                reader._request()

    def _answered(self, answer: bytes, readers: list[RetainedReader]) -> None:
        try:
            position, page, done, _, _ = decode(answer, FROM_RETAINED)
        except ValueError:
            for reader in readers:
                reader._send(answer)
            return
        unmatched = position if page[0] else done
        for reader in readers:
            unmatched -= len(reader._filters)
            if unmatched >= 0:
                reader._filters.clear()
            reader._request()
