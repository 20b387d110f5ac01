"""Writes the store that its argument names: ``hints-1`` with 0.4, and ``hints-2`` with 0.5.
``write_file_stores.py`` explains how to run a release.

The messages have scoped ids. The hints of 0.4 have the plain ones.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from twisted.internet.task import Clock
from write_file_stores import CREATED, finish, open_store

from pubsub.jetstream.store.files import rollover

HEADERS = (
    b"NATS/1.0\r\nNats-TTL: 60\r\nNats-Msg-Id: id-%d\r\nPubsub-Scoped-Id: $USER.%032d.id-%d\r\n\r\n"
)

if __name__ == "__main__":
    rollover.SMALLEST_SEGMENT = rollover.LARGEST_SEGMENT = 1200
    with tempfile.TemporaryDirectory() as directory:
        clock, root = Clock(), Path(directory)
        (root / "pubsub").mkdir()
        store = open_store(sys.argv[1], root, clock, key=False)
        stream = store.create("$G", "A", b'{"name":"A"}', CREATED, 1)
        for seq in range(1, 21):
            stream.append(CREATED + seq, b"A", HEADERS % (seq, 0, seq), b"")
            finish(clock, stream.commit())
        finish(clock, stream.close())
        finish(clock, store.close())
        shutil.make_archive(sys.argv[1], "gztar", directory)
