"""Encrypted files behave like ordinary ones, and contain no text."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest

from pubsub.jetstream.store.files import frames
from pubsub.jetstream.store.files.framed import FramedDisk, file_id
from pubsub.jetstream.store.files.keys import encrypted_framing, plain_framing
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files import recovering
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import every_file, let_work
from tests.jetstream.store.stores import EncryptedFiles, Files
from tests.support.disk import TestDisk

PATH = "/store/x.0123456789abcdef"
LOG = f"{PATH}/00000001.log"


def make_disk(inner: TestDisk | None = None) -> FramedDisk:
    if inner is None:
        inner = TestDisk()
        inner.make_directory(PATH)
    return FramedDisk(inner, encrypted_framing(bytes(32), "chachapoly"), encrypted=True)


def inner_of(disk: FramedDisk) -> TestDisk:
    assert isinstance(disk.inner, TestDisk)
    return disk.inner


def append(disk, descriptor, data, offset):
    """Append as a job of the group commit does; return the offset in the file."""
    at, stored = disk.encode(LOG, data, offset)
    disk.inner.write(descriptor, stored, at)
    disk.adopt(LOG, descriptor)
    return at


def read_all(disk: FramedDisk, path: str = LOG) -> bytes:
    descriptor = disk.open(path)
    data = disk.read(descriptor, disk.size(descriptor), 0)
    disk.close(descriptor)
    return data


def test_random_changes_have_the_same_result_as_in_a_plain_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(frames, "PART", 50)
    for seed in range(20):
        chance = Random(seed)
        disk = make_disk()
        descriptor = disk.open(LOG, create=True)
        model = bytearray()
        for _ in range(60):
            data, offset = chance.randbytes(chance.randint(1, 120)), chance.randint(0, len(model))
            deed = chance.choice(("append", "append", "write", "truncate", "ahead", "again"))
            if deed == "append":
                append(disk, descriptor, data, len(model))
                model += data
            elif deed == "write":
                disk.write(descriptor, data, offset)
                model[offset : offset + len(data)] = data
            elif deed == "truncate":
                disk.truncate(descriptor, offset)
                del model[offset:]
            elif deed == "ahead":
                at, size = disk.pad(LOG, len(model), len(model) + 200)
                disk.inner.write(descriptor, bytes(size), at)
            else:
                disk.write_again(descriptor, offset, len(model))
            assert disk.size(descriptor) == len(model)
            assert disk.read(descriptor, 70, offset) == model[offset : offset + 70]
            assert read_all(make_disk(inner_of(disk))) == model


def test_file_keeps_its_key_when_it_is_renamed() -> None:
    assert file_id(LOG) == file_id(f"{PATH}/00000001.new") == "0123456789abcdef/00000001"
    assert file_id("/store/deleted/0123456789abcdef/cut-00000001-00000040") == file_id(LOG)
    disk = make_disk()
    disk.replace(f"{PATH}/00000001.new", b"new")
    disk.replace(LOG, b"old")
    disk.rename(f"{PATH}/00000001.new", LOG)
    assert read_all(disk) == b"new"
    disk.rename(PATH, "/store/0123456789abcdef")
    assert read_all(disk, "/store/0123456789abcdef/00000001.log") == b"new"
    assert read_all(make_disk(inner_of(disk)), "/store/0123456789abcdef/00000001.log") == b"new"


def test_damage_affects_one_frame_only() -> None:
    disk = make_disk()
    descriptor = disk.open(LOG, create=True)
    places = [append(disk, descriptor, b"%d" % n * 9, 9 * n) for n in range(5)]
    whole = b"".join(b"%d" % n * 9 for n in range(5))
    damaged = whole[:18] + b"\xff" * 9 + whole[27:]
    for at in range(places[2], places[3]):
        inner_of(disk).file(LOG).data[at] ^= 1
        assert read_all(disk) == damaged
        assert read_all(make_disk(inner_of(disk))) == damaged
        inner_of(disk).file(LOG).data[at] ^= 1
    assert read_all(disk) == whole


def test_only_known_plain_files_stay_readable() -> None:
    inner = TestDisk()
    inner.make_directory(PATH)
    inner.replace(LOG, b"pubsub\r\nrest")
    assert read_all(make_disk(inner)) == b"\xff" * 12
    disk = make_disk(inner)
    disk.unencrypted.add(file_id(LOG))
    assert read_all(disk) == disk.map(LOG) == b"pubsub\r\nrest"
    plain = FramedDisk(inner, plain_framing)
    plain.replace(f"{PATH}/new", b"data")
    assert inner.copy_of(f"{PATH}/new") == b"data"


@pytest.mark.parametrize("call", range(1, 16))
@pytest.mark.parametrize("part", [7, 65_536])
def test_crash_during_a_replacement_damages_nothing(
    call: int, part: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A replaced frame contains other messages, too, and a message can be in two frames."""
    monkeypatch.setattr(frames, "PART", part)
    disk = make_disk()
    disk.replace(LOG, b"one secret three" * 100)
    descriptor = disk.open(LOG)
    disk.sync(descriptor)
    disk.sync_directory(PATH)
    inner_of(disk).sync_all()
    ended = inner_of(disk).crash_at(call, lambda: disk.write(descriptor, b"------", 4))
    disk = make_disk(inner_of(disk))
    disk.redo(PATH)
    found = read_all(disk)
    assert found[10:] == (b"one secret three" * 100)[10:]
    assert found[4:10] == b"------" or (found[4:10] == b"secret" and not ended)
    assert disk.list(PATH) == ["00000001.log"]


