"""A client of JetStream's API."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from bench.clients import Client, wait_for
from bench.generator import Failure
from bench.servers import RunningServer

__all__ = ["Requester"]

_INBOX = "_INBOX.bench"
#: Maximum seconds for one answer.
_PATIENCE = 60.0


class Requester:
    """A client that sends requests and waits for their answers."""

    #: the subject of the answers
    inbox = _INBOX

    def __init__(self, instance: RunningServer) -> None:
        self.client = Client(instance.port, instance.server.label)
        self.client.send(f"SUB {_INBOX} 1\r\n".encode())

    def publish(self, lines: bytes, subject: str, payload: bytes = b"") -> None:
        """Send lines, followed by a message whose answer :meth:`answer` returns."""
        head = f"PUB {subject} {_INBOX} {len(payload)}\r\n".encode()
        self.client.send(b"".join((lines, head, payload, b"\r\n")))

    def answer(self) -> Any:
        """Return the next answer.

        :raises Failure: there is no answer, or it is an error.
        """
        messages = self.client.messages
        wait_for([self.client], lambda: bool(messages), _PATIENCE, "no answer of JetStream")
        found = json.loads(messages.pop(0).payload or b'{"error":"there is no JetStream"}')
        if "error" in found:
            raise Failure(f"JetStream: {found['error']}")
        return found

    def request(self, api: str, **fields: object) -> Any:
        """Send a request to the API, and return its answer."""
        self.publish(b"", f"$JS.API.{api}", json.dumps(fields).encode() if fields else b"")
        return self.answer()

    def request_all(self, requests: Iterable[tuple[str, object]]) -> list[Any]:
        """Send several requests at once, and return their answers as they arrive."""
        sent = [
            self.publish(b"", f"$JS.API.{api}", json.dumps(request).encode() if request else b"")
            for api, request in requests
        ]
        return [self.answer() for _ in sent]

    def close(self) -> None:
        """Close the connection."""
        self.client.close()
