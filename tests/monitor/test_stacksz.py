"""/stacksz: threads and delayed calls."""

from __future__ import annotations

from functools import partial

from twisted.internet.task import LoopingCall

from pubsub.monitor.stacks import Call, ThreadStack
from pubsub.monitor.stacksz import function_name, stacks_text, stacksz
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


class Timer:
    """Something that is called."""

    def ring(self, *arguments: object) -> None:
        """Do nothing."""

    def __call__(self) -> None:
        """Do nothing."""


RING = f"{__name__}.Timer.ring"


def test_calls_have_two_lines_as_in_go() -> None:
    stacks = [ThreadStack("main", (Call("a.b", "/a.py", 5), Call("a.c", "/a.py", 9)))]
    assert stacks_text(stacks) == "thread main:\na.b\n\t/a.py:5\na.c\n\t/a.py:9\n\n"


def test_page_shows_threads_and_delayed_calls(server: FakeServer) -> None:
    page = finished(stacksz(server))
    assert page.startswith("thread MainThread:\npubsub.monitor.stacks.thread_stacks\n")
    assert page.endswith("\n\ndelayed calls:\n")
    for seconds in (3, 1.5):
        server.clock.callLater(seconds, Timer().ring, "a secret")
    server.clock.callLater(0.25, Timer())
    server.clock.advance(0.125)
    assert finished(stacksz(server)).partition("delayed calls:\n")[2].splitlines() == [
        f"1 {__name__}.Timer, next in 0.125s",
        f"2 {RING}, next in 1.375s",
    ]


def test_call_through_another_object_has_the_name_of_its_function() -> None:
    assert function_name(partial(partial(Timer().ring, 1), 2)) == RING
    assert function_name(LoopingCall(Timer().ring)) == RING
