"""The exit code of the process, and the garbage collector."""

from __future__ import annotations

from twisted.python.failure import Failure

from pubsub.errors import ListenError
from pubsub.process.outcome import Outcome, StartInterrupted
from tests.conftest import LoggedFailures


class _Reactor:
    def __init__(self) -> None:
        self.stopped = 0

    def stop(self) -> None:
        self.stopped += 1


def test_stopped_server_exits_with_0() -> None:
    reactor = _Reactor()
    outcome = Outcome(reactor)
    outcome.stop()
    assert (outcome.code, reactor.stopped) == (0, 1)


def test_failed_start_is_logged_and_exits_with_1(
    logged_failures: LoggedFailures,
) -> None:
    reactor = _Reactor()
    outcome = Outcome(reactor)
    outcome.fail(Failure(ListenError("port", "0.0.0.0:4222", "Address already in use")))
    assert (outcome.code, reactor.stopped) == (1, 1)
    (event,) = logged_failures.flush()
    assert "0.0.0.0:4222" in event["reason"]


def test_stop_and_failure_together_stop_the_reactor_once(
    logged_failures: LoggedFailures,
) -> None:
    reactor = _Reactor()
    outcome = Outcome(reactor)
    outcome.stop()
    outcome.fail(Failure(ValueError("late")))
    assert (outcome.code, reactor.stopped) == (1, 1)
    assert len(logged_failures.flush()) == 1


def test_stop_during_the_start_is_no_failure() -> None:
    reactor = _Reactor()
    outcome = Outcome(reactor)
    outcome.stop()
    outcome.fail(Failure(StartInterrupted("the server was stopped during its start")))
    assert (outcome.code, reactor.stopped) == (0, 1)
