"""JetStream is on while the server has at least one shard of a database."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.parts import stores
from pubsub.store_interfaces import CatalogPage, IShard, ISharedStoreBackend, StoreFailed
from tests.parts.jetstream_servers import api_request, server
from tests.parts.shared_streams import Shared, pause

CLUSTER = "cluster { name: c, port: -1 }"
ON = f"jetstream {{ backend: shards }}\n{CLUSTER}"


@implementer(IShard)
class Shard(Shared):
    """A shard that the test gives to the server, and takes away."""

    vacant = True

    def read_catalog(self, version: int) -> Deferred[CatalogPage]:
        return succeed(CatalogPage("test", 0, True, []))

    def write_catalog(self, version: int, records: Any) -> Deferred[bool]:
        return succeed(True)


@implementer(ISharedStoreBackend)
class Backend:
    name = "shards"

    def __init__(self, shards: list[Shard]) -> None:
        self.shards = shards

    def open_shared(self, *arguments: Any) -> list[Shard]:
        return self.shards


@pytest.fixture
def shards(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Shard]:
    made = [Shard(str(tmp_path / str(number))) for number in range(2)]
    for each in made:
        Path(each.directory).mkdir()
    installed = stores.installed

    def with_shards(interface: Any) -> Any:
        return [Backend(made)] if interface is ISharedStoreBackend else installed(interface)

    monkeypatch.setattr(stores, "installed", with_shards)
    return made


async def until(condition: Any) -> None:
    while not condition():
        await pause()


@pytest_twisted.ensureDeferred
async def test_jetstream_is_on_while_the_server_has_a_shard(shards: list[Shard]) -> None:
    one = server(ON)
    opening = one.open()
    shards[0].is_settled.callback(None)
    assert not opening.called
    shards[1].is_settled.callback(None)
    await opening
    assert one.jetstream is None
    for each in shards:
        each.give()
    service: Any = one.jetstream
    assert service is not None
    names = [f"S{number}" for number in range(6)]
    for name in names:
        await api_request(one, f"STREAM.CREATE.{name}", {"name": name})
    assert len(service.accounts["$G"].streams) == 6
    shards[0].was_lost.callback("another server has it")
    await until(lambda: shards[0].calls.count("acquire") == 2)
    assert one.jetstream is service
    left = len(service.accounts["$G"].streams)
    assert 0 < left < 6
    shards[1].was_lost.callback("another server has it")
    assert one.jetstream is None
    await until(lambda: shards[1].calls.count("acquire") == 2)
    shards[1].give()
    await until(lambda: one.jetstream is not None)
    service = one.jetstream
    assert len(service.accounts["$G"].streams) == left
    await one.close()
    assert [each.calls[-2:] for each in shards] == [["release", "close"]] * 2


@pytest_twisted.ensureDeferred
async def test_server_does_not_start_if_it_cannot_have_a_shard(shards: list[Shard]) -> None:
    one = server(ON)
    opening = one.open()
    shards[0].acquired.errback(StoreFailed("the directory is in use"))
    for each in shards:
        each.is_settled.callback(None)
    with pytest.raises(ConfigError, match="the directory is in use"):
        await opening


def test_shards_need_a_cluster(shards: list[Shard]) -> None:
    with pytest.raises(ConfigError, match="shards need a cluster"):
        server("jetstream { backend: shards }")
