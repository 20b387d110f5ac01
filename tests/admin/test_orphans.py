"""Which archived segments belong to a store: its copies, and ``pubsub-admin orphans``."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from pubsub.admin import orphans
from pubsub.admin.main import main
from pubsub.health.conditions import ARCHIVE_LEFTOVERS, classified
from pubsub.jetstream.store.archive_interfaces import EARLIER
from pubsub.jetstream.store.directory_archive import DirectoryArchive
from pubsub.jetstream.store.files import ownership, rollover
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.ownership import NAME, STORE_MARK, ArchiveOwnership
from tests.jetstream.store.files.damaged import Directory

COUNT = 60
UNKNOWN = "0123456789abcdef-00000001-0badf00d"


def start(store: Directory) -> Directory:
    """Open a store as a server does."""
    store.start()
    ArchiveOwnership(Disk(), str(store.path)).set_location(str(store.root / "archive"))
    return store


def objects(store: Directory) -> set[str]:
    return {each.name for each in (store.root / "archive").iterdir() if NAME.match(each.name)}


def unmarked(store: Directory) -> set[str]:
    names = (each.name for each in (store.root / "archive").iterdir())
    return {name for name in names if not name.startswith(STORE_MARK)}


def grow(store: Directory, name: str = "S") -> set[str]:
    before = objects(store)
    store.publish(COUNT, name)
    store.work()
    assert len(objects(store) - before) > 1
    return objects(store) - before


def delete(store: Directory) -> None:
    store.clock.finish(store.streams.pop("S").destroy())
    store.work()


def beside(store: Directory, name: str = "copy") -> Directory:
    """Another store with the same archive, which has no files yet."""
    other = Directory(store.root, encrypted=store.encrypted, archive=True)
    other.path = store.root / name
    return other


def run(store: Directory, *flags: str) -> int:
    archive = f"archive {{ options {{ path: '{store.root / 'archive'}' }} }}"
    (store.root / "server.conf").write_text(f"jetstream {{ {archive} }}")
    return main(["orphans", "-c", str(store.root / "server.conf"), str(store.path), *flags])


def plant(store: Directory, name: str = "") -> str:
    """Add an object, by default an earlier upload of the first segment."""
    name = name or f"{store.directory().name[-16:]}-00000001-0badf00d"
    (store.root / "archive" / name).write_bytes(b"12345")
    return name


@pytest.fixture
def store(request, tmp_path: Path, monkeypatch):
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 1000)
    (tmp_path / "machine-id").write_text("one")
    monkeypatch.setattr(ownership, "_MACHINE_ID", str(tmp_path / "machine-id"))
    monkeypatch.setattr(ownership, "_CONTAINER_FILES", (str(tmp_path / ".dockerenv"),))
    for name in ownership._CONTAINER_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    store = start(Directory(tmp_path, encrypted=getattr(request, "param", False), archive=True))
    store.create("S")
    grow(store)
    yield store
    store.kill()


# copies


@pytest.mark.parametrize("is_control", [False, True], ids=["", "control"])
def test_copy_removes_only_its_own_objects(store, is_control) -> None:
    copy, original = beside(store), objects(store)
    shutil.copytree(store.path, copy.path)
    if is_control:
        _downgrade(copy)
    grow(start(copy))
    copy.restart()
    assert copy.read() == [*range(1, 2 * COUNT + 1)]
    delete(copy)
    copy.restart()
    copy.work()
    conditions = [classified(each).condition for each in copy.store.problems()]
    copy.stop()
    if is_control:
        assert (objects(store), conditions) == (set(), [])
    else:
        assert (objects(store), conditions) == (original, [ARCHIVE_LEFTOVERS])
        assert store.read() == [*range(1, COUNT + 1)]
        delete(store)
        assert objects(store) == set()


def test_copy_leaves_the_upload_that_the_original_had_begun(store) -> None:
    name = plant(store, store.store._ledger.begin(f"{store.directory().name[-16:]}-00000099"))
    copy = beside(store)
    shutil.copytree(store.path, copy.path)
    start(copy).work()
    copy.stop()
    assert name in objects(store)
    store.restart()
    store.work()
    assert name not in objects(store)


def _downgrade(store: Directory) -> None:
    """Make it a store that only release 0.6 has opened, and that was never copied."""
    shutil.rmtree(store.path / "archiving")
    os.utime(store.path / "streams")


def _copy_old(store: Directory) -> None:
    """As ``cp -a`` leaves a store of release 0.6."""
    _downgrade(store)
    os.utime(store.path / "streams", (1e9, 1e9))


def _move(store: Directory) -> None:
    store.path = store.path.rename(store.root / "moved")


def _snapshot(store: Directory) -> None:
    """The inodes are the same, and the original is still there."""
    old = store.path
    _move(store)
    shutil.copytree(store.path, old)


def _restore(store: Directory) -> None:
    shutil.copytree(store.path, store.root / "saved")
    shutil.rmtree(store.path)
    (store.root / "saved").rename(store.path)


CHANGES = {
    "restart": (lambda store: None, True),
    "move": (_move, True),
    "upgrade": (_downgrade, True),
    "upgrade of a copy": (_copy_old, False),
    "upgrade of a pod": (
        lambda store: (_copy_old(store), (store.root / ".dockerenv").touch()),
        True,
    ),
    "restore": (_restore, False),
    "snapshot": (_snapshot, False),
    "other machine": (lambda store: (store.root / "machine-id").write_text("two"), False),
    "marked": (lambda store: (store.path / "archiving/copy").touch(), False),
    "damaged": (lambda store: (store.path / "archiving/owner").write_text("x"), False),
}


@pytest.mark.parametrize("change", CHANGES)
def test_store_works_anywhere_and_removes_once_it_is_the_only_one(store, change) -> None:
    function, is_original = CHANGES[change]
    store.stop()
    before = objects(store)
    function(store)
    grow(start(store))
    assert (store.read(), store.problems()) == ([*range(1, 2 * COUNT + 1)], [])
    delete(store)
    assert objects(store) == (set() if is_original else before)
    assert run(store, "--take-over") == 0
    store.clock.advance(30)
    assert (unmarked(store), store.problems()) == (set(), [])
    store.restart()
    store.create("S")
    grow(store)
    assert run(store, "--remove") == 0


@pytest.mark.parametrize("kind", ["docker", "kubernetes"])
def test_container_with_another_machine_id_keeps_its_objects(store, monkeypatch, kind) -> None:
    if kind == "docker":
        (store.root / ".dockerenv").touch()
    else:
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    assert run(store, "--take-over") == 0
    (store.root / "machine-id").write_text("two")
    store.restart()
    delete(store)
    assert (objects(store), store.problems()) == (set(), [])


# the command


@pytest.mark.parametrize("store", [False, True], ids=["plain", "encrypted"], indirect=True)
def test_orphans_are_listed_and_removed_beside_a_running_server(store, capsys) -> None:
    used, orphan = objects(store), plant(store)
    others = {plant(store, name) for name in ("notes.txt", f"0{UNKNOWN}", UNKNOWN)}
    assert run(store) == 0
    assert capsys.readouterr().out.splitlines()[:3] == [
        f"{orphan}  5 bytes  orphan",
        f"{UNKNOWN}  5 bytes  unknown stream",
        f"objects: {len(used) + 2}, orphans: 1, of unknown streams: 1",
    ]
    assert objects(store) == used | {orphan, UNKNOWN}
    assert run(store, "--remove") == 0
    assert objects(store) == used | {UNKNOWN}
    assert run(store, "--unknown-streams") == 2
    assert run(store, "--remove", "--unknown-streams") == 0
    assert unmarked(store) == used | others - {UNKNOWN}
    assert store.read() == [*range(1, COUNT + 1)]


def test_earlier_version_of_a_used_object_is_an_orphan(store, monkeypatch) -> None:
    used, removed = min(objects(store)), []
    monkeypatch.setattr(DirectoryArchive, "sizes", lambda self: {used: 1, f"{used}{EARLIER}7": 1})
    monkeypatch.setattr(DirectoryArchive, "remove", lambda self, name: removed.append(name))
    assert (run(store, "--remove"), removed) == (0, [f"{used}{EARLIER}7"])


@pytest.mark.parametrize("kind", ["noted", "of release 0.6", "control"])
def test_upload_in_progress_is_no_orphan(store, monkeypatch, kind) -> None:
    add, survived = DirectoryArchive.add, []

    def add_and_clean(self, name: str, path: str) -> None:
        add(self, name, path)
        if not survived:
            survived.append((run(store, "--remove"), name in objects(store)))

    monkeypatch.setattr(DirectoryArchive, "add", add_and_clean)
    if kind != "noted":
        monkeypatch.setattr(ArchiveOwnership, "begun", lambda self: [])
    if kind != "of release 0.6":
        search = orphans.UsedCopies
        monkeypatch.setattr(
            orphans, "UsedCopies", lambda *given: (used := search(*given), used.local.clear())[0]
        )
    store.publish(COUNT, "S")
    store.work()
    assert survived == [(0, kind != "control")]


def test_upload_during_the_search_is_no_orphan(store, monkeypatch) -> None:
    search, added = orphans.UsedCopies, set()
    monkeypatch.setattr(
        orphans, "UsedCopies", lambda *given: (search(*given), added.update(grow(store)))[0]
    )
    assert run(store, "--remove") == 0
    assert added
    assert added < objects(store)


def test_objects_of_other_servers_and_of_damaged_or_lost_streams_stay(store) -> None:
    other = beside(store, "other")
    other.path.mkdir()
    start(other).create("S")
    grow(other)
    other.stop()
    store.stop()
    store.segments()[0].write_bytes(b"damaged")
    store.directory().rename(store.path / "lost+found" / f"+{store.directory().name}")
    before = objects(store)
    assert run(store, "--remove") == 0
    assert objects(store) == before


def test_nothing_is_removed_while_a_store_and_its_copy_share_the_archive(store, capsys) -> None:
    copy = beside(store)
    shutil.copytree(store.path, copy.path)
    grow(store)
    assert run(copy, "--remove") == 1
    grow(start(copy))
    copy.stop()
    before = objects(store)
    assert (run(copy, "--remove"), run(store, "--remove"), run(store)) == (1, 1, 0)
    assert "a copy of a store has uploaded" in capsys.readouterr().err
    assert objects(store) == before
    assert run(store, "--take-over", "--remove") == 0
    assert objects(store) < before
    assert store.read() == [*range(1, 2 * COUNT + 1)]


def test_nothing_is_removed_for_an_unnoticed_copy_that_is_behind(store, capsys) -> None:
    copy = beside(store)
    shutil.copytree(store.path, copy.path)
    _downgrade(copy)
    start(copy).stop()
    grow(store)
    before = objects(store)
    assert (run(copy, "--remove"), objects(store)) == (1, before)
    assert "is newer than this store" in capsys.readouterr().err


def test_unknown_streams_stay_while_another_server_shares_the_archive(store, capsys) -> None:
    own, other = objects(store), beside(store, "other")
    other.path.mkdir()
    start(other).create("S")
    both = own | grow(other)
    other.stop()
    # this is about copies only
    assert run(store, "--take-over") == 0
    assert (run(store, "--remove", "--unknown-streams"), objects(store)) == (1, both)
    assert "another store has uploaded" in capsys.readouterr().err
    assert (run(store, "--remove", "--unknown-streams", "--take-over"), objects(store)) == (0, own)
    assert run(store, "--remove", "--unknown-streams") == 0


def test_nothing_is_removed_from_an_archive_that_the_store_has_not_used(store, capsys) -> None:
    orphan = plant(store)
    ArchiveOwnership(Disk(), str(store.path)).set_location("/another")
    assert run(store, "--remove", "--unknown-streams") == 1
    assert "with this archive" in capsys.readouterr().err
    assert orphan in objects(store)
    assert main(["orphans", str(store.path)]) == 1
