"""Long work is done in steps, in slices of the turns of a reactor."""

from __future__ import annotations

import gzip
from collections.abc import Iterator
from itertools import pairwise
from operator import itemgetter, length_hint
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.internet.task import Clock, deferLater

from pubsub.steps import (
    Collected,
    Slices,
    Steps,
    awaited,
    collect,
    complete,
    current_items,
    discard,
    for_each,
    gzipped,
    result_of,
    sort,
    sort_sequences,
    urgently,
)
from pubsub.values.links import TURN
from tests.support.finished import finished
from tests.support.turns import turn


@pytest.fixture
def clock() -> Clock:
    return Clock()


def slow(clock: Clock, log: list[str], name: str, steps: int) -> Steps[str]:
    """Work whose steps each take longer than a slice."""
    for number in range(steps):
        log.append(f"{name}{number}")
        clock.rightNow += TURN
        yield
    return name


def result(done: Deferred[str]) -> str:
    results: list[str] = []
    done.addCallback(results.append)
    return results[0] if results else ""


def test_work_goes_on_in_later_turns_each_in_its_turn(clock: Clock) -> None:
    log: list[str] = []
    slices = Slices(clock)
    first, second = (slices.run(slow(clock, log, name, 2)) for name in "ab")
    assert log == []
    for turns in range(1, 5):
        turn(clock)
        assert len(log) == turns
    assert sorted(log[:2]) == ["a0", "b0"]
    clock.advance(0)
    assert (result(first), result(second)) == ("a", "b")
    assert clock.getDelayedCalls() == []


def test_short_work_takes_one_turn(clock: Clock) -> None:
    done = [Slices(clock).run(collect(range(1000))) for _ in range(3)]
    clock.advance(0)
    assert [each.result for each in done] == [list(range(1000))] * 3


def test_failure_reaches_the_deferred(clock: Clock) -> None:
    def fail() -> Steps[None]:
        yield
        raise ValueError("no")

    done = Slices(clock).run(fail())
    clock.advance(0)
    failures = []
    done.addErrback(lambda reason: failures.append(reason.type))
    assert failures == [ValueError]


def test_cancelled_work_ends(clock: Clock) -> None:
    log: list[str] = []
    done = Slices(clock).run(slow(clock, log, "a", 9))
    turn(clock)
    done.addErrback(lambda reason: reason.trap(CancelledError))
    done.cancel()
    clock.advance(1)
    assert log == ["a0"]
    assert clock.getDelayedCalls() == []


def test_stop_in_a_step_ends_all_other_work(clock: Clock) -> None:
    slices, done = Slices(clock), []

    def stopping() -> Steps[None]:
        yield
        done.append("before")
        slices.stop()
        done.append("after")

    def other() -> Steps[None]:
        while True:
            done.append("other")
            yield

    slices.run(stopping())
    slices.run(other())
    for _ in range(5):
        clock.advance(0)
    assert done[-2:] == ["before", "after"]
    assert not clock.getDelayedCalls()


def test_awaited_returns_the_result_of_a_deferred_or_raises(clock: Clock) -> None:
    slices = Slices(clock)
    waiting: Deferred[int] = Deferred()
    results: list[Any] = []
    slices.run(awaited(waiting)).addCallback(results.append)
    clock.advance(0)
    assert results == []
    waiting.callback(5)
    clock.advance(0)
    assert results == [5]
    failed = slices.run(awaited(fail(ValueError("no"))))
    failed.addErrback(lambda failure: results.append(failure.getErrorMessage()))
    clock.advance(0)
    assert results == [5, "no"]


def test_stop_leaves_no_timer(clock: Clock) -> None:
    log: list[str] = []
    slices = Slices(clock)
    for name in "abc":
        slices.run(slow(clock, log, name, 2))
    slices.stop()
    slices.run(slow(clock, log, "d", 2))
    slices.begin(slow(clock, log, "e", 2))
    slices.call(lambda: log.append("f"))
    assert clock.getDelayedCalls() == []
    assert log == []


@pytest.mark.parametrize("method", ["run", "begin"])
def test_work_that_waits_takes_no_turns(clock: Clock, method: str) -> None:
    def wait() -> Steps[str]:
        yield deferLater(clock, 5)
        yield
        return "end"

    done = getattr(Slices(clock), method)(wait())
    clock.advance(0)
    assert len(clock.getDelayedCalls()) == 1
    clock.advance(5)
    clock.advance(0)
    assert result(done) == "end"
    with pytest.raises(RuntimeError, match="at once"):
        complete(wait())


def test_items_are_read_in_several_steps() -> None:
    taken: list[int] = []

    def items() -> Iterator[int]:
        for number in range(1000):
            taken.append(number)
            yield number

    work = collect(items())
    next(work)
    assert 0 < len(taken) < 1000
    assert finished(work) == list(range(1000))
    seen: list[int] = []
    finished(for_each(range(1000), seen.append))
    assert seen == taken


