"""Divides long work into steps, so that clients are served in between.

Such work is a generator, which yields wherever it can be interrupted, and returns its result. To
wait for something, it yields a Deferred, which must not fail; its result is ignored.
:class:`Slices` advances all generators in turn, for a small part of each turn of the reactor. The
server's state may change between two steps: connections can close, and subscriptions can begin or
end.
"""

from __future__ import annotations

import heapq
import zlib
from array import array
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from twisted.internet.defer import Deferred, ensureDeferred, fail, succeed
from twisted.internet.task import Cooperator, deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = [
    "NOTICEABLE",
    "Collected",
    "Hurried",
    "Slices",
    "Steps",
    "awaited",
    "collect",
    "complete",
    "current_items",
    "difference",
    "discard",
    "empty",
    "for_each",
    "gzipped",
    "report_operation",
    "result_of",
    "sort",
    "sort_sequences",
    "urgently",
    "wait_until",
]

Result = TypeVar("Result")
Item = TypeVar("Item")

#: Work that returns a result, and yields where it can be interrupted: ``None`` or a Deferred.
Steps: TypeAlias = Generator[Any, None, Result]

#: Number of items between two steps. Each takes a few microseconds.
_ITEMS = 64
#: Number of items that are sorted at once, and size from which on a dictionary is emptied in steps.
#: Both take a fraction of a millisecond.
_MANY = 1024
#: zlib's number for gzip files
_GZIP = 31
#: Seconds from which on clients notice a delay.
NOTICEABLE = 0.02
#: The fewest seconds between two tests of a condition.
_GLANCE = 0.001

_log = Logger()


def for_each(items: Iterable[Item], act: Callable[[Item], object]) -> Steps[None]:
    """Call ``act`` with each item, in steps."""
    for number, item in enumerate(items, 1):
        act(item)
        if number % _ITEMS == 0:
            yield


class Collected(list[Item]):
    """A long list that only the caller refers to, so that it can be passed to :func:`discard`."""


def collect(items: Iterable[Item]) -> Steps[Collected[Item]]:
    """Collect the items in a list, in steps. This is useful if a generator does work for each
    item."""
    found: Collected[Item] = Collected()
    yield from for_each(items, found.append)
    return found


def sort(
    items: Iterable[Item],
    key: Callable[[Item], Any] | None = None,
    *,
    reverse: bool = False,
    limit: int | None = None,
) -> Steps[Collected[Item]]:
    """Collect the items in a sorted list, in steps.

    :param key: and ``reverse``: as for :func:`sorted`.
    :param limit: return only the first items; this takes less time.
    """
    rest: Iterator[Any] = iter(items)
    parts = []
    while part := sorted(islice(rest, _MANY), key=key, reverse=reverse):
        parts.append(part)
        yield
    merged = heapq.merge(*parts, key=key, reverse=reverse) if len(parts) > 1 else chain(*parts)
    return (yield from collect(islice(merged, limit)))


def sort_sequences(seqs: Iterable[int]) -> Steps[Iterator[int]]:
    """Sort sequences in steps. The result takes no time of the garbage collector, which would look
    at all items of a list at once.

    :param seqs: read in steps, too.
    """
    rest, parts = iter(seqs), []
    while part := sorted(islice(rest, _MANY)):
        parts.append(array("Q", part))
        yield
    return heapq.merge(*parts)


def current_items(items: Mapping[int, Item]) -> Iterator[tuple[int, Item]]:
    """The items of a dictionary that can change meanwhile: each as it is when it is read, without
    those that are removed before. Added ones may be missing. The keys are sequences.

    A mapping with a method of this name does not have to list all its keys at once.
    """
    own = getattr(items, "current_items", None)
    if own is not None:
        yield from own()
        return
    # The garbage collector would look at each item of a list or a copied dictionary, at once.
    for key in array("Q", items):
        if key in items:
            yield key, items[key]


def difference(items: Iterable[Item], others: Iterable[Item]) -> Steps[Collected[Item]]:
    """Collect the items that are not among the other ones, in steps."""
    known: dict[Item, None] = {}
    yield from for_each(others, known.setdefault)
    found: Collected[Item] = Collected()
    yield from for_each(items, lambda item: found.append(item) if item not in known else None)
    return found


