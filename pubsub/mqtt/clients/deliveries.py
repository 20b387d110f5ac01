"""Writes the messages of the session store to a client, and returns its acknowledgements.

A persistent session gets all messages with QoS 1 or 2 from the store, with the store's packet ids.
A clean one gets only those of shared subscriptions from it; the link chooses all its ids, and those
of the store are only tokens.

A message that only a withheld filter selects stays unacknowledged, so the next connection gets it
again. Such messages take at most half of the store's window; further ones are dropped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel

from pubsub.auth.permissions import predicates
from pubsub.jetstream.extensions import COMPILED
from pubsub.mqtt.channel import BY_FILTERS
from pubsub.mqtt.encoding import pack_ids
from pubsub.wire.mqtt.packets import DUP, PUBREC

if COMPILED:
    from pubsub.mqtt.native.runs import send_new

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadline
    from pubsub.mqtt.clients.session import ClientSession

__all__ = ["Deliveries"]

#: QoS in the flags of a PUBLISH
_QOS, _QOS_2 = 6, 4
#: Seconds after which nats-server repeats a message by default, which a client may be waiting for.
_STUCK = 30.0
_TOKEN = itemgetter(0)


class Deliveries:
    """The messages of the store for one connection.

    :ivar tokens: those that a clean session has yet to acknowledge; ``None`` for a persistent one.
    """

    __slots__ = (
        "_ack_wait",
        "_deadline",
        "_is_silent",
        "_session",
        "_spare",
        "_unanswered",
        "_waiting",
        "tokens",
    )

    def __init__(self, session: ClientSession) -> None:
        client = session.client
        self._session = session
        self.tokens: set[int] | None = None if session.name else set()
        #: what the link's window has no room for; the store's own window bounds it
        self._waiting: deque[Any] | None = None
        may_repeat = client.version < 5 and session.name
        self._ack_wait = client.context.options.mqtt.ack_wait if may_repeat else 0.0
        #: only with ``ack_wait``: by packet id, when a message is due again, and the message
        self._unanswered: dict[int, tuple[float, Any]] = {}
        self._deadline: Deadline | None = None
        #: without ``ack_wait``: whether nothing was acknowledged since the window was found full
        self._is_silent = False
        #: the messages and bytes that may still be withheld; ``None`` before the first
        self._spare: tuple[int, int] | None = None

    def add(self, run: Sequence[Any]) -> None:
        """Send messages, as far as the window allows."""
        session, mqtt = self._session, self._session.mqtt
        waiting = self._waiting or deque()
        done: list[int] = []
        waiting += run
        if self.tokens is not None:
            self.tokens.update(map(_TOKEN, run))
        is_persistent, has_identifiers = bool(session.name), session.has_identifiers
        if COMPILED and not (self._ack_wait or session.withheld or session.watch):
            allows = None if session.client.permissions() is None else self._is_allowed
            send_new(mqtt, waiting, done, is_persistent, has_identifiers, allows)
        while waiting and mqtt.room > 0:
            token, flags, identifier, subject, headers, payload = delivery = waiting.popleft()
            if session.watch is not None and not session.watch.admits(delivery):
                done.append(token)
                continue
            is_selected = identifier == BY_FILTERS and not (flags & DUP or session.withheld)
            if subject and (is_selected or self._is_allowed(subject)):
                identifiers = self._identifiers(subject, identifier) if has_identifiers else ()
                packet_id = mqtt.reserve(token) if is_persistent and flags & _QOS else 0
                if mqtt.send(subject, headers, payload, flags, identifiers, token, packet_id) > 0:
                    if self._ack_wait:
                        self._await_answer(delivery)
                    continue
            elif subject and session.withheld and self._withhold(subject, headers, payload):
                continue
            if is_persistent and (not subject or (flags & DUP and flags & _QOS_2)):
                # the client may hold this id, even if it must not get the message again
                self._release({token: mqtt.reserve(token)})
            else:
                done.append(token)
        self._waiting = waiting or None
        if waiting:
            mqtt.wants_room = True
        if done:
            self._settle(done)
        may_expect_repeats = is_persistent and session.client.version < 5
        if may_expect_repeats and not self._ack_wait and self._deadline is None:
            self._watch_window()

    def _settle(self, tokens: list[int]) -> None:
        if self.tokens:
            self.tokens.difference_update(tokens)
        self._session.send("acknowledged", pack_ids(tokens))

    def _watch_window(self) -> None:
        session = self._session
        if not (session.mqtt.room or self._is_silent or session.is_closed):
            self._is_silent = True
            deadlines = session.client.context.deadlines
            self._deadline = deadlines.add(_STUCK, Deliveries._warn_if_stuck, self)

    def _warn_if_stuck(self) -> None:
        self._deadline = None
        if self._is_silent:
            text = (
                f"The client has acknowledged none of its messages for {_STUCK:.0f} s, and gets no"
                " more; they are repeated only when it reconnects, unless mqtt.ack_wait is set"
            )
            self._session.client.log(LogLevel.warn, text)
        else:
            self._watch_window()

    def _withhold(self, *message: bytes) -> bool:
        """Return whether the window has room to keep a forbidden message for later."""
        session = self._session
        count, size = self._spare or (session.window // 2, session.window_bytes // 2)
        self._spare = count, size = count - 1, size - sum(map(len, message))
        if min(count, size) < 0:
            text = "Too many messages of the session are forbidden to this user: one is dropped"
            session.client.log(LogLevel.warn, text)
        return min(count, size) >= 0

    def _is_allowed(self, subject: bytes) -> bool:
        """Whether the present user may get a message that no present filter has selected."""
        allows = predicates(self._session.client.permissions()).subscribe
        if allows is None or allows(subject, b""):
            return True
        return any(
            each.matches(subject) and allows(subject, each.queue) for each in self._session.filters
        )

    def _identifiers(self, subject: bytes, identifier: int) -> tuple[int, ...]:
        if identifier < BY_FILTERS:
            return (identifier,) if identifier else ()
        return self._session.mqtt.identifiers(subject)

    def acknowledged(self, events: list[tuple[int, int, int]]) -> None:
        """Process the acknowledgements of one read."""
        session, self._is_silent = self._session, False
        for _, packet_id, _ in events if self._unanswered else ():
            self._unanswered.pop(packet_id, None)
        done = [token for kind, _, token in events if kind != PUBREC]
        if done:
            self._settle(done)
        if len(done) < len(events):
            received = {token: packet_id for kind, packet_id, token in events if kind == PUBREC}
            session.send("received", pack_ids(received))
            session.sync(partial(self._release, received))
        if self._waiting:
            self.add(())

    def _release(self, received: dict[int, int]) -> None:
        for token, packet_id in received.items():
            self._session.mqtt.release(packet_id, token)
            if self._ack_wait and not self._session.is_closed:
                # as in a run of the store, a delivery without a subject is a PUBREL
                self._await_answer((packet_id, 0, 0, b"", b"", b""))

    # ``ack_wait``

    def _await_answer(self, delivery: Any) -> None:
        deadlines = self._session.client.context.deadlines
        self._unanswered[delivery[0]] = deadlines.clock.seconds() + self._ack_wait, delivery
        if self._deadline is None:
            self._deadline = deadlines.add(self._ack_wait, Deliveries._repeat, self)

    def _repeat(self) -> None:
        session, unanswered = self._session, self._unanswered
        link, deadlines = session.client.link, session.client.context.deadlines
        assert link is not None
        # a client that has not read the first copy gets no second one
        now, is_reading = deadlines.clock.seconds(), not link.pending_bytes
        for due, delivery in [*unanswered.values()]:
            if due <= now and not session.is_closed:
                packet_id, flags, _, subject, headers, payload = delivery
                unanswered[packet_id] = now + self._ack_wait, delivery
                if is_reading and not subject:
                    session.mqtt.release(packet_id, packet_id)
                elif (
                    is_reading
                    and session.mqtt.send(
                        subject, headers, payload, flags | DUP, (), packet_id, packet_id
                    )
                    < 0
                ):
                    # it has expired, and the link has freed its id
                    del unanswered[packet_id]
                    self.add([(packet_id, flags | DUP, *delivery[2:])])
        link.flush()
        self._deadline = None
        if unanswered and not session.is_closed:
            wait = max(min(due for due, _ in unanswered.values()) - now, self._ack_wait / 8)
            self._deadline = deadlines.add(wait, Deliveries._repeat, self)

    def interrupt(self) -> None:
        """The channel has ended. The next one brings again what was not written."""
        if self.tokens:
            self.tokens.difference_update(map(_TOKEN, self._waiting or ()))
        self._waiting = self._spare = None

    def stop(self) -> None:
        """The connection has ended."""
        self._session.client.context.deadlines.cancel(self._deadline)
