"""``pubsub-admin import`` moves the streams of nats-server: old and new versions."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import nats
import pytest

from pubsub.admin.main import main
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.howtos import run
from tests.interop.stored_messages import stored_messages
from tests.interop.various_streams import (
    create_streams,
    describe,
    describe_streams,
    new_stream,
    publish,
)
from tests.support.needs.programs import version_of
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

#: seconds for one answer
_WAIT = PATIENCE


@pytest.fixture(params=["followed_server", "older_server"])
def other_server(request: pytest.FixtureRequest) -> str:
    """A current nats-server, and an old one."""
    return str(request.getfixturevalue(request.param))


def test_streams_and_consumers_are_as_they_were(
    other_server: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    places = tmp_path / "theirs", tmp_path / "ours"
    for place in places:
        place.mkdir()
    arguments = ["-js", "-sd", str(places[0])]
    described = {}
    config = {"compression": "s2"} if version_of(other_server) >= (2, 10) else {}

    async def leave() -> None:
        client = await nats.connect(server.url)
        await create_streams(client, config)
        described.update(await describe(client))
        await client.close()

    async def arrive() -> None:
        client = await nats.connect(server.url)
        assert await describe(client) == described
        reader = await client.jetstream().pull_subscribe("s.*", durable="c")
        (message,) = await reader.fetch(1, timeout=_WAIT)
        assert message.metadata.sequence.consumer == 6
        await message.ack_sync(timeout=_WAIT)
        described.update(await describe(client))
        await client.close()

    async def come_back() -> None:
        client = await nats.connect(server.url)
        assert await describe(client) == described
        # the files that nats-server has accepted can also be written
        await client.jetstream(timeout=_WAIT).publish("s.1", b"new")
        await client.close()

    with ChildServer(places[0], args=arguments, command=[other_server]) as server:
        run(leave)
    assert len(list((places[0] / "jetstream/$G/streams/S/msgs").glob("*.blk"))) > 1
    # both servers may use the same directory
    assert main(["import", str(places[0]), str(places[0])]) == 0, capsys.readouterr()
    with ChildServer(places[1], args=arguments, command=OWN_COMMAND) as server:
        run(arrive)
    arguments = ["-js", "-sd", str(places[1])]
    assert main(["export", str(places[1]), str(places[0])]) == 0, capsys.readouterr()
    with ChildServer(places[1], args=arguments, command=[other_server]) as server:
        run(come_back)


def test_streams_of_a_killed_server_are_as_it_would_recover_them(
    other_server: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its indexes are missing, or older than the messages."""
    theirs, ours = tmp_path / "theirs", tmp_path / "ours"
    theirs.mkdir()
    found: list[Any] = []

    async def fill() -> None:
        client = await nats.connect(server.url)
        await create_streams(client, {})
        await client.close()

    async def describe() -> None:
        client = await nats.connect(server.url)
        found.append(await describe_streams(client, "S", "LATEST", "EMPTY"))
        # nats-server forgets the time of the last message, which is deleted
        del found[-1]["S"][1]["last_ts"]
        await client.close()

    server = ChildServer(theirs, args=["-js", "-sd", str(theirs)], command=[other_server])
    with server:
        run(fill)
        server.kill()
        shutil.copytree(theirs / "jetstream", ours / "jetstream")
    with server:
        run(describe)
    assert main(["import", str(ours), str(ours)]) == 0, capsys.readouterr()
    with ChildServer(ours, args=["-js", "-sd", str(ours)], command=OWN_COMMAND) as server:
        run(describe)
    assert found[1] == found[0]


@pytest.mark.parametrize("cipher", ["chachapoly", "aes"])
def test_encrypted_streams_need_only_the_configuration(
    other_server: str, cipher: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config = f'jetstream {{ store_dir: "{tmp_path}", key: sesame, cipher: {cipher} }}'
    path = tmp_path / "server.conf"
    path.write_text(config)
    described: list[Any] = []

    async def leave() -> None:
        client = await nats.connect(server.url)
        await new_stream(client, "S", subjects=["s.*"])
        await publish(client, "s", 20, b"%d")
        await client.jetstream(timeout=_WAIT).delete_msg("S", 5)
        described.extend(await stored_messages(client, "S"))
        await client.close()

    async def arrive() -> None:
        client = await nats.connect(server.url)
        assert await stored_messages(client, "S") == described
        await client.close()

    with ChildServer(tmp_path, config, command=[other_server]) as server:
        run(leave)
    assert main(["import", "-c", str(path)]) == 0, capsys.readouterr()
    with ChildServer(tmp_path, config, command=OWN_COMMAND) as server:
        run(arrive)
