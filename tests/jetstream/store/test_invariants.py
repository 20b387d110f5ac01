"""A fault in the server that breaks an invariant of a stream is noticed at the same commit."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.revocable import RevocableIndex
from tests.jetstream.store.stores import Files
from tests.jetstream.world import World


@pytest.fixture
def stream() -> FileStream:
    files = Files()
    made = files.create()
    assert isinstance(made, FileStream)
    assert files.settle(made.commit()) is None
    return made


def test_entry_with_a_wrong_number_is_not_written(stream: FileStream) -> None:
    size = stream.log.active.size
    stream.log.entry += 1
    stream.append(1, b"a", b"", b"")
    with pytest.raises(AssertionError):
        stream.commit()
    assert stream.log.active.size == size


def test_segment_does_not_end_before_its_entries_are_written(stream: FileStream) -> None:
    stream.append(1, b"a", b"", b"")
    with pytest.raises(AssertionError):
        stream.renew()


@pytest.mark.parametrize("field", ["first_seq", "last_seq", "messages"])
def test_index_whose_numbers_do_not_fit_is_not_kept(field: str) -> None:
    index = RevocableIndex()
    index.append(b"a", 10, 0)
    index.keep()
    setattr(index, field, getattr(index, field) + (-1 if field == "last_seq" else 1))
    with pytest.raises(AssertionError):
        index.keep()


def test_message_does_not_become_visible_before_its_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    world.stream()
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    monkeypatch.setattr(context.commits, "after", lambda callback: callback())
    context.store.append(1, b"S.a", b"", b"")
    with pytest.raises(AssertionError):
        context.appended()
    assert not context.visible
