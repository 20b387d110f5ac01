"""A client that the dashboard lists by its name."""

from __future__ import annotations

import json
import socket

from pubsub.testing.child import ChildServer


class Client:
    """A client with a name, which sends lines."""

    def __init__(self, server: ChildServer, name: str, **connect: str) -> None:
        self._socket = socket.create_connection((server.host, server.port))
        self.send("CONNECT " + json.dumps({"name": name, "verbose": False, **connect}))

    def send(self, *lines: str) -> None:
        self._socket.sendall("".join(f"{line}\r\n" for line in lines).encode())

    def close(self) -> None:
        self._socket.close()
