"""A purge moves consumers past the messages that it removes, as in nats-server."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.jetstream.consumers.hindered import Slow, begin
from tests.jetstream.consumers.servers import BREAKS, Restartable, fetch, sequences, standing
from tests.jetstream.world import World


def _fill(world: World) -> None:
    for key in "ababab":
        world.publish(f"S.{key}")


@pytest.mark.parametrize(
    ("config", "purge", "position", "left"),
    [
        ({}, {}, 6, []),
        ({}, {"keep": 2}, 4, [5, 6]),
        ({}, {"seq": 3}, 2, [3, 4, 5, 6]),
        ({}, {"filter": "S.a"}, 1, [2, 4, 6]),
        ({"filter_subject": "S.b"}, {"keep": 2}, 4, [6]),
        ({"filter_subject": "S.b"}, {"filter": "S.b"}, 6, []),
        ({"filter_subject": "S.b"}, {"filter": "S.b", "keep": 1}, 5, [6]),
        ({"filter_subject": "S.b"}, {"filter": "S.a"}, 0, [2, 4, 6]),
        ({"filter_subject": "S.*", "deliver_policy": "last_per_subject"}, {"keep": 1}, 5, [6]),
        ({"deliver_policy": "by_start_sequence", "opt_start_seq": 9}, {}, 8, []),
    ],
)
def test_position_after_a_purge(
    world: World, config: dict[str, Any], purge: dict[str, Any], position: int, left: list[int]
) -> None:
    world.stream()
    _fill(world)
    world.consumer(**config)
    world.request("STREAM.PURGE.S", purge)
    now = standing(world)
    assert now["delivered"] == now["ack_floor"] == (0, position)
    assert (now["num_pending"], sequences(fetch(world))) == (len(left), left)


@pytest.mark.parametrize("kind", BREAKS)
def test_position_is_stored(kind: str, tmp_path: Path) -> None:
    server = Restartable(kind, tmp_path)
    _fill(server.world)
    server.world.consumer()
    fetch(server.world, 2)
    server.world.request("STREAM.PURGE.S", {"keep": 2})
    now = standing(server.interrupt())
    assert now["delivered"] == now["ack_floor"] == (2, 4)
    server.world.close()


@pytest.mark.parametrize("is_filled", [True, False])
def test_consumer_returns_if_the_purge_is_lost(tmp_path: Path, is_filled: bool) -> None:
    server = Slow(tmp_path)
    world = server.world
    world.stream()
    if is_filled:
        _fill(world)
    world.consumer()
    server.is_slow = True
    begin(world, "STREAM.PURGE.S", seq=100)
    server.recover(fails=True)
    last = world.publish("S.a")["seq"]
    assert sequences(fetch(world)) == [*range(1, last + 1)]
    world.close()
