"""Each row of the table of faults: the store does what the row's decision promises."""

from __future__ import annotations

import errno
import os
import re
import shutil
import struct
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

import pytest

from pubsub.jetstream.store.files import frames, records, rollover
from pubsub.jetstream.store.files.damage import Decision, Fault
from pubsub.jetstream.store.files.framed import file_id
from pubsub.jetstream.store.files.store import UNKNOWN_SEQUENCES
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.damaged import Directory, QuickDisk, cut, flip

ALL = [*range(1, 51)]
#: the streams that share a journal
NAMES = "STUV"
KINDS = {
    "plain": {},
    "compressed": {"compressed": True},
    "encrypted": {"encrypted": True},
    "archived": {"compressed": True, "archive": True},
    "encrypted-archived": {"encrypted": True, "archive": True},
}
LOCAL = ("plain", "compressed", "encrypted")
LAST_SEGMENT = range(37, 51)
ARCHIVED = ("archived", "encrypted-archived")

Make = Callable[[str, str], Directory]


@pytest.fixture(scope="module")
def templates(tmp_path_factory: pytest.TempPathFactory) -> Make:
    """Stores by their kind, and by how they ended."""

    @cache
    def make(kind: str, end: str) -> Directory:
        store = Directory(tmp_path_factory.mktemp(kind), **KINDS[kind])
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(rollover, "SMALLEST_SEGMENT", 1500)
            patch.setattr(rollover, "LARGEST_SEGMENT", 1500)
            store.start()
            for name in NAMES:
                store.create(name)
                store.publish(44 if name == "S" else 1, name)
            store.work()
        store.restart()
        for stream in store.streams.values() if store.encrypted else ():
            # with frames, the first sync after a start is not the journal's
            store.clock.finish(stream._group.sync(stream))
        synced = store.files(store.path / "streams")
        if end == "power":
            # these commits are in the journal only
            store.publish(6, *NAMES)
            store.kill()
            for path, data in synced.items():
                path.write_bytes(data)
            return store
        store.publish(6, "S")
        if end == "stop":
            store.stop()
        else:
            store.kill()
        return store

    return make


class Case(NamedTuple):
    """A change to a store. It returns the messages that it may cost, if any."""

    fault: Fault
    change: Callable[[Directory], range | None]
    kinds: tuple[str, ...]
    end: str


CASES: list[Case] = []


def case(
    fault: Fault, kinds: tuple[str, ...] = LOCAL, end: str = "stop"
) -> Callable[[Callable[[Directory], range | None]], object]:
    def add(change: Callable[[Directory], range | None]) -> object:
        CASES.append(Case(fault, change, kinds, end))
        return change

    return add


def messages_in(store: Directory, index: int) -> range:
    """The messages in a segment of S."""
    other = store.copy(store.root.with_name("other"))
    other.start()
    segment = other.streams["S"].log.in_order()[index]
    other.kill()
    shutil.rmtree(other.root)
    return range(segment.base + 1, segment.last_seq + 1)


def replace(path: Path, old: bytes, new: bytes) -> None:
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, new))


def half(path: Path) -> int:
    return len(path.read_bytes().rstrip(b"\0")) // 2


def journal(store: Directory) -> Path:
    (path,) = (store.path / "journal").iterdir()
    return path


def write_of(store: Directory, number: int) -> int:
    """The offset of a write of S in the journal."""
    stream_id = bytes.fromhex(store.directory().name[-16:])
    data = journal(store).read_bytes()
    starts = [found.start() - 8 for found in re.finditer(re.escape(stream_id), data)]
    return [at for at in starts if any(data[at : at + 4])][number]


# the marker


@case(Fault.MARKER_DAMAGED, (*LOCAL, "archived"))
def marker_bit(store: Directory) -> None:
    flip(store.path / "pubsub-store", b"closed")


@case(Fault.MARKER_DAMAGED)
def marker_of_an_older_format_by_a_bit(store: Directory) -> None:
    flip(store.path / "pubsub-store", b"7", 4)


@case(Fault.MARKER_DAMAGED)
def marker_cut(store: Directory) -> None:
    cut(store.path / "pubsub-store", 18)


