"""A store on a disk that fills up."""

from __future__ import annotations

from typing import Any

from tests.jetstream.store.stores import Files
from tests.support.disk import SmallDisk

MEGABYTE = 1 << 20


def small(make: type[Files] = Files, capacity: int = 2 * MEGABYTE) -> Any:
    files = make()
    files.disk = SmallDisk(capacity)
    files.restart()
    return files


def rest(files: Files) -> None:
    for _ in range(3):
        files.clock.advance(0)
        files.clock.advance(1)
    files.clock.advance(0)


def commit(files: Files, stream: Any) -> None:
    assert files.settle(stream.commit()) is None
