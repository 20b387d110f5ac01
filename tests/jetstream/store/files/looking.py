"""Looks into the files and the state of a store on a simulated disk."""

from __future__ import annotations

from typing import Any

from tests.jetstream.store.stores import Files

State = dict[str, tuple[Any, ...]]
SECRET = b"the secret"


def state_of(stream: Any) -> State:
    """A copy of the configuration and progress of each consumer."""
    found = {}
    for name, (config, kept) in stream.consumers().items():
        delivered, floor, pending, counts = kept.progress()
        found[name] = (config, delivered, floor, dict(pending), dict(counts))
    return found


def leaks(files: Files) -> bool:
    return any(SECRET in file.data for file in files.disk.tree.values() if file)


def let_work(files: Files) -> None:
    for _ in range(60):
        files.clock.advance(0.01)


def every_file(files: Files) -> bytes:
    return b"".join(bytes(file.data) for file in files.disk.tree.values() if file)


def size_of(files: Files) -> int:
    """The size of all segments in bytes."""
    return sum(len(file.data) for path, file in files.disk.tree.items() if file and ".log" in path)
