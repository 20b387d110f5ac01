"""Store directories of nats-server."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from pubsub.jetstream.backups.contents import Content, InvalidArchive, SequenceRange
from pubsub.jetstream.natsfiles.directory import (
    StreamDirectory,
    find_streams,
    nats_directory,
    user_of,
)
from pubsub.jetstream.natsfiles.stream import StreamFiles
from pubsub.store_interfaces import EncryptionKeys, StoredMessage
from tests.jetstream.natsfiles.writing import make_block, meta, meta_sum


def _message(seq: int) -> StoredMessage:
    return StoredMessage(seq, seq, b"s.a", b"", b"%d" % seq)


def _write(directory: Path, files: dict[str, bytes]) -> None:
    for name, data in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)


@pytest.fixture
def stream(tmp_path: Path) -> Path:
    """A stream with ten files of one message each."""
    path = tmp_path / "jetstream/A/streams/S"
    blocks = {f"msgs/{n}.blk": make_block([_message(n)], block=n) for n in range(1, 11)}
    _write(path, {"meta.inf": meta(name="S"), "obs/c/meta.inf": meta(), **blocks})
    return path


def _read(directory: StreamDirectory) -> list[Content]:
    return list(directory.read(StreamFiles()))


def test_all_streams_of_all_accounts_are_found(stream: Path, tmp_path: Path) -> None:
    streams = tmp_path / "jetstream/B/streams"
    _write(streams, {"T/meta.inf": meta(name="T"), ".U/meta.inf": meta(), "V/other": b""})
    for place in (tmp_path, tmp_path / "jetstream"):
        found = [(each.account, each.name) for each in find_streams(nats_directory(place))]
        assert found == [("A", "S"), ("B", "T")]


def test_files_are_read_in_their_order(stream: Path, tmp_path: Path) -> None:
    """``10.blk`` comes after ``9.blk``."""
    (found,) = find_streams(tmp_path / "jetstream")
    sizes: list[int] = []
    *messages, seqs, consumer = found.read(StreamFiles(), sizes.append)
    assert messages == [_message(seq) for seq in range(1, 11)]
    assert seqs == SequenceRange(11, 10, 10)
    assert consumer[0] == b"c"
    assert sum(sizes) == found.size


def test_an_interrupted_purge_has_replaced_the_messages(stream: Path, tmp_path: Path) -> None:
    _write(stream, {"__new_msgs__/11.blk": make_block([_message(20)], block=11)})
    (found,) = find_streams(tmp_path / "jetstream")
    assert _read(found)[:2] == [_message(20), SequenceRange(21, 20, 20)]


def test_changed_files_are_refused(stream: Path, tmp_path: Path) -> None:
    (found,) = find_streams(tmp_path / "jetstream")
    with (stream / "msgs/10.blk").open("ab") as file:
        file.write(make_block([_message(11)], block=10))
    with pytest.raises(InvalidArchive, match="changed while being read: stop nats-server first"):
        _read(found)


def test_a_changed_configuration_is_refused(stream: Path, tmp_path: Path) -> None:
    """With other limits, messages could be removed."""
    _write(stream, {"meta.sum": meta_sum("S", meta(name="S"))})
    (found,) = find_streams(tmp_path / "jetstream")
    assert len(_read(found)) == 12
    _write(stream, {"meta.inf": meta(name="S", max_msgs=1)})
    (found,) = find_streams(tmp_path / "jetstream")
    with pytest.raises(InvalidArchive, match=r"meta.sum is not the checksum of meta.inf"):
        _read(found)


@pytest.mark.parametrize("place", ["", "obs/c/"])
def test_the_checksum_tells_which_configuration_is_valid(
    stream: Path, tmp_path: Path, place: str
) -> None:
    """nats-server was killed while it changed the configuration of a stream or a consumer."""
    old, new = (meta(name="S", description=each) for each in ("old", "new"))
    owner = "S/c" if place else "S"
    _write(stream, {f"{place}meta.inf": old, f"{place}meta.inf.new": new})
    for valid in (old, new):
        _write(stream, {f"{place}meta.sum": meta_sum(owner, valid)})
        (found,) = find_streams(tmp_path / "jetstream")
        files = StreamFiles()
        *_, consumer = found.read(files)
        shown = consumer[1] if place else json.dumps(files.config.fields).encode()
        assert (b"new" in shown) == (valid == new)
    (stream / place / "meta.inf").unlink()
    (found,) = find_streams(tmp_path / "jetstream")
    assert len(_read(found)) == 12


def test_encrypted_files_need_their_key(stream: Path, tmp_path: Path) -> None:
    _write(stream, {"meta.key": bytes(72)})
    (found,) = find_streams(tmp_path / "jetstream")
    with pytest.raises(InvalidArchive, match="is encrypted: add -c with the configuration"):
        _read(found)
    (found,) = find_streams(tmp_path / "jetstream", EncryptionKeys("one"))
    with pytest.raises(InvalidArchive, match=r"meta.key is damaged, or the encryption key is"):
        _read(found)


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="only Linux has this information")
def test_processes_with_open_files_are_found(stream: Path, tmp_path: Path) -> None:
    assert user_of(tmp_path) == 0
    with (stream / "msgs/1.blk").open("rb"):
        assert user_of(tmp_path) == os.getpid()
    assert user_of(tmp_path) == 0