@case(Fault.MARKER_DAMAGED)
def marker_missing(store: Directory) -> None:
    (store.path / "pubsub-store").unlink()


@case(Fault.MARKER_NEWER)
def marker_newer(store: Directory) -> None:
    replace(store.path / "pubsub-store", b"store 7", b"store 14")


# the keys


@case(Fault.KEYS_COPY_DAMAGED, ("encrypted",))
def keys_bit(store: Directory) -> None:
    flip(store.path / "keys", 50)


@case(Fault.KEYS_COPY_DAMAGED, ("encrypted",))
def keys_cut(store: Directory) -> None:
    cut(store.path / "keys", 2000)


@case(Fault.KEYS_DAMAGED, ("encrypted",))
def keys_cut_in_the_first_copy(store: Directory) -> None:
    cut(store.path / "keys", 50)


@case(Fault.KEYS_MISSING, ("encrypted",))
def keys_missing(store: Directory) -> None:
    (store.path / "keys").unlink()


@case(Fault.KEYS_NEWER, ("encrypted",))
def keys_newer(store: Directory) -> None:
    replace(store.path / "keys", b"keys 2", b"keys 9")


# the manifest


@case(Fault.MANIFEST_DAMAGED)
@case(Fault.MANIFEST_DAMAGED, end="kill")
def manifest_bit(store: Directory) -> None:
    flip(store.path / "manifest", 3)


@case(Fault.MANIFEST_DAMAGED)
def manifest_cut(store: Directory) -> None:
    cut(store.path / "manifest", -3)


@case(Fault.MANIFEST_DAMAGED)
def manifest_missing(store: Directory) -> None:
    (store.path / "manifest").unlink()


@case(Fault.MANIFEST_NEWER)
def manifest_newer(store: Directory) -> None:
    replace(store.path / "manifest", b"manifest 1", b"manifest 9")


# the journal


@case(Fault.JOURNAL_WRITE_DAMAGED, end="power")
def journal_bit_in_its_first_line(store: Directory) -> None:
    flip(journal(store), 3)


@case(Fault.JOURNAL_WRITE_DAMAGED, end="power")
def journal_bit_in_a_length(store: Directory) -> None:
    flip(journal(store), write_of(store, 2) + 1)


@case(Fault.JOURNAL_WRITE_DAMAGED, end="power")
def journal_bit_in_the_id_of_a_stream(store: Directory) -> None:
    flip(journal(store), write_of(store, -1) + 10)


@case(Fault.SEGMENT_DAMAGED, end="power")
def journal_bit_in_a_message(store: Directory) -> range:
    flip(journal(store), write_of(store, 2) + 100)
    return range(47, 48)


@case(Fault.SEGMENT_DAMAGED, end="power")
def journal_bit_in_the_last_message(store: Directory) -> range:
    flip(journal(store), write_of(store, -1) + 100)
    # a frame does not say how many messages it has
    return range(50, 55)


@case(Fault.JOURNAL_DAMAGED, end="power")
def journal_cut(store: Directory) -> range:
    cut(journal(store), write_of(store, 3) + 50)
    return range(48, 51)


@case(Fault.JOURNAL_DAMAGED, end="power")
def journal_with_zeros(store: Directory) -> range:
    data, at = bytearray(journal(store).read_bytes()), write_of(store, 3)
    data[at : at + 60] = bytes(60)
    journal(store).write_bytes(data)
    return range(48, 49)


@case(Fault.JOURNAL_DAMAGED, end="power")
def journal_cut_in_its_first_write(store: Directory) -> range:
    cut(journal(store), 50)
    return range(45, 51)


@case(Fault.JOURNAL_DAMAGED, end="power")
def journal_missing(store: Directory) -> range:
    journal(store).unlink()
    return range(45, 51)


@case(Fault.JOURNAL_INCOMPLETE, end="power")
def journal_with_a_torn_last_write(store: Directory) -> None:
    data, at = bytearray(journal(store).read_bytes()), write_of(store, -1)
    end = len(data.rstrip(b"\0")) + 512
    data[end : end + 60] = data[at : at + 60]
    journal(store).write_bytes(data)


