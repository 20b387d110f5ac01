"""Encoding a stream in both formats."""

from __future__ import annotations

import json
from collections.abc import Callable
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import Content, SavedConsumer, SequenceRange
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.packing import FILES, PACKERS, Parts
from pubsub.jetstream.backups.tar import TarReader
from pubsub.jetstream.lifecycle.host import HostedStream
from pubsub.jetstream.natsfiles import writing
from pubsub.jetstream.natsfiles.blocks import ERASED
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.s2 import frames
from tests.jetstream.natsfiles.writing import make_index, make_record, meta_sum, signed
from tests.jetstream.world import START, World

_SECOND = 10**9


def _hosted(world: World) -> HostedStream:
    return world.jetstream.accounts["A"].streams["S"]


def _joined(parts: Parts) -> bytes:
    return b"".join(part for part in parts if isinstance(part, bytes))


def _contents(archive: bytes) -> list[Content]:
    reader = BackupReader()
    found = list(reader.feed(frames(archive, first=True)))
    assert reader.is_complete
    return found


def _read(archive: bytes) -> tuple[list[StoredMessage], tuple[int, int], list[SavedConsumer]]:
    """The messages of an archive, the last sequence and its time, and the consumers."""
    found = _contents(archive)
    (place,) = (each for each in found if isinstance(each, SequenceRange))
    messages = [each for each in found if isinstance(each, StoredMessage)]
    return messages, place[1:], [each for each in found if isinstance(each, SavedConsumer)]


@given(st.lists(st.tuples(st.binary(max_size=40), st.booleans(), st.booleans()), max_size=12))
def test_both_formats_have_the_same_contents(messages: list[tuple[bytes, bool, bool]]) -> None:
    world = World()
    world.stream()
    for number, (payload, with_headers, _) in enumerate(messages):
        world.advance(1)
        world.publish(f"S.{number % 3}", payload, *(["A: b"] * with_headers))
    for seq, (_, _, removed) in enumerate(messages, 1):
        if removed:
            world.request("STREAM.MSG.DELETE.S", {"seq": seq})
    store = _hosted(world).stream.store
    kept = [store.load(seq) for seq, (*_, removed) in enumerate(messages, 1) if not removed]
    # several files, and long gaps
    with mock.patch.multiple(writing, _LARGE=150, _LONGEST_GAP=2):
        for pack in PACKERS.values():
            assert _read(_joined(pack(_hosted(world), True))) == (
                kept,
                (len(messages), store.last_time),
                [],
            )


def test_older_format_has_the_files_of_nats_server(world: World) -> None:
    world.stream()
    world.consumer(mem_storage=True)
    for payload in (b"1", b"2", b"3", b"4"):
        world.publish("S.a", payload, "A: b")
    world.request("STREAM.MSG.DELETE.S", {"seq": 3})
    first, *_ = world.pull({"batch": 2})
    world.client().publish(first.reply.encode(), b"+ACK")
    world.advance()
    store = _hosted(world).stream.store
    archive = _joined(PACKERS[FILES](_hosted(world), True))
    assert archive.endswith(bytes(1024))
    files = dict(TarReader().feed(archive))
    assert list(files) == [
        "meta.inf",
        "meta.sum",
        "obs/c/meta.inf",
        "obs/c/meta.sum",
        "obs/c/o.dat",
        "msgs/1.blk",
    ]
    one, two, four = (store.load(seq) for seq in (1, 2, 4))
    assert one is not None
    assert two is not None
    assert four is not None
    missing = make_record(StoredMessage(3, 0, b"", b"", b""), flag=ERASED)
    assert files["msgs/1.blk"] == b"".join(
        [make_record(one), make_record(two), missing, make_record(four)]
    )
    for name, place in (("S", ""), ("S/c", "obs/c/")):
        assert files[f"{place}meta.sum"] == meta_sum(name, files[f"{place}meta.inf"])
    config = json.loads(files["meta.inf"])
    assert (config["name"], config["storage"]) == ("S", "file")
    config = json.loads(files["obs/c/meta.inf"])
    assert (config["Name"], config["durable_name"]) == ("c", "c")
    assert "mem_storage" not in config
    # the version, the floor and the delivery; one pending message, and the time; its sequences and
    # its time are relative
    moment = signed(START // _SECOND)
    assert files["obs/c/o.dat"] == bytes([22, 2, 1, 1, 2, 2, 1, *moment, 1, 1, 0, 0])
    without = dict(TarReader().feed(_joined(PACKERS[FILES](_hosted(world), False))))
    assert list(without) == ["meta.inf", "meta.sum", "msgs/1.blk"]


def test_an_empty_stream_keeps_its_last_sequence(world: World) -> None:
    world.stream()
    world.publish("S.a")
    world.advance(3)
    world.publish("S.a")
    world.request("STREAM.PURGE.S")
    archive = _joined(PACKERS[FILES](_hosted(world), True))
    files = dict(TarReader().feed(archive))
    assert files["msgs/1.blk"] == b""
    assert files["msgs/1.idx"][:5] == make_index(3, 2)[:2] + bytes([0, 0, 3])
    assert _read(archive) == ([], (2, START + 3 * _SECOND), [])


@pytest.mark.parametrize("pack", PACKERS.values(), ids=PACKERS)
def test_later_changes_are_left_out(
    world: World, pack: Callable[[HostedStream, bool], Parts]
) -> None:
    """Messages that are removed before they are read are missing; new ones do not get in."""
    world.stream()
    world.consumer()
    for number in range(100):
        world.publish("S.a", b"%d" % number)
    parts = pack(_hosted(world), True)
    begin = [next(parts)]
    world.request("STREAM.MSG.DELETE.S", {"seq": 90})
    world.request("STREAM.MSG.DELETE.S", {"seq": 100})
    world.publish("S.a", b"new")
    world.pull({"batch": 200})
    messages, (last, _), (consumer,) = _read(_joined(iter([*begin, *parts])))
    assert [each.seq for each in messages] == [*range(1, 90), *range(91, 100)]
    assert last == 100
    state = json.loads(consumer.text)["state"]
    assert state["delivered"]["stream_seq"] == 100
    assert "101" not in state["pending"]


def test_files_come_in_small_parts(world: World) -> None:
    """A chunk of a backup is sent before the next part is encoded."""
    world.stream()
    for _ in range(3):
        world.publish("S.a", bytes(100_000))
    parts = list(PACKERS[FILES](_hosted(world), True))
    assert max(len(part) for part in parts if isinstance(part, bytes)) == 16384
    assert None in parts
