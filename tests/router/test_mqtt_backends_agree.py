"""Random MQTT conversations, damaged and split at random bytes, are equal in both backends.

Under ``tests.sanitize``, this is the fuzzer of the compiled parser. ``PUBSUB_AGREE_EXAMPLES=5000``
tests 5000 new conversations.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock

from pubsub.interfaces import IRouterBackend, RouterSettings
from pubsub.router.mqtt_keepers import RETAINED, SESSIONS
from pubsub.wire.mqtt.fields import prefixed
from pubsub.wire.mqtt.topics import parse_filter
from tests.router.agreement import CONVERSATIONS
from tests.router.devices import PING, REFUSED, STORED, Device, Fleet, ack, packet, publish

pytestmark = pytest.mark.thorough

LEVELS = [b"a", b"s", b"b"] * 6 + [
    b"",
    b"$x",
    b"*",
    b">",
    b"a.b",
    b"  ",
    "é€😀".encode(),
    b".20",
]
TEXTS = [
    b"", b"k", b"v w", b" v", b"a:b", b"%41=%", b"v ", b"\x7f", "é".encode(), b"Nats-Msg-Id",
    b"Nats-TTL", b"Content-Type", b"Nmqtt-Pub", b"$MQTT.1", b"long " * 250,
]  # fmt: skip
LINES = [
    b"Nmqtt-Retain:1", b"K: v", b"K", b":", b"\xff: v", b"Nmqtt-Format:1", b"Nmqtt-Expires:1002",
    b"Nmqtt-Expires: 999999999999999999", b"Content-Type: t", b"Nmqtt-Type:%0a%2",
    b"Nmqtt-Response:a%2Fb", b"Nmqtt-Correlation:QUI=", b"Nmqtt-Correlation:QQ==",
    b"Nmqtt-Property:%C3%a9=%3D=", b"Nats-Msg-Id: $MQTT.1", b"K: " + b"v" * 65536,
]  # fmt: skip
TOKENS = [b"a", b"s", b"b"] * 3 + b"/ // a/b /20 /2A /2a /2F /41 a/ + * $x \xff \xc3\xa9".split()
ANSWERS = [STORED] * 8 + [REFUSED, b"", b'{"stream":"S","seq":0}', b'{"stream":"S","domain":"x"}']


class Mapper:
    def map(self, subject: bytes) -> tuple[bytes, bool]:
        return (b"s.mapped" if subject == b"b" else subject), False


class Conversation:
    """Takes random steps, which the seed alone decides as long as the backends agree."""

    def __init__(self, backend: IRouterBackend, seed: int) -> None:
        self.random = Random(seed)
        self.pick = self.random.choice
        self.fleet = fleet = Fleet(backend, RouterSettings(seed=1, max_pending=300_000))
        fleet.keep()
        fleet.tickets.sessions = self.pick([b"", fleet.tickets.sessions])
        fleet.tickets.is_patient = self.pick([False, True])
        fleet.router.set_mapper("$G", self.pick([None, Mapper()]))
        fleet.attach("nats").feed(b"SUB > 1\r\n")
        self.prepare: Callable[[Device], None] = lambda device: None
        self.devices = [self.connect() for _ in range(3)]

    def connect(self) -> tuple[Device, int]:
        pick = self.pick
        version = pick([3, 4, 5, 5, 5])
        device = self.fleet.device(
            version,
            window=pick([1, 3, 100]),
            receive_maximum=pick([2, 100]),
            max_packet_out=pick([0, 0, 40]),
            aliases_in=2,
            aliases_out=pick([0, 2]),
            session=pick([b"", b"K"]),
            inbox=pick([b"", b"_INBOX.i"]),
        )
        device.subscribe(pick([b"#", b"a/#", b"s/+"]), pick([0, 1, 2]))
        device.link.trace = self.rarely()
        if self.rarely():
            device.link.set_permissions(*[lambda subject, *_: subject != b"a"] * 3)
        self.prepare(device)
        return device, version

    def rarely(self) -> bool:
        return self.random.random() < 0.1

    def some(self, choices: list[bytes], least: int = 1) -> list[bytes]:
        return self.random.choices(choices, k=self.pick([least, least, 2, 2, 3]))

    def damaged(self, data: bytes) -> bytes:
        if not self.rarely():
            return data
        at = self.random.randint(0, min(len(data), 80))
        new = self.pick([b"", b"\0", b"\x80", b"\xff", b"=", self.random.randbytes(1)])
        return data[:at] + new + data[at + self.pick([0, 1, 1, len(data)]) :]

    def payload(self) -> bytes:
        return b"p" * self.pick([995, 1000, 8193, 20_000] if self.rarely() else [0, 1, 120])

    def properties(self) -> bytes:
        text = [prefixed(self.pick(TEXTS)) for _ in range(7)]
        every = [
            b"\1\1", b"\2\0\0\0\3", b"\3" + text[0], b"\x08" + text[1], b"\x09" + text[2],
            b"\x23\0\1", b"\x26" + text[3] + text[4], b"\x26" + text[5] + text[6],
        ]  # fmt: skip
        return self.damaged(b"".join(self.random.sample(every, self.pick([0, 0, 1, 3, 8]))))

    def packet(self, version: int) -> bytes:
        pick = self.pick
        if self.rarely():
            return pick([PING, packet(0x82, b"any"), packet(0xE0, b"")])
        if pick([True, False, False]):
            rest = pick([b"", b"\0", b"\0\0", b"\x80"]) if version == 5 else b""
            return ack(pick([0x40, 0x50, 0x62, 0x70]), pick([1, 2, 3]), rest)
        flags = pick([0, 2, 4, 12]) | self.rarely()
        topic = b"/".join(self.some(LEVELS))
        properties = self.properties() if version == 5 else None
        number = pick([1, 2, 3] if flags & 4 else [3, 300, 400, 65535])
        return publish(topic, self.payload(), flags, number, properties)

    def message(self) -> tuple[bytes, bytes, bytes]:
        lines = [b"NATS/1.0", self.pick([b"Nmqtt-Pub:1", b"Nmqtt-Pub:2", b"A:b"])]
        lines += map(self.damaged, self.some(LINES, 0))
        headers = self.damaged(b"\r\n".join(lines) + b"\r\n\r\n")
        return b".".join(self.some(TOKENS)), b"" if self.rarely() else headers, self.payload()

    def step(self) -> Any:
        pick, fleet = self.pick, self.fleet
        place = self.random.randrange(3)
        if self.devices[place][0].link.closed:
            self.devices[place] = self.connect()
        device, version = self.devices[place]
        others = ["filter", "filter", "nats", "nats", "commit", "store", "time", "leader"]
        kind = pick(["input"] * 5 + others)
        if kind == "input":
            data = self.damaged(b"".join(self.packet(version) for _ in range(pick([1, 1, 3]))))
            while data:
                cut = pick([1, 2, self.random.randint(1, len(data)), len(data)])
                device.link.feed(data[:cut])
                data = data[cut:]
        elif kind == "filter":
            text = b"/".join(self.some([b"a", b"s", b"+", b"+", b"$x"])) + pick([b"", b"/#"])
            wanted = parse_filter(b"$share/g/" * self.rarely() + text)
            if self.rarely():
                return device.mqtt.unsubscribe(wanted)
            options = pick([0, 1, 2]) | pick([0, 4, 8])
            return device.mqtt.subscribe(wanted, options, pick([0, 1, 2**28 - 1]), self.rarely())
        elif kind == "nats":
            subject, headers, payload = self.message()
            return fleet.peers["nats"].link.publish(subject, pick([b"", *TOKENS]), headers, payload)
        elif kind == "commit":
            kept, fleet.kept = [each for each in fleet.kept if each[1]], []
            for each in self.random.sample(kept, len(kept)):
                fleet.router.publish("$G", each[1], b"", b"", self.damaged(pick(ANSWERS)))
        elif kind == "store":
            device.mqtt.wants_room = True
            device.mqtt.complete(pick([1, 2, 3]))
            chosen = device.mqtt.reserve() if self.rarely() else 0
            return device.mqtt.send(*self.message(), pick([3, 4, 10]), (5,), pick([0, 9]), chosen)
        elif kind == "leader":
            return getattr(fleet.tickets, pick(["suspend", "rewind", "resume", "resume"]))(
                pick([RETAINED, SESSIONS])
            )
        else:
            fleet.now += 1
            return fleet.tickets.expire()
        return None

    def seen(self) -> Any:
        """What has happened since the last call."""
        fleet = self.fleet
        output = {name: fleet.output(name) for name in fleet.peers}
        windows = [(device.mqtt.room, device.mqtt.held_bytes) for device, _ in self.devices]
        # These come once for each read, and the compiled router joins input that has waited.
        late = {"acknowledged": 1, "released": 2}
        calls = [call for call in fleet.calls() if call[1:] != ("acknowledged",)]
        return sorted(calls, key=lambda call: late.get(call[1], 0)), output, windows


@CONVERSATIONS
@given(seed=st.integers(0, 2**64))
def test_both_backends_agree(both_backends: tuple[IRouterBackend, ...], seed: int) -> None:
    oracle, other = (Conversation(backend, seed) for backend in both_backends)
    for number in range(150):
        assert other.step() == oracle.step(), f"step {number}"
        assert other.seen() == oracle.seen(), f"step {number}"
    assert other.fleet.state() == oracle.fleet.state()


def test_handlers_may_do_anything_in_any_call(backend: IRouterBackend) -> None:
    """Also if each operation takes a turn of its own."""
    converse_disturbed(backend)


@CONVERSATIONS
@given(seed=st.integers(0, 2**64))
def converse_disturbed(backend: IRouterBackend, seed: int) -> None:
    conversation, clock = Conversation(backend, seed), Clock()
    fleet = conversation.fleet
    budget = iter(range(30))

    def disturb(*arguments: object) -> None:
        if conversation.rarely() and next(budget, None) is not None:
            conversation.step()
            if conversation.rarely():
                conversation.pick(conversation.devices)[0].link.close()
                gc.collect(0)

    def prepare(device: Device) -> None:
        device.link.trace = True
        device.on["reserve"] = disturb
        for name in ("traced", "fault", "acknowledged", "released", "packet_received", "stall"):
            device.on[name] = disturb

    conversation.prepare = prepare
    if seed % 2:
        fleet.router.share_turns(clock, 0.0, 1)
    for _ in range(60):
        conversation.step()
        fleet.router.flush()
        clock.advance(0)
    for peer in list(fleet.peers.values()):
        peer.on.clear()
    for peer in fleet.peers.values():
        peer.link.close()
    fleet.tickets.close()
    clock.advance(0)
    assert fleet.router.subscription_count("$G") == 0
