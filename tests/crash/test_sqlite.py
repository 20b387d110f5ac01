"""The SQLite store keeps acknowledged messages if one sync fails, and later the power.

Each life of the store is a process that runs a function of this module with the recorder.
"""

from __future__ import annotations

import mmap
import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock

from pubsub.jetstream.store.sqlite.store import SqliteStore
from tests.crash.recording import Control, Storage, build_recorder
from tests.support.patience import PATIENCE

ROOT = Path(__file__).parents[2]

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="uses LD_PRELOAD"),
    pytest.mark.skipif(
        shutil.which("cc") is None, reason="needs a C compiler: apt-get install gcc"
    ),
]


def payload(seq: int) -> bytes:
    return b"%08d" % seq * 5000


class Life:
    """The store with one stream, in the process that is recorded."""

    def __init__(self) -> None:
        self.root, self.clock = os.environ["RECORDER_ROOT"], Clock()
        with open(os.environ["RECORDER_CONTROL"], "r+b") as file:
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        store = SqliteStore(self.root, self.clock, maybeDeferred)
        found = [stream for _, stream in store.recover()]
        self.stream = found[0] if found else store.create("A", "S", b"{}", 0, 1)

    def publish(self, count: int = 1) -> None:
        """Store messages one by one, and print the sequences of the durable ones."""
        for _ in range(count):
            seq = self.stream.append(1, b"s", b"", payload(self.stream.last_seq + 1))
            done = self.stream.commit()
            done.addCallbacks(lambda _, seq=seq: os.write(1, b"%d\n" % seq), lambda _: None)
            self.clock.advance(0)

    def fail_sync(self, after: int) -> None:
        """Let one sync fail, after so many successful ones."""
        self.control.passing_syncs, self.control.failing_syncs = after, 1


def fail_after_a_partial_checkpoint(life: Life) -> None:
    life.publish(50)
    reader = sqlite3.connect(f"{life.root}/streams.sqlite", isolation_level=None)
    reader.execute("BEGIN")
    reader.execute("SELECT count(*) FROM messages").fetchall()
    life.publish(50)
    reader.execute("COMMIT")
    # those of the transaction, and of the log before the checkpoint
    life.fail_sync(after=2)
    life.publish(5)


def fail_while_erasing(life: Life) -> None:
    life.publish(2)
    life.stream.remove(life.stream.append(1, b"secret", b"", b""), erase=True)
    life.fail_sync(after=1)
    life.publish(5)


def fail_at_the_end(life: Life) -> None:
    life.publish(2)
    life.fail_sync(after=0)
    life.publish()


def publish_more(life: Life) -> None:
    life.publish(3)


@pytest.mark.parametrize(
    ("lives", "count"),
    [
        ([fail_after_a_partial_checkpoint], 105),
        ([fail_while_erasing], 7),
        ([fail_at_the_end, publish_more], 5),
    ],
    ids=["partial checkpoint", "erasing", "before a crash"],
)
def test_acknowledged_messages_survive(
    tmp_path: Path, lives: list[Callable[[Life], None]], count: int
) -> None:
    storage = Storage(tmp_path / "disk", build_recorder())
    acknowledged: list[int] = []
    for life in lives:
        storage.restore()
        code = (
            f"import os, sys; sys.path[:1] = []; sys.path.append({str(ROOT)!r});"
            " import tests.crash.test_sqlite as here; life = here.Life();"
            f" here.{life.__name__}(life); os._exit(0)"
        )
        done = subprocess.run(
            [sys.executable, "-c", code], env={**os.environ, **storage.environment},
            stdout=subprocess.PIPE, timeout=PATIENCE, check=True,
        )  # fmt: skip
        acknowledged += map(int, done.stdout.split())
        assert storage.control.failing_syncs == 0
        storage.catch_up()
    assert len(acknowledged) == count
    storage.fail_power(Random(1))
    storage.restore()
    store = SqliteStore(str(storage.root), Clock(), maybeDeferred)
    ((_, stream),) = store.recover()
    found = {seq: stream.load(seq) for seq in acknowledged}
    store.close()
    assert [seq for seq, each in found.items() if not each or each.payload != payload(seq)] == []
