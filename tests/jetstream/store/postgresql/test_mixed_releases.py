"""This server and one of 0.6.0, whose tables lack two primary keys, take turns with a database."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.releases.earlier import RELEASES, previous  # noqa: F401
from tests.support.databases import database, missing
from tests.support.patience import make_nats_py_patient, wait_for

if missing():
    pytest.skip(missing(), allow_module_level=True)

from tests.jetstream.store.postgresql.dumps import without_key
from tests.jetstream.store.postgresql.takeovers import (
    Acked,
    _stale_answer,
    check,
    connect,
    make_server,
    publish,
    wait_for_streams,
)

pytestmark = pytest.mark.slow


@pytest.fixture
def release() -> str:
    return next(commit for version, commit, _ in RELEASES if version == "0.6.0")


async def kill_at_work(active: ChildServer, waiting: ChildServer, acked: Acked) -> None:
    """Kill the active server, check what the other one has, and start the first one again."""
    client, goal = await connect(active), len(acked) + 100
    publishing = asyncio.create_task(publish(client, acked, 10**9, f"to {active.port}"))
    while len(acked) < goal:
        await asyncio.sleep(0.001)
    active.kill()
    await publishing
    other = await connect(waiting)
    await wait_for_streams(other)
    await check(other, acked)
    await other.close()
    active.start()


def test_each_release_replaces_the_other_and_loses_nothing(
    tmp_path: Path,
    previous: Sequence[str],  # noqa: F811
) -> None:
    make_nats_py_patient()
    url = database().new_schema()
    old, new = make_server(tmp_path, "old", url, previous), make_server(tmp_path, "new", url)

    async def run() -> None:
        acked: Acked = {}
        client = await connect(old)
        await client.jetstream().add_stream(name="S", subjects=["s"])
        await client.close()
        assert without_key(url) == ["pubsub_writer"]
        await kill_at_work(old, new, acked)
        assert without_key(url) == []
        await kill_at_work(new, old, acked)
        await kill_at_work(old, new, acked)

    with old, new:
        asyncio.run(run())


@pytest.mark.parametrize("frozen", ["old", "new"])
def test_frozen_server_writes_nothing_after_the_other_release_has_replaced_it(
    tmp_path: Path,
    previous: Sequence[str],  # noqa: F811
    frozen: str,
) -> None:
    make_nats_py_patient()
    url = database().new_schema()
    first, second = (previous, OWN_COMMAND) if frozen == "old" else (OWN_COMMAND, previous)
    one, two = make_server(tmp_path, "one", url, first), make_server(tmp_path, "two", url, second)
    with one, two:
        asyncio.run(_stale_answer(one, two, {}))
        wait_for(lambda: "another server has taken over" in one.log, "the loss of the streams")
