"""A WebSocket that looks like a socket, so that the clients of NATS and MQTT work over it."""

from __future__ import annotations

import io
import socket
import ssl
from typing import Any

from tests.support.client import Wire
from tests.support.peer_frames import CLOSE, REQUEST, masked

__all__ = ["Frames"]


class Frames(io.RawIOBase):
    """:raises ConnectionError: the server refuses the upgrade."""

    def __init__(self, below: socket.socket, path: str = "/") -> None:
        self._below, self._rest = Wire(below), b""
        self.shutdown = below.shutdown
        scheme = "https" if isinstance(below, ssl.SSLSocket) else "http"
        more = f"Origin: {scheme}://localhost:8080\r\n"
        more += "Sec-WebSocket-Protocol: mqtt\r\n" * (path == "/mqtt")
        self._below.send(REQUEST[:-2].replace(b"/", path.encode(), 1), more)
        if b" 101 " not in (status := self._below.readline()):
            raise ConnectionError(status)
        while self._below.readline().strip():
            pass

    def sendall(self, data: bytes) -> None:
        self._below.send(masked(data))

    def recv(self, size: int) -> bytes:
        while not self._rest:
            first, length = self._below.read(2) or (CLOSE, 0)
            if first == CLOSE:
                return b""
            if length > 125:
                length = int.from_bytes(self._below.read(2 if length == 126 else 8), "big")
            self._rest = self._below.read(length)
        data, self._rest = self._rest[:size], self._rest[size:]
        return data

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        self._below.close()
        super().close()
