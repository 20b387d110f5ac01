"""The fence, and the copies of the files that the tables contain."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg

from pubsub.jetstream.store.postgresql import tables
from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges, FileName
from pubsub.jetstream.store.postgresql.small_blocks import BlockRun
from pubsub.store_interfaces import StoreFailed
from tests.support.patience import wait_for


@pytest.fixture
def connection() -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(database().new_schema(), autocommit=True) as opened:
        tables.create_tables(opened)
        yield opened


def changes(*blocks: FileBlock, overwrites: bool = False) -> FileChanges:
    found = FileChanges()
    for block in blocks:
        found.write(block, overwrites=overwrites)
    return found


def blocks(connection: psycopg.Connection[Any], after: int = 0) -> list[tuple[int, FileBlock]]:
    return [*tables.new_blocks(connection, after)]


def test_writer_appends_numbered_blocks(connection: psycopg.Connection[Any]) -> None:
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    last = tables.write(
        connection, epoch, 0, changes(FileBlock(1, 0, b"\0a"), FileBlock(2, 0, b"b"))
    )
    assert last == 2
    assert tables.write(connection, epoch, last, changes(FileBlock(1, 2, None))) == 3
    assert blocks(connection, 1) == [(2, FileBlock(2, 0, b"b")), (3, FileBlock(1, 2, None))]
    assert tables.read_writer(connection)[:4] == (epoch, "a", 3, 0)


@pytest.mark.parametrize("written", [0, 1, 5])
def test_commit_of_a_replaced_server_fails_and_changes_nothing(
    connection: psycopg.Connection[Any], written: int
) -> None:
    """Even if the new server has written nothing yet, or blocks with the same numbers."""
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    tables.write(connection, epoch, 0, changes(FileBlock(1, 0, b"before")))
    newer = tables.claim(connection, tables.read_writer(connection), "b")
    assert newer > epoch
    for number in range(written):
        tables.write(connection, newer, 1 + number, changes(FileBlock(9, number, b"x")))
    expected = blocks(connection)
    stale = changes(FileBlock(1, 6, b"after"))
    stale.name(1, FileName("stale", directory=False))
    stale.remove(2)
    with pytest.raises(tables.Superseded):
        tables.write(connection, epoch, 1, stale)
    with pytest.raises(tables.Superseded):
        tables.show_life(connection, epoch)
    tables.release(connection, epoch)
    assert blocks(connection) == expected
    assert tables.file_names(connection) == {}
    assert tables.read_writer(connection)[:3] == (newer, "b", 1 + written)


def test_commit_whose_answer_was_lost_is_not_repeated(
    connection: psycopg.Connection[Any],
) -> None:
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    for _ in range(2):
        assert tables.write(connection, epoch, 0, changes(FileBlock(1, 0, b"once"))) == 1
    assert blocks(connection) == [(1, FileBlock(1, 0, b"once"))]


def test_server_that_has_changed_anything_is_not_replaced(
    connection: psycopg.Connection[Any],
) -> None:
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    for act in (
        lambda: tables.show_life(connection, epoch),
        lambda: tables.write(connection, epoch, 0, changes(FileBlock(1, 0, b"a"))),
    ):
        seen = tables.read_writer(connection)
        act()
        assert tables.claim(connection, seen, "b") == 0
    assert tables.read_writer(connection).server == "a"


def test_waiting_server_sees_the_end_of_a_session(connection: psycopg.Connection[Any]) -> None:
    url = connection.info.dsn
    with psycopg.connect(url, autocommit=True) as active:
        tables.claim(active, tables.read_writer(active), "a")
        assert not tables.read_writer(connection).ended
    wait_for(lambda: tables.read_writer(connection).ended, "the end of the session")


def test_merged_blocks_have_the_same_bytes(connection: psycopg.Connection[Any]) -> None:
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    last = 0
    for position, text in enumerate(b"abcdefghijkl"):
        last = tables.write(connection, epoch, last, changes(FileBlock(1, position, bytes([text]))))
        last = tables.write(connection, epoch, last, changes(FileBlock(2, position, b"-")))
    run = BlockRun(1, 3, 19, 9, 10)
    assert tables.write(connection, epoch, last, changes(FileBlock(1, 12, b"m")), [run]) == 26
    assert [block for _, block in blocks(connection) if block.file == 1] == [
        FileBlock(1, 0, b"a"),
        FileBlock(1, 10, b"k"),
        FileBlock(1, 11, b"l"),
        FileBlock(1, 1, b"bcdefghij"),
        FileBlock(1, 12, b"m"),
    ]
    assert len(blocks(connection)) == 5 + 12


@pytest.mark.parametrize(("start", "end"), [(0, 3), (2, 6), (5, 9), (3, 5), (0, 9)])
def test_overwritten_data_stays_in_no_block(
    connection: psycopg.Connection[Any], start: int, end: int
) -> None:
    epoch = tables.claim(connection, tables.read_writer(connection), "a")
    last = tables.write(
        connection, epoch, 0, changes(FileBlock(1, 0, b"abc"), FileBlock(2, 0, b"other"))
    )
    last = tables.write(connection, epoch, last, changes(FileBlock(1, 3, b"defghi")))
    new = FileBlock(1, start, b"*" * (end - start))
    tables.write(connection, epoch, last, changes(new, overwrites=True))
    expected = bytearray(b"abcdefghi")
    expected[start:end] = b"*" * (end - start)
    found = {number: block.data for number, block in blocks(connection)}
    assert found == {1: expected[:3], 2: b"other", 3: expected[3:], 4: new.data}


def test_tables_of_a_newer_version_are_refused(connection: psycopg.Connection[Any]) -> None:
    connection.execute("UPDATE pubsub_writer SET format = format + 1")
    with pytest.raises(StoreFailed, match="newer version"):
        tables.create_tables(connection)
