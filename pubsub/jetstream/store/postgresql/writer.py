"""Writes changes to the database, as long as no other server has taken over."""

from __future__ import annotations

import errno
from collections.abc import Callable
from threading import Event
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.store.postgresql import tables
from pubsub.jetstream.store.postgresql.small_blocks import SmallBlocks
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection

    from pubsub.jetstream.store.postgresql.changes import FileChanges
    from pubsub.jetstream.store.postgresql.sessions import Sessions
    from pubsub.jetstream.store.postgresql.small_blocks import BlockRun

__all__ = ["FencedWriter"]

#: Seconds between two attempts while the database is unreachable.
_PAUSE = 0.1
#: Bytes per second that a healthy database takes at least. Nothing shows the progress of a large
#: transaction, so it gets more time.
_SLOWEST = 4 * 1024 * 1024


class FencedWriter:
    """Writes the changes of the active server.

    :param epoch: that of this server.
    :param last: the number of the last block.
    :param patience: the seconds without success after which the server gives up.
    :param seconds: returns a monotonic time.
    :ivar last: the number of the last block that was committed.
    :ivar trouble: why the last attempt to write has failed; ``""`` if it has not.
    :ivar contact: when the last successful request to the database began.
    :ivar ended: why nothing can be written any more; ``""`` while it is possible.
    """

    def __init__(
        self,
        sessions: Sessions,
        epoch: int,
        last: int,
        patience: float,
        seconds: Callable[[], float],
    ) -> None:
        self.epoch = epoch
        self.contact = seconds()
        self.ended = ""
        self._sessions = sessions
        self.last = last
        self.patience = patience
        self.trouble = ""
        self._seconds = seconds
        self._stopped = Event()
        self._small = SmallBlocks()

    @property
    def silent(self) -> bool:
        """Whether the database has been unreachable for so long that another server may have taken
        over."""
        return self._seconds() - self.contact >= self.patience

    def write(self, changes: FileChanges) -> None:
        """Write changes, and return when they are durable. This waits for a database that is
        unreachable, or has no space. Only one thread may call it at a time.

        :raises OSError: they may be lost, and so are all later ones.
        """
        first = self._seconds()
        merge = self._small.take()
        while not self.ended:
            began = self._seconds()
            try:
                last = self._sessions.use(self._write, changes, merge)
            except tables.Superseded as error:
                self.end(error.reason)
            except StoreFailed as error:
                self.trouble = str(error)
                # a database without space may accept everything else
                if self.silent or began - first >= self.patience:
                    self.end(self.trouble)
                self._stopped.wait(_PAUSE)
            else:
                for number, block in enumerate(changes.blocks(), self.last + len(merge) + 1):
                    self._small.add(number, block)
                for file, name in changes.names.items():
                    if name is None:
                        self._small.forget(file)
                self.last, self.trouble = last, ""
                self.contact = max(began, self.contact)
                return
        raise OSError(errno.EIO, self.ended)

    def _write(
        self, connection: Connection[Any], changes: FileChanges, merge: list[BlockRun]
    ) -> int:
        if self.ended:
            # too early for the interruption
            raise StoreFailed(self.ended)
        self._sessions.progress(changes.size / _SLOWEST)
        return tables.write(connection, self.epoch, self.last, changes, merge)

    def end(self, reason: str) -> None:
        """Let the current write fail, and all further ones."""
        self.ended = self.ended or reason
        self._stopped.set()
        self._sessions.interrupt(reason)
