"""Finds streams in ``store_dir`` that the configured store does not read.

They belong to nats-server, or to another ``backend``. A server that came up empty beside them would
let clients create them anew. So a store is not created beside them. Once it exists, as after an
import, the old files may stay for a way back, and are only named in the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

__all__ = ["OtherStore", "has_store", "other_stores"]

#: what the stores of this package create first in their directory, by ``backend``
_MARKERS = {"file": "pubsub-store", "sqlite": "streams.sqlite", "postgresql": "postgresql"}
_IMPORT = (
    "import them with 'pubsub-admin import -c CONFIGURATION', or move them away if that is done"
)
_MOVE = (
    "set 'backend: {0}' again, or move them with 'nats stream backup' and 'nats stream restore' "
    "to a server with another store_dir"
)


class OtherStore(NamedTuple):
    """Streams that this server does not serve."""

    path: Path
    #: ``nats-server``, or the backend
    owner: str
    #: what the operator can do
    remedy: str

    def __str__(self) -> str:
        return f"{self.path} has streams of {self.owner}, which are not served: {self.remedy}"


def has_store(directory: Path, backend: str) -> bool:
    """Whether a backend has used a directory before; true for that of a plugin, which may have."""
    return backend not in _MARKERS or (directory / _MARKERS[backend]).exists()


def other_stores(directory: Path, backend: str) -> Iterator[OtherStore]:
    """Return the stores with streams beside that of a backend, without changing them.

    :param directory: the subdirectory of ``store_dir`` for the streams of this server.
    """
    # without store_dir, nats-server's accounts are in the parent itself
    for path in (directory.parent / "jetstream", directory.parent):
        if any(path.glob("*/streams/*/meta.inf")):
            yield OtherStore(path, "nats-server", _IMPORT)
    if backend != "file" and any(directory.glob("streams/*/*")):
        yield OtherStore(directory / "streams", "the backend 'file'", _MOVE.format("file"))
    database = directory / _MARKERS["sqlite"]
    if backend != "sqlite" and database.exists() and _has_rows(database):
        yield OtherStore(database, "the backend 'sqlite'", _MOVE.format("sqlite"))


def _has_rows(database: Path) -> bool:
    """Whether a database has streams, or may have."""
    import sqlite3

    log = database.with_name(f"{database.name}-wal")
    if log.exists() and log.stat().st_size:
        return True
    try:
        uri = f"{database.absolute().as_uri()}?immutable=1"
        with closing(sqlite3.connect(uri, uri=True)) as connection:
            return connection.execute("SELECT 1 FROM streams").fetchone() is not None
    except sqlite3.Error:
        return database.stat().st_size > 0
