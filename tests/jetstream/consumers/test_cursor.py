"""The cursor of a consumer: the next message, and the number of remaining ones."""

from __future__ import annotations

import errno
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.cursor import Cursor
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams.arrivals import Arrivals
from pubsub.jetstream.streams.commits import Commits
from pubsub.jetstream.streams.notices import Notices
from pubsub.jetstream.streams.search import counts
from pubsub.jetstream.streams.selection import Selection
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.stores import Files
from tests.support.finished import finished


def _stream(*subjects: bytes) -> MemoryStream:
    stream = MemoryStream("S", b"", 0, 1)
    for subject in subjects:
        stream.append(1, subject, b"", b"")
    return stream


def _all(cursor: Cursor, visible: int = 100) -> list[tuple[int, int]]:
    """The sequence of each message, with the number of messages left before it is read."""
    found = []
    seq = cursor.peek(visible)
    while seq:
        found.append((seq, cursor.left))
        cursor.take(seq)
        seq = cursor.peek(visible)
    return found


def _cursor(stream: MemoryStream, slices: Any = None, **config: Any) -> Cursor:
    account = SimpleNamespace(slices=slices)
    commits = Commits(stream, Clock(), slices, lambda failure: None)
    context: Any = SimpleNamespace(
        store=stream,
        visible=stream.last_seq,
        account=account,
        commits=commits,
    )
    selection = Selection()
    context.arrivals = Arrivals(context, selection)
    context.notices = Notices(slices, selection, context.arrivals)
    return finished(Cursor.begin(ConsumerConfig.from_json(config), context))


def test_messages_that_match_are_counted() -> None:
    stream = _stream(b"a", b"b", b"a")
    assert _all(_cursor(stream, filter_subject="a")) == [(1, 2), (3, 1)]
    assert _all(_cursor(stream)) == [(1, 3), (2, 2), (3, 1)]


def test_later_messages_count_when_they_are_added() -> None:
    stream = _stream(b"a")
    for config in ({}, {"filter_subject": "*"}):
        cursor = _cursor(stream, **config)
        before = cursor.left
        stream.append(1, b"b", b"", b"")
        assert cursor.left == before
        assert [cursor.advance(stream.last_seq) for _ in range(2)] == [True, True]
        assert cursor.left == before + 1


def test_removed_messages_count_no_more() -> None:
    stream = _stream(b"a", b"b", b"a")
    cursor = _cursor(stream, filter_subject="a")
    cursor.removed(1, stream.remove(1))
    cursor.removed(2, stream.remove(2))
    assert _all(cursor) == [(3, 1)]


def test_last_message_of_each_subject_is_delivered_first() -> None:
    stream = _stream(b"a", b"b", b"a", b"c")
    cursor = _cursor(stream, deliver_policy="last_per_subject", filter_subject="*")
    stream.append(1, b"a", b"", b"")
    cursor.advance(5)
    assert _all(cursor) == [(2, 4), (3, 3), (4, 2), (5, 1)]


def test_messages_that_are_not_durable_are_not_delivered() -> None:
    cursor = _cursor(_stream(b"a", b"a"))
    assert _all(cursor, visible=1) == [(1, 2)]


def _watching(stream: Any, slices: Any = None) -> Cursor:
    return _cursor(stream, slices, deliver_policy="last_per_subject", filter_subject="*")


def test_purge_leaves_the_last_messages_that_it_keeps() -> None:
    stream = _stream(b"a", b"b", b"c", b"d", b"c", b"e")
    cursor = _watching(stream)
    stream.append(1, b"a", b"", b"")
    stream.remove_before(3)
    cursor.purged()
    assert _all(cursor) == [(4, 4), (5, 3), (6, 2), (7, 1)]


def test_purge_does_not_look_at_each_removed_subject(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = _stream(*(b"%d" % number for number in range(1000)))
    cursor = _watching(stream)
    stream.remove_before(999)
    asked: list[int] = []
    monkeypatch.setattr(MemoryStream, "subject_of", lambda _, seq: asked.append(seq))
    cursor.purged()
    assert (cursor.left, asked) == (2, [])


def test_purge_does_not_look_at_each_remaining_message(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = _stream(b"a", *[b"b"] * 1000)
    cursor = _watching(stream)
    stream.remove_before(2)
    asked: list[int] = []
    with monkeypatch.context() as patch:
        patch.setattr(MemoryStream, "next_seq", lambda _, selected, seq: asked.append(seq) or 0)
        cursor.purged()
    assert (asked, _all(cursor, 2000)) == ([], [(1001, 1)])


def test_last_messages_return_when_a_purge_is_reverted() -> None:
    files = Files()
    stream = files.create()
    for subject in (b"a", b"b", b"a", b"c", b"d"):
        stream.append(1, subject, b"", b"")
    assert files.settle(stream.commit()) is None
    cursor = _watching(stream)
    for end in (3, 5):
        stream.remove_before(end)
        cursor.purged()
    assert cursor.left == 1

    def fail(name: str, path: str) -> None:
        if name == "write":
            raise OSError(errno.ENOSPC, "No space left on device")

    files.disk.on_call = fail
    assert files.settle(stream.commit()).check(StoreFailed)
    cursor.reverted()
    assert _all(cursor) == [(2, 4), (3, 3), (4, 2), (5, 1)]


@pytest.mark.parametrize("subject", ["a", "absent"])
@pytest.mark.parametrize("start", range(1, 9))
def test_one_subject_is_searched_only_from_a_start_amid_its_messages(subject, start, monkeypatch):
    searches = []
    monkeypatch.setattr(
        "pubsub.jetstream.consumers.cursor.counts",
        lambda *arguments: searches.append(arguments) or counts(*arguments),
    )
    stream = _stream(b"a", b"b", b"a", b"b", b"a", b"b")
    stream.remove_before(2)
    cursor = _cursor(
        stream, filter_subject=subject, deliver_policy="by_start_sequence", opt_start_seq=start
    )
    assert len(searches) == (subject == "a" and start in (4, 5))
    for _ in range(2):
        stream.append(1, subject.encode(), b"", b"")
    assert cursor.advance(8)
    seqs = [seq for seq in ((3, 5, 7, 8) if subject == "a" else (7, 8)) if seq >= start]
    assert _all(cursor) == [(seq, len(seqs) - at) for at, seq in enumerate(seqs)]
