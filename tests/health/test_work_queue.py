"""The bounds on requests that are answered in steps."""

from collections import Counter

from twisted.internet.task import Clock, deferLater

from pubsub.health.work_queue import WorkQueue
from pubsub.steps import Slices


class Case:
    """A queue with one place."""

    def __init__(self, *max_wait):
        self.clock = Clock()
        self.queue = WorkQueue(Slices(self.clock), 1, *max_wait)
        self.begun, self.refused = [], []

    def add(self, *names, seconds=1.0, size=0):
        def answer(name):
            self.begun.append(name)
            yield deferLater(self.clock, seconds)

        for name in names:
            self.queue.add(answer(name), size, lambda name=name: self.refused.append(name))


def test_a_burst_drains_in_order_however_long_it_takes():
    case = Case()
    case.add(*range(20))
    for number in range(20, 40):
        case.clock.advance(1)
        case.add(number)
    case.clock.pump([1] * 20)
    assert (case.begun, case.refused) == ([*range(40)], [])


def test_a_request_is_refused_once_its_sender_has_repeated_it():
    case = Case(4)
    for _ in range(2):
        case.add(*"abcdefg")
        case.clock.pump([1] * 5)
    assert (case.begun, case.refused) == ([*"abcde"] * 2, [*"fg"] * 2)


def test_under_lasting_overload_waits_are_short():
    case, waits = Case(), Counter()
    for tick in range(100):
        case.add(tick, tick, tick, seconds=0.25)
        waits[tick - case.begun[-1]] += 1
        case.clock.advance(0.25)
    assert waits.most_common(1)[0][0] <= 2


def test_queue_shrinks_while_the_running_request_hangs():
    case = Case()
    for number in range(100):
        case.add(number, seconds=100)
        case.clock.advance(0.1)
    assert case.refused[:80] == [*range(1, 81)]


def test_memory_of_waiting_requests_is_bounded():
    case = Case()
    case.add(*"abcd", size=30_000_000)
    case.clock.advance(1)
    case.add(*"ef", size=30_000_000)
    assert case.refused == ["d", "f"]


def test_failing_request_frees_its_place(logged_failures):
    case = Case()
    case.queue.add((1 / 0 for _ in "a"), 0, list)
    case.add("b")
    logged_failures.flush(ZeroDivisionError)
    assert case.begun == ["b"]
