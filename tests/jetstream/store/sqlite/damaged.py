"""A database that the tests damage while its store is closed."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from pubsub.store_interfaces import IStreamStore
from tests.jetstream.store.model import messages_of, progress_of
from tests.jetstream.store.stores import CREATED, Sqlite

ALL = [*range(1, 61)]


class Damaged(Sqlite):
    """Two streams with 60 messages each, of which number 30 is large, and a consumer."""

    def __init__(self) -> None:
        super().__init__()
        for name in ("ONE", "TWO"):
            stream = self.store.create("A", name, f"config of {name}".encode(), CREATED, 1)
            self.streams[name] = stream
            for seq in ALL:
                text = f"{name} payload {seq};".encode() * (900 if seq == 30 else 9)
                stream.append(seq, f"{name}.{seq}.s".encode(), f"{name} head {seq};".encode(), text)
                if seq % 20 == 0:
                    assert self.settle(stream.commit()) is None
            kept = stream.add_consumer("CONS", f"consumer of {name}".encode())
            for seq in (1, 2, 3):
                kept.delivered(seq, seq, 100 + seq, 1)
            kept.acknowledged([1], (1, 1))
            assert self.settle(stream.commit()) is None
        self.expected = {name: contents(stream) for name, stream in self.streams.items()}

    @property
    def path(self) -> Path:
        return Path(self.directory.name, "streams.sqlite")

    def change(self, old: bytes, new: bytes) -> None:
        """Replace bytes while the server is stopped."""
        self.close()
        data = self.path.read_bytes()
        assert old in data
        self.path.write_bytes(data.replace(old, new))
        self.open(self.directory.name)

    def execute(self, sql: str) -> None:
        """Change rows of the first stream while the server is stopped."""
        self.close()
        with closing(sqlite3.connect(self.path, isolation_level=None)) as database:
            ((key,),) = database.execute("SELECT id FROM streams WHERE name = 'ONE'")
            assert database.execute(sql, (key,)).rowcount
        self.open(self.directory.name)

    def texts(self) -> str:
        return "\n".join(each.text for each in self.store.problems())


def contents(stream: IStreamStore) -> dict[Any, Any]:
    """Everything that a stream has, without what it knows to be damaged."""
    found: dict[Any, Any] = {"config": (stream.config, stream.created)}
    found.update(messages_of(stream))
    for name, (config, kept) in stream.consumers().items():
        found[name, "config"] = config
        if not kept.damaged:
            found[name, "progress"] = progress_of(stream)[name]
    return found