@pytest.mark.parametrize("size", [1000, 20_000])
@pytest.mark.parametrize("work", [collect, lambda items: for_each(items, id)])
def test_items_per_step_do_not_grow_with_the_input(work: Any, size: int) -> None:
    items = iter(range(size))
    left = [size, *(length_hint(items) for _ in work(items)), 0]
    assert max(before - after for before, after in pairwise(left)) <= 64


def test_result_that_is_there_needs_no_steps() -> None:
    assert finished(result_of({"a": 1})) == {"a": 1}


def test_only_collected_lists_are_discarded() -> None:
    kept = list(range(1000))
    rows = [{"own": Collected(range(1000))}, {"of others": kept}]
    work = discard({"rows": rows})
    next(work)
    assert 0 < len(rows[0]["own"]) < 1000
    finished(work)
    assert rows == [{"own": []}, {"of others": kept}]
    assert len(kept) == 1000


def test_lists_within_collected_objects_are_discarded_in_steps() -> None:
    subscriptions = Collected(range(1000))
    connections = Collected([{"name": "a", "subscriptions": subscriptions}])
    work = discard(connections)
    next(work)
    assert 0 < len(subscriptions) < 1000
    finished(work)
    assert (subscriptions, connections) == ([], [])


def test_first_step_is_done_at_once_while_there_is_time_in_the_turn(clock: Clock) -> None:
    log: list[str] = []
    slices = Slices(clock)
    first, second = (slices.begin(slow(clock, log, name, 2)) for name in "ab")
    assert log == ["a0"]
    clock.advance(0)
    assert (result(first), result(second)) == ("a", "b")
    assert slices.begin(collect(range(3))).result == [0, 1, 2]


def test_calls_that_are_due_together_take_several_turns(clock: Clock) -> None:
    log: list[float] = []

    def call() -> None:
        log.append(clock.seconds())
        clock.rightNow += TURN

    slices = Slices(clock)
    for _ in range(3):
        slices.call(call)
    assert log == [0.0]
    clock.advance(0)
    assert log == [0.0, TURN, 2 * TURN]


def test_failure_of_the_first_step_reaches_the_deferred(clock: Clock) -> None:
    def fail() -> Steps[None]:
        raise ValueError("no")
        yield

    failures = []
    Slices(clock).begin(fail()).addErrback(lambda reason: failures.append(reason.type))
    assert failures == [ValueError]


def test_large_dictionary_is_emptied_in_steps(clock: Clock) -> None:
    slices, items = Slices(clock), dict.fromkeys(range(5000))
    slices.empty(items)
    assert len(items) == 5000
    clock.advance(0)
    assert items == {}


def test_many_items_are_sorted_in_steps() -> None:
    items = [number * 7919 % 5003 for number in range(5000)]
    work = sort(items)
    assert len(list(zip(work, range(3)))) == 3  # noqa: B905  it takes more steps
    assert complete(sort(items)) == sorted(items)
    for limit in (0, 10, len(items) + 1):
        assert complete(sort(items, limit=limit)) == sorted(items)[:limit]
    assert complete(sort([])) == []


def test_sequences_are_sorted_in_steps() -> None:
    seqs = [number * 7919 % 5003 for number in range(5000)]
    assert len(list(sort_sequences(seqs))) == 5
    assert [*complete(sort_sequences(dict.fromkeys(seqs)))] == sorted(seqs)
    assert [*complete(sort_sequences([]))] == []


def test_items_are_those_of_the_moment_in_which_they_are_read() -> None:
    items = dict.fromkeys(range(5), "old")
    found = current_items(items)
    assert next(found) == (0, "old")
    del items[1]
    items[2], items[5] = "new", "added"
    assert [*found] == [(2, "new"), (3, "old"), (4, "old")]


def test_items_with_equal_keys_keep_their_order() -> None:
    items = [(number * 7919 % 11, number) for number in range(5000)]
    for reverse in (False, True):
        expected = sorted(items, key=itemgetter(0), reverse=reverse)
        assert complete(sort(items, itemgetter(0), reverse=reverse)) == expected


def test_pieces_are_compressed_in_steps() -> None:
    pieces = [b"%d " % number for number in range(5000)]
    work = gzipped(pieces)
    next(work)
    compressed = b"".join(complete(work))
    assert len(compressed) < 15_000
    assert gzip.decompress(compressed) == b"".join(pieces)


def test_spare_time_is_renewed_in_the_turn_after_much_of_it_was_spent() -> None:
    clock = Clock()
    slices = Slices(clock)
    whole = slices.spare
    slices.spend(whole / 8)
    assert clock.getDelayedCalls() == []
    for _ in range(2):
        slices.spend(whole / 2)
    assert (slices.spare < 0, len(clock.getDelayedCalls())) == (True, 1)
    clock.advance(0)
    assert slices.spare == whole


def test_urgent_work_pauses_only_after_a_turn_or_to_wait(clock: Clock) -> None:
    waiting: Deferred[None] = Deferred()

    def work() -> Steps[str]:
        yield from [None] * 100
        yield waiting
        return (yield from slow(clock, [], "done", 2))

    assert [*urgently(clock, work())] == [waiting, None, None]
    assert complete(urgently(clock, slow(clock, [], "done", 2))) == "done"
