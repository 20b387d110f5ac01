"""/debug: what delays clients, and which functions need time and memory."""

from __future__ import annotations

import signal
from typing import Any

import pytest
from twisted.internet.interfaces import IReactorFDSet
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.debug import LONGEST, ROWS, DebugOptions, debug
from pubsub.monitor.query import Query
from pubsub.monitor.stacks import Call
from pubsub.monitor.stalls import Stall
from pubsub.steps import Slices
from tests.monitor.fakes import START, FakeServer
from tests.support.finished import finished


@implementer(IReactorFDSet)
class Reactor(Clock):
    """A clock that also has descriptors: three objects to read from, one of them to write to."""

    def getReaders(self) -> list[object]:
        return [1, 2, "x"]

    def getWriters(self) -> list[object]:
        return ["x"]


def test_page_shows_what_the_reactor_waits_for(server: FakeServer) -> None:
    server.clock = Reactor()
    server.clock.callLater(3, server.now)
    server.clock.callLater(2, server.now)
    server.clock.callLater(1, print)
    page = finished(debug(server, (), DebugOptions()))
    assert page == {
        "now": "2026-08-21T15:52:16.25Z",
        "server_id": "NAB",
        "stalls": [],
        "delayed_calls": [
            {"function": "builtins.print", "calls": 1, "next": 1},
            {"function": "tests.monitor.fakes.FakeServer.now", "calls": 2, "next": 2},
        ],
        "descriptors": [
            {"type": "builtins.int", "writers": 0, "readers": 2},
            {"type": "builtins.str", "writers": 1, "readers": 1},
        ],
    }


def test_latest_stall_is_first(server: FakeServer) -> None:
    calls = (Call("rights.look_up", "/rights.py", 12), Call("main", "/main.py", 3))
    stalls = [Stall(START, 0.2, 0.0011, calls), Stall(START + 1, 0.5, 0.5, ())]
    assert finished(debug(server, stalls, DebugOptions()))["stalls"] == [
        {"end": "2026-08-21T14:50:12Z", "seconds": 0.5, "cpu": 0.5, "calls": []},
        {
            "end": "2026-08-21T14:50:11Z",
            "seconds": 0.2,
            "cpu": 0.001,
            "calls": [
                {"function": "rights.look_up", "file": "/rights.py", "line": 12},
                {"function": "main", "file": "/main.py", "line": 3},
            ],
        },
    ]


def test_lists_are_bounded(server: FakeServer) -> None:
    for number in range(ROWS + 5):
        # each has a type of its own
        server.clock.callLater(number, type(f"Call{number}", (), {"__call__": print})())
    calls = finished(debug(server, (), DebugOptions()))["delayed_calls"]
    assert [call["next"] for call in calls] == [*range(ROWS)]


def count_samples() -> list[None]:
    """Return a list that grows with each sample of the current measurement.

    A busy machine can let a process run for long without a sample, so CPU time is no measure.
    """
    take: Any = signal.getsignal(signal.SIGPROF)
    taken: list[None] = []
    signal.signal(signal.SIGPROF, lambda number, frame: taken.append(take(number, frame)))
    return taken


def work(taken: list[None]) -> None:
    """Use CPU time for five samples."""
    end = len(taken) + 5
    while len(taken) < end:
        pass


def work_and_call(taken: list[None]) -> None:
    """Use as much CPU time as the function that this one calls."""
    end = len(taken) + 5
    while len(taken) < end:
        pass
    work(taken)


def test_measurements_follow_each_other(server: FakeServer) -> None:
    pages: list[dict[str, Any]] = []
    options = DebugOptions.from_query(Query(b"cpu=2&memory=3"))
    Slices(server.clock).run(debug(server, (), options)).addCallback(pages.append)
    server.clock.advance(0)
    work_and_call(count_samples())
    server.clock.pump([0.1] * 22)
    kept = [bytearray(100_000) for _ in range(10)]
    server.clock.pump([0.05] * 62)
    (page,) = pages
    assert page["cpu"]["seconds"] == 2
    times = {row["function"]: row for row in page["cpu"]["functions"]}
    here = f"{__name__}."
    caller = times[f"{here}work_and_call"]
    assert times[f"{here}work"]["total"] >= times[f"{here}work"]["own"] > 0
    assert caller["total"] == pytest.approx(caller["own"] + times[f"{here}work"]["total"])
    assert page["memory"]["lines"][0]["file"] == __file__
    assert page["memory"]["lines"][0]["bytes"] >= 100_000 * len(kept)


@pytest.mark.parametrize("query", [b"cpu=x", b"cpu=-1", b"memory=%d" % (LONGEST + 1)])
def test_invalid_duration_is_refused(query: bytes) -> None:
    with pytest.raises(BadMonitorQuery):
        DebugOptions.from_query(Query(query))
