"""The packets of one MQTT connection over the simulated network, without the server's codec."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.protocol import Factory, Protocol

from tests.mqtt.device import sized

if TYPE_CHECKING:
    from tests.simulation.machine import Machine

__all__ = ["PORT", "MqttConnection"]

PORT = 1883
#: No partition has this address, so devices also reach a server that is cut off from the others.
_ADDRESS = "192.0.2.200"


class MqttConnection(Protocol):
    """It is its own reactor for the network, so that its callbacks run outside of the servers.

    :param hello: the body of CONNECT.
    :param got: called with the first byte and the body of each packet.
    """

    is_alive = True
    transport: Any

    def __init__(self, machine: Machine, hello: bytes, got: Callable[[int, bytes], object]) -> None:
        self._process = machine.process
        self._hello, self._got = hello, got
        self._buffer = b""
        self._is_over = False
        network: Any = machine.network
        network.powered.add(_ADDRESS)
        factory = Factory.forProtocol(lambda: self)
        dialled = network.connect(self, _ADDRESS, machine.address, PORT, factory)
        dialled.addErrback(self.connectionLost)

    @property
    def is_open(self) -> bool:
        """False after a power cut, too: a keepalive would also hide a server that is stuck."""
        return self._process.is_alive and not self._is_over

    def arrive(self, function: Callable[..., object], *arguments: Any) -> None:
        self._process.scheduler.after(0, function, *arguments)

    def send(self, first: int, body: bytes) -> None:
        self.transport.write(bytes([first]) + sized(body))

    def leave(self, *, silently: bool) -> None:
        """Read no more. A silent end leaves the server with a connection to take over."""
        self._is_over = True
        if self.transport is not None:
            self.transport.vanish(silently)

    def connectionMade(self) -> None:
        if self._is_over:
            self.transport.loseConnection()
        else:
            self.send(0x10, self._hello)

    def connectionLost(self, reason: Any = None) -> None:
        self._is_over = True

    def dataReceived(self, data: bytes) -> None:
        self._buffer += data
        while len(data := self._buffer) >= 2 and not self._is_over:
            # no packet here has 16 KiB
            at, size = (2, data[1]) if data[1] < 128 else (3, data[1] - 128 + 128 * sum(data[2:3]))
            if len(data) < at + size:
                return
            self._buffer = data[at + size :]
            self._got(data[0], data[at : at + size])
