"""Removals from an archive: late ones, failed ones, and those that a crash interrupts."""

from __future__ import annotations

from contextlib import suppress
from threading import Thread
from types import SimpleNamespace

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock

from pubsub.health.conditions import ARCHIVE_LEFTOVERS, STORE_FAULT, classified
from pubsub.jetstream.store.files import ledger
from pubsub.jetstream.store.files.cold_reads import ColdReads
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.ledger import ArchiveLedger
from pubsub.jetstream.store.files.ownership import ArchiveOwnership
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import every_file, let_work
from tests.jetstream.store.files.packed import _small, archived, fill  # noqa: F401
from tests.jetstream.store.stores import ArchivedFiles, ArchiveInMemory, DistantFiles
from tests.support.disk import Crash

both = pytest.mark.parametrize("make", [ArchivedFiles, DistantFiles])
controlled = pytest.mark.parametrize("is_control", [False, True], ids=["", "control"])


def fail(*arguments) -> None:
    raise OSError(None, "no connection")


def wait(files, seconds: int = 60) -> None:
    for _ in range(seconds):
        files.clock.advance(1)


def conditions(files) -> list:
    return [classified(each).condition for each in files.store.problems()]


def notes(files) -> list[str]:
    return [name for name in files.disk.list("/store/archiving") if name != "owner"]


@both
@controlled
def test_late_removal_hits_no_later_upload(make, is_control, monkeypatch) -> None:
    if is_control:
        monkeypatch.setattr(ledger.secrets, "token_hex", lambda size: "00" * size)
    files, late = make(), []
    with monkeypatch.context() as outage:
        outage.setattr(ArchiveInMemory, "add", fail)
        outage.setattr(ArchiveInMemory, "remove", lambda self, name: late.append(name))
        fill(files)
    wait(files)
    before = archived(files)
    for name in late:
        files.make_archive().remove(name)
    assert late
    assert before
    assert (archived(files) == before) != is_control


@both
@pytest.mark.parametrize("then", ["nothing", "restart", "crash", "control"])
def test_erased_message_is_reported_until_its_copy_is_gone(make, then, monkeypatch) -> None:
    files = make()
    stream = fill(files)
    message = stream.load(3)
    text = message.subject + message.payload
    with monkeypatch.context() as outage:
        outage.setattr(ArchiveInMemory, "remove", fail)
        if then == "control":
            outage.setattr(ArchiveLedger, "note", lambda *_, **__: None)
        assert stream.remove(3, erase=True)
        assert files.settle(stream.commit()) is None
        wait(files)
        if then != "nothing":
            files.crash(1) if then == "crash" else files.reopen()
            wait(files)
        assert text in every_file(files)
        assert conditions(files) == [STORE_FAULT] * (then != "control")
    wait(files)
    assert (text in every_file(files)) == (then == "control")
    assert (conditions(files), notes(files)) == ([], [])
    assert len(contents(files.streams["S"])[2]) == 59


@both
def test_copy_that_stays_is_a_warning_and_holds_back_no_other(make, monkeypatch) -> None:
    files, remove = make(), ArchiveInMemory.remove
    stream, locked = fill(files), min(archived(files))
    with monkeypatch.context() as patch:
        patch.setattr(
            ArchiveInMemory,
            "remove",
            lambda self, name: fail() if name == locked else remove(self, name),
        )
        assert files.settle(stream.destroy()) is None
        wait(files)
        assert [*archived(files)] == notes(files) == [locked]
        assert conditions(files) == [ARCHIVE_LEFTOVERS]
        assert files.store.problems()[0].text.endswith("no connection")
    wait(files)
    assert (archived(files), notes(files), conditions(files)) == ({}, [], [])
    assert files.clock.getDelayedCalls() == []


@both
def test_long_outage_leaves_few_notes(make, monkeypatch) -> None:
    files = make()
    with monkeypatch.context() as outage:
        outage.setattr(ArchiveInMemory, "add", fail)
        outage.setattr(ArchiveInMemory, "remove", fail)
        fill(files)
        wait(files, 1000)
        assert len(notes(files)) == ledger._MOST_FAILED
    wait(files, 100)
    assert (notes(files), conditions(files)) == ([], [])
    assert len(archived(files)) > 2


@both
def test_start_removes_an_upload_without_a_reference_and_no_other(make, monkeypatch) -> None:
    files, add, added = make(), ArchiveInMemory.add, []

    def crash_after_second(self, name: str, path: str) -> None:
        add(self, name, path)
        added.append(name)
        if len(added) == 2:
            raise Crash

    with monkeypatch.context() as patch:
        patch.setattr(ArchiveInMemory, "add", crash_after_second)
        patch.setattr(ArchiveLedger, "keep", lambda *_: None)
        expected = contents(fill(files))
    assert notes(files) == [*archived(files)] == added
    files.crash(1)
    wait(files)
    assert [name in archived(files) for name in added] == [True, False]
    assert (contents(files.streams["S"]), notes(files)) == (expected, [])


@both
@controlled
def test_failed_reads_are_reported_only_during_the_outage(make, is_control, monkeypatch) -> None:
    if is_control:
        monkeypatch.setattr(ColdReads, "probe_later", lambda *_: None)
    files, reads = make(), []
    fill(files)
    files.reopen()
    let_work(files)
    with monkeypatch.context() as outage:
        outage.setattr(ArchiveInMemory, "read", lambda *given: fail(reads.append(given)))
        for seq in (1, 20, 35):
            with suppress(StoreFailed):
                files.streams["S"].load(seq)
        # the message that has failed is not the only one in its segment
        files.streams["S"].remove(20)
        wait(files)
        assert conditions(files) == [STORE_FAULT] * 3
        assert len(reads) <= 3 + 60 // 5
    wait(files, 20)
    assert conditions(files) == [STORE_FAULT] * 3 * is_control


def test_streams_that_begin_their_first_uploads_together_write_one_mark(tmp_path) -> None:
    """Two writers of one file in a directory archive take each other's temporary file."""
    marks, root = [], str(tmp_path)

    def add(name, path):
        marks.append(name)
        if len(marks) == 1:
            second.start()
            # It does not end before this call does, unless it writes the mark, too.
            second.join(0.1)

    ArchiveOwnership(Disk(), root).set_location("archive")
    uploads = ArchiveLedger(Disk(), root, SimpleNamespace(add=add), Clock(), execute)
    uploads.load()
    second = Thread(target=uploads.begin, args=["second"])
    uploads.begin("first")
    second.join()
    assert len(marks) == 1
