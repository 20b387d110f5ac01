"""What devices know, and what the guarantees of MQTT make of it.

A *moment* is a number from the counter of the simulation. An *area* is the first level of a topic;
each filter selects one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from tests.simulation.model import require
from tests.simulation.mqtt.connection import MqttConnection

__all__ = ["AREAS", "SHARED", "STREAMED", "WILLS", "Inbox", "Message", "Wills", "check_retained"]

#: the area of the shared subscription, and the one on which a stream listens
SHARED, STREAMED = "jobs", "DEVICES"
#: the topic of all wills
WILLS = "wills"
AREAS = ("a", "b", STREAMED)


@dataclass(eq=False)
class Message:
    """A published message.

    :ivar sent: the moment of its first PUBLISH.
    :ivar acknowledged: that of its PUBACK or PUBREC; 0 without one, or after a refusal.
    """

    sender: str
    topic: str
    qos: int
    retain: bool
    sent: int
    payload: bytes
    attempts: int = 0
    acknowledged: int = 0

    def __str__(self) -> str:
        retained = ", retained" * self.retain
        return f"<{self.sent}> ({self.sender}, {self.topic}, QoS {self.qos}{retained})"

    @property
    def area(self) -> str:
        return self.topic.partition("/")[0]

    def precedes(self, other: Message) -> bool:
        """Whether it has to be stored first. An attempt without an answer may arrive any time."""
        if not self.acknowledged or self.attempts > 1:
            return False
        return (self.sent if self.sender == other.sender else self.acknowledged) < other.sent


class Inbox:
    """What a session, a shared subscription or a stream has received.

    :ivar subscribed: by area, the moment of SUBACK, until an UNSUBSCRIBE is sent.
    :ivar unsubscribed: by area, the moment of UNSUBACK, until a SUBSCRIBE is sent.
    :ivar messages: in the order of their first arrivals.
    """

    def __init__(self, name: str, moment: int = 0) -> None:
        self.name = name
        self.subscribed: dict[str, int] = {}
        self.unsubscribed = dict.fromkeys((*AREAS, SHARED), moment)
        self.messages: dict[Message, None] = {}

    def add(self, message: Message, qos: int) -> None:
        """A message has arrived, and is no repetition of a packet with QoS 2."""
        is_wanted = message.sent <= self.unsubscribed.get(message.area, message.sent)
        require(is_wanted, 11, f"{self.name} gets {message} without a subscription")
        require(qos < 2 or message not in self.messages, 12, f"{self.name} gets {message} twice")
        self.messages[message] = None

    def expects(self, message: Message) -> bool:
        """Whether a subscription has existed ever since before a message was sent."""
        return message.sent > self.subscribed.get(message.area, message.sent)

    def check_complete(self, published: Iterable[Message]) -> None:
        """Check an inbox for which nothing is under way."""
        for each in published:
            if each.acknowledged and self.expects(each):
                require(each in self.messages, 10, f"{self.name} lacks {each}")

    def check_order(self) -> None:
        """Check the order, when all answers to the publishers are known."""
        latest: dict[str, Message] = {}
        for each in filter(self.expects, self.messages):
            for other in filter(each.precedes, latest.values()):
                require(False, 13, f"{self.name} gets {each} after {other}")
            if each.sent >= latest.get(each.sender, each).sent:
                latest[each.sender] = each


class Wills:
    """The wills, by their payloads.

    :ivar accepted: the connections that have had a CONNACK.
    :ivar unprotected: those whose server has answered without the store.
    """

    def __init__(self) -> None:
        self.accepted: dict[bytes, MqttConnection] = {}
        self.unprotected: set[bytes] = set()
        self.received: Counter[bytes] = Counter()

    def trouble(self) -> str:
        """A will that is missing, or whose connection is open; ``""`` if there is none."""
        for will, connection in self.accepted.items():
            if connection.is_open == (will in self.received) and will not in self.unprotected:
                return f"the will of {will!r} is {'false' if connection.is_open else 'missing'}"
        return ""


def check_retained(found: dict[str, Message], published: Iterable[Message]) -> None:
    """Check the retained messages, by topic, that a subscription gets after all were published."""
    for each in published:
        if each.retain and each.acknowledged:
            kept = found.get(each.topic)
            require(kept and not kept.precedes(each), 10, f"{kept} is retained instead of {each}")
