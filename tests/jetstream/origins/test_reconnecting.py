"""A mirror continues when the server of its origin is back after a crash."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from twisted.internet import reactor

from pubsub.config.build import configure
from pubsub.interfaces import IInternalClient
from pubsub.jetstream.origins import liveness, retries
from pubsub.server import PubSubServer
from pubsub.testing.child import ChildServer
from tests.support.patience import PATIENCE, until
from tests.support.ports import free_port
from tests.support.servers import command_of


@pytest.fixture(params=["native", "debian", "newer"])
def hub(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ChildServer]:
    """The server of the origin."""
    command, flags = command_of(request.param)
    directory = tmp_path / "hub"
    directory.mkdir()
    config = (
        f'server_name: hub\njetstream {{ domain: hub, store_dir: "{directory}/js" }}\n'
        f'leafnodes {{ listen: "127.0.0.1:{free_port()}" }}\n'
    )
    with ChildServer(directory, config, flags, command) as server:
        yield server


def _leaf(hub: ChildServer, directory: Path) -> PubSubServer:
    """A leaf node of the hub, in this process."""
    (port,) = {line.split('"')[1] for line in _config(hub) if "leafnodes" in line}
    text = (
        f'listen: "127.0.0.1:-1"\njetstream {{ domain: leaf, store_dir: "{directory}/leaf" }}\n'
        f'leafnodes {{ reconnect: 1, remotes: [ {{ url: "nats-leaf://{port}" }} ] }}\n'
    )
    return PubSubServer(configure(text=text, path="f").options, reactor)


def _config(server: ChildServer) -> list[str]:
    return (server.directory / "server.conf").read_text().splitlines()


class _Api:
    """Sends requests to the APIs of both servers."""

    def __init__(self, client: IInternalClient) -> None:
        self._client = client

    async def ask(self, subject: str, **body: Any) -> Any:
        answer = await self._client.request(
            f"$JS.{subject}".encode(), json.dumps(body).encode(), PATIENCE
        )
        return json.loads(answer.payload)

    async def copied(self, count: int) -> None:
        """Wait until the mirror has so many messages."""
        while (await self.ask("API.STREAM.INFO.M"))["state"]["messages"] < count:
            pass


async def test_a_mirror_continues_after_a_crash_of_the_other_server(
    hub: ChildServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # only the connection can tell the mirror to continue
    monkeypatch.setattr(liveness, "_SILENCE", 1e6)
    monkeypatch.setattr(retries, "_ANSWER", 1e6)
    leaf = _leaf(hub, tmp_path)
    await leaf.open()
    client = leaf.security.access.internal_client("$G")
    api = _Api(client)
    # the subjects of the API arrive one by one
    create = b"$JS.hub.API.STREAM.CREATE.O"
    await until(lambda: client.has_interest(create), "the connection")
    await api.ask("hub.API.STREAM.CREATE.O", name="O", subjects=["o"])
    mirror = {"name": "O", "external": {"api": "$JS.hub.API", "deliver": ""}}
    await api.ask("API.STREAM.CREATE.M", name="M", mirror=mirror)
    await client.request(b"o", b"before", PATIENCE)
    await api.copied(1)
    hub.kill()
    await until(lambda: not client.has_interest(b"$JS.hub.API.INFO"), "the end of the connection")
    hub.start()
    await until(lambda: client.has_interest(b"o"), "the next connection")
    await client.request(b"o", b"after", PATIENCE)
    await api.copied(2)
    client.close()
    await leaf.close()
