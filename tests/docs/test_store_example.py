"""The store of the how-to passes the shipped tests, and serves clients."""

from __future__ import annotations

import ast
import asyncio
import os
from pathlib import Path

import nats
import pytest

from docs.refresh.names import documented
from pubsub.testing.plugin import ServerFactory
from pubsub.testing.store_tests import StoreTests

EXAMPLE = Path(__file__).parent.parent.parent / "examples" / "store"


@pytest.fixture(autouse=True)
def _example(monkeypatch: pytest.MonkeyPatch) -> None:
    # as the example says, rather than with sys.path: the fixtures have to pass it on
    monkeypatch.setenv("PYTHONPATH", str(EXAMPLE), prepend=os.pathsep)


@pytest.mark.slow
class TestLmdb(StoreTests):
    backend = "lmdb"
    backend_options = "map_size: 64MB"


def test_example_imports_only_documented_names() -> None:
    imported = {
        f"{node.module.removeprefix('pubsub.')}:{each.name}"
        for path in (EXAMPLE / "lmdb_store.py", EXAMPLE / "twisted/plugins/lmdb_plugin.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("pubsub")
        for each in node.names
    }
    assert imported == {"key_value:KeyValueBackend", "plugins:LazyStoreBackend"}
    assert {"KeyValueBackend", "LazyStoreBackend"} <= documented().keys()


def test_fixture_runs_the_configuration_with_its_store(
    pubsub_server_factory: ServerFactory,
) -> None:
    async def work(url: str) -> list[int]:
        """Publish two messages, and acknowledge one."""
        client = await nats.connect(url)
        streams = client.jetstream(timeout=30)
        await streams.add_stream(name="S", subjects=["s"])
        seqs = [(await streams.publish("s", b"hello")).seq for _ in range(2)]
        (message,) = await (await streams.pull_subscribe("s", "C")).fetch(1, timeout=30)
        await message.ack_sync(30)
        assert message.data == b"hello"
        await client.close()
        return [*seqs, message.metadata.sequence.stream]

    server = pubsub_server_factory(EXAMPLE / "server.conf")
    assert asyncio.run(work(server.url)) == [1, 2, 1]
    server.kill()
    assert asyncio.run(work(server.start().url)) == [3, 4, 2]
    assert [*server.directory.rglob("data.mdb")]
    server.reset()
    assert asyncio.run(work(server.url)) == [1, 2, 1]
