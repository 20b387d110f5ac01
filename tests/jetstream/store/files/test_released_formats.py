"""Stores that earlier releases have written open whole; ``write_file_stores.py`` has made them."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pubsub.jetstream.store.files import ownership, records
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.testing.child import ChildServer
from tests.jetstream.store.files.damaged import cut
from tests.jetstream.store.files.released import (
    CREATED,
    FORMATS,
    check,
    message,
    unpack,
)
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.replicas import FIRST, GROUP


@pytest.mark.parametrize("gets_key", [False, True])
@pytest.mark.parametrize("name", FORMATS)
def test_store_opens_whole_and_goes_on(name: str, gets_key: bool, tmp_path: Path) -> None:
    store = unpack(name, tmp_path)
    before = store.files()
    assert (store.admin("verify"), store.files()) == (0, before)
    store.encrypted |= gets_key
    marker = b"pubsub store 7\n"
    for last, end in ((40, store.kill), (41, store.stop), (42, store.stop)):
        store.start()
        assert (store.path / "pubsub-store").read_bytes().startswith(marker)
        check(store, "ABCD" if name == "journal-1" else "A", last)
        if name == "file-4" and last == 40:
            assert store.streams["A"].applied == FIRST
            store.clock.finish(store.streams["A"].drop_position())
        for each, stream in store.streams.items():
            stream.append(*message(each, last + 1)[1:])
            store.commit(each)
        store.work()
        end()
    assert store.admin("verify") == 0


@pytest.mark.parametrize("name", ["file-1", "file-2", "file-3", "archive-1"])
def test_stream_becomes_a_replica_in_place(name: str, tmp_path: Path) -> None:
    store = unpack(name, tmp_path)
    store.start()
    store.work()
    before = {path: path.read_bytes() for path in store.segments("A")}
    store.clock.finish(store.streams["A"].set_position(GROUP, FIRST))
    assert all(path.read_bytes().startswith(data) for path, data in before.items())
    store.restart()
    check(store, "A", 40)
    assert store.streams["A"].applied == FIRST
    store.stop()
    assert store.admin("verify") == 0


def test_journal_of_the_released_format_is_needed(tmp_path: Path) -> None:
    store = unpack("journal-1", tmp_path)
    (store.path / "journal/00000001.journal").unlink()
    store.start()
    assert store.streams["A"].last_seq == 1
    store.stop()


def test_thin_hints_and_numbers_beyond_32_bits_are_read(tmp_path: Path) -> None:
    """``write_wide_index.py`` has made this store."""
    store = unpack("index-2", tmp_path)
    assert (store.path / "manifest").read_bytes().startswith(b"pubsub manifest 2\n")
    assert {each.read_bytes()[:13] for each in store.path.rglob("*.hint")} == {b"pubsub hint 2"}
    assert {records.parse_header(each.read_bytes()).version for each in store.segments("WIDE")} == {
        1,
        3,
    }
    for last, end in ((60, store.kill), (61, store.stop), (62, store.stop)):
        store.start()
        thin, wide = store.streams["THIN"], store.streams["WIDE"]
        assert (store.problems(), store.logged) == ([], [])
        assert all(each.hinted for each in (*thin.log.closed(), *wide.log.closed()))
        found = [(each.seq, int(each.payload)) for each in messages_of(thin).values()]
        assert found == [(4096 * number - 1, number) for number in range(1, 13)]
        seqs = [*range(1, last + 1)]
        assert [int(each.payload) for each in messages_of(wide).values()] == seqs
        assert wide.subjects_of(seqs) == [b"s.%d" % seq for seq in seqs]
        assert wide.message_index.subject_numbers > 2**32
        assert OwnRecord.FORMER_REPLICAS.get(wide).data == b'{"num_replicas":3}'
        wide.append(CREATED, b"s.%d" % (last + 1), b"", b"%d" % (last + 1))
        store.commit("WIDE")
        store.work()
        end()
    assert store.admin("verify") == 0


@pytest.mark.parametrize(
    ("lacking", "kept"),
    [("", {"OLD"}), ("copy", set()), ("0123*", {"OLD", "interrupted"})],
    ids=["", "control without copy", "control without note"],
)
def test_copy_of_a_store_removes_only_its_own_uploads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lacking: str, kept: set[str]
) -> None:
    """``write_archiving.py`` has made this store. If ``owner`` were misread, it would keep all."""
    monkeypatch.setattr(ownership, "_identity", lambda root: ["3 4", "0" * 16, root])
    store = unpack("archiving-1", tmp_path)
    store.archive = True
    for path in (store.path / "archiving").glob(lacking) if lacking else ():
        path.unlink()
    names = {store.directory(name).name[-16:]: name for name in ("OLD", "NEW")}

    def archived() -> set[str]:
        copies = (tmp_path / "archive").glob("[0-9a-f]*")
        return {names.get(each.name[:16], "interrupted") for each in copies}

    assert archived() == {"OLD", "NEW", "interrupted"}
    assert ownership.ArchiveOwnership(store.disk, str(store.path)).is_location("/mnt/archive")
    store.start()
    for name in names.values():
        stream = store.streams.pop(name)
        assert messages_of(stream) == {seq: message(name, seq) for seq in range(1, 61)}
        store.clock.finish(stream.destroy())
    store.work()
    store.stop()
    assert archived() == kept


def test_cut_is_noticed_from_the_first_start_on(tmp_path: Path) -> None:
    store = unpack("file-1", tmp_path)
    store.start()
    store.kill()
    cut(store.segments("A")[-1], 600)
    store.start()
    assert 40 in store.streams["A"].lost
    store.stop()


def test_only_a_server_outside_a_cluster_keeps_earlier_releases_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As if the previous release had format 5. Neither the tools nor a later start in a cluster
    lower the format again."""
    module = "pubsub.jetstream.store.files.marker"
    monkeypatch.setattr(f"{module}._LEAST_WRITTEN", 5)
    code = f"import runpy, {module}; {module}._LEAST_WRITTEN = 5; "
    command = [sys.executable, "-c", code + "runpy.run_module('pubsub', run_name='__main__')"]
    store = unpack("file-5", tmp_path)
    config = f'server_name: s, jetstream {{ store_dir: "{tmp_path.as_posix()}" }}\n'
    cluster = "cluster { name: c, listen: 127.0.0.1:-1 }"
    for more, version in ((cluster, 5), ("", 7), (cluster, 7)):
        with ChildServer(tmp_path, config + more, command=command):
            pass
        store.start()
        assert store.streams["A"].messages == 37
        store.stop()
        assert (store.path / "pubsub-store").read_text().startswith(f"pubsub store {version}\n")
