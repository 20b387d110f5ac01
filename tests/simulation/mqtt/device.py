"""A device with a persistent session, which resumes on any server as the standard says."""

from __future__ import annotations

import struct
from collections import deque
from typing import TYPE_CHECKING

from tests.mqtt.device import (
    CONNACK,
    DISCONNECT,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBACK,
    UNSUBACK,
    expiry,
    sized,
    text,
)
from tests.simulation.model import require
from tests.simulation.mqtt.connection import MqttConnection
from tests.simulation.mqtt.model import AREAS, SHARED, WILLS, Inbox, Message

if TYPE_CHECKING:
    from tests.simulation.machine import Machine
    from tests.simulation.mqtt.simulation import MqttSimulation

__all__ = ["Device"]

#: The lowest free one is used, so an id that a server holds by mistake soon swallows a message.
_IDS = range(1, 17)
#: the most seconds that a CONNECT is under way
_TRANSIT = 0.2
_NAMES = {PUBACK: "PUBACK", PUBREC: "PUBREC", PUBREL: "PUBREL", PUBCOMP: "PUBCOMP"}
_NAMES |= {CONNACK: "CONNACK", SUBACK: "SUBACK", UNSUBACK: "UNSUBACK", DISCONNECT: "DISCONNECT"}
#: the reasons for DISCONNECT that do not blame the device
_ENDS = (0x80, 0x89, 0x8B, 0x8E, 0x97, 0x9C)


