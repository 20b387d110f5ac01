"""Server processes with an MQTT port."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from pubsub.consensus.library import missing
from pubsub.testing.child import ChildServer
from pubsub.testing.logged import logged_exception
from tests.mqtt.device import Device, Nats
from tests.support.pages import health, page, page_text
from tests.support.patience import wait_for


class Site:
    """A server, and its clients."""

    def __init__(self, directory: Path, port: int, config: str, mqtt: str, **more: Any) -> None:
        self.port = port
        self._clients = ExitStack()
        directory.mkdir(exist_ok=True)
        more.setdefault("jetstream", True)
        kind = more.pop("kind", ChildServer)
        self.server: ChildServer = kind(directory, self.config(config, mqtt), **more)

    def config(self, config: str = "", mqtt: str = "") -> str:
        # a busy machine must not end what a test waits for
        timeout = "" if "js_api_timeout" in mqtt else "js_api_timeout: 30s"
        block = f"mqtt {{ listen: 127.0.0.1:{self.port}\n{timeout}\n{mqtt} }}" if self.port else ""
        return f"http: 127.0.0.1:-1\n{block}\n{config}\n"

    def open(self, version: int = 4, **more: Any) -> Device:
        return self._clients.enter_context(closing(Device(self.port, version, **more)))

    def device(self, client_id: str = "", version: int = 4, code: int = 0, **fields: Any) -> Device:
        device = self.open(version).connect(client_id, **fields)
        assert device.code == code
        return device

    def session(self, client_id: str, version: int = 4, **fields: Any) -> Device:
        return self.device(client_id, version, clean=False, **fields)

    def offline(self, client_id: str, *filters: str, options: int = 1, **fields: Any) -> None:
        """Leave a session with these filters."""
        device = self.session(client_id, **fields)
        assert set(device.subscribe(*filters, options=options)) == {options & 3}
        device.leave()

    def nats(self, user: str = "") -> Nats:
        return self._clients.enter_context(Nats(self.server.port, user))

    def page(self, path: str) -> Any:
        return page_text(self.server, path) if path == "metrics" else page(self.server, path)

    def figures(self, query: str = "") -> Any:
        """The first account on /mqttz."""
        return next(iter(self.page(f"mqttz?{query}")["accounts"]), {})

    def is_healthy(self) -> bool:
        return not health(self.server)

    def has_sessions(self) -> bool:
        with closing(self.open(5)) as device:
            return device.connect("probe", clean=False, properties=b"").code == 0

    def crash(self) -> None:
        self.server.kill()
        self.server.start()

    def close(self) -> None:
        self._clients.close()
        self.server.stop()
        print(self.server.log[-4000:])  # noqa: T201  pytest shows it for a failure
        assert not logged_exception(self.server.log)


Start = Callable[..., Site]


@pytest.fixture
def start(tmp_path: Path, free_port: Callable[[], int]) -> Iterator[Start]:
    """Starts servers: ``start("max_payload: 10", mqtt="max_queued: 1")``."""
    with ExitStack() as stack:

        def start(config: str = "", mqtt: str | None = "", name: str = "", **more: Any) -> Site:
            directory = tmp_path / (name or os.urandom(4).hex())
            site = Site(directory, 0 if mqtt is None else free_port(), config, mqtt or "", **more)
            stack.callback(site.close)
            site.server.start()
            return site

        yield start


@pytest.fixture
def site(start: Start) -> Site:
    """A server with the default options."""
    return start()


@pytest.fixture
def unused_cluster(start: Start, free_port: Callable[[], int]) -> list[Site]:
    """Three servers that have had no MQTT client."""
    if reason := missing():
        pytest.skip(reason)
    ports = [free_port() for _ in range(3)]
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    config = "server_name: s{0}, cluster {{ name: C, listen: 127.0.0.1:{0}, routes: [{1}] }}"
    sites = [start(config.format(port, routes), "js_api_timeout: 5s") for port in ports]
    wait_for(lambda: all(site.is_healthy() for site in sites), "the cluster")
    return sites


@pytest.fixture
def cluster(unused_cluster: list[Site]) -> list[Site]:
    """Three servers whose sessions are available."""
    wait_for(lambda: all(site.has_sessions() for site in unused_cluster), "the session store")
    return unused_cluster
