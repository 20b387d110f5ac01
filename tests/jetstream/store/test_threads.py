"""Threads that may wait for a network."""

from __future__ import annotations

import threading
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor

from pubsub.jetstream.store.threads import PatientThreads


@pytest_twisted.inlineCallbacks
def test_results_and_errors_come_back_to_the_reactor() -> Any:
    threads = PatientThreads(reactor, 2)  # type: ignore[arg-type]
    worker = yield threads.run(threading.get_ident)
    assert worker != threading.get_ident()
    with pytest.raises(ZeroDivisionError):
        yield threads.run(divmod, 1, 0)
    threads.close()


@pytest_twisted.inlineCallbacks
def test_work_waits_for_a_free_thread() -> Any:
    threads = PatientThreads(reactor, 2)  # type: ignore[arg-type]
    gate = threading.Event()
    waiting = [threads.run(gate.wait), threads.run(gate.wait)]
    names = threads.run(lambda: threading.current_thread().name)
    assert not names.called
    gate.set()
    for each in waiting:
        assert (yield each)
    assert (yield names) == "pubsub archive"
    threads.close()


@pytest_twisted.inlineCallbacks
def test_no_thread_starts_while_one_is_idle() -> Any:
    threads = PatientThreads(reactor, 20)  # type: ignore[arg-type]
    for _ in range(5):
        yield threads.run(int)
    assert threads._started == 1
    threads.close()


@pytest_twisted.inlineCallbacks
def test_work_waits_while_the_system_refuses_threads(monkeypatch: pytest.MonkeyPatch) -> Any:
    def refuse(_: object) -> None:
        raise RuntimeError("can't start new thread")

    threads = PatientThreads(reactor, 2)  # type: ignore[arg-type]
    with monkeypatch.context() as patch:
        patch.setattr("pubsub.jetstream.store.threads._RETRY", 0)
        patch.setattr(threading.Thread, "start", refuse)
        result = threads.run(int, "7")
    assert (yield result) == 7
    threads.close()