@case(Fault.JOURNAL_NEWER, end="power")
def journal_newer(store: Directory) -> None:
    replace(journal(store), b"journal 1", b"journal 9")


# directories of streams


@case(Fault.STREAM_MISSING)
@case(Fault.STREAM_MISSING, end="kill")
def stream_missing(store: Directory) -> None:
    shutil.rmtree(store.directory())


@case(Fault.STREAM_UNREADABLE, ARCHIVED)
def object_and_its_hint_missing(store: Directory) -> None:
    min((store.root / "archive").iterdir()).unlink()
    store.segments()[0].with_suffix(".hint").unlink()


@case(Fault.STREAM_WITHOUT_ENTRIES)
@case(Fault.STREAM_WITHOUT_ENTRIES, end="kill")
def all_segments_overwritten(store: Directory) -> None:
    for path in store.segments():
        path.write_bytes(b"nothing of ours" * 9)
        path.with_suffix(".hint").unlink(missing_ok=True)


@case(Fault.STREAM_WITHOUT_ENTRIES)
def all_segments_missing(store: Directory) -> None:
    for path in store.segments():
        path.unlink()


@case(Fault.STREAM_SUPERSEDED)
def stream_copied(store: Directory) -> None:
    shutil.copytree(store.directory(), store.directory().with_name(f"z{store.directory().name}"))


# segments


@case(Fault.SEGMENT_TORN)
def segment_with_more_bytes(store: Directory) -> None:
    with store.segments()[-1].open("ab") as file:
        file.write(b"something else" * 9)


@case(Fault.SEGMENT_DAMAGED)
@case(Fault.SEGMENT_DAMAGED, end="kill")
def active_segment_bit(store: Directory) -> range:
    flip(store.segments()[-1], half(store.segments()[-1]))
    return LAST_SEGMENT


def end_last_record_with(store: Directory, byte: int) -> None:
    """An encrypted record ends in a random byte, and a zero there looks like a torn write."""
    path = store.segments()[-1]
    data = bytearray(path.read_bytes())
    end = len(data.rstrip(b"\0"))
    if store.encrypted:
        start = data.rindex(frames.MAGIC)
        end = (
            start
            + frames.parse_head(bytes(data), start, crc32(file_id(path.as_posix()).encode())).length
        )
    data[end - 1] = byte
    path.write_bytes(data)


@case(Fault.SEGMENT_INCOMPLETE, end="kill")
def bit_in_a_last_message_that_ends_in_zero(store: Directory) -> range:
    bit_in_the_last_message(store)
    end_last_record_with(store, 0)
    return range(50, 51)


@case(Fault.SEGMENT_INCOMPLETE, end="kill")
def last_message_torn(store: Directory) -> range:
    path = store.segments()[-1]
    cut(path, len(path.read_bytes().rstrip(b"\0")) - 30)
    return range(50, 51)


@case(Fault.SEGMENT_DAMAGED)
@case(Fault.SEGMENT_DAMAGED, end="kill")
def bit_in_the_last_message(store: Directory) -> range:
    path = store.segments()[-1]
    mark = 40 + frames.HEAD + 16 if store.encrypted else 40
    is_marked = b"closed" in (store.path / "pubsub-store").read_bytes()
    if not is_marked:
        end_last_record_with(store, ord("x"))
    flip(path, len(path.read_bytes().rstrip(b"\0")) - 30 - mark * is_marked)
    return range(50, 55)


@case(Fault.SEGMENT_DAMAGED)
def active_segment_cut(store: Directory) -> range:
    cut(store.segments()[-1], half(store.segments()[-1]))
    return LAST_SEGMENT


# these small segments are one frame when they are packed, so nothing of them is left
@case(Fault.SEGMENT_MISSING, ("compressed", "encrypted"))
@case(Fault.SEGMENT_DAMAGED, ("plain",))
def closed_segment_bit_without_a_hint(store: Directory) -> range:
    hit = messages_in(store, 1)
    flip(store.segments()[1], half(store.segments()[1]))
    store.segments()[1].with_suffix(".hint").unlink()
    return hit


