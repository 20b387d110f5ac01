"""Connection ids and the limit of connections for several workers."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pubsub.launch.workers.registry import WorkerRegistry
from pubsub.launch.workers.shared import SharedNumbers


def registry(index: int, shared: SharedNumbers) -> WorkerRegistry:
    """Create the registry of a worker, without timers."""
    context: Any = SimpleNamespace(
        options=SimpleNamespace(write_deadline=0.0),
        deadlines=SimpleNamespace(add=lambda *arguments: None),
    )
    return WorkerRegistry(context, 10, index, shared)


def test_ids_are_unique_even_after_a_worker_was_replaced() -> None:
    shared = SharedNumbers(2)
    one, other = registry(0, shared), registry(1, shared)
    assert [one.next_cid(), other.next_cid(), one.next_cid()] == [1, 2, 3]
    again = registry(0, shared)
    assert [again.next_cid(), other.next_cid()] == [5, 4]


def test_limit_counts_the_clients_of_all_workers() -> None:
    shared = SharedNumbers(2)
    one, other = registry(0, shared), registry(1, shared)
    client: Any = SimpleNamespace(cid=1, link=None)
    one.add(client)
    assert other.is_full(1)
    assert not other.is_full(2)
    assert not other.is_full(0)
    ended: Any = SimpleNamespace(cid=1, subscriptions=(), reason=None)
    one.was_closed(ended)
    assert not other.is_full(1)
    # the clients of a worker that was replaced are gone
    one.add(client)
    registry(0, shared)
    assert not other.is_full(1)
