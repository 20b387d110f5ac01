"""Answers are sent only when the changes are durable."""

from __future__ import annotations

from itertools import permutations
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, succeed

from pubsub.jetstream.streams.commits import Commits
from pubsub.steps import Slices
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN
from tests.jetstream.world import SlowClock, World, file_store


class _Store:
    """A store whose commits end when the test ends them."""

    def __init__(self) -> None:
        self.commits: list[Deferred[None]] = []

    def commit(self) -> Deferred[None]:
        self.commits.append(Deferred())
        return self.commits[-1]


class _Setting:
    def __init__(self) -> None:
        self.clock, self.store = SlowClock(), _Store()
        self.called: list[str] = []
        self.lost: list[StoreFailed] = []
        store: Any = self.store
        self.commits = Commits(store, self.clock, Slices(self.clock), self.lost.append)

    def call_after(self, text: str) -> None:
        self.commits.after(
            lambda: self.called.append(text), lambda failure: self.called.append(f"not {text}")
        )

    def commit_many(self) -> list[str]:
        """Begin a commit with more callbacks than a turn has time for; return their texts."""
        self.clock.passes = TURN / 10
        texts = [f"{self.commits.begun}.{number}" for number in range(50)]
        self.commits.changed()
        for text in texts:
            self.call_after(text)
        self.commits.flush()
        return texts


@pytest.fixture
def setting() -> _Setting:
    return _Setting()


def test_without_changes_callbacks_run_at_once(setting: _Setting) -> None:
    setting.call_after("a")
    assert setting.called == ["a"]
    assert setting.commits.idle


def test_callbacks_after_a_change_wait_for_the_commit(setting: _Setting) -> None:
    setting.commits.changed()
    setting.call_after("a")
    setting.clock.advance(0)
    setting.call_after("b")
    assert (setting.called, len(setting.store.commits)) == ([], 1)
    setting.store.commits[0].callback(None)
    assert setting.called == ["a", "b"]


def test_the_next_group_collects_while_a_commit_is_under_way(setting: _Setting) -> None:
    for text in ("a", "b"):
        setting.commits.changed()
        setting.call_after(text)
        setting.commits.flush()
    assert len(setting.store.commits) == 2
    setting.store.commits[0].callback(None)
    assert setting.called == ["a"]
    setting.store.commits[1].callback(None)
    assert setting.called == ["a", "b"]


def test_changes_of_a_turn_need_no_timer(setting: _Setting) -> None:
    setting.commits.hold()
    setting.commits.changed()
    assert setting.clock.getDelayedCalls() == []
    setting.commits.flush()
    assert len(setting.store.commits) == 1
    setting.commits.changed()
    setting.clock.advance(0)
    assert len(setting.store.commits) == 2


def test_changes_without_a_waiting_client_are_committed_after_a_delay(setting: _Setting) -> None:
    setting.commits.touched()
    setting.call_after("a")
    assert setting.called == ["a"]
    setting.clock.advance(0.01)
    assert setting.store.commits == []
    setting.clock.advance(0.05)
    assert len(setting.store.commits) == 1


def test_many_such_changes_are_committed_without_the_delay(setting: _Setting) -> None:
    for commits in range(2):
        setting.commits.touched(16_383)
        setting.clock.advance(0)
        assert len(setting.store.commits) == commits
        setting.commits.touched()
        setting.clock.advance(0)
        assert len(setting.store.commits) == commits + 1


def test_lost_changes_call_the_failure_callbacks(setting: _Setting) -> None:
    setting.commits.changed()
    setting.call_after("a")
    setting.commits.flush()
    failure = StoreFailed("full", full=True)
    setting.store.commits[0].errback(failure)
    assert setting.called == ["not a"]
    assert setting.lost == [failure]


def test_stop_cancels_the_callbacks(setting: _Setting) -> None:
    setting.commits.changed()
    setting.call_after("a")
    setting.commits.flush()
    setting.commits.stop()
    setting.store.commits[0].callback(None)
    assert setting.called == []


def test_a_commit_without_changes_does_not_confirm_others(setting: _Setting) -> None:
    """One sync ends two commits. While the first one is being confirmed, a client causes another
    commit, which ends at once."""
    commits, store = setting.commits, setting.store

    def commit_nothing() -> None:
        commits.changed()
        commits.flush()
        store.commits.pop().callback(None)

    for text in ("a", "b", "c"):
        commits.changed()
        commits.after(commit_nothing) if text == "a" else setting.call_after(text)
        commits.flush()
    first, second, third = store.commits
    first.callback(None)
    second.callback(None)
    assert setting.called == ["b"]
    third.callback(None)
    assert setting.called == ["b", "c"]
    assert commits.idle