@case(Fault.SEGMENT_MISSING, ("compressed", "encrypted"))
@case(Fault.SEGMENT_DAMAGED, ("plain",))
def closed_segment_cut(store: Directory) -> range:
    hit = messages_in(store, 1)
    cut(store.segments()[1], half(store.segments()[1]))
    return hit


@case(Fault.SEGMENT_MISSING, ARCHIVED)
def object_cut_without_a_hint(store: Directory) -> range:
    hit, path = messages_in(store, 0), min((store.root / "archive").iterdir())
    cut(path, half(path))
    store.segments()[0].with_suffix(".hint").unlink()
    return hit


def start_of_entry(store: Directory, path: Path, seq: int) -> int:
    """Where the entry or the frame with a message begins."""
    data = path.read_bytes()
    if store.encrypted:
        return data.rindex(frames.MAGIC, 0, half(path))
    return data.index(b"S message %d;" % seq) - records.FIXED - 1


@case(Fault.SEGMENT_CUT)
def active_segment_cut_between_entries(store: Directory) -> range:
    cut(store.segments()[-1], start_of_entry(store, store.segments()[-1], 47))
    return LAST_SEGMENT


@case(Fault.SEGMENT_CUT, ("plain",))
def closed_segment_cut_between_entries(store: Directory) -> range:
    hit = messages_in(store, 1)
    cut(store.segments()[1], start_of_entry(store, store.segments()[1], hit[3]))
    return hit[3:]


def _missing(index: int) -> Callable[[Directory], range]:
    def change(store: Directory) -> range:
        hit = messages_in(store, index)
        store.segments()[index].unlink()
        return hit

    change.__name__ = f"segment_{index}_missing"
    return change


for _index in (0, 1, -1):
    case(Fault.SEGMENT_MISSING, (*LOCAL, "archived"))(_missing(_index))
    case(Fault.SEGMENT_MISSING, ("plain",), end="kill")(_missing(_index))


@case(Fault.SEGMENT_MISSING)
def active_segment_empty(store: Directory) -> range:
    cut(store.segments()[-1], 0)
    return LAST_SEGMENT


@case(Fault.SEGMENT_MISSING, ARCHIVED)
def reference_without_its_name(store: Directory) -> range:
    hit = messages_in(store, 1)
    cut(store.segments()[1], 30)
    return hit


@case(Fault.SEGMENT_FOREIGN)
def segment_of_another_stream(store: Directory) -> None:
    shutil.copy(store.segments("T")[0], store.directory() / "00000009.log")


@case(Fault.SEGMENT_FOREIGN, (*LOCAL, *ARCHIVED))
def segment_copied(store: Directory) -> None:
    shutil.copy(store.segments()[1], store.directory() / "00000009.log")


@case(Fault.SEGMENT_FOREIGN)
def other_files_with_the_names_of_segments(store: Directory) -> None:
    for name in ("00000000.log", "00000009.log"):
        (store.directory() / name).write_bytes(b"some notes" * 20)


@case(Fault.SEGMENT_NEWER, ("plain",))
def closed_segment_newer(store: Directory) -> None:
    data = store.segments()[1].read_bytes()
    head = bytearray(data[:8] + b"\x09\x00" + data[10:12] + bytes(4) + data[16:48])
    head[12:16] = struct.pack("<I", crc32(head))
    store.segments()[1].write_bytes(head + data[48:])


@case(Fault.SEGMENT_NEWER, ("compressed", "encrypted"))
def frame_newer(store: Directory) -> None:
    path = store.segments()[1]
    data = bytearray(path.read_bytes())
    data[4] = 9
    data[32:36] = struct.pack("<I", crc32(data[:32], crc32(file_id(path.as_posix()).encode())))
    path.write_bytes(data)


# the archive


@case(Fault.REFERENCE_DAMAGED, ARCHIVED)
def reference_bit_in_its_first_line(store: Directory) -> None:
    flip(store.segments()[0], 2)


@case(Fault.REFERENCE_DAMAGED, ARCHIVED)
def reference_bit_in_the_name(store: Directory) -> None:
    flip(store.segments()[0], 40)


@case(Fault.REFERENCE_DAMAGED, ARCHIVED)
def reference_cut(store: Directory) -> None:
    cut(store.segments()[0], 90)


