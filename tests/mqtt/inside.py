"""Runs a server with MQTT, and looks into its store."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from pubsub.embed import serve
from tests.mqtt.device import Device
from tests.support.patience import PATIENCE


class Inside:
    """A server in a thread of this process."""

    def __init__(self, server: Any) -> None:
        self.server = server
        self.port = int(server.listeners["mqtt"][0].rpartition(":")[2])

    def call(self, function: Callable[[Any], Any]) -> Any:
        return self.server.submit(function).result(PATIENCE)

    def stream(self, name: str = "state") -> Any:
        return self.call(lambda server: server.jetstream.accounts["$G"].streams[f"$MQTT_{name}"])

    def publish(self, subject: str, payload: bytes, reply: str = "", headers: str = "") -> None:
        """Publish as a server does, which may use the subjects below ``$MQTT.``."""
        block = f"NATS/1.0\r\n{headers}\r\n\r\n".encode() if headers else b""
        message = subject.encode(), payload, reply.encode(), block
        self.call(lambda server: server.mqtt.broker.account("$G").publisher.publish(*message))

    def device(self, client_id: str = "a", version: int = 4, **fields: Any) -> closing[Device]:
        return closing(Device(self.port, version).connect(client_id, **fields))


@contextmanager
def _running(directory: Path, limits: Any = None, **more: Any) -> Iterator[Inside]:
    mqtt = {"listen": "127.0.0.1:-1", "js_api_timeout": "30s", **(limits or {})}
    with serve(jetstream={"store_dir": str(directory)}, mqtt=mqtt, **more) as server:
        yield Inside(server)
