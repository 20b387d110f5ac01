"""The response to a browser that has opened the dashboard."""

from __future__ import annotations

import json
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.web.http_headers import Headers

__all__ = ["OpenPage", "row_names"]


class OpenPage:
    """The request whose response has the events."""

    method = b"GET"

    def __init__(self) -> None:
        self.requestHeaders = Headers()
        self.channel: Any = self
        self.transport = self
        self.producer: Any = None
        self.aborted = False
        self._sent = b""
        self._gone: Deferred[None] = Deferred()

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        assert streaming
        self.producer = producer

    def notifyFinish(self) -> Deferred[None]:
        return self._gone

    def write(self, data: bytes) -> None:
        self._sent += data

    def abortConnection(self) -> None:
        self.aborted = True

    def close(self) -> None:
        """The browser leaves."""
        self.channel = None
        self._gone.errback(ConnectionDone())

    def events(self, kind: str = "") -> list[Any]:
        """Return the data of the events so far, of one kind, and forget all."""
        sent, self._sent = self._sent, b""
        found = []
        for event in sent.decode("ascii").split("\n\n")[:-1]:
            name, data = event.split("\n")
            if not kind or name == f"event: {kind}":
                found.append(json.loads(data.removeprefix("data: ")))
        return found


def row_names(table: Any) -> list[str]:
    """The names in the rows of a table."""
    return [row["name"] for row in table["rows"]]
