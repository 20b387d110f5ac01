"""Limits the time of each test: a test that takes too long fails, with the stacks of all threads.

The alarm is a signal, since it also has to interrupt blocking calls. With pytest-twisted, the
reactor runs in a greenlet of its own, and a suspended test is not on the stack. Such a test is
ended by cancelling the Deferred for which pytest's greenlet waits.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

import greenlet
import pytest
import pytest_twisted

from tests.support.thorough import rounds

#: seconds for each of a test's three phases; even on a busy machine, the slowest takes a tenth of
#: this
LIMIT = float(os.environ.get("PUBSUB_TEST_LIMIT", rounds(120, 600)))
#: the factor for tests that are marked slow, which share the processors with others in CI
SLOW = 3
#: number of late tests after which the limit of the others is a quarter, so that the run ends soon
MANY = 3
#: seconds between two attempts to end a test
AGAIN = LIMIT / 12
#: seconds without progress after which the run ends, for code that signals cannot interrupt
END = 60.0 + 2 * LIMIT
#: seconds that the process may take to end, after the last test
PARTING = float(os.environ.get("PUBSUB_TEST_PARTING", "60"))


class TimeIsUp(BaseException):
    """A test took too long. Not an Exception, which tests and libraries would catch."""


class _Alarm:
    """The alarm of one phase.

    :ivar stacks: the stacks at the first alarm.
    :ivar over: the phase has ended, so that the alarm has no effect.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.stacks = ""
        self.over = False
        self._count = 0

    def ring(self, _number: int, frame: FrameType | None) -> None:
        if self.over:
            return
        self._count += 1
        if not self.stacks:
            # another alarm may arrive before this is complete
            self.over = True
            self.stacks = _stacks(frame)
            self.over = False
        in_reactor = greenlet.getcurrent() is pytest_twisted._instances.gr_twisted
        # alternately, since either the reactor or a function that it called may be blocked
        if in_reactor and not _runs_test(frame) and self._count % 2:
            pytest_twisted._instances.reactor.callFromThread(self._cancel)
        else:
            raise TimeIsUp(self.name)

    def _cancel(self) -> None:
        frame = None if self.over else _waiting()
        if frame is not None:
            frame.f_locals["d"].cancel()


def _runs_test(frame: FrameType | None) -> bool:
    """Whether the stack belongs to a test or fixture, in which an exception can be raised."""
    while frame is not None:
        if frame.f_code.co_name == "in_reactor":
            return True
        frame = frame.f_back
    return False


def _waiting() -> FrameType | None:
    """Return the frame in which pytest's greenlet waits for a Deferred."""
    reactor = pytest_twisted._instances.gr_twisted
    frame = None if reactor is None or reactor.parent is None else reactor.parent.gr_frame
    while frame is not None and frame.f_code is not pytest_twisted.blockon_default.__code__:
        frame = frame.f_back
    return frame


def _stacks(frame: FrameType | None) -> str:
    with tempfile.TemporaryFile("w+") as file:
        faulthandler.dump_traceback(file)
        file.seek(0)
        text = file.read()
    waiting = "".join(traceback.format_stack(_waiting())[-8:]) if _waiting() else ""
    return f"{text}\n{waiting}"


@contextmanager
def _limited(item: pytest.Item, phase: str) -> Iterator[None]:
    marker = item.get_closest_marker("time_limit")
    usual = LIMIT * SLOW if item.get_closest_marker("slow") else LIMIT
    seconds = marker.args[0] if marker else usual
    if len(_late) >= MANY:
        seconds /= 4
    if not hasattr(signal, "SIGALRM"):
        # On Windows, only the watchdog ends a test, together with its process.
        _watchdog.put_off(seconds - LIMIT)
        yield
        return
    alarm = _Alarm(f"{phase} of {item.nodeid}")
    before = signal.signal(signal.SIGALRM, alarm.ring)
    signal.setitimer(signal.ITIMER_REAL, seconds, AGAIN)
    _watchdog.put_off(seconds - LIMIT)
    error = ""
    try:
        yield
    except BaseException:
        alarm.over = True
        if not alarm.stacks:
            raise
        error = traceback.format_exc()
    finally:
        alarm.over = True
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
    if alarm.stacks:
        _late.append(item.nodeid)
        text = f"{alarm.name} took more than {seconds:g} s\n{alarm.stacks}\n{error}"
        pytest.fail(text, pytrace=False)


#: tests that took too long
_late: list[str] = []


class _Watchdog:
    """Ends the process if it makes no progress, because of a loop in C or a thread that outlives
    the tests."""

    def __init__(self) -> None:
        self._file: Any = None
        self._until = 0.0

    def begin(self, config: pytest.Config) -> None:
        capture = config.pluginmanager.getplugin("capturemanager")
        with capture.global_and_fixture_disabled():
            self._file = os.fdopen(os.dup(2), "w")

    def put_off(self, more: float) -> None:
        """Extend the time limit, but not for each test, since that starts a thread.

        A process that runs no tests, such as xdist's main process, is watched only at its end.
        """
        now = time.monotonic()
        if now + END + more > self._until + 20.0:
            self._until = now + END + more
            faulthandler.dump_traceback_later(END + more, exit=True, file=self._file)

    def pause(self) -> None:
        """Stop watching, because a process of xdist may wait while others run tests."""
        if "PYTEST_XDIST_WORKER" in os.environ:
            faulthandler.cancel_dump_traceback_later()
            self._until = 0.0

    def end(self) -> None:
        """Set a short limit for the end of the process."""
        # the results, which a process that is ended by force would take with it
        sys.stdout.flush()
        faulthandler.dump_traceback_later(PARTING, exit=True, file=self._file)


_watchdog = _Watchdog()


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and start watching the process."""
    config.addinivalue_line("markers", "time_limit(seconds): that of this test's phases")
    _watchdog.begin(config)


@pytest.hookimpl(tryfirst=True)
def pytest_unconfigure() -> None:
    """Watch the end of the process, when the reactor and threads stop."""
    _watchdog.end()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    """Limit the time of fixtures."""
    with _limited(item, "setup"):
        return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Limit the time of the test."""
    with _limited(item, "call"):
        return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    """Limit the time of the fixtures' cleanup."""
    try:
        with _limited(item, "teardown"):
            return (yield)
    finally:
        _watchdog.pause()
