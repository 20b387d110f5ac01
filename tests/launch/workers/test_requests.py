"""Requests between workers."""

from __future__ import annotations

from typing import Any

from twisted.internet.task import Clock

from pubsub.interfaces import RouterSettings
from pubsub.launch.workers.place import ACCOUNT
from pubsub.launch.workers.requests import WorkerRequests
from pubsub.router.internal import InternalClient
from pubsub.router.python.backend import PythonBackend
from pubsub.steps import Steps


class World:
    """Three workers with the same router, which takes the place of their routes."""

    def __init__(self, others: int = 2) -> None:
        self.clock = Clock()
        self.router = PythonBackend().create(RouterSettings())
        self.silent: set[int] = set()
        self.workers = [
            WorkerRequests(
                index,
                InternalClient(self.router, ACCOUNT, self.clock),
                self.clock,
                lambda: others,
                lambda name, arguments, index=index: self.answer(index, name, **arguments),
            )
            for index in range(3)
        ]

    def answer(self, index: int, name: str, **arguments: Any) -> Steps[list[Any]]:
        """Answer a request, unless the worker is silent."""
        yield
        if index in self.silent:
            raise RuntimeError("too busy")
        return [[name, index, arguments], iter(["an", "iterator"])] if name != "empty" else []

    def send(self, name: str, seconds: float = 0.0, **arguments: Any) -> list[Any]:
        """Send a request from the first worker, and return the answers after that time."""
        answers: list[Any] = []
        self.workers[0].send(name, arguments).addCallback(answers.extend)
        self.clock.pump([0.0] * 20)
        self.clock.advance(seconds)
        self.clock.pump([0.0] * 20)
        return answers


def test_all_other_workers_answer() -> None:
    answers = World().send("page", size=3)
    assert answers == [[["page", index, {"size": 3}], ["an", "iterator"]] for index in (1, 2)]


def test_answer_may_have_no_values() -> None:
    assert World().send("empty") == [[], []]


def test_busy_worker_is_left_out_after_two_seconds(logged_failures: Any) -> None:
    world = World()
    world.silent.add(1)
    assert world.send("page", 1.9) == []
    assert [answer[0][1] for answer in world.send("page", 2.1)] == [2]
    assert len(logged_failures.flush(RuntimeError)) == 2


def test_only_worker_waits_for_nobody() -> None:
    world = World(others=0)
    assert world.send("page") == []
    assert world.clock.getDelayedCalls() == []
