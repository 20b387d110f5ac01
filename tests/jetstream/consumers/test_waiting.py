"""The waiting pull requests behave like a list that is searched for each answer."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.consumers import waiting
from pubsub.jetstream.consumers.pull import PullBody
from pubsub.jetstream.consumers.waiting import LAST_RANK, WaitingPull, WaitingPulls

_SECOND = 10**9
_BODIES = st.builds(
    PullBody,
    batch=st.integers(1, 99),
    expires=st.sampled_from([0, 5 * _SECOND, 40 * _SECOND]),
    idle_heartbeat=st.sampled_from([0, 2 * _SECOND]),
    no_wait=st.booleans(),
    priority=st.sampled_from([0, 3, LAST_RANK]),
)
_CHANGES = st.lists(
    st.tuples(st.sampled_from(["add", "add", "remove", "move", "serve"]), _BODIES, st.integers(0)),
    min_size=10,
    max_size=40,
)


def test_order_times_and_sums_are_those_of_a_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_PART_BITS", 2)
    # not as a decorator, which does not work with the parameters of this folder's tests
    given(_CHANGES)(_compare)()


def _compare(changes: list[tuple[str, PullBody, int]]) -> None:
    pulls = WaitingPulls()
    model: list[WaitingPull] = []
    # those that were removed, too: a client in this process can end a request at any time
    every: list[WaitingPull] = []
    for now, (change, body, number) in enumerate(changes, 1):
        if change == "add" or not every:
            every.append(WaitingPull(b"r", body, now))
            model.append(every[-1])
            pulls.add(every[-1], body.priority)
        else:
            pull = every[number % len(every)]
            is_there = pull in model
            if change == "serve":
                assert pulls.served(pull, 1, now) == is_there
            elif change == "remove":
                assert pulls.remove(pull) == is_there
                model = [each for each in model if each is not pull]
            else:
                pulls.move_back(pull, pull.body.priority)
                model.sort(key=lambda each, moved=pull: each is moved)
        model.sort(key=lambda each: each.body.priority)
        assert (pulls.first(99), pulls.first(2), len(pulls)) == (model, model[:2], len(model))
        assert pulls.wanted == sum(each.left for each in model)
        assert {*pulls.satisfied(99)} == {
            each for each in model if each.body.no_wait and (each.delivered or not each.expires)
        }
        if number % 2:
            # asking for overdue ones gives a single request its places
            continue
        times = [time for each in model for time in (each.expires, each.heartbeat) if time]
        assert pulls.next_time() == min(times, default=None)
        assert {each for each in model if 0 < each.due <= now} <= {*pulls.overdue(now, 99)}


def test_all_requests_are_checked_in_turn() -> None:
    pulls = WaitingPulls()
    for number in range(5):
        pulls.add(WaitingPull(b"%d" % number, PullBody(), 0.0), LAST_RANK)
    checked = [b"".join(pull.reply for pull in pulls.least_checked(2)) for _ in range(3)]
    assert checked == [b"01", b"23", b"40"]
    assert b"".join(pull.reply for pull in pulls.first(5)) == b"01234"