@case(Fault.REFERENCE_NEWER, ARCHIVED)
def reference_newer(store: Directory) -> None:
    replace(store.segments()[0], b"archived 1", b"archived 9")


@case(Fault.ARCHIVE_MISSING, ARCHIVED)
def archive_not_configured(store: Directory) -> None:
    store.archive = False


# others


@case(Fault.HINT_DAMAGED)
def hint_bit(store: Directory) -> None:
    flip(store.segments()[1].with_suffix(".hint"), 100)


@case(Fault.HINT_DAMAGED)
def hint_cut(store: Directory) -> None:
    cut(store.segments()[1].with_suffix(".hint"), 100)


@case(Fault.HINT_DAMAGED, ("plain",))
def hint_newer(store: Directory) -> None:
    replace(store.segments()[1].with_suffix(".hint"), b"hint 2", b"hint 9")


@case(Fault.REDO_DAMAGED, ("compressed", "encrypted"))
def redo_cut(store: Directory) -> None:
    Path(f"{store.segments()[1]}.redo").write_bytes(bytes(4) + frames.MAGIC)


@case(Fault.REDO_DAMAGED, ("compressed", "encrypted"))
def redo_of_another_file(store: Directory) -> None:
    data = store.segments()[0].read_bytes()
    frame = data[: data.rindex(frames.MAGIC)]
    redo = bytes(4) + frame + struct.pack("<I", crc32(frame, 0))
    Path(f"{store.segments()[1]}.redo").write_bytes(redo)


STRAYS = (".DS_Store", "notes.new", "zzzzzzzz.log", "x.redo", "x.0123456789abcdef")


def strays(store: Directory) -> Iterator[Path]:
    folders = [store.path / name for name in ("streams", "streams/A", "journal", "deleted")]
    return (folder / name for folder in (*folders, store.directory()) for name in STRAYS)


@case(Fault.STRAY)
def stray_files(store: Directory) -> None:
    for path in strays(store):
        path.write_bytes(b"notes")


RUNS = [
    pytest.param(each, kind, id=f"{each.change.__name__}-{kind}-{each.end}")
    for each in CASES
    for kind in each.kinds
]


def test_each_row_has_a_case() -> None:
    # the last one has a test of its own
    assert {each.fault for each in CASES} | {Fault.SEGMENT_UNREADABLE} == {*Fault}


@pytest.mark.parametrize("end", ["stop", "kill", "power"])
@pytest.mark.parametrize("kind", KINDS)
def test_store_without_a_fault_reports_none(
    templates: Make, tmp_path: Path, kind: str, end: str
) -> None:
    store = templates(kind, end).copy(tmp_path / "store")
    assert store.admin("verify") == 0
    store.start()
    assert (store.read(), store.logged, store.problems()) == (ALL, [], [])
    store.stop()


@pytest.mark.parametrize(("chosen", "kind"), RUNS)
def test_fault(
    templates: Make, tmp_path: Path, capsys: pytest.CaptureFixture[str], chosen: Case, kind: str
) -> None:
    store = templates(kind, chosen.end).copy(tmp_path / "store")
    hit = chosen.change(store)
    before = store.files()
    code = store.admin("verify")
    assert store.files() == before
    printed = "".join(capsys.readouterr())
    pattern = re.sub(r"\\{\w+\\}", ".*", re.escape(chosen.fault.text))
    assert re.search(pattern, printed)
    decision = chosen.fault.decision
    assert code == {Decision.REFUSE: 1, Decision.WARN: 0}.get(decision, 3)
    if decision is Decision.REFUSE:
        with pytest.raises(StoreFailed, match=pattern):
            store.start()
        assert (store.files(), store.disk.descriptors) == (before, set())
        return
    store.start()
    assert chosen.fault.name in store.faults
    if decision is Decision.KEEP_CLOSED:
        check_closed(store, before)
    elif decision is Decision.REPORT:
        assert hit is not None
        check_reported(store, hit, is_known=chosen.fault is not Fault.JOURNAL_DAMAGED)
    elif hit is not None:
        assert any(f"after sequence {hit[0] - 1}," in line for line in store.logged)
        check_whole(store, hit[0] - 1)
    else:
        check_whole(store)


