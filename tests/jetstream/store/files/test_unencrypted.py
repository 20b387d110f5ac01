"""An encrypted stream takes nothing that was written without its key."""

from __future__ import annotations

import shutil
import struct
from collections.abc import Callable
from pathlib import Path
from zlib import crc32

import pytest

from pubsub.jetstream.store.files import frames, records, rollover
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.framed import file_id
from pubsub.jetstream.store.files.io import perform
from pubsub.jetstream.store.files.journal import Journal
from pubsub.jetstream.store.files.keys import plain_framing
from pubsub.jetstream.store.files.log import Write
from tests.jetstream.store.files.damaged import Directory, payload

ALL = [*range(1, 41)]


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1500)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 1500)


def fill(store: Directory) -> Directory:
    store.start()
    store.create("S")
    store.publish(40, "S")
    store.work()
    store.stop()
    return store


class Forger:
    """Knows all contents of a stream, but not the key. It changes the text of messages."""

    def __init__(self, store: Directory) -> None:
        self.store = store
        stream = store.streams["S"]
        log = self.log = stream.log
        self.contents = {
            Path(each.path): log.read(each.key << 32, each.size) for each in log.in_order()
        }
        self.paths = [*self.contents]

    def forged(self, path: Path) -> bytes:
        """A whole segment with other messages."""
        out = bytearray(self.contents[path][: records.HEADER_SIZE])
        for _, each in records.undamaged(self.contents[path], records.HEADER_SIZE, self.log.salt):
            text = each.payload.replace(b"message", b"forgery")
            fields = each.entry, each.seq, each.time, each.subject, each.headers, text, each.flags
            records.add_record(out, each.kind, *fields, self.log.salt)
        return bytes(out)

    def frame(self, path: Path, data: bytes, offset: int = 0) -> bytes:
        return plain_framing(file_id(path.as_posix())).encode(data, offset)

    def next_frame(self) -> bytes:
        """A frame that continues the log."""
        out = bytearray()
        fields = records.MESSAGE, self.log.entry, 41, 1, b"a", b"", b"forgery"
        records.add_record(out, *fields, salt=self.log.salt)
        return self.frame(self.paths[-1], bytes(out), self.log.active.size)


def appended_frame(forger: Forger) -> None:
    path = forger.paths[-1]
    path.write_bytes(path.read_bytes().rstrip(b"\0") + forger.next_frame())


def plain_segment(forger: Forger) -> None:
    forger.paths[1].write_bytes(forger.forged(forger.paths[1]))


def plain_frames(forger: Forger) -> None:
    path = forger.paths[-1]
    path.write_bytes(forger.frame(path, forger.forged(path)))


def all_plain(forger: Forger) -> None:
    for path in forger.paths:
        path.write_bytes(forger.forged(path))


def plain_segment_in_an_older_format(forger: Forger) -> None:
    plain_segment(forger)
    (forger.store.path / "pubsub-store").write_bytes(b"pubsub store 1\nclosed\n")
    (forger.store.path / "manifest").unlink()


def journal_with_a_frame(forger: Forger) -> None:
    end = len(forger.paths[-1].read_bytes().rstrip(b"\0"))
    journal = Journal(Disk(), str(forger.store.path / "journal"))
    write = Write(forger.log.stream_id, forger.log.active.number, end, forger.next_frame())
    assert perform(Disk(), journal.begin_write([write], []))[1] is None
    journal.end()


def redo_with_a_frame(forger: Forger) -> None:
    path = forger.paths[1]
    frame = forger.frame(path, forger.forged(path))
    Path(f"{path}.redo").write_bytes(bytes(4) + frame + struct.pack("<I", crc32(frame)))


def frames_of_another_segment(forger: Forger) -> None:
    """The checksums of their headers are made to fit."""
    data, at = bytearray(forger.paths[0].read_bytes()), 0
    while (at := data.find(frames.MAGIC, at)) >= 0:
        salt = crc32(file_id(forger.paths[1].as_posix()).encode())
        data[at + 32 : at + 36] = struct.pack("<I", crc32(data[at : at + 32], salt))
        at += frames.HEAD
    forger.paths[1].write_bytes(data)


