"""Totals of used and reserved storage."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pubsub.consensus.log import LogSizes
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.replicas.raft_log import log_sizes
from pubsub.jetstream.streams.config import FILE, MEMORY, StreamConfig
from pubsub.jetstream.usage import Usage, disk_space, most_on_disk, release, reserve


def test_space_is_counted_by_storage() -> None:
    usage = Usage({FILE: 10, MEMORY: -1})
    usage.stored[FILE] = 8
    assert usage.free_space(FILE) == 2
    assert usage.free_space(MEMORY) > 10**12


def test_streams_reserve_their_max_bytes() -> None:
    usage = Usage({FILE: 10, MEMORY: 10})
    small, large = StreamConfig(name="S", max_bytes=6), StreamConfig(name="S", max_bytes=11)
    reserve((usage,), None, small)
    with pytest.raises(ApiError):
        reserve((usage,), None, small)
    with pytest.raises(ApiError):
        reserve((usage,), small, large)
    assert usage.reserved[FILE] == 6
    release((usage,), small)
    assert usage.reserved[FILE] == 0


def test_space_on_disk_is_known_before_the_directory_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Servers that share their streams in a database may have no directory."""
    monkeypatch.chdir(tmp_path)
    found = os.statvfs(tmp_path)
    total = found.f_blocks * found.f_frsize
    for directory in (str(tmp_path / "a/b"), "a/b"):
        assert 0 < most_on_disk(directory, Usage({})) < total
        assert 0 < disk_space(directory) <= total


def test_the_default_limit_follows_only_other_programs_and_a_larger_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, capacity = tmp_path / "store", 40 << 20
    (store / "raft").mkdir(parents=True)

    def free(path: str) -> int:
        return capacity - sum(512 * each.lstat().st_blocks for each in tmp_path.rglob("*"))

    def start() -> Usage:
        usage = Usage({})
        usage.disk_space = disk_space(str(store))
        return usage

    def limit(usage: Usage) -> int:
        return round(most_on_disk(str(store), usage) / 2**20)

    monkeypatch.setattr("pubsub.jetstream.usage.free_bytes", free)
    assert limit(running := start()) == 30
    (store / "raft" / "1").write_bytes(os.urandom(4 << 20))
    assert (limit(running), limit(start())) == (30, 30)
    # the control: free space and stored bytes alone
    assert limit(Usage({})) == 27
    (tmp_path / "other").write_bytes(os.urandom(4 << 20))
    (store / "link").symlink_to(tmp_path)
    assert (limit(running), limit(start())) == (30, 27)
    capacity = 88 << 20
    assert limit(running) == 60


@pytest.mark.parametrize("mib", [80, 448, 1024, 2048, 2**20])
def test_the_raft_log_fits_beside_the_default_limit(mib: int) -> None:
    sizes = log_sizes(mib << 20)
    assert sizes.total + sizes.file <= (mib << 20) // 4
    assert (sizes == log_sizes(0) == LogSizes()) == (mib >= 2048)