def check_whole(store: Directory, count: int = 50) -> None:
    for last in (count, count + 1):
        assert (store.read(), store.problems()) == ([*range(1, last + 1)], [])
        assert [*store.streams["S"].consumers()] == ["C"]
        store.publish(1, "S")
        store.work()
        store.restart()
    store.stop()


def check_closed(store: Directory, before: dict[Path, bytes]) -> None:
    for _ in range(2):
        assert (store.problems(), [*store.streams]) == ([("A", "S", True)], [*"TUV"])
        assert store.read("T") == [1]
        with pytest.raises(StoreFailed, match=re.escape(store.store.problems()[0].text)):
            store.create("S")
        store.restart()
    store.stop()
    # hints are made again when they are needed
    own = [path for path in before if "/S." in str(path) and path.suffix != ".hint"]
    assert {path: path.read_bytes() for path in own} == {path: before[path] for path in own}


def check_reported(store: Directory, hit: range, *, is_known: bool) -> None:
    """:param is_known: whether the files say which messages are lost."""
    left, lost = store.read(), [*store.streams["S"].lost]
    gone = {*ALL} - {*left}
    assert gone <= {*hit}
    assert {*lost} <= {*hit} - {*left}
    skips = store.streams["S"].last_seq > UNKNOWN_SEQUENCES
    assert gone <= {*lost} or (skips and (not is_known or lost))
    problem = ("A", "S", False) if is_known else ("", "", False)
    for again in (store.restart, lambda: (store.kill(), store.start()), store.restart):
        assert problem in store.problems()
        assert store.logged
        assert (store.read(), [*store.streams["S"].lost]) == (left, lost)
        assert [*store.streams["S"].consumers()] == ["C"]
        store.publish(1, "S")
        left.append(store.streams["S"].last_seq)
        assert left[-1] > 50
        store.work()
        again()
    store.stop()
    assert [store.admin(command) for command in ("verify", "repair", "verify")] == [3, 0, 0]
    store.start()
    assert (store.read(), store.problems(), store.logged) == (left, [], [])
    store.stop()


def test_stray_files_stay_until_their_stream_is_deleted(templates: Make, tmp_path: Path) -> None:
    store = templates("encrypted", "stop").copy(tmp_path / "store")
    stray_files(store)
    (store.directory() / "folder").mkdir()
    store.start()
    assert all(path.exists() for path in strays(store))
    store.clock.finish(store.streams.pop("S").destroy())
    store.restart()
    assert (store.problems(), [*store.path.rglob("S.*")]) == ([], [])
    store.stop()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_damage_that_is_found_while_running_is_remembered(
    templates: Make, tmp_path: Path, kind: str, end: str
) -> None:
    store = templates(kind, "stop").copy(tmp_path / "store")
    hit = messages_in(store, 1)
    path = sorted((store.root / "archive").iterdir())[1] if store.archive else store.segments()[1]
    whole = path.read_bytes()
    store.start()
    flip(path, half(path))
    assert store.problems() == []
    left, lost = store.read(), [*store.streams["S"].lost]
    assert {*ALL} - {*left} == {*lost} <= {*hit}
    assert lost
    for _ in range(2):
        assert store.problems() == [("A", "S", False)]
        getattr(store, end)()
        store.start()
        assert store.logged
        assert ([*store.streams["S"].lost], store.streams["S"].messages) == (lost, len(left))
    store.stop()
    path.write_bytes(whole)
    store.start()
    assert (store.problems(), store.read()) == ([], ALL)
    store.stop()


@pytest.mark.parametrize("kind", ARCHIVED)
def test_missing_object_is_reported_until_it_is_read(
    templates: Make, tmp_path: Path, kind: str
) -> None:
    store = templates(kind, "stop").copy(tmp_path / "store")
    path = min((store.root / "archive").iterdir())
    path.rename(tmp_path / "object")
    assert store.admin("verify") == 3
    store.start()
    with pytest.raises(
        StoreFailed, match="No such file" if os.name == "posix" else r"not (found|find)"
    ):
        store.read()
    (problem,) = store.store.problems()
    assert problem.text.startswith(Fault.SEGMENT_UNREADABLE.text.format(path="", detail="")[:11])
    (tmp_path / "object").rename(path)
    assert (store.read(), store.problems()) == (ALL, [])
    store.stop()


