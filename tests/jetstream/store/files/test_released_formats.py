"""Stores that earlier releases have written open whole; ``write_file_stores.py`` has made them."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.jetstream.store.files.damaged import cut
from tests.jetstream.store.files.released import (
    FORMATS,
    check,
    message,
    unpack,
)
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
