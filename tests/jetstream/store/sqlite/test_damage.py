"""Changed bytes in a database are never served, cost only what they hit, and are reported."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
from zope.interface.verify import verifyObject

from pubsub.jetstream.store.sqlite.offline import repair_database, unchanged_database
from pubsub.store_interfaces import IReportingStore, StoreFailed
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.sqlite.damaged import ALL, Damaged, contents


@pytest.fixture
def place() -> Iterator[Damaged]:
    place = Damaged()
    yield place
    place.abandon()


def lacking(place: Damaged) -> dict[str, list[Any]]:
    """What each stream has lost. All that it has is as it was written."""
    missing = {}
    for name, expected in place.expected.items():
        found = contents(place.streams[name]) if name in place.streams else {}
        assert found == {key: expected.get(key) for key in found}
        missing[name] = [key for key in expected if key not in found]
    assert set(place.streams) <= set(place.expected)
    return {name: keys for name, keys in missing.items() if keys}


def verified(place: Damaged) -> list[Any]:
    """Close the store; return what an examination finds, which changes nothing."""
    place.close()
    before = {path: path.read_bytes() for path in place.path.parent.iterdir()}
    with unchanged_database(place.path.parent, thorough=True) as found:
        problems = [*found.problems]
    assert {path: path.read_bytes() for path in place.path.parent.iterdir()} == before
    return problems


def test_undamaged_database_has_no_problems(place: Damaged) -> None:
    place.reopen()
    assert verifyObject(IReportingStore, place.store)
    assert (lacking(place), place.store.problems(), verified(place)) == ({}, [], [])
    place.open(place.directory.name)


@pytest.mark.parametrize("old", [b"ONE payload 7;", b"ONE head 7;", b"ONE.7.s"])
def test_changed_message_is_lost_alone(place: Damaged, old: bytes) -> None:
    place.change(old, old.replace(b"7", b"9"))
    stream = place.streams["ONE"]
    assert (stream.lost, stream.messages, stream.last_seq) == ([7], 59, 60)
    with pytest.raises(StoreFailed, match="message 7 of stream ONE is damaged"):
        stream.load(7)
    assert lacking(place) == {"ONE": [7]}
    (problem,) = place.store.problems()
    assert problem[1:] == ("A", "ONE", False)
    assert "messages: 1 (7)" in problem.text
    assert verified(place) == [problem]
    assert repair_database(place.path.parent) == [problem]
    place.open(place.directory.name)
    assert (lacking(place), place.store.problems()) == ({"ONE": [7]}, [])


def test_changed_large_message_is_found_when_it_is_read_and_then_remembered(place: Damaged) -> None:
    place.change(b"ONE payload 30;" * 200, b"ONE payload 31;" * 200)
    assert len(verified(place)) == 1
    place.open(place.directory.name)
    assert place.store.problems() == []
    assert place.streams["ONE"].next_message(None, 30).seq == 31
    assert "messages: 1 (30)" in place.texts()
    place.reopen()
    assert place.streams["ONE"].lost == [30]


@pytest.mark.parametrize(
    ("sql", "lost"),
    [
        ("UPDATE messages SET time = 5 WHERE seq = 7 AND stream = ?", [7]),
        ("UPDATE messages SET payload = 'text' WHERE seq = 7 AND stream = ?", [7]),
        ("UPDATE messages SET seq = 700 WHERE seq = 7 AND stream = ?", [7]),
        ("UPDATE messages SET stream = 1 WHERE seq = 7 AND stream = ?", [7]),
        ("DELETE FROM messages WHERE seq IN (1, 60) AND stream = ?", [1, 60]),
    ],
)
def test_changed_or_missing_row_stays_lost_until_a_purge(
    place: Damaged, sql: str, lost: list[int]
) -> None:
    place.execute(sql)
    assert lacking(place) == {"ONE": lost}
    stream = place.streams["ONE"]
    stream.remove(20)
    assert stream.append(61, b"new", b"", b"") == 61
    place.reopen()
    stream = place.streams["ONE"]
    assert (stream.lost, len(place.store.problems())) == (lost, 1)
    stream.remove_before(62)
    place.reopen()
    assert (place.streams["ONE"].lost, place.store.problems()) == ([], [])


def test_missing_rows_among_removed_ones_are_counted(place: Damaged) -> None:
    place.streams["ONE"].remove(20)
    place.execute("DELETE FROM messages WHERE seq IN (7, 8) AND stream = ?")
    place.streams["ONE"].append(61, b"new", b"", b"")
    place.reopen()
    assert "missing messages whose sequences are not known: 2" in place.texts()


@pytest.mark.parametrize(
    "sql",
    [
        "UPDATE streams SET config = X'7b7d' WHERE id = ?",
        "UPDATE streams SET name = 'OND' WHERE id = ?",
        "UPDATE streams SET account = CAST(X'ff' AS TEXT) WHERE id = ?",
        "UPDATE streams SET id = 5 WHERE id = ?",
        "DELETE FROM streams WHERE id = ?",
    ],
)
def test_stream_with_a_damaged_configuration_keeps_its_name(place: Damaged, sql: str) -> None:
    place.execute(sql)
    assert [*lacking(place)] == ["ONE"]
    assert ("A", "ONE", True) in [problem[1:] for problem in place.store.problems()]
    with pytest.raises(StoreFailed, match="its configuration is damaged"):
        place.create("ONE")
    assert verified(place)
    assert repair_database(place.path.parent)
    place.open(place.directory.name)
    assert place.store.problems() == []
    assert [*messages_of(place.streams["ONE"])] == ALL


@pytest.mark.parametrize(
    ("sql", "lost"),
    [
        ("UPDATE positions SET floor_seq = 50 WHERE stream = ?", ["progress"]),
        ("UPDATE deliveries SET seq = 9 WHERE seq = 2 AND stream = ?", ["progress"]),
        ("DELETE FROM deliveries WHERE seq = 2 AND stream = ?", ["progress"]),
        ("UPDATE consumers SET config = X'00' WHERE stream = ?", ["config", "progress"]),
        ("UPDATE consumers SET name = 'CONT' WHERE stream = ?", ["config", "progress"]),
        ("DELETE FROM consumers WHERE stream = ?", ["config", "progress"]),
    ],
)
def test_damaged_consumer_is_reported(place: Damaged, sql: str, lost: list[str]) -> None:
    place.execute(sql)
    for _, kept in place.streams["ONE"].consumers().values():
        # an ordinary change does not hide the damage
        kept.acknowledged([3], (1, 1))
    place.reopen()
    assert lacking(place) == {"ONE": [("CONS", each) for each in lost]}
    assert f"consumer CONS has lost {'its conf' if 'config' in lost else 'prog'}" in place.texts()
    assert verified(place)
    assert repair_database(place.path.parent)
    place.open(place.directory.name)
    assert place.store.problems() == []


def test_damaged_state_is_reported_and_the_stream_goes_on(place: Damaged) -> None:
    place.execute("UPDATE states SET last_seq = 6 WHERE stream = ?")
    assert lacking(place) == {}
    assert "its state was damaged" in place.texts()
    assert place.streams["ONE"].append(61, b"new", b"", b"") == 61


@pytest.mark.parametrize("emptied", [False, True])
def test_missing_database_is_not_replaced_by_an_empty_one(place: Damaged, emptied: bool) -> None:
    place.close()
    os.truncate(place.path, 0) if emptied else place.path.unlink()
    with pytest.raises(StoreFailed, match="is missing or empty"):
        place.open(place.directory.name)
    Path(f"{place.path}-lock").unlink()
    place.open(place.directory.name)
    assert place.streams == {}


@pytest.mark.parametrize("kind", ["cut", "zeroed page"])
def test_database_with_a_damaged_page_is_rebuilt(place: Damaged, kind: str) -> None:
    place.close()
    data = bytearray(place.path.read_bytes())
    at = data.index(b"TWO payload 59;" if kind == "cut" else b"ONE payload 45;") // 4096 * 4096
    data[at : len(data) if kind == "cut" else at + 4096] = b"" if kind == "cut" else bytes(4096)
    place.path.write_bytes(data)
    with unchanged_database(place.path.parent, thorough=True) as found:
        predicted = {stream.name: stream.lost for _, stream in found.streams if stream.lost}
    place.open(place.directory.name)
    ((name, lost),) = lacking(place).items()
    assert {name: lost} == {name: place.streams[name].lost} == predicted
    assert len(lost) < 25
    assert Path(f"{place.path}.damaged-1").read_bytes() == data
    assert "it was rebuilt after damage" in place.texts()
    place.streams[name].remove_before(61)
    place.reopen()


def check_any_damage(place: Damaged) -> None:
    """Nothing is wrong or silently lost, and after one more restart, everything can be written."""
    missing = lacking(place)
    reported = {problem.stream for problem in place.store.problems()}
    assert set(missing) <= reported
    assert sum(map(len, missing.values())) < 60 or "not opened" in place.texts() or (
        "rebuilt" in place.texts()
    )  # fmt: skip
    for may_fail in (True, False):
        for stream in place.streams.values():
            stream.remove_before(stream.last_seq + 1)
            stream.append(1, b"new", b"", bytes(9000))
            assert place.settle(stream.commit()) is None or (may_fail and place.store.problems())
        place.streams.clear()
        place.reopen()


@pytest.mark.parametrize("seed", range(40 if os.environ.get("PUBSUB_THOROUGH") else 1))
def test_any_changed_bit_is_harmless_or_reported(place: Damaged, seed: int) -> None:
    place.close()
    random, whole = Random(seed), place.path.read_bytes()
    for _ in range(40):
        data = bytearray(whole)
        # the starts and ends of pages have the structures, and the rows of small tables
        page = random.randrange(len(data) // 4096) * 4096
        at = page + random.choice([random.randrange(24), random.randrange(3950, 4096)] * 2 + [2000])
        data[at] ^= 1 << random.randrange(8)
        for path in place.path.parent.iterdir():
            path.unlink()
        place.path.write_bytes(data)
        try:
            place.open(place.directory.name)
        except StoreFailed:
            # the header, or the definitions of the tables
            assert page == 0
            continue
        check_any_damage(place)
        place.close()
    place.path.write_bytes(whole)
    place.open(place.directory.name)


def crash_with_change(place: Damaged, offset: int, cut: bool = False) -> None:
    """Kill the server, and change a bit of the write-ahead log, or cut it there."""
    log = Path(f"{place.path}-wal")
    files = {path: path.read_bytes() for path in (place.path, log)}
    place.abandon()
    data = bytearray(files[log])
    data[offset] ^= 1
    files[log] = data[:offset] if cut else data
    for path, content in files.items():
        path.write_bytes(content)
    place.open(place.directory.name)


@pytest.mark.parametrize("offset", [0, 17, 30, *(32 + 4120 * 3 + at for at in (3, 7, 9, 20))])
def test_changed_header_in_the_log_loses_nothing(place: Damaged, offset: int) -> None:
    crash_with_change(place, offset)
    assert lacking(place) == {}
    assert "write-ahead log was damaged" in place.texts()


def test_changed_message_in_the_log_is_lost_alone(place: Damaged) -> None:
    crash_with_change(place, Path(f"{place.path}-wal").read_bytes().rindex(b"ONE payload 7;"))
    assert lacking(place) == {"ONE": [7]}
    assert "write-ahead log was damaged" in place.texts()


@pytest.mark.parametrize("cut", [False, True])
def test_interrupted_last_transaction_is_no_damage(place: Damaged, cut: bool) -> None:
    size = os.path.getsize(f"{place.path}-wal")
    place.streams["ONE"].append(61, b"new", b"", bytes(30_000))
    assert place.settle(place.streams["ONE"].commit()) is None
    crash_with_change(place, size + 5000, cut)
    assert (lacking(place), place.store.problems()) == ({}, [])


def test_database_in_use_is_not_examined(place: Damaged, tmp_path: Path) -> None:
    with (
        pytest.raises(StoreFailed, match="in use"),
        unchanged_database(place.path.parent, thorough=False),
    ):
        pass
    # the files of a killed server
    shutil.copytree(place.path.parent, tmp_path / "copy")
    with unchanged_database(tmp_path / "copy", thorough=False) as found:
        assert {stream.name: contents(stream) for _, stream in found.streams} == place.expected
