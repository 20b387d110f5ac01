"""Importing streams of nats-server. ``tests/interop/test_nats_store.py`` does it with real ones."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.admin.imports import import_streams
from pubsub.admin.offline import OfflineClock
from pubsub.admin.places import find_place
from pubsub.admin.survey import survey
from pubsub.admin.transferred import Transferred
from pubsub.errors import ConfigError
from pubsub.jetstream.backups.filling import StreamFiller
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.parts.stores import open_store
from tests.admin.stores import write_stream


def _import(directory: Path) -> list[Transferred]:
    return list(import_streams(directory, find_place("", str(directory))))


def test_streams_are_imported_once(tmp_path: Path) -> None:
    write_stream(tmp_path, "S")
    assert _import(tmp_path) == [Transferred("A", "S", 5, 0)]
    assert not (tmp_path / "pubsub/imported").exists()
    write_stream(tmp_path, "T", num_replicas=3)
    first, second = _import(tmp_path)
    assert (tmp_path / "pubsub/imported").read_text() == "3\n"
    assert first == Transferred("A", "S", error="a stream with this name already exists")
    assert second == Transferred(
        "A", "T", 5, 0, notes=("it gets its 3 replicas back in a cluster",)
    )
    found = survey(find_place("", str(tmp_path)), thorough=True)
    assert [(each.name, each.last_seq) for each in found.streams] == [("S", 5), ("T", 5)]
    assert found.faults == []


def test_replicated_stream_remembers_its_replicas(tmp_path: Path) -> None:
    write_stream(tmp_path, "S")
    write_stream(tmp_path, "T", num_replicas=3)
    _import(tmp_path)
    clock, found = OfflineClock(), {}
    store = open_store(find_place("", str(tmp_path)).options, clock, clock.in_thread)
    for _, stream in store.recover():
        former = OwnRecord.FORMER_REPLICAS.get(stream)
        found[stream.name] = former and former.data
        clock.finish(stream.close())
    clock.finish(store.close())
    assert found == {"S": None, "T": b'{"num_replicas":3}'}


def test_damage_costs_only_the_messages_in_it(tmp_path: Path) -> None:
    path = write_stream(tmp_path, "S")
    data = bytearray(path.read_bytes())
    size = len(data) // 5
    data[2 * size + 5] ^= 1
    path.write_bytes(data)
    (imported,) = _import(tmp_path)
    assert (imported.messages, imported.error) == (4, "")
    text = f"{path} is damaged at {2 * size}; messages after 2 are lost"
    assert imported.faults[0].startswith(text)


def test_a_stream_that_cannot_be_imported_leaves_the_others(tmp_path: Path) -> None:
    write_stream(tmp_path, "S", subjects=["a..b"])
    write_stream(tmp_path, "T")
    bad, good = _import(tmp_path)
    assert "invalid" in bad.error
    assert good.messages == 5


def test_an_interrupted_import_can_be_repeated(tmp_path: Path) -> None:
    write_stream(tmp_path, "S")
    stopped = mock.patch.object(StreamFiller, "complete", side_effect=KeyboardInterrupt)
    with stopped, pytest.raises(KeyboardInterrupt):
        _import(tmp_path)
    assert _import(tmp_path) == [Transferred("A", "S", 5, 0)]
    assert len(list((tmp_path / "pubsub/streams/A").iterdir())) == 1


def test_a_store_of_several_servers_is_refused(tmp_path: Path) -> None:
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}" }}')
    place = find_place(str(config), "")
    place = replace(place, options=replace(place.options, backend="shared"))
    with pytest.raises(ConfigError, match="cannot be imported into the store 'shared'"):
        list(import_streams(tmp_path, place))


def test_other_directories_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="there are no streams of nats-server in"):
        _import(tmp_path)
    path = write_stream(tmp_path, "S")
    with path.open("rb"), pytest.raises(ConfigError, match="is in use by process"):
        _import(tmp_path)
    assert not (tmp_path / "pubsub").exists()


@settings(max_examples=30)
@given(st.sampled_from(["meta.inf", "msgs/1.blk"]), st.integers(0, 500), st.binary(min_size=1))
def test_any_file_is_imported_or_refused(name: str, at: int, new: bytes) -> None:
    with TemporaryDirectory() as place:
        path = write_stream(Path(place), "S").parent.parent / name
        data = bytearray(path.read_bytes())
        data[at % len(data) : at % len(data) + len(new)] = new
        path.write_bytes(data)
        # searching all processes takes long
        with mock.patch("pubsub.admin.imports.user_of", return_value=0):
            (imported,) = _import(Path(place))
        assert imported.error or imported.messages <= 5
