"""``/stacksz``: what all threads are doing, and the calls for which the reactor waits.

nats-server's page shows the stacks of its goroutines. In Twisted, work that waits is usually a
delayed call, which has no stack.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from pubsub.monitor.stacks import ThreadStack, thread_stacks
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps, for_each

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

__all__ = ["delayed_calls", "function_name", "stacks_text", "stacksz"]


def stacksz(state: IServerState) -> Steps[str]:
    """Create the page in steps, as text."""
    stacks = stacks_text(thread_stacks())
    calls = yield from delayed_calls(state.clock)
    rows = sorted((first, name, number) for name, (number, first) in calls.items())
    lines = [f"{number} {name}, next in {max(first, 0):.3f}s\n" for first, name, number in rows]
    return f"{stacks}delayed calls:\n{''.join(lines)}"


def delayed_calls(clock: IReactorTime) -> Steps[dict[str, tuple[int, float]]]:
    """Return the number of delayed calls, and the seconds until the first one, by function."""
    now = clock.seconds()
    calls: dict[str, tuple[int, float]] = {}

    def count(call: Any) -> None:
        name, left = function_name(call.func), call.getTime() - now
        number, first = calls.get(name, (0, left))
        calls[name] = number + 1, min(first, left)

    yield from for_each(clock.getDelayedCalls(), count)
    return calls


def stacks_text(threads: Iterable[ThreadStack]) -> str:
    """Return the stacks in the format of Go: two lines for each call, the innermost call first."""
    return "".join(
        f"thread {name}:\n"
        + "".join(f"{call.function}\n\t{call.file}:{call.line}\n" for call in calls)
        + "\n"
        for name, calls in threads
    )


def function_name(function: Callable[..., object]) -> str:
    """Return the name of a function with its module, without its arguments, which can be secret."""
    # functools.partial and LoopingCall call another function
    inner = getattr(function, "func", None) or getattr(function, "f", None)
    if callable(inner):
        return function_name(inner)
    named = function if hasattr(function, "__qualname__") else type(function)
    return f"{named.__module__}.{named.__qualname__}"
