"""What all workloads have in common."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from bench.generator import Failure
from bench.old.site import Site

__all__ = ["BATCH", "HOUR", "VALUE", "Size", "Workload", "expect", "frame"]

#: Messages that a measured operation sends before it waits.
BATCH = 100
#: In nanoseconds. Nothing may expire during a run.
HOUR = 3600 * 10**9
#: Small, so that the cost of the index is not hidden by that of the payloads.
VALUE = b"0123456789abcdef"


def expect(found: object, wanted: object, what: str) -> None:
    """Check that work was done.

    :raises Failure: the values differ.
    """
    if found != wanted:
        raise Failure(f"{what}: {found} instead of {wanted}")


def frame(subject: bytes, payload: bytes = VALUE) -> bytes:
    """Return a ``PUB`` without a reply subject."""
    return b"PUB %s %d\r\n%s\r\n" % (subject, len(payload), payload)


@dataclass(frozen=True)
class Size:
    """The messages that remain, and about as many as are written."""

    live: int
    written: int

    @property
    def apart(self) -> int:
        """The writes for each message that remains."""
        return self.written // self.live


class Workload:
    """Gives a site its history. The young site has a :class:`Size` with nothing but live data."""

    #: whether the server has to accept MQTT clients
    needs_mqtt = False
    #: the calls of an operation that make one round
    calls = 10

    def __init__(self, site: Site, size: Size) -> None:
        self.site, self.size = site, size

    def fill(self) -> Iterator[float]:
        """Write the history, and yield the share that is done now and then."""
        raise NotImplementedError

    def check(self) -> None:
        """Wait until the server holds the live data, and nothing else."""
        self.site.wait_until_stored(self.size.live)

    def operations(self) -> dict[str, Callable[[], int]]:
        """Return the operations by the names of their figures. Each returns how many messages it
        has handled, and leaves the amount of live data unchanged."""
        return {}

    def prepare(self) -> None:
        """Do what has to precede a round, but is not measured."""