@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES])
def test_stream_opens_again_after_an_error(
    templates: Make, tmp_path: Path, number: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = templates("plain", "stop").copy(tmp_path / "store")
    before, bad, usual = store.files(), store.segments()[2], QuickDisk.open

    def fail(disk: QuickDisk, path: str, create: bool = False) -> int:
        if Path(path) == bad:
            raise OSError(number, "not now")
        return usual(disk, path, create)

    with monkeypatch.context() as patch:
        patch.setattr(QuickDisk, "open", fail)
        store.start()
        check_closed(store, before)
    store.start()
    check_whole(store)


@pytest.mark.parametrize("change", [_missing(0), _missing(1), _missing(-1), active_segment_bit])
def test_purge_acknowledges_a_loss(
    templates: Make, tmp_path: Path, change: Callable[[Directory], range]
) -> None:
    store = templates("plain", "stop").copy(tmp_path / "store")
    change(store)
    store.start()
    stream = store.streams["S"]
    end = int(store.store.problems()[0].text.rpartition(" ")[2])
    stream.remove_before(stream.lost[0] - 1)
    store.commit("S")
    assert store.problems() == [("A", "S", False)]
    stream.remove_before(end)
    store.commit("S")
    for _ in range(2):
        assert (store.problems(), [*store.streams["S"].lost]) == ([], [])
        store.restart()
        assert (store.logged, store.read()) == ([], [*range(end, 51)])
    store.stop()
    assert store.admin("verify") == 0


@pytest.mark.parametrize("index", [0, 1, -1])
def test_segment_that_is_restored_ends_the_loss(
    templates: Make, tmp_path: Path, index: int
) -> None:
    store = templates("encrypted", "stop").copy(tmp_path / "store")
    path = store.segments()[index]
    path.rename(tmp_path / "copy")
    store.start()
    store.publish(1, "S")
    store.work()
    store.stop()
    (tmp_path / "copy").rename(path)
    store.start()
    assert (store.read(), store.problems()) == ([*ALL, 51], [])
    store.stop()


def test_missing_stream_is_given_up_by_repair(templates: Make, tmp_path: Path) -> None:
    store = templates("plain", "stop").copy(tmp_path / "store")
    stream_missing(store)
    assert store.admin("repair") == 0
    store.start()
    assert (store.problems(), store.create("S").messages) == ([], 0)
    store.stop()


def test_unopened_stream_is_given_up_by_moving_it(templates: Make, tmp_path: Path) -> None:
    store = templates("plain", "stop").copy(tmp_path / "store")
    all_segments_overwritten(store)
    store.start()
    store.stop()
    store.directory().rename(tmp_path / "moved")
    store.start()
    assert (store.problems(), store.create("S").messages) == ([], 0)
    store.stop()


def test_encrypted_store_without_its_marker_still_needs_its_key(
    templates: Make, tmp_path: Path
) -> None:
    store = templates("encrypted", "stop").copy(tmp_path / "store")
    marker_missing(store)
    store.encrypted = False
    with pytest.raises(StoreFailed, match="set encryption_key"):
        store.start()
    keys_missing(store)
    store.encrypted = True
    with pytest.raises(StoreFailed, match="keys is missing"):
        store.start()


def test_keys_of_another_store_change_no_stream(templates: Make, tmp_path: Path) -> None:
    store = templates("encrypted", "kill").copy(tmp_path / "store")
    shutil.copy(templates("encrypted", "stop").path / "keys", store.path)
    before = store.files(store.path / "streams")
    for _ in range(2):
        store.start()
        assert store.problems() == [("A", name, True) for name in NAMES]
        store.stop()
    assert all(path.read_bytes() == data for path, data in before.items() if path.suffix == ".log")
    shutil.copy(templates("encrypted", "kill").path / "keys", store.path)
    store.start()
    check_whole(store)
