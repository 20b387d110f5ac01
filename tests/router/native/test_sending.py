"""Short output to many devices, which a thread writes."""

from __future__ import annotations

import os
from contextlib import suppress
from random import Random

import pytest
from twisted.internet.task import Clock

from tests.router.devices import OPTIONS
from tests.router.native.sockets import Sockets
from tests.support.patience import wait_for


class Devices:
    """MQTT links on socket pairs."""

    def __init__(self, sockets: Sockets) -> None:
        self.clock, self.router = Clock(), sockets.router
        self.router.share_turns(self.clock, 60.0)
        self.ends = [sockets.end(OPTIONS) for _ in range(100)]
        for end in self.ends:
            self.router.mqtt_link(end.link, end.handler, 1000)

    def write(self, data: bytes) -> None:
        for end in self.ends:
            end.link.write(data)
        self.router.flush()


@pytest.fixture
def devices(many_descriptors: None, sockets: Sockets) -> Devices:
    return Devices(sockets)


def test_the_thread_writes_without_another_turn(devices: Devices) -> None:
    if len(getattr(os, "sched_getaffinity", lambda _: ())(0)) < 2:
        pytest.skip("the thread needs a second processor: use Linux with two")
    devices.write(b"ack")
    last = devices.ends[-1]
    wait_for(lambda: last.received() == b"ack", "the last copy")
    assert last.link.pending_bytes == 3
    devices.clock.advance(0)
    assert (last.link.pending_bytes, last.received()) == (0, b"")
    assert not devices.clock.getDelayedCalls()


def test_output_arrives_once_and_in_order_whoever_writes_it(devices: Devices) -> None:
    random, sent = Random(1), b""
    received = dict.fromkeys(devices.ends, b"")
    for turn in range(200):
        data = b"%d," % turn * random.choice([1, 1, 1, 30])
        devices.write(data)
        sent += data
        for end in random.sample(devices.ends, 20):
            end.link.flush()
            received[end] += end.received()
        if random.random() < 0.5:
            devices.clock.advance(0)
    devices.clock.advance(0)
    assert {received[end] + end.drain() for end in devices.ends} == {sent}


def test_the_transport_learns_of_a_full_or_broken_socket(devices: Devices) -> None:
    full, broken, usual = devices.ends[:3]
    with suppress(BlockingIOError):
        while True:
            full.ours.send(bytes(1000))
    broken.theirs.close()
    devices.write(b"ack")
    devices.clock.advance(0)
    assert [end.transport.writing for end in (full, broken, usual)] == [1, 1, 0]
    assert full.drain().lstrip(b"\0") == b"ack"


def test_nothing_is_written_to_a_descriptor_that_was_given_back(devices: Devices) -> None:
    devices.write(b"ack")
    for end in reversed(devices.ends):
        end.link.unbind()
        end.ours.send(b"|")
    devices.clock.advance(0)
    assert {(end.received(), bytes(end.handler.output)) for end in devices.ends} <= {
        (b"ack|", b""),
        (b"|", b"ack"),
    }
    assert not any(end.link.pending_bytes for end in devices.ends)
