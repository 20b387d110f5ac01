"""Clients with persistent sessions that go on, as the standard says, whatever the servers do."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from itertools import cycle
from threading import Event, Thread

from tests.mqtt.device import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, Device
from tests.support.patience import wait_for

#: so few that they are used again and again
_IDS = range(1, 21)


class Fleet:
    """Publishes numbers with QoS 2, and receives them in sessions that subscribe already.

    :ivar received: the numbers by client id.
    :ivar busy: while it is cleared, there are four messages a second, except in :meth:`advance`.
    """

    def __init__(self, ports: Sequence[int], receivers: Sequence[str]) -> None:
        self._ports = ports
        self.received: dict[str, list[int]] = {name: [] for name in receivers}
        self.published = self._goal = 0
        self.busy = Event()
        self.busy.set()
        self._held: dict[str, set[int]] = {name: set() for name in receivers}
        #: the number by packet id, or ``None`` after PUBREC
        self._open: dict[int, int | None] = {}
        self._enough, self._ended = Event(), Event()
        self._devices: dict[str, Device] = {}
        work = {"sender": self._send, **dict.fromkeys(receivers, self._receive)}
        self._threads = [Thread(target=self._stay, args=each, daemon=True) for each in work.items()]
        for thread in self._threads:
            thread.start()

    def _stay(self, name: str, work: Callable[[str, Device], None]) -> None:
        ports = cycle([*self._ports[len(name) % len(self._ports) :], *self._ports])
        while not self._ended.is_set():
            with suppress(OSError), closing(Device(next(ports))) as device:
                self._devices[name] = device
                if not self._ended.is_set() and not device.connect(name, clean=False).code:
                    work(name, device)
            time.sleep(0.02)

    def _send(self, name: str, device: Device) -> None:
        for packet_id, number in self._open.items():
            if number is None:
                device.answer(PUBREL, packet_id)
            else:
                device.offer("t", b"%d" % number, 12, packet_id)
        while True:
            for packet_id in self._next_ids():
                self._open[packet_id] = self.published
                self.published += 1
                device.offer("t", b"%d" % (self.published - 1), 4, packet_id)
            first, body = device.read()
            if first >> 4 == PUBREC:
                self._open[body[1]] = None
                device.answer(PUBREL, body[1])
            else:
                del self._open[body[1]]

    def _next_ids(self) -> Iterable[int]:
        ids = set(_IDS) - set(self._open)
        if self.published >= self._goal and not self.busy.wait(0 if self._open else 0.25):
            ids = set() if self._open else {_IDS[0]}
        return () if self._enough.is_set() else ids

    def _receive(self, name: str, device: Device) -> None:
        held = self._held[name]
        while True:
            first, body = device.read()
            if first >> 4 != PUBLISH:
                held.discard(int.from_bytes(body, "big"))
                device.send(PUBCOMP << 4, body)
                continue
            message = device.parse(first, body)
            if message.qos == 1 or message.packet_id not in held:
                self.received[name].append(int(message.payload))
            held.add(message.packet_id)
            device.answer(PUBACK if message.qos == 1 else PUBREC, message.packet_id)

    def advance(self, count: int) -> None:
        """Wait until so many more messages are published."""
        self._goal = goal = self.published + count
        wait_for(lambda: self.published >= goal, "more messages")

    def finish(self) -> None:
        """Publish no more, and wait for the last PUBCOMP."""
        self._enough.set()
        wait_for(lambda: not self._open, "the last PUBCOMP")

    def close(self) -> None:
        self._ended.set()
        for device in [*self._devices.values()]:
            with suppress(OSError):
                device.socket.shutdown(2)
        for thread in self._threads:
            thread.join()