def gzipped(pieces: Iterable[bytes]) -> Steps[list[bytes]]:
    """Return the pieces of a gzip file, compressed in steps."""
    compressor = zlib.compressobj(wbits=_GZIP)
    compressed = yield from collect(map(compressor.compress, pieces))
    return [*compressed, compressor.flush()]


def discard(value: object) -> Steps[None]:
    """Free the :class:`Collected` lists in ``value`` in steps, since freeing a million items at
    once is slow."""
    if isinstance(value, Collected):
        while value:
            for item in value[-_ITEMS:]:
                # such as the subscriptions of a connection
                if type(item) is dict and Collected in map(type, item.values()):
                    yield from discard(item)
            del value[-_ITEMS:]
            yield
    elif isinstance(value, (dict, list)):
        for each in value.values() if isinstance(value, dict) else value:
            yield from discard(each)


def empty(items: dict[Any, Any] | list[Any]) -> Steps[None]:
    """Remove all items from a dictionary or a list in steps, since freeing a million objects at
    once is slow."""
    while items and hasattr(items, "drop_range"):
        items.drop_range()
        yield
    remove = items.pop if isinstance(items, list) else items.popitem
    while items:
        for _ in range(min(_ITEMS, len(items))):
            remove()
        yield


class Hurried(Deferred[Result]):
    """The result of a thread, which :func:`complete` can also get by doing the work itself.

    :param work: blocks, and returns the result.
    """

    def __init__(self, work: Callable[[], Result]) -> None:
        super().__init__()
        self.work = work

    def end(self, result: Result) -> None:
        """Fire, unless the other of the two was faster."""
        if not self.called:
            self.callback(result)


def complete(work: Steps[Result]) -> Result:
    """Do all steps at once, because there are no clients yet.

    :raises RuntimeError: the work waits for something other than a :class:`Hurried`.
    """
    while True:
        try:
            if (waiting := next(work)) is not None:
                if not isinstance(waiting, Hurried):
                    raise RuntimeError("this work cannot be done at once")
                waiting.end(waiting.work())
        except StopIteration as end:
            result: Result = end.value
            return result


def awaited(waiting: Deferred[Result]) -> Steps[Result]:
    """Wait for a Deferred, and return its result or raise its exception."""
    results: list[Result | Failure] = []
    yield waiting.addBoth(results.append)
    (result,) = results
    if isinstance(result, Failure):
        result.raiseException()
    return result


def urgently(clock: IReactorTime, steps: Steps[Result]) -> Steps[Result]:
    """Join short steps to ones of a whole turn. Generators take turns step by step, so beside
    busy ones, work in thousands of short steps would take thousands of turns."""
    end = clock.seconds() + TURN
    while True:
        try:
            waiting = next(steps)
        except StopIteration as stop:
            result: Result = stop.value
            return result
        if waiting is not None or clock.seconds() >= end:
            yield waiting
            end = clock.seconds() + TURN


def wait_until(
    clock: IReactorTime, condition: Callable[[], object], seconds: float
) -> Deferred[bool]:
    """Poll a condition for which there is no event; the result is false after the timeout."""

    async def poll() -> bool:
        began = clock.seconds()
        while not condition():
            waited = clock.seconds() - began
            if waited >= seconds:
                return False
            # less often when it takes long, as it does for thousands at once
            await deferLater(clock, min(max(_GLANCE, waited / 8), seconds - waited + _GLANCE))
        return True

    return ensureDeferred(poll())


def result_of(work: Steps[Result] | Result) -> Steps[Result]:
    """Return the result of ``work``, which is either a generator or the result itself."""
    return (yield from work) if isinstance(work, Generator) else work