def test_copy_from_a_failed_replacement_is_removed_with_its_file() -> None:
    disk = make_disk()
    disk.replace(LOG, b"one secret three")
    descriptor = disk.open(LOG)
    inner_of(disk).on_call = lambda name, path: 0 if (name, path) == ("write", LOG) else None
    with pytest.raises(OSError, match="No space"):
        disk.write(descriptor, b"---", 0)
    disk.close(descriptor)
    assert len(disk.list(PATH)) == 2
    disk.remove(LOG)
    assert disk.list(PATH) == []


@pytest.fixture
def encrypted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use the tests of the recovery with encrypted files."""
    monkeypatch.setattr(recovering, "Files", EncryptedFiles)
    small: Callable[[pytest.MonkeyPatch], None] = recovering.small_segments
    small(monkeypatch)


@pytest.mark.usefixtures("encrypted")
@pytest.mark.parametrize("seed", range(1))
def test_encrypted_stream_survives_all_crashes(seed: int) -> None:
    assert recovering.check_all_crashes(seed)


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
def test_no_text_is_written_without_encryption(make: type[Files]) -> None:
    """Ordinary files contain the same texts, so this test would find them."""
    files = make()
    stream = files.store.create("A", "S", b"the config", 1, 1)
    stream.append(1, b"the.subject", b"the headers", b"the payload")
    stream.add_consumer("the consumer", b"of a consumer")
    assert files.settle(stream.commit()) is None
    for text in (b"config", b"the.subject", b"headers", b"payload", b"the consumer", b"of a"):
        assert (text in every_file(files)) == (make is Files), text


def test_erased_message_is_overwritten() -> None:
    files = EncryptedFiles()
    stream = files.create()
    for number in range(5):
        stream.append(number, b"a", b"", b"%d" % number * 50)
    assert files.settle(stream.commit()) is None
    path = stream.log.active.path  # type: ignore[attr-defined]
    before = files.disk.copy_of(path)
    assert stream.remove(3, erase=True)
    assert files.settle(stream.commit()) is None
    let_work(files)
    # the frame with the message was encrypted again, and its earlier bytes are gone
    assert before[frames.HEAD : 600][-50:] not in every_file(files)
    left = contents(stream)
    assert [*left[2]] == [1, 2, 4, 5]
    files.reopen()
    assert contents(files.streams["S"]) == left


def test_other_keys_are_refused_before_anything_changes() -> None:
    files = EncryptedFiles()
    files.create().append(1, b"a", b"", b"")
    for stream in files.streams.values():
        assert files.settle(stream.close()) is None
    assert files.settle(files.store.close()) is None
    before = every_file(files)
    files.keys = None
    with pytest.raises(StoreFailed, match="encrypted; set encryption_key"):
        files.open()
    assert every_file(files) == before
    files.keys = EncryptedFiles.keys
    files.open()
    assert files.streams["S"].messages == 1
