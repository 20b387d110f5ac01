"""The threads of a plugin: their limits, cancelled calls, and their end."""

from __future__ import annotations

import threading
from functools import partial
from queue import SimpleQueue

import pytest
from twisted.internet.defer import CancelledError
from twisted.internet.task import Clock
from twisted.python.failure import Failure

from pubsub.plugin_support import threads as plugin_threads
from pubsub.plugin_support.threads import MAX_THREADS, PluginThreads
from tests.support.patience import PATIENCE


class Reactor(Clock):
    def __init__(self):
        super().__init__()
        self.results = SimpleQueue()

    def callFromThread(self, *call):
        self.results.put(partial(*call))

    def until(self, deferred):
        outcomes = []
        deferred.addBoth(outcomes.append)
        while not outcomes:
            self.results.get(timeout=PATIENCE)()
        return outcomes[0].value if isinstance(outcomes[0], Failure) else outcomes[0]


class Hung:
    """A plugin whose threads all wait for ``gate``."""

    def __init__(self):
        self.reactor, self.gate = Reactor(), threading.Semaphore(0)
        self.threads = PluginThreads(self.reactor, "ldap")
        begun = threading.Barrier(MAX_THREADS + 1, timeout=PATIENCE)
        self.running = [self.threads.run(self._hang, begun) for _ in range(MAX_THREADS)]
        begun.wait()

    def _hang(self, begun):
        begun.wait()
        self.gate.acquire()


@pytest.fixture
def hung():
    hung = Hung()
    yield hung
    hung.gate.release(MAX_THREADS)
    hung.threads.close()
    hung.reactor.advance(plugin_threads.PATIENCE)


def test_result_and_exception_reach_the_deferred():
    threads = PluginThreads(reactor := Reactor(), "a")
    assert reactor.until(threads.run(int, "11", base=2)) == 3
    assert isinstance(reactor.until(threads.run(int, "x")), ValueError)
    assert threads.close().called
    assert "have ended" in str(reactor.until(threads.run(int)))


@pytest.mark.parametrize("is_cancelled", [True, False])
def test_cancelled_call_never_begins(hung, is_cancelled):
    calls = []
    first, last = (hung.threads.run(calls.append, each) for each in ("first", "last"))
    if is_cancelled:
        first.cancel()
        assert isinstance(hung.reactor.until(first), CancelledError)
    hung.gate.release()
    hung.reactor.until(last)
    assert calls == (["last"] if is_cancelled else ["first", "last"])


def test_full_queue_refuses_temporarily_and_serves_the_newest_first(hung, monkeypatch):
    monkeypatch.setattr(plugin_threads, "MAX_WAITING", 20)
    calls = []
    *waiting, refused = (hung.threads.run(calls.append, each) for each in range(21))
    assert hung.reactor.until(refused).is_temporary
    hung.gate.release()
    for each in waiting:
        hung.reactor.until(each)
    assert calls == [19, 18, 17, 16, *range(16)]


def test_end_waits_only_for_calls_that_are_wanted(hung):
    closed = hung.threads.close()
    for each in hung.running:
        assert not closed.called
        each.addErrback(Failure.trap, CancelledError).cancel()
    assert closed.called


def test_end_does_not_wait_for_ever(hung):
    closed = hung.threads.close()
    hung.reactor.advance(plugin_threads.PATIENCE)
    assert hung.reactor.until(closed) is None
