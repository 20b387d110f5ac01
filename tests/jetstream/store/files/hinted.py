"""Restarts a store, and finds out what its hints have saved."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.store.files import recovery
from pubsub.jetstream.store.files.log import Segment
from pubsub.store_interfaces import IStreamStore
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.stores import Files


def let_work(files: Files) -> None:
    for _ in range(60):
        files.clock.advance(0.01)


def everything(stream: IStreamStore) -> object:
    """The state of a stream, and its messages."""
    sums = stream.messages, stream.size, stream.subject_count, list(stream.lost)
    return contents(stream), sums, dict(stream.subjects(None))


def hints_of(files: Files) -> list[str]:
    return sorted(path for path in files.disk.tree if path.endswith(".hint"))


def reopen(files: Files, monkeypatch: pytest.MonkeyPatch) -> int:
    """Start again; return the number of segments that are read completely."""
    read, count = recovery._Reader.read, 0

    def notice(self: Any, segment: Segment) -> bytes:
        nonlocal count
        count += 1
        return read(self, segment)

    with monkeypatch.context() as patch:
        patch.setattr(recovery._Reader, "read", notice)
        files.reopen()
    return count
