"""What the tests of stored servers share with the scripts that write those."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from pubsub.testing.child import ChildServer
from tests.jetstream.world import Received
from tests.mqtt.device import Nats
from tests.releases import contents
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster


def poll(cluster: Cluster, condition: Callable[[], object]) -> None:
    """Wait for a condition that sends requests, and so lets time pass itself."""
    end = cluster.scheduler.now + 30
    while not condition():
        assert cluster.scheduler.now < end


class SocketClient(Client):
    """The client of the simulation for a real server. Each request gets one answer."""

    def __init__(self, port: int, user: str) -> None:
        self._connect = partial(Nats, port, user)

    def send(
        self, subject: str, payload: bytes = b"", headers: Sequence[str] = ()
    ) -> list[Received]:
        with closing(self._connect()) as client:
            client.subscribe("_INBOX.answer")
            client.publish(subject, payload, "_INBOX.answer", "\r\n".join(headers))
            subject, reply, head, payload, _ = client.receive()
        return [Received(subject, reply, head.decode().strip().splitlines(), payload)]


def server_for(directory: Path, backend: str, url: str = "") -> ChildServer:
    """A server in the subdirectory with the name of its backend."""
    (directory / backend).mkdir(parents=True, exist_ok=True)
    options = f'backend_options {{ url: "{url}" }}' if url else ""
    config = f"""
        jetstream {{ backend: {backend}, {options} }}
        authorization {{ users: [{contents.USERS} {{user: A, password: secret}}] }}
        no_auth_user: A
    """
    return ChildServer(directory / backend, config, mqtt=True)