FORGERIES = [
    appended_frame,
    plain_segment,
    plain_frames,
    all_plain,
    plain_segment_in_an_older_format,
    journal_with_a_frame,
    redo_with_a_frame,
    frames_of_another_segment,
]


def forge(store: Directory, forgery: Callable[[Forger], None], end: str) -> None:
    forger = Forger(store)
    getattr(store, end)()
    forgery(forger)
    store.start()


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("was_plain", [False, True])
@pytest.mark.parametrize("forgery", FORGERIES)
def test_forgery_is_not_delivered(
    tmp_path: Path, forgery: Callable[[Forger], None], was_plain: bool, end: str
) -> None:
    store = fill(Directory(tmp_path, encrypted=not was_plain))
    store.encrypted = True
    store.start()
    store.work()
    store.restart()
    forge(store, forgery, end)
    assert store.faults
    left = store.read() if store.streams else []
    assert left == ALL or store.problems()
    store.stop()


@pytest.mark.parametrize("forgery", [plain_segment, plain_frames, all_plain])
def test_plain_stream_takes_the_same_forgery(
    tmp_path: Path, forgery: Callable[[Forger], None]
) -> None:
    """This shows that the test above can fail."""
    store = fill(Directory(tmp_path, compressed=True))
    store.start()
    forge(store, forgery, "stop")
    with pytest.raises(AssertionError):
        store.read()
    store.stop()


def test_plain_hint_is_not_believed(tmp_path: Path) -> None:
    store = fill(Directory(tmp_path, encrypted=True))
    store.start()
    hint = store.segments()[0].with_suffix(".hint")
    contents = bytes(store.streams["S"].log.files.disk.map(str(hint)))
    store.stop()
    hint.write_bytes(contents)
    store.start()
    assert (store.faults, store.read()) == ({"HINT_DAMAGED"}, ALL)
    store.work()
    assert hint.read_bytes().startswith(frames.MAGIC)
    store.stop()


def test_plain_stream_is_not_added_to_an_encrypted_store(tmp_path: Path) -> None:
    plain, store = (
        fill(Directory(tmp_path / "plain")),
        Directory(tmp_path / "store", encrypted=True),
    )
    store.start()
    store.stop()
    shutil.copytree(plain.path / "streams/A", store.path / "streams/A")
    store.start()
    assert (store.streams, store.problems()) == ({}, [("A", "S", True)])
    store.stop()


@pytest.mark.parametrize("loses_manifest", [False, True])
def test_plain_segments_stay_readable_until_they_are_encrypted(
    tmp_path: Path, loses_manifest: bool
) -> None:
    store = fill(Directory(tmp_path))
    store.encrypted = True
    for _ in range(2):
        store.start()
        assert (store.read(), store.problems()) == (ALL, [])
        store.kill()
        if loses_manifest:
            (store.path / "manifest").unlink()
    assert (store.path / "keys").read_bytes().startswith(b"pubsub keys 1\n")
    store.start()
    store.work()
    store.stop()
    assert not any(payload("S", 1)[:9] in data for data in store.files().values())
    assert (store.path / "keys").read_bytes().startswith(b"pubsub keys 2\n")


def test_segment_that_stays_plain_excuses_no_other(tmp_path: Path) -> None:
    """A segment in the archive is not written again."""
    store = fill(Directory(tmp_path, archive=True))
    store.encrypted = True
    store.start()
    store.work()
    store.restart()
    assert (store.path / "keys").read_bytes().startswith(b"pubsub keys 1\n")
    forge(store, plain_frames, "stop")
    assert "SEGMENT_FOREIGN" in store.faults
    assert store.read()[:36] == ALL[:36]
    store.stop()
