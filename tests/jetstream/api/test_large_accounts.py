"""Answers about many subjects, messages and streams reuse earlier work, and are never outdated."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

from pubsub.jetstream.api import streams
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.streams import search, subject_pages
from tests.jetstream.world import START, World, file_store, loader


@pytest.fixture
def searches(world: World, monkeypatch: pytest.MonkeyPatch) -> Iterator[mock.Mock]:
    """Fill a stream with three pages of subjects, and count the searches for them."""
    monkeypatch.setattr(streams, "_MOST_SUBJECTS", 2)
    world.stream()
    for token in "edcba":
        world.publish(f"S.{token}")
    with mock.patch.object(subject_pages, "count_subjects", wraps=search.count_subjects) as spy:
        yield spy


def page(world: World, offset: int, pattern: str = ">") -> Any:
    answer = world.request("STREAM.INFO.S", {"subjects_filter": pattern, "offset": offset})
    return answer["state"].get("subjects")


def test_subjects_are_sorted_once_for_all_pages(world: World, searches: mock.Mock) -> None:
    pages = [[*page(world, offset)] for offset in (0, 2, 4)]
    assert (pages, searches.call_count) == ([["S.a", "S.b"], ["S.c", "S.d"], ["S.e"]], 1)
    page(world, 0)
    world.advance(6)
    page(world, 2)
    assert searches.call_count == 3


@pytest.mark.usefixtures("searches")
def test_the_next_page_shows_each_change(world: World) -> None:
    page(world, 0)
    world.publish("S.c")
    assert page(world, 2) == {"S.c": 2, "S.d": 1}
    world.request("STREAM.MSG.DELETE.S", {"seq": 3})
    assert page(world, 2) == {"S.c": 1, "S.d": 1}
    assert page(world, 2, "S.c") is None


@pytest.mark.parametrize("subject", ['S."', "S.\\", "S.größe", "S.<", "S.\x01", 'S.{"":0}'])
def test_subjects_are_escaped(world: World, subject: str) -> None:
    world.stream(description='{"":0}')
    world.publish(subject)
    assert page(world, 0) == {subject: 1}


def test_a_search_for_a_time_reads_few_messages_again() -> None:
    world = World(files=file_store)
    world.stream()
    store = world.jetstream.accounts["A"].streams["S"].stream.store
    for seq in range(1, 5001):
        store.append(START + seq, b"S.a", b"", b"")
    store.commit()
    world.advance()
    assert [store.seq_at(START + seq) for seq in range(1, 5000, 31)] == [*range(1, 5000, 31)]
    with mock.patch.object(store, loader(store), wraps=getattr(store, loader(store))) as load:
        assert store.seq_at(START + 3333) == 3333
        assert world.request("STREAM.INFO.S")["state"]["first_ts"] == render_moment(START + 1)
    assert load.call_count <= 6


def test_totals_and_names_follow_streams_and_consumers(world: World) -> None:
    def shown() -> tuple[int, list[str]]:
        return world.request("INFO")["consumers"], world.request("STREAM.NAMES")["streams"]

    for name in "CAB":
        world.stream(name)
        world.consumer("c", name)
        world.consumer("d", name)
    assert shown() == (6, ["A", "B", "C"])
    world.request("CONSUMER.DELETE.A.c")
    world.request("STREAM.DELETE.B")
    assert shown() == (3, ["A", "C"])
    world.jetstream.accounts["A"].take_offline("A", "a reason")
    assert shown() == (2, ["A", "C"])