def test_a_commit_without_changes_waits_for_earlier_ones(setting: _Setting) -> None:
    """A client acknowledges a message twice, and the disk refuses the first acknowledgement."""
    for text in ("a", "b"):
        setting.commits.changed()
        setting.call_after(text)
        setting.commits.flush()
    first, second = setting.store.commits
    second.callback(None)
    assert setting.called == []
    first.errback(StoreFailed("full", full=True))
    assert setting.called == ["not a", "not b"]
    assert setting.commits.idle


def test_changes_of_several_turns_are_lost_if_one_commit_fails(setting: _Setting) -> None:
    commits, called = setting.commits, setting.called
    starts = []
    for _ in range(2):
        starts.append(commits.begun)
        commits.changed()
        commits.flush()
    first, second = setting.store.commits
    first.errback(StoreFailed("full", full=True))
    second.callback(None)
    for since in starts:
        commits.after(
            lambda: called.append("stored"), lambda failure: called.append(str(failure)), since
        )
    assert called == ["full", "stored"]


def test_many_callbacks_keep_their_order_over_several_turns(setting: _Setting) -> None:
    first, second, _ = (setting.commit_many() for _ in range(3))
    for commit in setting.store.commits[:2]:
        commit.callback(None)
    assert 0 < len(setting.called) < 20
    setting.clock.advance(0)
    assert setting.called == first + second


def test_callback_without_changes_waits_for_earlier_callbacks(setting: _Setting) -> None:
    texts = setting.commit_many()
    setting.store.commits[0].callback(None)
    setting.call_after("last")
    setting.clock.advance(0)
    assert setting.called == [*texts, "last"]


def test_lost_changes_are_reverted_at_once_and_reported_in_order(setting: _Setting) -> None:
    first, second = setting.commit_many(), setting.commit_many()
    reverted: list[int] = []
    setting.commits.if_lost(lambda _: reverted.append(len(setting.lost)))
    setting.store.commits[0].callback(None)
    setting.store.commits[1].errback(StoreFailed("full"))
    assert (reverted, len(setting.lost)) == ([0], 1)
    assert len(setting.called) < 20
    setting.clock.advance(0)
    assert setting.called == first + [f"not {text}" for text in second]


def test_what_has_seen_lost_changes_fails_although_its_own_commit_succeeds(setting) -> None:
    commits, reverted = setting.commits, []
    for text in "first", "second":
        commits.changed()
        setting.call_after(text)
        commits.flush()
    commits.changed()
    setting.call_after("collected")
    commits.if_lost(reverted.append)
    setting.store.commits[0].errback(failure := StoreFailed("full"))
    assert reverted == [failure]
    setting.call_after("afterwards")
    setting.store.commits[1].errback(failure)
    commits.flush()
    setting.store.commits[2].callback(None)
    assert setting.called == ["not first", "not second", "not collected", "afterwards"]
    assert reverted == [failure]


def test_release_calls_many_callbacks_in_several_turns(setting: _Setting) -> None:
    texts = setting.commit_many()
    deleted = setting.commits.release(lambda: succeed(None))
    deleted.addCallback(lambda _: setting.called.append("deleted"))
    setting.store.commits[0].callback(None)
    assert len(setting.called) < 20
    setting.clock.advance(0)
    assert setting.called == [*texts, "deleted"]


@pytest.mark.parametrize("fails", [False, True])
def test_answers_of_a_deleted_stream_wait_until_the_deletion_is_durable(
    setting: _Setting, fails: bool
) -> None:
    """A crash before that would leave the stream without the changes that they confirm."""
    for text in ("a", "b"):
        setting.commits.flush()
        setting.commits.changed()
        setting.call_after(text)
    deletion: Deferred[None] = Deferred()
    setting.commits.release(lambda: deletion).addCallbacks(
        lambda _: setting.called.append("deleted"), lambda _: setting.called.append("not deleted")
    )
    setting.clock.advance(1)
    assert setting.called == []
    if fails:
        deletion.errback(StoreFailed("the disk is full"))
    else:
        deletion.callback(None)
    assert setting.called == [f"not {text}" if fails else text for text in ("a", "b", "deleted")]


