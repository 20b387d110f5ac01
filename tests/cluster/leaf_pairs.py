"""A hub and a leaf node in processes, each of which may be nats-server."""

from __future__ import annotations

import asyncio
from typing import Any

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

from pubsub.testing.child import ChildServer
from tests.support.aio import until
from tests.support.ports import free_port
from tests.support.servers import Processes


def linked(processes: Processes, name: str, number: int = 1) -> bool:
    """Whether a server has this number of leaf node links."""
    return len(processes.page(name, "leafz").get("leafs") or []) == number


class Pair:
    """A hub, a leaf node that is connected to it, and clients of both."""

    def __init__(self, processes: Processes, hub: str, spoke: str, **more: str) -> None:
        self.processes = processes
        self.port = free_port()
        listener = f'leafnodes {{ listen: "127.0.0.1:{self.port}"\n{more.get("listener", "")} }}'
        self.hub = processes.start("hub", hub, f"{listener}\n{more.get('hub_top', '')}")
        port = int(more.get("via", self.port))
        url = f"nats-leaf://{more.get('userinfo', '')}127.0.0.1:{port}"
        remote = f'leafnodes {{ remotes [ {{ url: "{url}"\n{more.get("remote", "")} }} ] }}'
        self.spoke = processes.start("spoke", spoke, f"{remote}\n{more.get('spoke_top', '')}")
        self._clients: list[Client] = []

    async def linked(self) -> None:
        """Wait until both servers have registered the link."""
        for name in ("hub", "spoke"):
            await until(lambda name=name: linked(self.processes, name), f"{name} is linked")

    async def client(self, server: ChildServer, **options: Any) -> Client:
        """Connect a client to one of the servers."""
        client = await nats.connect(server.url, **options)
        self._clients.append(client)
        return client

    async def close(self) -> None:
        """Close all clients."""
        for client in self._clients:
            await client.close()


class Inbox:
    """The messages that a client receives."""

    def __init__(self) -> None:
        self.messages: list[Msg] = []

    async def receive(self, message: Msg) -> None:
        """Store a message."""
        self.messages.append(message)

    @property
    def received(self) -> list[tuple[str, bytes]]:
        return [(message.subject, message.data) for message in self.messages]


async def settled(publisher: Client, listener: Client, subject: str) -> None:
    """Wait until the interest of ``listener`` has reached the server of ``publisher``."""
    inbox = Inbox()
    subscription = await listener.subscribe(subject, cb=inbox.receive)
    await listener.flush()

    for _ in range(1000):
        await publisher.publish(subject)
        await publisher.flush()
        await asyncio.sleep(0.02)
        if inbox.messages:
            break
    assert inbox.messages
    await subscription.unsubscribe()
