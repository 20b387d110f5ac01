"""Subscribers that record all messages, each in a thread of its own."""

from __future__ import annotations

import socket
import threading
from collections import Counter
from contextlib import suppress
from types import TracebackType

from pubsub.testing.child import ChildServer
from tests.hostile.peers import Peer, hello
from tests.support.client import Client, dial, pub
from tests.support.patience import PATIENCE

__all__ = ["Ear", "Ears", "publish"]


def publish(peer: Peer, subject: str, *payloads: bytes) -> None:
    """Publish, and wait until the server has processed it."""
    peer.send(*(pub(subject, each) for each in payloads))
    peer.ping()


class Ear:
    """A subscriber. Made by :meth:`Ears.listen`.

    :ivar received: subject and payload of each message, or the payload's size if it is long.
    """

    def __init__(self, server: ChildServer, *subjects: str, long: int) -> None:
        self._peer = Client(dial(server.port, server.host))
        self._long = long
        self._sids = 0
        self.received: list[tuple[str, bytes | int]] = []
        self._pongs = threading.Semaphore(0)
        self._peer.send(hello())
        self._thread = threading.Thread(target=self._listen, daemon=True)
        self._thread.start()
        self.subscribe(*subjects)

    def subscribe(self, *subjects: str) -> int:
        """Subscribe to ``"subject"`` or ``"subject queue"``; return the number of the last
        subscription."""
        for subject in subjects:
            self._sids += 1
            self._peer.send(b"SUB %b %d\r\n" % (subject.encode(), self._sids))
        self.settle()
        return self._sids

    def unsubscribe(self, sid: int) -> None:
        """End a subscription; the first one has the number 1."""
        self._peer.send(b"UNSUB %d\r\n" % sid)
        self.settle()

    def settle(self) -> None:
        """Wait until the server has processed all lines of this client, and this client all earlier
        messages."""
        self._peer.send(b"PING\r\n")
        assert self._pongs.acquire(timeout=PATIENCE), "no PONG"

    def payloads(self, subject: str) -> list[bytes | int]:
        """Return the payloads on a subject, in order."""
        return [payload for where, payload in list(self.received) if where == subject]

    def counts(self) -> Counter[str]:
        """Return the number of messages by subject."""
        return Counter(where for where, _ in list(self.received))

    def hang_up(self) -> None:
        """Disconnect."""
        with suppress(OSError):
            self._peer.socket.shutdown(socket.SHUT_RDWR)
        self._thread.join(PATIENCE)
        self._peer.close()

    def _listen(self) -> None:
        # closing either end of the connection ends the thread
        with suppress(OSError):
            self._peer.socket.settimeout(None)
            while line := self._peer.line():
                if line.startswith(b"MSG "):
                    message = self._peer.read_message(line)
                    size = len(message.payload)
                    kept = size if size > self._long else message.payload
                    self.received.append((message.subject, kept))
                elif line == b"PONG\r\n":
                    self._pongs.release()


class Ears:
    """All subscribers of a test."""

    def __init__(self) -> None:
        self._peers: list[Peer] = []
        self._ears: list[Ear] = []

    def listen(self, server: ChildServer, *subjects: str, long: int = 100) -> Ear:
        """Connect a subscriber to a server, with these subscriptions: ``"subject"`` or ``"subject
        queue"``."""
        ear = Ear(server, *subjects, long=long)
        self._ears.append(ear)
        return ear

    def publisher(self, server: ChildServer) -> Peer:
        """Connect a publisher to a server."""
        peer = Peer(dial(server.port, server.host))
        peer.hello()
        self._peers.append(peer)
        return peer

    def __enter__(self) -> Ears:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        for peer in self._peers:
            peer.reset()
        for ear in self._ears:
            ear.hang_up()
