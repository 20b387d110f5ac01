"""Two workers of one server in the reactor of the test, which is their supervisor."""

from __future__ import annotations

import os
import socket
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred, gatherResults

from pubsub.config.build import configure
from pubsub.launch.workers.channel import Channel, channel_pair
from pubsub.launch.workers.place import WorkerPlace, WorkerStage
from pubsub.launch.workers.shared import SharedNumbers
from pubsub.launch.workers.worker import Worker
from pubsub.process import startup
from pubsub.process.identity import ServerIdentity
from pubsub.server import PubSubServer

__all__ = ["Pair"]


class Pair:
    """Two workers that are not open yet.

    :ivar servers: the first and the second one.
    :ivar channels: the supervisor's ends.
    """

    def __init__(self, config: str = "") -> None:
        text = f"listen: '127.0.0.1:-1', workers: 2\n{config}"
        options = configure(text=text, path="f").options
        identity, numbers = ServerIdentity(), SharedNumbers(2)
        self.servers: list[PubSubServer] = []
        self.channels: list[Channel] = []
        for index in range(2):
            own, other = channel_pair()
            place = WorkerPlace(
                index, os.getpid(), other, identity, numbers, options, {}, announces=True
            )
            worker = Worker(place, abandoned=lambda: None)
            server = PubSubServer(worker.options(options), reactor, worker=worker)
            worker.obey(server, reactor)
            self.servers.append(server)
            self.channels.append(own)

    def connect(self) -> None:
        """Connect the workers with each other."""
        for channel, end, dialled in zip(
            self.channels, socket.socketpair(), (True, False), strict=True
        ):
            channel.send({"do": "connect", "dialled": dialled}, [end.fileno()])
            end.close()

    def open(self) -> Deferred[Any]:
        """Open both workers, and let them pass all stages."""
        self.connect()
        for channel in self.channels:
            channel.send({"do": "connected"})
            for stage in (WorkerStage.READY, WorkerStage.SERVING):
                channel.send({"do": "pass", "stage": stage})
        return gatherResults([server.open() for server in self.servers])

    def close(self) -> Deferred[Any]:
        """Close both workers."""
        startup.announce(True)
        closed = gatherResults([server.close() for server in self.servers])
        return closed.addCallback(lambda _: [channel.close() for channel in self.channels])
