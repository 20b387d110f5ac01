"""Answers are sent only when the changes are durable."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from pubsub.jetstream.streams.commits import Commits
from pubsub.store_interfaces import StoreFailed


class _Store:
    """A store whose commits end when the test ends them."""

    def __init__(self) -> None:
        self.commits: list[Deferred[None]] = []

    def commit(self) -> Deferred[None]:
        self.commits.append(Deferred())
        return self.commits[-1]


class _Setting:
    def __init__(self) -> None:
        self.clock, self.store = Clock(), _Store()
        self.called: list[str] = []
        self.lost: list[StoreFailed] = []
        self.commits = Commits(self.store, self.clock, self.lost.append)  # type: ignore[arg-type]

    def call_after(self, text: str) -> None:
        self.commits.after(
            lambda: self.called.append(text), lambda failure: self.called.append(f"not {text}")
        )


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
