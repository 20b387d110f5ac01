"""Functions with which tests wait for events, with a time limit for failing tests.

The limits are not expected durations: a busy machine may need seconds for an operation that usually
takes a millisecond.
"""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable
from typing import Any

from twisted.internet import reactor as installed
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.task import deferLater

from tests.support.failures import MOST_RERUNS

__all__ = ["LONGEST_PAUSE", "PATIENCE", "WaitTimedOut", "make_nats_py_patient", "until", "wait_for"]

reactor: Any = installed

#: maximum seconds; less than the limit of a test (timelimit.py), whose error is less specific
PATIENCE = 60.0
#: maximum seconds after more timeouts than are rerun: the run has failed, and should end soon
_IMPATIENCE = 5.0
#: events that timed out in this run
_disappointments: list[str] = []
#: names of timeout parameters in nats-py
_TIMEOUTS = frozenset(["timeout", "connect_timeout", "drain_timeout"])
#: seconds between two checks
_PAUSE = 0.005
#: the same at most, for an expensive check in a long wait
LONGEST_PAUSE = 0.1


class WaitTimedOut(AssertionError):
    """An event in another process or thread did not happen in time."""


def _deadline() -> float:
    return time.monotonic() + (_IMPATIENCE if len(_disappointments) > MOST_RERUNS else PATIENCE)


def _check(deadline: float, what: str, error: type[AssertionError] = AssertionError) -> None:
    if time.monotonic() >= deadline:
        _disappointments.append(what)
        raise error(f"{what} never happened")


def until(condition: Callable[[], Any], what: str = "it") -> Deferred[None]:
    """Return a Deferred that fires when the condition is true; the reactor continues to run."""

    async def poll() -> None:
        deadline = _deadline()
        while not condition():
            _check(deadline, what)
            await deferLater(reactor, _PAUSE)

    return ensureDeferred(poll())


def _pause(waited: float, check: float) -> float:
    """Return the seconds until the next check, given those of the wait and of the last check.

    A check that asks servers would otherwise keep a processor busy throughout an election.
    """
    return max(_PAUSE, min(waited / 8, 50 * check, LONGEST_PAUSE))


def wait_for(condition: Callable[[], Any], what: str = "it", *, eager: bool = False) -> None:
    """Block until the condition is true, for events in other processes and threads.

    :param eager: never slow down, because the checks are a load that the test needs.
    """
    deadline = _deadline()
    began = checked = time.monotonic()
    while not condition():
        _check(deadline, what, WaitTimedOut)
        now = time.monotonic()
        time.sleep(_PAUSE if eager else _pause(now - began, now - checked))
        checked = time.monotonic()


def make_nats_py_patient() -> None:
    """Increase the default timeouts of nats-py: half a second for an answer, two to connect."""
    from nats.aio.client import Client
    from nats.aio.subscription import Subscription

    waiting = (Client.connect, Client.request, Client.flush, Client.rtt, Subscription.next_msg)
    for function in waiting:
        defaults = [
            PATIENCE if name in _TIMEOUTS else parameter.default
            for name, parameter in inspect.signature(function).parameters.items()
            if parameter.default is not inspect.Parameter.empty
        ]
        function.__defaults__ = tuple(defaults)
