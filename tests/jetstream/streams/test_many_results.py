"""``multi_last`` with a wildcard for more subjects than it may return."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.jetstream.store.index import MessageIndex
from pubsub.jetstream.streams import direct
from tests.jetstream.world import World


def test_too_many_subjects_are_refused_without_a_look_at_all(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen, states = [], MessageIndex.states

    def watched(index: MessageIndex, numbers: Any) -> Iterator[Any]:
        for each in states(index, numbers):
            seen.append(each)
            yield each

    def last_status(**request: Any) -> str:
        body = json.dumps({"multi_last": ["S.*"], **request}).encode()
        return world.send("$JS.API.DIRECT.GET.S", body)[-1].headers[0].split()[1]

    monkeypatch.setattr(direct, "_MOST_SUBJECTS", 10)
    monkeypatch.setattr(MessageIndex, "states", watched)
    world.stream(allow_direct=True)
    for key in range(100):
        world.publish(f"S.{key}")
    assert last_status() == "413"
    assert len(seen) == 11
    assert last_status(up_to_seq=11) == "413"
    assert last_status(up_to_seq=10) == "204"
