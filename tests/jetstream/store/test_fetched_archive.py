"""The cache for distant archives."""

from __future__ import annotations

from pathlib import Path

import pytest
from twisted.internet.task import Clock
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.jetstream.store import fetched_archive
from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.store_interfaces import IDistantArchive, ISegmentArchive, StoreFailed
from tests.jetstream.store.stores import Threads


@implementer(IDistantArchive)
class Distant:
    """An archive that notes how it is used."""

    def __init__(self) -> None:
        self.copies = {"name": bytes(range(100))}
        self.reads: list[int] = []
        self.error: OSError | None = None

    def add(self, name: str, path: str) -> None:
        self.copies[name] = Path(path).read_bytes()

    def read(self, name: str, size: int, offset: int) -> bytes:
        self.reads.append(offset)
        if self.error is not None:
            raise self.error
        return self.copies[name][offset : offset + size]

    def remove(self, name: str) -> None:
        if self.error is not None:
            raise self.error
        del self.copies[name]


class Fetched:
    """An archive with its cache."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.threads = Threads(self.clock)
        self.distant = Distant()
        self.archive = FetchedArchive(self.distant, self.threads)

    def fetch(self, size: int, offset: int) -> list[StoreFailed | None] | None:
        """Begin to fetch a part; return a list that gets the result."""
        results: list[StoreFailed | None] = []
        ready = self.archive.fetch("name", size, offset)
        return None if ready is None else ready.addCallback(results.append) and results


@pytest.fixture
def fetched(monkeypatch: pytest.MonkeyPatch) -> Fetched:
    monkeypatch.setattr(fetched_archive, "PART", 10)
    monkeypatch.setattr(fetched_archive, "MOST", 3)
    return Fetched()


def test_parts_are_read_in_threads_and_kept(fetched: Fetched) -> None:
    verifyObject(ISegmentArchive, fetched.archive)
    fetched.threads.hold()
    first, second = fetched.fetch(2, 23), fetched.fetch(2, 24)
    assert first == second == []
    fetched.threads.release()
    fetched.clock.advance(0)
    assert first == second == [None]
    assert fetched.fetch(2, 23) is None
    assert fetched.archive.read("name", 3, 22) == bytes([22, 23, 24])
    assert fetched.distant.reads == [20]


def test_next_part_is_read_ahead(fetched: Fetched) -> None:
    fetched.archive.read("name", 1, 0)
    assert fetched.fetch(3, 5) is None
    fetched.clock.advance(0)
    assert fetched.distant.reads == [0, 10]
    assert fetched.fetch(3, 8) is None


def test_oldest_parts_are_forgotten(fetched: Fetched) -> None:
    for offset in (0, 10, 0, 20, 30, 0, 10):
        assert fetched.archive.read("name", 1, offset) == bytes([offset])
    assert fetched.distant.reads == [0, 10, 20, 30, 10]


def test_parts_behind_the_end_are_empty(fetched: Fetched) -> None:
    assert fetched.archive.read("name", 30, 95) == bytes(range(95, 100))


def test_error_is_the_result_and_the_next_call_tries_again(fetched: Fetched) -> None:
    fetched.distant.error = OSError(None, "no connection")
    result = fetched.fetch(1, 0)
    fetched.clock.advance(0)
    assert result is not None
    assert str(result[0]) == "cannot read name in the archive: no connection"
    with pytest.raises(OSError, match="no connection"):
        fetched.archive.read("name", 1, 0)
    fetched.distant.error = None
    result = fetched.fetch(1, 0)
    fetched.clock.advance(0)
    assert result == [None]


def test_removal_forgets_the_parts_and_reports_any_exception(fetched: Fetched) -> None:
    fetched.archive.read("name", 1, 0)
    fetched.distant.error = ValueError("no connection")
    with pytest.raises(OSError, match="no connection"):
        fetched.archive.remove("name")
    assert fetched.archive.cached("name", 1, 0) == b""
    fetched.distant.error = None
    fetched.archive.remove("name")
    assert fetched.distant.copies == {}


def test_any_exception_is_a_failed_read_that_can_be_repeated(fetched: Fetched) -> None:
    fetched.distant.error = ValueError("a fault of the library")
    failed = fetched.fetch(1, 0)
    fetched.clock.advance(0)
    assert "ValueError: a fault of the library" in str(failed[0])
    fetched.distant.error = None
    again = fetched.fetch(1, 0)
    fetched.clock.advance(0)
    assert again == [None]