def test_server_that_stops_sends_the_answers_that_wait_for_a_turn() -> None:
    world = World(files=file_store)
    world.stream()
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    context.account.slices.spare = 0.0
    answers = world.begin("S.1")
    world.router.flush()
    assert answers == []
    world.close()
    assert [answer.json["seq"] for answer in answers] == [1]


def test_callback_that_has_waited_does_not_show_messages_that_were_lost_since() -> None:
    """With a sync interval, a failed sync loses messages whose commits have succeeded."""
    world = World()
    world.stream()
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    context.account.slices.spare = 0.0
    store: Any = _Store()
    context.commits = commits = Commits(
        store, world.clock, context.account.slices, lambda _: setattr(context, "visible", 0)
    )
    context.store.append(1, b"S.1", b"", b"")
    for _ in range(2):
        context.appended()
        commits.flush()
    store.commits[0].callback(None)
    store.commits[1].errback(StoreFailed("sync"))
    world.advance()
    assert context.visible == 0


def test_commit_is_durable_only_when_all_earlier_ones_have_ended(setting: _Setting) -> None:
    for _ in range(3):
        setting.commits.changed()
        setting.commits.flush()
    numbers = []
    for at in (1, 0, 2):
        setting.store.commits[at].callback(None)
        numbers.append(setting.commits.durable)
    assert numbers == [0, 2, 3]


@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_callbacks_that_are_passed_with_a_commit_get_its_outcome(setting, at_once, fails):
    commit = Deferred()
    setting.store.commit = lambda: commit

    def end():
        commit.errback(StoreFailed("full")) if fails else commit.callback(None)

    def waiting():
        yield lambda: setting.called.append("b"), lambda failure: setting.called.append("not b")

    if at_once:
        end()
    setting.commits.changed()
    setting.call_after("a")
    setting.commits.flush(waiting())
    if not at_once:
        assert not setting.called
        end()
    assert setting.called == (["not a", "not b"] if fails else ["a", "b"])


def _replicate(setting: _Setting) -> list[Deferred[None]]:
    """Return the list that will contain the questions whether this server leads."""
    quorum = _Store()
    group: Any = SimpleNamespace(confirm=lambda done: quorum.commit().addCallback(lambda _: done()))
    begin = setting.commits._begin

    def propose(commit: Any) -> None:
        commit.is_confirmed = True
        begin(commit)

    setting.commits._begin = propose
    setting.commits.replicate(group)
    return quorum.commits


@pytest.mark.parametrize("order", [*permutations(range(3))])
def test_a_read_waits_for_its_own_confirmation_and_for_earlier_commits(
    setting: _Setting, order: tuple[int, ...]
) -> None:
    questions = _replicate(setting)
    setting.commits.changed()
    texts = ["write", "read", "next read"]
    for text in texts:
        setting.call_after(text)
        setting.clock.advance(0)
    assert (len(setting.store.commits), len(questions)) == (1, 2)
    ends = [*setting.store.commits, *questions]
    for done, at in enumerate(order, 1):
        ends[at].callback(None)
        assert setting.called == texts[: min(order[done:], default=3)]
    assert setting.commits.idle


def test_nothing_overtakes_the_reads_of_a_turn_which_share_one_question(setting: _Setting) -> None:
    questions = _replicate(setting)
    setting.call_after("a")
    setting.commits.after(lambda: setting.called.append("b"), confirmed=False)
    setting.call_after("c")
    setting.clock.advance(0)
    assert (setting.called, setting.store.commits, len(questions)) == ([], [], 1)
    questions[0].callback(None)
    assert setting.called == ["a", "b", "c"]


def test_a_read_shows_no_progress_that_the_next_leader_may_lack(setting: _Setting) -> None:
    questions = _replicate(setting)
    setting.commits.touched()
    setting.call_after("a")
    setting.clock.advance(0)
    assert (setting.called, len(setting.store.commits), questions) == ([], 1, [])


@pytest.mark.parametrize(
    ("is_replicated", "queued", "left"), [(True, 2, 0), (True, 100, 96), (False, 2, 2)]
)
def test_a_replicated_commit_waits_a_few_turns_for_queued_requests(
    is_replicated: bool, queued: int, left: int
) -> None:
    clock, requests = SlowClock(), [True] * queued
    store: Any = _Store()
    replication: Any = SimpleNamespace(confirm=lambda done: done())
    # each turn serves one request
    commits = Commits(store, clock, Slices(clock), id, lambda: bool(requests) and requests.pop())
    commits.replicate(replication if is_replicated else None)
    commits.changed()
    for _ in range(10):
        clock.advance(0)
    assert (len(store.commits), len(requests)) == (1, left)
