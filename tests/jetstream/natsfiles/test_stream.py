"""The files of a stream together."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import Content, InvalidArchive, Removal, SequenceRange
from pubsub.jetstream.natsfiles.blocks import DELETED, ERASED
from pubsub.jetstream.natsfiles.stream import StreamFiles
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.natsfiles.writing import (
    make_block,
    make_index,
    make_record,
    meta,
    meta_sum,
    whole_index,
)


def _message(seq: int) -> StoredMessage:
    return StoredMessage(seq, seq, b"s.a", b"", b"%d" % seq)


def _contents(files: Iterable[tuple[str, bytes]], **options: Any) -> list[Content]:
    stream = StreamFiles(**options)
    found = [content for path, data in files for content in stream.add(path, data)]
    return [*found, *stream.end()]


_META = ("meta.inf", meta(name="S"))


def test_messages_of_all_files_are_in_order() -> None:
    one, two = make_block([_message(1), _message(2)]), make_block([_message(3)], block=2)
    contents = _contents([_META, ("msgs/1.blk", one), ("msgs/2.blk", two)])
    assert contents == [_message(1), _message(2), _message(3), SequenceRange(4, 3, 3)]


def test_deleted_messages_are_left_out_or_removed_later() -> None:
    """An index before the messages tells it in time; a later record does not."""
    one = make_block(map(_message, range(1, 7)))
    two = make_record(_message(5), block=2, flag=DELETED) + make_record(
        _message(7), block=2, flag=ERASED
    )
    files = [("msgs/1.idx", make_index(2, 6, [4])), ("msgs/1.blk", one), ("msgs/2.blk", two)]
    *messages, removal, seqs = _contents([_META, *files])
    assert messages == [_message(seq) for seq in (2, 3, 5, 6)]
    assert isinstance(removal, Removal)
    assert list(removal.ranges) == [(5, 5)]
    assert seqs == SequenceRange(8, 7, 7)


def test_an_index_after_the_messages_removes_some_of_them() -> None:
    """nats-server 2.10 to 2.14 write it as the last file of a backup."""
    blocks = make_block(map(_message, range(1, 7)))
    index = whole_index([(3, 5, {4})], 5, 4)
    *messages, removal, seqs = _contents([_META, ("msgs/1.blk", blocks), ("msgs/index.db", index)])
    assert messages == [_message(seq) for seq in range(1, 7)]
    assert isinstance(removal, Removal)
    assert list(removal.ranges) == [(1, 2), (4, 4)]
    assert seqs == SequenceRange(7, 6, 6)


def test_an_empty_stream_keeps_its_last_sequence() -> None:
    files = [("msgs/1.idx", make_index(11, 10)), ("msgs/1.blk", b"")]
    assert _contents([_META, *files]) == [SequenceRange(11, 10, 6)]


def test_a_message_that_is_there_twice_is_read_once() -> None:
    data = make_block([_message(1), _message(2), _message(2), _message(3)])
    assert _contents([_META, ("msgs/1.blk", data)])[:-1] == [_message(seq) for seq in (1, 2, 3)]


def test_consumers_have_their_configuration_and_progress() -> None:
    config = meta(durable_name="c")
    files = [("obs/c/meta.inf", config), ("obs/c/meta.sum", meta_sum("S/c", config))]
    _, consumer = _contents([_META, *files])
    name, text = consumer
    assert name == b"c"
    assert json.loads(text)["config"]["durable_name"] == "c"
    assert json.loads(text)["state"]["ack_floor"] == {"consumer_seq": 0, "stream_seq": 0}


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ([], "meta.inf is missing"),
        ([("meta.inf", b"{}")], "meta.inf is missing, or has no name"),
        ([_META, ("msgs/1.blk", b"x" * 30)], "msgs/1.blk is damaged at 0, after message 0"),
        ([_META, ("msgs/1.idx", b"x" * 30)], "msgs/1.idx is damaged at 0"),
        ([_META, ("msgs/index.db", b"x" * 30)], "msgs/index.db is damaged at 0"),
        ([_META, ("obs/c/o.dat", b"")], "obs/c/meta.inf is missing"),
        ([_META, ("meta.sum", b"0" * 16)], "meta.sum is not the checksum of meta.inf"),
        ([("errors.txt", b"disk on fire")], "the backup has failed: disk on fire"),
    ],
)
def test_damage_is_refused(files: list[tuple[str, bytes]], reason: str) -> None:
    with pytest.raises(InvalidArchive, match=reason):
        _contents(files)


def test_damage_can_be_skipped() -> None:
    damage: list[tuple[str, int, int]] = []
    data = make_block([_message(1)]) + b"?" * 40 + make_block([_message(3)])
    files = [("msgs/1.idx", b"??"), ("msgs/1.blk", data)]
    contents = _contents([_META, *files], damaged=lambda *place: damage.append(place))
    assert contents == [_message(1), _message(3), SequenceRange(4, 3, 3)]
    start = len(make_block([_message(1)]))
    assert damage == [("msgs/1.idx", 0, 0), ("msgs/1.blk", start, 1)]


_NAMES = st.sampled_from(["meta.inf", "msgs/1.blk", "msgs/1.idx", "msgs/index.db", "obs/c/o.dat"])


@given(st.lists(st.tuples(_NAMES, st.binary(max_size=60)), max_size=6))
def test_any_files_are_read_or_refused(files: list[tuple[str, bytes]]) -> None:
    """Both errors are values that a backup does not have."""
    try:
        contents = _contents([_META, *files])
    except ValueError:
        return
    assert any(isinstance(content, SequenceRange) for content in contents)
