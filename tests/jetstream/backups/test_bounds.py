"""A small backup that expands hugely is refused with a limit, before it has taken the memory."""

from __future__ import annotations

import struct
import tarfile
import tracemalloc
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups import bounds, receiving
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry, pack_head
from pubsub.jetstream.backups.bounds import TooLarge
from pubsub.jetstream.backups.contents import SavedRecord
from pubsub.jetstream.backups.records import CHUNK_TYPE, pack_end, pack_record, pack_start
from pubsub.jetstream.natsfiles import blocks
from pubsub.jetstream.natsfiles.directory import StreamDirectory
from pubsub.jetstream.natsfiles.stream import StreamFiles
from pubsub.store_interfaces import StoredMessage
from pubsub.values.jetstream import NO_LIMITS
from pubsub.wire import s2
from pubsub.wire.s2 import frames, skippable
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.natsfiles.writing import make_record, meta, number
from tests.jetstream.world import World, file_store

MIB = 1024 * 1024
CONFIG = {"name": "S", "subjects": ["S.>"]}
STATE = MAGIC + pack_entry(ArchiveEntry(b"state.json", payload=b'{"first_seq":1,"last_seq":999}'))


@pytest.fixture(autouse=True)
def without_checksums(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without compiled code, they take a second for some megabytes."""
    if not s2.COMPRESSES:
        monkeypatch.setattr(s2, "crc32c", lambda data: 0)


@cache
def repeated(unit: bytes, mib: int) -> bytes:
    """Chunks of about a MiB each, in which a text is repeated."""
    size = MIB // len(unit) * len(unit)
    literal = b"\xf4" + struct.pack("<H", len(unit) - 1) + unit
    copy = b"\x0e" + struct.pack("<H", len(unit))
    repeat = b"\x1d\x00" + (size - len(unit) - 8 - 65536).to_bytes(3, "little")
    body = (
        struct.pack("<I", s2._checksum(unit * (size // len(unit))))
        + number(size)
        + literal
        + copy
        + repeat
    )
    return (b"\x00" + len(body).to_bytes(3, "little") + body) * mib


def start(data: bytes) -> bytes:
    return frames(data, first=True)


def more(data: bytes) -> bytes:
    return frames(data, first=False)


def entry(name: bytes, seq: int, unit: bytes, mib: int, head: bytes = b"") -> bytes:
    size = len(head) + MIB // len(unit) * len(unit) * mib
    return more(pack_head(ArchiveEntry(name, 1, seq), size) + head) + repeated(unit, mib)


def header(name: str, size: int) -> bytes:
    info = tarfile.TarInfo(name)
    info.size = size
    return info.tobuf(tarfile.USTAR_FORMAT)


def file(name: str, unit: bytes, mib: int, head: bytes = b"") -> bytes:
    size = len(head) + MIB // len(unit) * len(unit) * mib
    return more(header(name, size) + head) + repeated(unit, mib) + more(bytes(-size % 512))


def files(*parts: bytes) -> bytes:
    return start(b"") + file("meta.inf", b" ", 0, meta(name="S")) + b"".join(parts)


def packed(size: int, unit: bytes, mib: int) -> bytes:
    """A compressed file with messages."""
    return b"cmp\x01" + number(size) + start(b"") + repeated(unit, mib) + bytes(8)


def erased() -> bytes:
    return make_record(StoredMessage(1, 0, b"", b"", b""), flag=blocks.ERASED)


#: the backup, and a part of the refusal
BOMBS: dict[str, tuple[Callable[[], bytes], str]] = {
    "many messages": (
        lambda: start(STATE) + b"".join(entry(b"S.a", n, b"\0", 4) for n in range(1, 300)),
        "resource limits exceeded for account",
    ),
    "one message": (lambda: start(STATE) + entry(b"S.a", 1, b"\0", 100), "message 1 is too large"),
    "subject": (
        lambda: start(STATE + number(MIB) + b"\0\1\0\0") + repeated(b"a", 1),
        "the name of an entry is too large",
    ),
    "state": (lambda: start(MAGIC) + entry(b"state.json", 0, b" ", 100), "is too large"),
    "objects": (lambda: start(MAGIC) + entry(b"state.json", 0, b"{},", 3), "20000 objects"),
    "consumer": (lambda: start(STATE) + entry(b"consumers/c", 0, b" ", 120), "part with consumers"),
    "values": (lambda: start(STATE) + entry(b"consumers/c", 0, b"0,", 3), "part with consumers"),
    "consumers": (
        lambda: (
            start(STATE) + b"".join(entry(b"consumers/c%d" % n, 0, b" ", 3) for n in range(100))
        ),
        "part with consumers",
    ),
    "records": (
        lambda: start(b"") + skippable(CHUNK_TYPE, start(MAGIC) + entry(b"other", 0, b" ", 120)),
        "part with consumers",
    ),
    "file": (lambda: files(file("msgs/1.blk", b"\0", 60)), "a file in the backup is too large"),
    "unknown files": (lambda: files(file("other", b"\0", 8) * 100), "part without messages"),
    "empty files": (lambda: files(repeated(header("other", 0), 1)), "too many files"),
    "compressed file": (
        lambda: files(file("msgs/1.blk", b" ", 0, packed(120 * MIB, b"\0", 120))),
        "a message file is too large",
    ),
    "compressed file that lies": (
        lambda: files(file("msgs/1.blk", b" ", 0, packed(100, b"\0", 1000))),
        "is damaged",
    ),
    "deleted records": (lambda: files(file("msgs/1.blk", erased(), 1)), "too many files and del"),
    "configuration": (lambda: files(file("meta.inf", b"[],", 3)), "20000 objects"),
    "files of consumers": (
        lambda: files(*(file(f"obs/c{n}/o.dat", b"\0", 8) for n in range(30))),
        "part with consumers",
    ),
    "pending messages": (
        lambda: files(
            file("obs/c/meta.inf", b" ", 0, b"{}"),
            file("obs/c/o.dat", b"\0", 9, b"\x16\x02\0\0\0\0" + number(3_000_000)),
            more(bytes(1024)),
        ),
        "part with consumers",
    ),
}


def small_account() -> World:
    return World(limits=replace(NO_LIMITS, max_storage=10 * MIB))


@pytest.mark.parametrize("name", BOMBS)
def test_backup_that_expands_too_much_is_refused(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounds, "_SKIPPED", 100)
    make, refusal = BOMBS[name]
    world, archive = small_account(), make()
    assert len(archive) < 100_000
    tracemalloc.start()
    try:
        answer: Any = restore(world, archive, CONFIG, size=len(archive))[0]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert refusal in answer["error"]["description"]
    assert peak < 70 * MIB
    assert world.request("INFO")["storage"] == 0
    world.stream()


def test_what_follows_the_end_is_not_decompressed(monkeypatch: pytest.MonkeyPatch) -> None:
    archive = start(STATE + pack_entry(END)) + repeated(b"\0", 1000)
    monkeypatch.setattr(s2, "expand", None)
    answer: Any = restore(small_account(), archive, CONFIG)[-1]
    assert answer["state"]["last_seq"] == 999


def test_large_contents_within_the_limits_are_restored() -> None:
    messages = b"".join(entry(b"S.a", seq, b"\0", 3) for seq in (1, 2, 3))
    world = small_account()
    answer: Any = restore(world, start(STATE) + messages + more(pack_entry(END)), CONFIG)[-1]
    assert answer["state"]["messages"] == 3
    assert world.request("INFO")["storage"] == answer["state"]["bytes"]


def begin(world: World, name: str) -> Any:
    return world.request(f"STREAM.RESTORE.{name}", {"config": {"name": name}})


def test_restores_share_the_limit_of_their_account() -> None:
    world, chunk = small_account(), start(STATE) + entry(b"S.a", 1, b"\0", 6)
    first, second = (begin(world, name)["deliver_subject"] for name in "ST")
    assert world.send(first, chunk)[0].payload == b""
    assert world.send(second, chunk)[0].json["error"]["err_code"] == 10002
    world.advance(6)
    assert world.request("INFO")["storage"] == 0


def test_number_of_restores_is_limited() -> None:
    world = World()
    errors = [begin(world, f"S{each}").get("error") for each in range(17)]
    assert errors[:16] == [None] * 16
    assert "16 restores are under way" in errors[16]["description"]
    world.advance(6)
    assert "error" not in begin(world, "S")


def test_chunks_that_wait_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receiving, "_MOST_QUEUED", 100)
    world = World()
    subject = begin(world, "S")["deliver_subject"]
    _, second = world.begin(subject, start(STATE)), world.begin(subject, more(bytes(50)))
    world.advance()
    assert "without waiting for answers" in second[0].json["error"]["description"]
    world.stream()


@given(
    st.sampled_from(["server.ids", "server.ids.1", "server.rollup.5", "server.schedules", "c"])
    | st.sampled_from(["stream.ancestors", "source.x", "other.kind", "server.ids.\u0663"]),
    st.binary(max_size=40) | st.sampled_from([b"{}", b'{"*":1e99,"since":-1}', b"a..>.*"]),
    st.lists(st.sampled_from([0, 1, 999, 2**63, 2**64 - 1]), min_size=5, max_size=5),
)
def test_any_record_is_restored_or_refused(name: str, data: bytes, numbers: list[int]) -> None:
    record = pack_record(SavedRecord(name, data, (numbers[0], numbers[1]), numbers[2:]))
    archive = start(STATE) + pack_start(1) + b"".join(record) + pack_end() + more(pack_entry(END))
    world = World(files=file_store)
    answer: Any = restore(world, archive, {**CONFIG, "allow_msg_schedules": True})[-1]
    world.advance(1)
    assert "error" in answer or world.publish("S.a")["seq"] == 1000
    assert "error" in answer or back_up(world)[1].headers == ["NATS/1.0 204"]


def test_damaged_records_are_refused() -> None:
    cut = start(STATE) + pack_start(1) + more(pack_entry(END))
    answer: Any = restore(World(), cut, CONFIG)[-1]
    assert "the records of the backup are not complete" in answer["error"]["description"]


@pytest.mark.parametrize("name", ["msgs/1.blk", "obs/c/o.dat", "msgs/1.key"])
def test_import_does_not_read_a_huge_file(tmp_path: Path, name: str) -> None:
    for each in ("msgs/1.blk", "obs/c/o.dat"):
        (tmp_path / each).parent.mkdir(parents=True)
        (tmp_path / each).touch()
    (tmp_path / "meta.inf").write_bytes(meta(name="S"))
    with (tmp_path / name).open("wb") as sparse:
        sparse.truncate(100 * MIB)
    with pytest.raises(TooLarge, match=f"{name} is too large: 104857600 bytes"):
        [*StreamDirectory("A", tmp_path, None).read(StreamFiles())]


def test_search_behind_damage_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each 32 bytes look like the start of a record of half the file."""
    hashed: list[int] = []
    monkeypatch.setattr(blocks, "_LEAST_SEARCH", 0)
    monkeypatch.setattr(blocks, "highway_hash", lambda key, data: hashed.append(len(data)))
    data = struct.pack("<IQQH10x", 50_000, 1, 1, 0) * 3000
    assert [*blocks.read_block("S", 1, data, lambda at, last: None)] == []
    assert 0 < sum(hashed) < 20 * len(data)
