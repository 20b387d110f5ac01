"""``/debug``: what delays clients, and which functions need time and memory.

Operators see the page if ``http_debug`` is on. nats-server has no such page. All lists are bounded,
and a measurement ends with its request.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IReactorFDSet

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.allocations import allocations
from pubsub.monitor.profilez import measure_cpu
from pubsub.monitor.stacksz import delayed_calls
from pubsub.steps import for_each
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.monitor.profilez import Samples
    from pubsub.monitor.query import Query
    from pubsub.monitor.stacks import Call
    from pubsub.monitor.stalls import Stall
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["LONGEST", "ROWS", "DebugOptions", "debug"]

#: The longest measurement in seconds.
LONGEST = 3600
#: The maximum length of each list. The rest uses little.
ROWS = 100


@dataclass(frozen=True)
class DebugOptions:
    """The options of a request."""

    #: measure CPU time for so many seconds
    cpu: int = 0
    #: then measure memory for so many seconds
    memory: int = 0

    @classmethod
    def from_query(cls, query: Query) -> DebugOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        options = cls(query.integer("cpu"), query.integer("memory"))
        if not (0 <= options.cpu <= LONGEST and 0 <= options.memory <= LONGEST):
            raise BadMonitorQuery(f"cpu and memory must be seconds from 0 to {LONGEST}")
        return options


def debug(
    state: IServerState, stalls: Iterable[Stall], options: DebugOptions
) -> Steps[dict[str, Any]]:
    """Create the page in steps.

    :param stalls: the latest ones, the oldest first.
    :raises pubsub.errors.PubSubError: another measurement of the same kind is running.
    """
    page: dict[str, Any] = {"server_id": state.info.server_id}
    if options.cpu:
        samples = yield from measure_cpu(state.clock, options.cpu)
        page["cpu"] = {"seconds": options.cpu, "functions": (yield from _by_function(samples))}
    if options.memory:
        seconds, lines = yield from allocations(state.clock, options.memory)
        page["memory"] = {
            "seconds": round(seconds, 3),
            "lines": _largest(
                {"file": file, "line": line, "blocks": blocks, "bytes": size}
                for (file, line), (blocks, size) in lines.items()
            ),
        }
    calls = yield from delayed_calls(state.clock)
    page["stalls"] = [_stall(each) for each in reversed([*stalls])]
    soonest = sorted((first, name, number) for name, (number, first) in calls.items())[:ROWS]
    page["delayed_calls"] = [
        {"function": name, "calls": number, "next": round(max(first, 0), 3)}
        for first, name, number in soonest
    ]
    page["descriptors"] = yield from _descriptors(state.clock)
    return {"now": rfc3339(state.now()), **page}


def _largest(rows: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """Sort by the last member, then by the one before."""
    return sorted(rows, key=lambda row: [*row.values()][:-3:-1], reverse=True)[:ROWS]


def _stall(stall: Stall) -> dict[str, Any]:
    return {
        "end": rfc3339(stall.end),
        "seconds": round(stall.seconds, 3),
        "cpu": round(stall.cpu, 3),
        "calls": [call._asdict() for call in stall.calls],
    }


def _by_function(samples: Samples) -> Steps[list[dict[str, Any]]]:
    """Return the CPU seconds of each function without and with the functions that it has called."""
    times: dict[tuple[str, str], list[int]] = {}

    def add(sample: tuple[Sequence[Call], Sequence[int]]) -> None:
        stack, (_, spent) = sample
        times.setdefault(stack[0][:2], [0, 0])[0] += spent
        # a function that calls itself counts once
        for function in {call[:2] for call in stack}:
            times.setdefault(function, [0, 0])[1] += spent

    yield from for_each(samples.items(), add)
    rows = (
        {"function": name, "file": file, "total": total / 1e9, "own": own / 1e9}
        for (name, file), (own, total) in times.items()
    )
    return _largest(rows)


def _descriptors(clock: object) -> Steps[list[dict[str, Any]]]:
    """Return how many objects the reactor reads from and writes to, by type."""
    if not IReactorFDSet.providedBy(clock):
        return []
    readers: Counter[str] = Counter()
    writers: Counter[str] = Counter()
    yield from for_each(map(_type_name, clock.getReaders()), lambda name: readers.update((name,)))
    yield from for_each(map(_type_name, clock.getWriters()), lambda name: writers.update((name,)))
    return _largest(
        {"type": name, "writers": writers[name], "readers": readers[name]}
        for name in {**readers, **writers}
    )


def _type_name(value: object) -> str:
    return f"{type(value).__module__}.{type(value).__qualname__}"
