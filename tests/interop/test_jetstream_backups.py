"""Streams move between this server and nats-server, with their consumers."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.howtos import run
from tests.interop.stored_messages import stored_messages
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

#: seconds for one answer
_WAIT = PATIENCE


async def _ask(client: Client, subject: str, body: Any) -> Any:
    answer = await client.request(subject, json.dumps(body).encode(), timeout=_WAIT)
    found = json.loads(answer.data)
    assert "error" not in found, found
    return found


async def _fill(client: Client) -> None:
    """500 messages, one of them removed, and a consumer that has read three."""
    js = client.jetstream(timeout=_WAIT)
    await js.add_stream(name="S", subjects=["s.*"])
    for number in range(499):
        await client.publish(f"s.{number % 10}", b"%d" % number * 50, headers={"N": str(number)})
    # the acknowledgement shows that all messages are stored
    await js.publish("s.9", b"499" * 50, headers={"N": "499"})
    await js.delete_msg("S", 2)
    reader = await js.pull_subscribe("s.*", durable="c")
    first, second, _ = await reader.fetch(3, timeout=_WAIT)
    await first.ack_sync(timeout=_WAIT)
    await second.nak()


async def _back_up(client: Client) -> tuple[Any, bytes]:
    inbox = client.new_inbox()
    request = {"deliver_subject": inbox, "chunk_size": 4096}
    answer = await _ask(client, "$JS.API.STREAM.SNAPSHOT.S", request)
    chunks = await client.subscribe(inbox)
    archive = b""
    while chunk := await chunks.next_msg(timeout=_WAIT):
        if not chunk.data:
            break
        archive += chunk.data
        if chunk.reply:
            await client.publish(chunk.reply, b"")
    return answer, archive


async def _restore(client: Client, answer: Any, archive: bytes) -> Any:
    wanted = {"config": answer["config"], "state": answer["state"]}
    subject = (await _ask(client, "$JS.API.STREAM.RESTORE.S", wanted))["deliver_subject"]
    for at in range(0, len(archive), 10_000):
        await client.request(subject, archive[at : at + 10_000], timeout=_WAIT)
    return json.loads((await client.request(subject, b"", timeout=_WAIT)).data)


async def _described(client: Client) -> Any:
    """What has to be the same on both servers."""
    details = {"subjects_filter": ">", "deleted_details": True}
    stream = await _ask(client, "$JS.API.STREAM.INFO.S", details)
    consumer = await _ask(client, "$JS.API.CONSUMER.INFO.S.c", {})
    # nats-server 2.9 stores the floor without the deleted messages after it
    while consumer["ack_floor"]["stream_seq"] + 1 in stream["state"]["deleted"]:
        consumer["ack_floor"]["stream_seq"] += 1
    messages = await stored_messages(client, "S")
    places = {
        name: (consumer[name]["consumer_seq"], consumer[name]["stream_seq"])
        for name in ("delivered", "ack_floor")
    }
    pending = {name: consumer[name] for name in ("num_ack_pending", "num_pending")}
    return stream["state"], places, pending, messages


@pytest.mark.parametrize("ours_first", [True, False])
def test_a_stream_moves_to_the_other_server(
    followed_server: str, tmp_path: Path, ours_first: bool
) -> None:
    commands: list[Sequence[str]] = [OWN_COMMAND, [followed_server]]
    if not ours_first:
        commands.reverse()
    _move(commands, tmp_path)


def test_a_backup_of_an_older_server_is_restored(older_server: str, tmp_path: Path) -> None:
    """Before version 2.15, a backup contains the files of the stream."""
    _move([[older_server], OWN_COMMAND], tmp_path)


@pytest.mark.parametrize(
    ("server", "backup_format"),
    [("followed_server", "2.15"), ("followed_server", "2.9"), ("older_server", "2.9")],
)
@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_nats_server_restores_a_stream_that_copies_and_is_copied(
    request: pytest.FixtureRequest, tmp_path: Path, server: str, backup_format: str, retention: str
) -> None:
    """The stream has a position in its source, ids, and the consumer of a mirror."""
    for name in ("from", "to"):
        (tmp_path / name).mkdir()
    config = f'jetstream {{ store_dir: "{tmp_path}/from", backup_format: {backup_format} }}'
    origin = ChildServer(tmp_path / "from", config=config)
    arguments = ["-js", "-sd", str(tmp_path / "to")]
    target = ChildServer(tmp_path / "to", args=arguments, command=[request.getfixturevalue(server)])

    async def move() -> None:
        here, there = await nats.connect(origin.url), await nats.connect(target.url)
        for stream in (
            {"name": "O"},
            {"name": "S", "sources": [{"name": "O"}], "retention": retention, "max_msgs": 1},
            {"name": "M", "mirror": {"name": "S"}},
        ):
            await _ask(here, f"$JS.API.STREAM.CREATE.{stream['name']}", stream)
        js = here.jetstream(timeout=_WAIT)
        copies = await js.subscribe("O", stream="M", ordered_consumer=True)
        for name in "ab":
            await js.publish("O", headers={"Nats-Msg-Id": name})
            await copies.next_msg(timeout=_WAIT)
        answer = await _restore(there, *await _back_up(here))
        assert answer.get("state", {}).get("last_seq") == 2, answer
        await here.close()
        await there.close()

    with origin, target:
        run(move)


def _move(commands: Sequence[Sequence[str]], tmp_path: Path) -> None:
    """Back up a stream of the first server, and restore it at the second one."""
    places = [tmp_path / "from", tmp_path / "to"]
    for place in places:
        place.mkdir()
    origin, target = (
        ChildServer(place, args=["-js", "-sd", str(place)], command=command)
        for place, command in zip(places, commands, strict=True)
    )

    async def move() -> None:
        here, there = await nats.connect(origin.url), await nats.connect(target.url)
        await _fill(here)
        answer = await _restore(there, *await _back_up(here))
        assert "error" not in answer, answer
        assert await _described(there) == await _described(here)
        await here.close()
        await there.close()

    with origin, target:
        run(move)
