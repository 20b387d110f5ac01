"""Whichever byte of whichever file is changed or cut off: nothing is lost without a report, nothing
is delivered wrongly, and no sequence is used twice."""

from __future__ import annotations

import os
from collections.abc import Iterator
from random import Random

import pytest

from pubsub.jetstream.store.files import frames, records
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.packed import AllFeatures
from tests.jetstream.store.files.recovering import small_segments
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import CompressedFiles, EncryptedFiles, Files

#: the number of changes of each kind to each file
TRIES = 10 if os.environ.get("PUBSUB_THOROUGH") else 1
LAST = 70


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    small_segments(monkeypatch)
    monkeypatch.setattr(frames, "PART", 500)


def let_work(files: Files) -> None:
    for _ in range(30):
        files.clock.advance(0.1)


def stop(files: Files) -> None:
    done = [stream.close() for stream in files.streams.values()]
    let_work(files)
    assert [files.settle(each) for each in done] == [None] * len(done)
    assert files.settle(files.store.close()) is None


def make_store(make: type[Files]) -> Files:
    """A stream with deleted, joined and complete segments."""
    files = make()
    stream = files.create()
    stream.add_consumer("C", b"{}")
    for seq in range(1, LAST + 1):
        stream.append(seq, b"a.%d" % (seq % 4), b"", Random(seq).randbytes(50).hex().encode())
        if seq == 45:
            stream.remove_before(14)
            for removed in {*range(15, 36)} - {20, 21, 27}:
                stream.remove(removed)
        if seq == 60:
            stream.update(b"the latest configuration")
        assert files.settle(stream.commit()) is None
        let_work(files)
    return files


def changes(data: bytes, chance: Random) -> Iterator[tuple[str, bytes | None]]:
    yield "missing", None
    for at in chance.sample(range(len(data)), min(TRIES, len(data))):
        yield f"bit at {at}", data[:at] + bytes([data[at] ^ 1 << at % 8]) + data[at + 1 :]
        yield f"cut at {at}", data[:at]


@pytest.mark.parametrize("is_closed", [True, False])
@pytest.mark.parametrize("make", [Files, CompressedFiles, EncryptedFiles, AllFeatures])
def test_no_damage_is_silent(make: type[Files], is_closed: bool) -> None:
    whole = make_store(make)
    expected = messages_of(whole.streams["S"])
    if is_closed:
        stop(whole)
    whole.disk.kill()
    chance = Random(1)
    for path in [path for path, file in whole.disk.tree.items() if file and "reserve" not in path]:
        for what, data in changes(whole.disk.copy_of(path), chance):
            files = whole.copy()
            if data is None:
                files.disk.remove(path)
            else:
                files.disk.file(path).data[:] = data
            files.disk.sync_all()
            try:
                files.restart()
            except StoreFailed:
                # a changed bit can make a higher version
                assert path.endswith("keys") or what in ("bit at 13", "bit at 16"), (path, what)
                continue
            check(files, expected, f"{path}: {what}")


def check(files: Files, expected: dict[int, object], what: str) -> None:
    needs_archive = what.startswith("/archive") and what.endswith("missing")
    if "S" not in files.streams:
        assert [each.unopened for each in files.store.problems()] == [True], what
        assert needs_archive or "bit at 16" in what, what
        return
    if needs_archive:
        with pytest.raises((StoreFailed, FileNotFoundError)):
            messages_of(files.streams["S"])
        assert files.store.problems(), what
        return
    first = None
    for _ in range(2):
        stream = files.streams["S"]
        found = {seq: each for seq, each in messages_of(stream).items() if seq <= LAST}
        gone = expected.keys() - found.keys()
        assert gone <= {*stream.lost}, what
        assert len(gone) <= (1 if "bit" in what and type(files) is Files else 30), what
        assert all(found[seq] == expected[seq] for seq in expected.keys() - gone), what
        assert files.store.problems() or found.keys() == expected.keys(), what
        assert stream.config == b"the latest configuration", what
        now = found, [*stream.lost], bool(files.store.problems())
        assert now == (first := first or now), what
        assert stream.append(1, b"b", b"", b"") > LAST, what
        assert files.settle(stream.commit()) is None
        stop(files)
        files.restart()


def test_joined_segment_that_is_cut_between_entries_is_noticed() -> None:
    whole = make_store(Files)
    stream = whole.streams["S"]
    expected = messages_of(stream)
    stop(whole)
    path = stream.log.in_order()[0].path
    data = whole.disk.copy_of(path)
    assert records.parse_header(data).end_entry
    for at, _ in records.undamaged(data, records.HEADER_SIZE, stream.log.salt):
        files = whole.copy()
        files.disk.file(path).data[:] = data[:at]
        files.restart()
        assert files.store.problems()
        check(files, expected, f"cut at {at}")
