"""Examining a store without changing it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.admin.offline import OfflineClock
from pubsub.admin.places import find_place
from pubsub.admin.survey import StreamReport, survey
from pubsub.jetstream.store.files.store import FileStore
from pubsub.store_interfaces import StoreFailed
from tests.admin.stores import damage, fill


def _files(place: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in place.rglob("*") if path.is_file()}


def test_streams_are_described(tmp_path: Path) -> None:
    fill(tmp_path, "S")
    fill(tmp_path, "T", 3)
    before = _files(tmp_path)
    for thorough in (False, True):
        found = survey(find_place("", str(tmp_path)), thorough=thorough)
        assert [each.name for each in found.streams] == ["S", "T"]
        size = found.streams[0].size
        assert found.streams[0] == StreamReport("A", "S", 10, size, 1, 10, 1)
        assert (found.faults, found.unusable) == ([], 0)
    assert _files(tmp_path) == before


def test_damage_is_reported_with_its_place(tmp_path: Path) -> None:
    path = fill(tmp_path)
    offset = damage(path, b"payload 4")
    before = _files(tmp_path)
    found = survey(find_place("", str(tmp_path)), thorough=True)
    (stream,) = found.streams
    assert (stream.messages, list(stream.lost), stream.damaged) == (9, [4], True)
    (fault,) = found.faults
    assert fault.startswith(f"{path} is damaged at ")
    assert 0 < offset - int(fault.split(" at ")[1].split(";")[0]) < 100
    assert _files(tmp_path) == before


def test_streams_that_cannot_be_read_are_counted(tmp_path: Path) -> None:
    path = fill(tmp_path)
    fill(tmp_path, "T")
    path.write_bytes(b"?" * 1000)
    found = survey(find_place("", str(tmp_path)), thorough=True)
    assert [each.name for each in found.streams] == ["T"]
    assert found.unusable == 1
    assert f"the whole log in {path.parent} is damaged" in found.faults[-1]
    assert path.exists()


def test_a_store_in_use_is_refused(tmp_path: Path) -> None:
    fill(tmp_path)
    place = find_place("", str(tmp_path))
    clock = OfflineClock()
    store = FileStore(str(place.directory), clock, clock.in_thread)
    with pytest.raises(StoreFailed, match="is in use by another server"):
        survey(place, thorough=False)
    clock.finish(store.close())
    assert len(survey(place, thorough=False).streams) == 1
