"""Publishes the same messages with and without the compiled path."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from pubsub.interfaces import IRouterBackend, RouterSettings
from tests.jetstream.world import Received, World, file_store
from tests.support.disk import TestDisk


class Publish(NamedTuple):
    """One message."""

    subject: str
    payload: bytes
    header: str
    #: the reply subject, or whether to have one
    reply: bool | bytes


def play(
    backend: IRouterBackend, config: dict[str, Any], turns: list[Any]
) -> tuple[list[Received], list[Received], Any, dict[str, bytes]]:
    """Return the answers, the republished messages, the state of the stream, and the files."""
    disk = TestDisk()
    world = World(
        files=lambda clock: file_store(clock, disk), router=backend.create(RouterSettings(seed=1))
    )
    world.stream(**config)
    answers, again = world.listen("answer.>"), world.listen("again.>")
    for turn in turns:
        if isinstance(turn, float):
            world.advance(turn)
            continue
        if turn is None or isinstance(turn, dict):
            world.request("CONSUMER.DELETE.S.c")
            if turn is not None:
                fields = {"durable_name": "c", "ack_policy": "explicit", **turn}
                request = {"stream_name": "S", "config": fields}
                world.request("CONSUMER.CREATE.S.c", request)
            continue
        for number, each in enumerate(turn):
            headers = f"NATS/1.0\r\n{each.header}\r\n\r\n".encode() if each.header else b""
            reply = b"answer.%d" % number if each.reply is True else each.reply or b""
            world.client().publish(each.subject.encode(), each.payload, reply, headers)
        world.advance()
    # Memory has no files to compare.
    for seq in range(1, 100) if config.get("allow_direct") else ():
        again += world.send("$JS.API.DIRECT.GET.S", json.dumps({"seq": seq}).encode())
    state = world.request("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})[
        "state"
    ]
    world.close()
    files = {path: bytes(file.data) for path, file in disk.tree.items() if file is not None}
    return answers, again, state, files
