"""Stores streams in LMDB.

Try it from this directory::

    pip install lmdb
    PYTHONPATH=. pubsub-server -c server.conf
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import takewhile

import lmdb

from pubsub.key_value import KeyValueBackend


@dataclass(frozen=True)
class Options:
    """The block ``backend_options``."""

    #: The most bytes of the database. On Windows, its file has this size from the start.
    map_size: int = 2**40


class LmdbBackend(KeyValueBackend):
    """All streams of a server in one LMDB environment."""

    name = "lmdb"
    options_type = Options
    options = Options()

    def connect(self, directory: str) -> None:
        self.environment = lmdb.open(f"{directory}/lmdb", self.options.map_size, mode=0o700)

    def get(self, key: bytes) -> bytes | None:
        with self.environment.begin() as transaction:
            return transaction.get(key)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        with self.environment.begin() as transaction:
            cursor = transaction.cursor()
            if cursor.set_range(start):
                yield from takewhile(lambda item: item[0] < end, cursor)

    def write(self, changes: Iterable[tuple[bytes, bytes | None]]) -> None:
        # The end of the block commits and syncs; an exception aborts.
        with self.environment.begin(write=True) as transaction:
            for key, value in changes:
                if value is None:
                    transaction.delete(key)
                else:
                    transaction.put(key, value)

    def close(self) -> None:
        self.environment.close()
