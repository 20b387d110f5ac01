"""The copy of the files on the disk of a waiting server.

Until this server takes over, the files have numbers instead of names: names may change until then.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream.store.postgresql import key_files, tables

if TYPE_CHECKING:
    from psycopg import Connection

    from pubsub.jetstream.store.postgresql.changes import FileBlock, FileName
    from pubsub.jetstream.store.postgresql.tables import WriterRow

__all__ = ["LocalCopy"]


#: The number of files to keep open while blocks are copied.
_MOST_OPEN = 64


class LocalCopy:
    """Copies the files in the database to a directory. All methods run in one thread.

    :param directory: it contains nothing else.
    :param check_keys: called with the contents of each new file with the keys of the store.
    """

    _log = Logger()

    def __init__(
        self, directory: str, check_keys: Callable[[bytes], None] = lambda contents: None
    ) -> None:
        self._directory = directory
        self._check_keys = check_keys
        self._copies = f"{directory}/copies"
        #: the last block that was copied
        self._change = self._renamed = -1
        #: the epoch and the last block of the latest state of the database that was copied from
        self._source: tuple[int, int] | None = None
        self._connection: object = None
        #: the number of the file with the keys
        self._keys = 0
        #: the files that have a copy
        self._copied: set[int] = set()
        #: whether the copies were moved away, or are outdated
        self._used = False

    def clear(self) -> None:
        """Remove all files: those of a server that was active may have changes that the database
        does not have.

        :raises OSError: a file cannot be removed.
        """
        self._used = True
        if os.path.exists(self._directory):
            shutil.rmtree(self._directory)
        os.makedirs(self._copies, 0o700)
        self._change = self._renamed = -1
        self._source, self._keys = None, 0
        self._copied = set()
        self._used = False

    def follow(
        self, connection: Connection[Any], progress: Callable[[], None] = lambda: None
    ) -> WriterRow:
        """Copy the latest changes, and return the state of the active server at that time. After an
        exception, the next call continues.

        :param progress: called after each block.
        :raises OSError: a file cannot be written.
        """
        while True:
            if self._used:
                self.clear()
                progress()
            with connection.transaction():
                # one state of all tables; a sort would delay the first block until all are read
                connection.execute(
                    "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL enable_sort = off"
                )
                row = tables.read_writer(connection)
                self._used = self._is_outdated(connection, row)
                if not self._used:
                    self._source, self._connection = (row.epoch, row.change), connection
                    self._copy(connection, row, progress)
                    return row

    def _is_outdated(self, connection: Connection[Any], row: WriterRow) -> bool:
        """Whether the copy may contain changes that the database has lost."""
        if self._source is None or not self._source[1]:
            return False
        if not tables.has_change(connection, row, *self._source):
            if tables.is_unique(self._source[0]):
                self._log.error("JetStream: {reason}", reason=tables.Rewound.reason)
            return True
        # format 1 does not show a failover, but no connection survives one
        return not tables.is_unique(self._source[0]) and connection is not self._connection

    def _copy(
        self, connection: Connection[Any], row: WriterRow, progress: Callable[[], None]
    ) -> None:
        if row.change != self._change:
            self._copy_blocks(connection, progress)
            self._change = row.change
        if row.renamed == self._renamed:
            return
        names = tables.file_names(connection)
        for number in self._copied - names.keys():
            os.unlink(f"{self._copies}/{number}")
            self._copied.remove(number)
            progress()
        for number, name in names.items():
            if name.path == key_files.NAME and number != self._keys and number in self._copied:
                self._check_keys(Path(f"{self._copies}/{number}").read_bytes())
                self._keys = number
        self._renamed = row.renamed

    def _copy_blocks(self, connection: Connection[Any], progress: Callable[[], None]) -> None:
        opened: dict[int, int] = {}
        try:
            with closing(tables.new_blocks(connection, self._change)) as blocks:
                for number, block in blocks:
                    self._apply(block, opened)
                    self._change = number
                    progress()
        finally:
            for descriptor in opened.values():
                os.close(descriptor)

    def _apply(self, block: FileBlock, opened: dict[int, int]) -> None:
        descriptor = opened.get(block.file)
        if descriptor is None:
            if len(opened) >= _MOST_OPEN:
                os.close(opened.pop(next(iter(opened))))
            path = f"{self._copies}/{block.file}"
            descriptor = opened[block.file] = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
            self._copied.add(block.file)
        if block.data is None:
            os.ftruncate(descriptor, block.position)
            return
        written = 0
        while written < len(block.data):
            rest = memoryview(block.data)[written:]
            written += os.pwrite(descriptor, rest, block.position + written)

    def arrange(
        self, connection: Connection[Any], root: str, progress: Callable[[], None] = lambda: None
    ) -> dict[int, FileName]:
        """Give all files their names, as this server has taken over; return the names.

        :param root: the new directory for the files.
        :param progress: called for each file.
        :raises OSError: a file cannot be renamed.
        """
        names = tables.file_names(connection)
        self._used = True
        os.mkdir(root, 0o700)
        for number, name in names.items():
            progress()
            path = f"{root}/{name.path}"
            if name.directory:
                os.mkdir(path, 0o700)
            elif number in self._copied:
                os.rename(f"{self._copies}/{number}", path)
            else:
                # nothing was written to it
                os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600))
        return names