class Slices:
    """Runs several generators concurrently.

    :param clock: the reactor.
    :ivar spare: the seconds that this turn has left for work outside of steps; see :meth:`spend`.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._cooperator = Cooperator(self._slice, self._next_turn)
        #: when :meth:`begin` stops starting work in this turn; 0.0 until the first call in a turn
        self._full_at = 0.0
        self._stopped = self._in_step = False
        self.spare = TURN
        self._ending = EndOfTurnCall(clock, self._begin_turn)
        self._renewal = EndOfTurnCall(clock, self._renew_spare)

    def run(self, steps: Steps[Result]) -> Deferred[Result]:
        """Start the work in the next turn, and return a Deferred with its result. Cancelling it
        ends the work."""
        done: Deferred[Result] = Deferred(lambda _: task.stop())
        task = self._cooperator.cooperate(self._watched(_fire(done, steps)))
        return done

    def _watched(self, steps: Steps[None]) -> Steps[None]:
        """Do the steps until :meth:`stop`, which may be called in one of them."""
        while not self._stopped:
            self._in_step = True
            try:
                waiting = next(steps)
            except StopIteration:
                return
            finally:
                self._in_step = False
            yield waiting

    def begin(self, steps: Steps[Result]) -> Deferred[Result]:
        """The same as :meth:`run`, but do the first step at once if there is time in this turn. So
        short work has usually ended when this method returns."""
        if not self.has_time():
            return self.run(steps)
        try:
            waiting = next(steps)
        except StopIteration as end:
            return succeed(end.value)
        except Exception:  # noqa: BLE001  it is passed on
            return fail()
        return self.run(steps if waiting is None else _resume(waiting, steps))

    def seconds(self) -> float:
        """The time of the reactor's clock."""
        return self._clock.seconds()

    def has_time(self) -> bool:
        """Whether this turn has time to begin another piece of work."""
        if self._stopped:
            return False
        now = self._clock.seconds()
        if not self._full_at:
            self._full_at = now + TURN / 2
            self._ending.plan()
        return now < self._full_at

    def start(self, steps: Steps[None]) -> None:
        """The same as :meth:`begin` without a Deferred, which takes as long as short work."""
        if not self.has_time():
            self.run(steps)
            return
        try:
            waiting: Any = next(steps, steps)
        except Exception:  # noqa: BLE001  as in a later step, it does not reach the caller
            _log.failure("Work in steps failed")
            return
        if waiting is not steps:
            self.run(steps if waiting is None else _resume(waiting, steps))

    def call(self, function: Callable[[], object]) -> None:
        """Call a function at once if there is time in this turn, otherwise in a later one. Use this
        for timers of which thousands can be due at the same time."""

        def once() -> Steps[None]:
            function()
            return
            yield

        self.start(once())

    def spend(self, seconds: float) -> None:
        """Subtract from ``spare`` the time of work that is usually too short for :meth:`begin`."""
        before = self.spare
        self.spare -= seconds
        # Short work adds up over many turns, since a timer in each would take longer than the work.
        if self.spare < TURN * 3 / 4 <= before and not self._stopped:
            self._renewal.plan()

    def _renew_spare(self) -> None:
        self.spare = TURN

    def empty(self, items: dict[Any, Any] | list[Any]) -> None:
        """Remove all items from a dictionary or a list that is not needed any more, since freeing a
        million objects at once is slow."""
        if len(items) > _MANY:
            self.run(empty(items))

    def stop(self) -> None:
        """End all work, because the server stops. Work that is added later never begins."""
        self._stopped = True
        if self._in_step:
            # the cooperator cannot stop while it waits for the end of a step
            self._next_turn(self._cooperator.stop)
        else:
            self._cooperator.stop()

    def _begin_turn(self) -> None:
        self._full_at = 0.0

    def _slice(self) -> Callable[[], bool]:
        end = self._clock.seconds() + TURN / 2
        return lambda: self._clock.seconds() >= end

    def _next_turn(self, call: Callable[[], Any]) -> IDelayedCall:
        return self._clock.callLater(0, call)


def _resume(waiting: Deferred[Any], steps: Steps[Result]) -> Steps[Result]:
    """Continue work whose last step has returned a Deferred."""
    yield waiting
    return (yield from steps)


def _fire(done: Deferred[Result], steps: Steps[Result]) -> Steps[None]:
    """Run the work, and fire ``done`` with its result or exception."""
    try:
        result = yield from steps
    except Exception:  # noqa: BLE001  it is passed on
        done.errback(Failure())
    else:
        done.callback(result)


def report_operation(operation: str, seconds: float, **details: str | int) -> None:
    """Report an operation that has just ended, if it was slow.

    That is an event of the log at level ``debug``, which :mod:`pubsub.telemetry` exports as a span.

    :param operation: a fixed text, such as ``sync``.
    :param details: what distinguishes this one from others.
    """
    if seconds >= NOTICEABLE:
        _log.debug(
            "Slow operation: {operation} took {seconds:.3f} s {details}",
            operation=operation,
            seconds=seconds,
            details=details or "",
        )
