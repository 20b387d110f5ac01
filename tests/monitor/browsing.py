"""Requests pages without a network, and follows their links."""

from __future__ import annotations

from html.parser import HTMLParser
from typing import Any

from twisted.internet.testing import StringTransport

from pubsub.monitor.server import MonitorSite


class Links(HTMLParser):
    """Where a page leads, and that its tags are closed."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.targets: list[str] = []
        self.open: list[str] = []
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag != "meta":
            self.open.append(tag)
        self.targets += [value or "" for name, value in attrs if name in ("href", "src")]

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


class Browser:
    """One connection to a site."""

    def __init__(self, site: MonitorSite) -> None:
        self.clock: Any = site.reactor
        self.protocol: Any = site.buildProtocol(None)
        self.transport = StringTransport()
        self.transport.abortConnection = self.transport.loseConnection  # type: ignore[attr-defined]
        self.protocol.makeConnection(self.transport)

    def send(self, request: bytes, step: int = 0) -> tuple[int, dict[str, str], bytes]:
        """Status, headers and body of the answer."""
        step = step or len(request)
        for start in range(0, len(request), step):
            self.protocol.dataReceived(request[start : start + step])
        self.clock.advance(0)
        head, _, body = self.transport.value().partition(b"\r\n\r\n")
        self.transport.clear()
        status, *lines = head.decode().split("\r\n")
        headers = dict(line.lower().split(": ", 1) for line in lines)
        return int(status.split()[1]), headers, body
