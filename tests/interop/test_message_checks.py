"""A message fails the same check as with nats-server: alone, in an atomic batch, in a fast one."""

from __future__ import annotations

import json
from collections.abc import Sequence
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.jetstream_requests import create, put
from tests.interop.requester import Requester

pytestmark = pytest.mark.interop

_HEADERS = (
    "Nats-Expected-Stream: T",
    "Nats-Expected-Last-Sequence: 999999",
    "Nats-Expected-Last-Subject-Sequence: 999999",
    "Nats-Expected-Last-Subject-Sequence-Subject: S.b",
    "Nats-Expected-Last-Msg-Id: other",
    "Nats-Msg-Id: known",
    "Nats-TTL: 1h",
    "Nats-TTL: x",
    "Nats-TTL: 0",
    "Nats-TTL: 00",
    "Nats-Rollup: sub",
    "Nats-Rollup: x",
    "Nats-Incr: +1",
    "Nats-Incr: x",
    "Nats-Stream-Source: T",
    "Nats-Schedule: @every 1h\r\nNats-Schedule-Target: S.t",
    "Nats-Schedule: x",
    "Nats-Schedule-Time-Zone: ",
    "Nats-Scheduler: S.b",
    "Long: " + "x" * 400,
)
_STREAMS: dict[str, dict[str, Any]] = {
    "plain": {},
    "permissive": {"allow_msg_ttl": True, "allow_msg_schedules": True, "allow_rollup_hdrs": True},
    "counters": {"allow_msg_counter": True},
}
_ATOMIC = ("Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1")


def answers(command: Sequence[str], directory: Path, config: dict[str, Any]) -> dict[Any, Any]:
    """The answer to a message with each header, and with each pair of them."""
    directory.mkdir()
    found = {}
    with ChildServer(directory, args=["-js", "-sd", str(directory)], command=command) as server:
        client = Requester(server.port)
        client.sync("SUB reply.> 2")
        limits = {"allow_atomic": True, "allow_batched": True, "max_msg_size": 400}
        client.step(create(storage="memory", **limits, **config))
        counts = ("Nats-Incr: +1",) if "allow_msg_counter" in config else ()
        client.step(put("S.b", "", "Nats-Msg-Id: known", *counts))
        for kind, reply, own in (
            ("single", "reply.a", ()),
            ("atomic", "reply.a", _ATOMIC),
            ("fast", "reply.b.10.fail.1.2.$FI", ()),
        ):
            for headers in (*combinations(_HEADERS, 1), *combinations(_HEADERS, 2)):
                head = "".join(f"{line}\r\n" for line in ("NATS/1.0", *headers, *own, ""))
                client.sync(f"HPUB S.a {reply} {len(head)} {len(head)}\r\n{head}")
                client.wait_until(lambda: client.messages)
                answer = json.loads(client.messages.pop().payload)
                found[(kind, *headers)] = answer.get("error"), "duplicate" in answer
        client.close()
    return found


@pytest.mark.parametrize("stream", _STREAMS)
def test_the_first_failed_check_is_that_of_nats_server(
    followed_server: str, tmp_path: Path, stream: str
) -> None:
    ours = answers(OWN_COMMAND, tmp_path / "ours", _STREAMS[stream])
    theirs = answers([followed_server], tmp_path / "theirs", _STREAMS[stream])
    assert len({str(each) for each in theirs.values()}) > 10
    assert [(case, own, theirs[case]) for case, own in ours.items() if own != theirs[case]] == []
