"""Watching, listing and reading the keys of a bucket takes no Python call for each key."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from typing import Any

import pytest

from pubsub.interfaces import RouterSettings
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.native.client import Client
from tests.jetstream.world import World, file_store
from tests.support.needs.router import native_backend


def _bucket(keys: int, history: int = 1, *, compiled: bool = True, **config: Any) -> World:
    """A bucket with the keys ``S.GROUP.NUMBER`` in ten groups, each with its whole history."""
    backend = native_backend() if compiled else PythonBackend()
    world = World(files=file_store, router=backend.create(RouterSettings(seed=1)))
    world.stream(max_msgs_per_subject=history, allow_direct=True, **config)
    for revision in range(history):
        for number in range(keys):
            world.client().publish(b"S.%d.%d" % (number % 10, number), b"%d" % revision)
        world.advance()
    return world


def _calls(work: Callable[[], object]) -> int:
    """The number of calls of the package's Python functions."""
    count = 0

    def profile(frame: Any, event: str, argument: object) -> None:
        nonlocal count
        count += event == "call" and frame.f_globals.get("__name__", "").startswith("pubsub.")

    before = sys.getprofile()
    sys.setprofile(profile)
    try:
        work()
    finally:
        sys.setprofile(before)
    return count


def _watch(world: World, keys: str, count: int, **config: Any) -> int:
    """Receive the current values, and return the number of calls."""
    client = Client(world)
    client.subscribe("a.x")

    def watch() -> None:
        config.update(deliver_subject="a.x", flow_control=True, idle_heartbeat=10**12)
        world.consumer(
            filter_subject=keys, deliver_policy="last_per_subject", ack_policy="none", **config
        )
        world.advance()

    calls = _calls(watch)
    assert client.output.count(b" $JS.ACK.") == count
    return calls


@pytest.mark.parametrize(
    ("keys", "share", "history", "storage", "headers_only"),
    [
        ("S.>", 1, 1, "file", False),
        ("S.>", 1, 2, "file", True),
        ("S.>", 1, 1, "memory", True),
        ("S.7.*", 10, 1, "file", False),
    ],
)
def test_watch_takes_no_call_for_each_key(
    keys: str, share: int, history: int, storage: str, headers_only: bool
) -> None:
    few, many = (
        _watch(
            _bucket(size, history, storage=storage), keys, size // share, headers_only=headers_only
        )
        for size in (300, 3000)
    )
    assert many - few < 2700 // share


def test_calls_of_the_python_delivery_are_counted() -> None:
    few, many = (_watch(_bucket(size, compiled=False), "S.>", size) for size in (30, 300))
    assert many - few > 270


def test_watch_of_one_key_by_a_wildcard_does_not_look_at_the_others() -> None:
    few, many = (_watch(_bucket(size), "S.*.7", 1) for size in (300, 3000))
    assert many - few < 50


@pytest.mark.parametrize("body", [{"filter": "S.7.7"}, {"filter": "S.*.7"}])
def test_purge_of_one_key_does_not_look_at_the_others(body: dict[str, str]) -> None:
    def purge(world: World) -> int:
        answers: list[Any] = []
        calls = _calls(lambda: answers.append(world.request("STREAM.PURGE.S", body)))
        assert answers[0]["purged"] == 1
        return calls

    assert purge(_bucket(3000)) - purge(_bucket(300)) < 50


def test_purge_of_a_group_removes_keys_with_and_without_history() -> None:
    world = _bucket(100, 2)
    for number in range(100, 300):
        world.client().publish(b"S.%d.%d" % (number % 10, number), b"new")
    world.advance()
    assert world.request("STREAM.PURGE.S", {"filter": "S.7.*", "seq": 390})["purged"] == 39
    state = world.request("STREAM.INFO.S", {"subjects_filter": "S.7.*"})["state"]
    assert (state["messages"], state["subjects"]) == (361, {"S.7.297": 1})


def test_watch_leaves_out_values_that_are_replaced_before_their_turn() -> None:
    world = _bucket(3, 2)
    world.consumer(filter_subject="S.>", deliver_policy="last_per_subject", ack_policy="none")
    for value in (b"2", b"3"):
        world.client().publish(b"S.1.1", value)
    world.advance()
    client = Client(world)
    client.subscribe("a.x")
    client.pull("a.x", batch=10)
    world.advance()
    # the stream sequence, and the number of messages that follow
    found = [(tokens[5], tokens[8]) for tokens in (r.split(".") for r in client.replies())]
    assert found == [("4", "3"), ("6", "2"), ("7", "1"), ("8", "0")]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_compiled_and_python_code_get_the_same_values(storage: str) -> None:
    bodies: list[Any] = [{"seq": seq} for seq in (1, 4, 7, 8, -1, True, 2**64)]
    bodies += [{"last_by_subj": key} for key in ("S.1.1", "S.h", "S.none", "S.*.1", "", 5)]

    def answers(compiled: bool) -> list[Any]:
        world = _bucket(3, 2, compiled=compiled, storage=storage)
        world.client().publish(b"S.h", b"value", b"", b"NATS/1.0\r\nA: b\r\n\r\n")
        world.advance()
        world.request("STREAM.MSG.DELETE.S", {"seq": 1})
        found = [world.send(f"$JS.API.DIRECT.GET.S.{key}", b"") for key in ("S.h", "S.none")]
        for body in bodies:
            text = json.dumps(body).encode()
            found.append(world.send("$JS.API.DIRECT.GET.S", text))
            # a second field makes it a request of the general kind
            (general,) = world.send("$JS.API.DIRECT.GET.S", text[:-1] + b',"batch":0}')
            assert general[1:] == found[-1][0][1:]
        return found

    found = answers(True)
    assert found == answers(False)
    assert (found[0][0].payload, found[1][0].headers[0]) == (
        b"value",
        "NATS/1.0 404 Message Not Found",
    )


@pytest.mark.parametrize("history", [1, 2, 3])
def test_rollups_of_keys_are_stored_together(history: int) -> None:
    def purge(compiled: bool) -> int:
        world = _bucket(200, history, compiled=compiled, allow_rollup_hdrs=True)

        def publish() -> None:
            client = world.client()
            for number in range(200):
                subject = b"S.%d.%d" % (number % 10, number)
                client.publish(subject, b"", b"", b"NATS/1.0\r\nNats-Rollup: sub\r\n\r\n")
            client.publish(b"S.1.1", b"again")
            world.advance()

        calls = _calls(publish)
        state = world.request("STREAM.INFO.S")["state"]
        assert (state["messages"], state["first_seq"]) == (200 + (history > 1), 200 * history + 1)
        return calls

    assert 2 * purge(True) < purge(False)