class Device:
    """It publishes and subscribes, and checks each packet as it arrives.

    :param qos: that of its subscriptions.
    :ivar retained: by topic, the last message that it got with RETAIN.
    :ivar lacks_store: whether a server has answered its CONNECT without the store. That CONNACK of
        a clean session discards nothing.
    """

    def __init__(self, simulation: MqttSimulation, name: str, qos: int) -> None:
        self._simulation = simulation
        self._chance = chance = simulation.chance
        self.name, self._qos = name, qos
        self.version = chance.choice((4, 5))
        self._window = chance.choice((2, 10, 1000)) if self.version == 5 else 0xFFFF
        self.slowness = chance.choice((0.0, 0.005, 0.05))
        self._connection: MqttConnection | None = None
        self._is_accepted = self._has_session = self._discards = False
        self._away_until = self._heard = self._dialled = 0.0
        #: the share of its connections that end without a word, as when its network changes
        self.silence = 0.5
        #: the seconds of silence after which it tries another server, while there are faults
        self._patience = chance.choice((0.3, 1.5, 60.0))
        self.lacks_store = False
        self._will = b""
        self.inbox = Inbox(name)
        self.retained: dict[str, Message] = {}
        #: its own messages by packet id; ``None`` after PUBREC
        self._open: dict[int, Message | None] = {}
        #: the areas to subscribe to (true) or to leave; the first one is under way
        self._changes: deque[tuple[str, bool]] = deque()
        #: the received messages with QoS 2 by packet id, until PUBREL
        self._held: dict[int, Message] = {}
        #: the answers that it has yet to send on this connection, and the ids that are in use there
        self._answers: deque[tuple[int, int, Message | None]] = deque()
        self._in_flight: set[int] = set()
        #: the messages that it has never answered, and those that this connection has yet to repeat
        self._unanswered: dict[Message, None] = {}
        self._due: list[Message] = []

    def _note(self, what: str) -> None:
        self._simulation.trace(f"{self.name} {what}")

    @property
    def is_connected(self) -> bool:
        return self._is_accepted and self._connection is not None and self._connection.is_open

    def trouble(self) -> str:
        """What it waits for; ``""`` if nothing."""
        waiting = {
            "CONNACK": not self.is_connected,
            f"answers for {[*self._open]}": self._open,
            "SUBACK or UNSUBACK": self._changes,
            f"PUBREL for {[*self._held]}": self._held,
            "its own answers": self._answers,
        }
        return next((f"{self.name} waits for {what}" for what, on in waiting.items() if on), "")

    def _send(self, first: int, body: bytes) -> None:
        assert self._connection is not None
        self._connection.send(first, body)

    def _properties(self, data: bytes = b"") -> bytes:
        return sized(data) if self.version == 5 else b""

    def _acknowledge(self, kind: int, packet_id: int) -> None:
        self._note(f"sends {_NAMES[kind]} {packet_id}")
        self._send(kind << 4 | 2 * (kind == PUBREL), struct.pack(">H", packet_id))

    # connecting

    def stay_connected(self) -> None:
        """Connect now, and whenever the connection has ended."""
        is_open = self._connection is not None and self._connection.is_open
        now = self._simulation.now
        if not (self.trouble() and self._simulation.faults.is_active):
            self._heard = now
        if (not is_open or now > self._heard + self._patience) and now >= self._away_until:
            self.move()
        self._simulation.after(self._chance.uniform(0.05, 0.4), self.stay_connected)

    def _leave(self) -> None:
        if self._connection is not None:
            # No server could tell a Clean Start that the network delays from a later one.
            may_be_overtaken = self._discards and self._simulation.now < self._dialled + _TRANSIT
            self._connection.leave(
                silently=self._chance.random() < self.silence and not may_be_overtaken
            )
        self._connection, self._is_accepted = None, False
        self._answers, self._in_flight = deque(), set()

    def move(self, machine: Machine | None = None) -> None:
        """Give up the connection, and connect to a server; by default to any."""
        self._leave()
        self._heard, self.lacks_store = self._simulation.now, False
        self._dialled = self._heard
        machine = machine or self._chance.choice(self._simulation.cluster.machines)
        self._will = b"%b %d" % (self.name.encode(), self._simulation.count())
        clean = ", clean" * self._discards
        self._note(f"connects to {machine}, version {self.version}, will {self._will!r}{clean}")
        hello = text("MQTT") + struct.pack(">BBH", self.version, 0xCC | self._discards << 1, 0)
        hello += self._properties(expiry(86_400) + struct.pack(">BH", 0x21, self._window))
        hello += text(self.name) + self._properties() + text(WILLS) + text(self._will)
        hello += text("A") + text("secret")
        self._connection = MqttConnection(machine, hello, self._got)

    def sleep(self) -> None:
        """Stay away for a while."""
        self._note("sleeps")
        self._leave()
        self._away_until = self._simulation.now + 3 * self._chance.random()

    def discard(self, machine: Machine | None = None) -> None:
        """Begin a new session."""
        self._discards, self._has_session = True, False
        for state in (self._open, self._changes, self._held, self._unanswered):
            state.clear()
        self.move(machine)

    def _accepted(self, is_present: bool) -> None:
        simulation = self._simulation
        require(is_present or not self._has_session, 11, f"{self.name} has lost its session")
        if WILLS in simulation.mourner.inbox.subscribed:
            simulation.wills.accepted[self._will] = self._connection
        simulation.totals["sessions resumed"] += is_present
        if self._discards:
            require(not is_present, 11, f"{self.name} has a session after a clean start")
            simulation.totals["sessions discarded"] += 1
            self._discards, self.inbox = False, Inbox(self.name, simulation.count())
            if self.version < 5:
                # that session ends with its connection
                self.move()
                return
        self._is_accepted = self._has_session = True
        self._due = [*self._unanswered]
        self.resend([*self._open])
        self._request_change()

    def resend(self, packet_ids: list[int]) -> None:
        """Repeat the unanswered packets in any order, among new messages, and some of them late."""
        chance, simulation = self._chance, self._simulation
        for packet_id in chance.sample(packet_ids, len(packet_ids)):
            if simulation.faults.is_active and chance.random() < 0.15:
                simulation.totals["new messages before repeats"] += bool(self.publish())
            if chance.random() < 0.2:
                simulation.after(0.2 * chance.random(), self.repeat, packet_id, self._connection)
            else:
                self.repeat(packet_id)

    def repeat(self, packet_id: int, connection: MqttConnection | None = None) -> None:
        """Send a PUBLISH or PUBREL again, unless it was planned for an earlier connection."""
        if connection not in (None, self._connection):
            return
        if (message := self._open[packet_id]) is None:
            self._acknowledge(PUBREL, packet_id)
        else:
            self._offer(packet_id, message)

    def _got(self, first: int, body: bytes) -> None:
        kind, packet_id = first >> 4, int.from_bytes(body[:2], "big")
        self._heard = self._simulation.now
        if kind == PUBLISH:
            self._receive(first, body)
            return
        self._note(f"gets {_NAMES[kind]} {body[:4].hex(' ')}")
        if kind == CONNACK:
            if body[1] or (self._discards and self.lacks_store):
                self._leave()
            else:
                self._accepted(bool(body[0]))
        elif kind == DISCONNECT:
            require(body[0] in _ENDS, 14, f"{self.name} is disconnected with {body[0]:#x}")
        elif kind in (SUBACK, UNSUBACK):
            self._changed(body[-1])
        elif kind == PUBREL:
            self._held.pop(packet_id, None)
            self._answer_later(PUBCOMP, packet_id, None)
        else:
            self._answered(kind, packet_id, sum(body[2:3]))

    # subscribing

    def change(self, area: str, subscribes: bool) -> None:
        """Subscribe or unsubscribe, and repeat that until it is answered."""
        self._changes.append((area, subscribes))
        if self._is_accepted and len(self._changes) == 1:
            self._request_change()

    def _inbox_of(self, area: str) -> Inbox:
        return self._simulation.group if area == SHARED else self.inbox

    def _request_change(self) -> None:
        if not self._changes:
            return
        area, subscribes = self._changes[0]
        self._note(f"{'subscribes to' if subscribes else 'unsubscribes from'} {area}")
        body = b"\xff\xff" + self._properties() + text(f"{'$share/g/' * (area == SHARED)}{area}/#")
        if subscribes:
            self._inbox_of(area).unsubscribed.pop(area, None)
            self._send(0x82, body + bytes([self._qos]))
        else:
            self._inbox_of(area).subscribed.pop(area, None)
            self._send(0xA2, body)

    def _changed(self, reason: int) -> None:
        area, subscribes = self._changes.popleft()
        require(not subscribes or reason == self._qos, 14, f"{self.name} is granted {reason:#x}")
        inbox = self._inbox_of(area)
        moments = inbox.subscribed if subscribes else inbox.unsubscribed
        moments.setdefault(area, self._simulation.count())
        self._simulation.totals["SUBACKs" if subscribes else "UNSUBACKs"] += 1
        self._request_change()

    # publishing

    def publish(self, area: str = "") -> Message | None:
        """Publish a message, if it has a connection and a free packet id."""
        chance, simulation = self._chance, self._simulation
        packet_id = next((each for each in _IDS if each not in self._open), 0)
        if not (packet_id and self._is_accepted):
            return None
        area, moment = area or chance.choice((*AREAS, SHARED)), simulation.count()
        retain = area != SHARED and chance.random() < simulation.retained_share
        payload = b"<%d>" % moment + bytes(chance.choice((0, 0, 0, 40, 600)))
        topic, qos = f"{area}/{chance.randrange(8)}", chance.choice(simulation.qualities)
        message = Message(self.name, topic, qos, retain, moment, payload)
        self._open[packet_id] = simulation.published[payload] = message
        self._offer(packet_id, message)
        return message

    def _offer(self, packet_id: int, message: Message) -> None:
        is_repeat = message.attempts > 0
        message.attempts += 1
        self._simulation.totals["messages repeated by devices"] += is_repeat
        self._note(f"{'repeats' if is_repeat else 'publishes'} {message} as {packet_id}")
        head = text(message.topic) + struct.pack(">H", packet_id) + self._properties()
        flags = is_repeat << 3 | message.qos << 1 | message.retain
        self._send(PUBLISH << 4 | flags, head + message.payload)

    def _answered(self, kind: int, packet_id: int, reason: int) -> None:
        what = f"{self.name} gets {_NAMES[kind]} {packet_id}"
        require(packet_id in self._open, 14, f"{what}, which is not in use")
        message = self._open.pop(packet_id)
        expected = (PUBCOMP, PUBACK, PUBREC)[message.qos if message else 0]
        require(kind == expected, 14, f"{what} for {message}")
        if message is not None:
            self._simulation.totals["acks" if reason < 0x80 else "refusals"] += 1
        if message is not None and reason < 0x80:
            message.acknowledged = self._simulation.count()
            if kind == PUBREC:
                self._open[packet_id] = None
                self._acknowledge(PUBREL, packet_id)

    # receiving

    def _receive(self, first: int, body: bytes) -> None:
        end, qos = 2 + body[1], first >> 1 & 3
        packet_id = int.from_bytes(body[end : end + 2], "big")
        start = end + 2 + (1 + body[end + 2] if self.version == 5 else 0)
        if body[2:end] == WILLS.encode():
            self._note(f"gets the will {body[start:]!r}")
            self._simulation.wills.received[body[start:]] += 1
            self._simulation.totals["wills"] += 1
            self._answer_later(PUBACK, packet_id, None)
            return
        message = self._simulation.message_with(body[start:])
        self._note(f"gets {message} as {packet_id}, flags {first & 15:04b}")
        what = f"{self.name} gets {message} as {packet_id}"
        is_right = (body[2:end].decode(), qos) == (message.topic, min(message.qos, self._qos))
        require(is_right, 14, f"{what} on {body[2:end]!r} with QoS {qos}")
        require(packet_id not in self._in_flight, 14, f"{what}, which is in use")
        self._in_flight.add(packet_id)
        require(len(self._in_flight) <= self._window, 14, f"{what}, beyond its Receive Maximum")
        held = self._held.get(packet_id)
        require(held in (None, message), 12, f"{what}, the id of {held}")
        is_retained = bool(first & 1)
        if is_retained:
            self.retained[message.topic] = message
        else:
            self._check_turn(message, qos)
            if held is None:
                self._inbox_of(message.area).add(message, qos)
        if qos == 2:
            self._held[packet_id] = message
        self._answer_later(
            PUBACK if qos == 1 else PUBREC, packet_id, None if is_retained else message
        )

    def _check_turn(self, message: Message, qos: int) -> None:
        """What an earlier connection has left unanswered comes first."""
        inbox = self.inbox
        self._due = due = [*filter(inbox.expects, self._due)]
        is_new = message not in self._inbox_of(message.area).messages
        if due and message is not due[0] and message.area != SHARED:
            # with QoS 1, the store may have a message twice
            is_early = is_new or (qos == 2 and message in due)
            require(not is_early, 13, f"{self.name} resumes with {message} before {due[0]}")
        if message in due:
            due.remove(message)
            self._simulation.totals["messages repeated by servers"] += 1
        if is_new and inbox.expects(message):
            self._unanswered[message] = None

    def _answer_later(self, kind: int, packet_id: int, message: Message | None) -> None:
        self._answers.append((kind, packet_id, message))
        delay = self._simulation.cluster.scheduler.delay(self.slowness)
        self._simulation.after(delay, self._answer, self._connection)

    def _answer(self, connection: MqttConnection) -> None:
        if connection is self._connection:
            kind, packet_id, message = self._answers.popleft()
            if message is not None:
                self._unanswered.pop(message, None)
            if kind != PUBREC:
                self._in_flight.discard(packet_id)
            self._acknowledge(kind, packet_id)
