"""Writes the store ``index-2`` with 0.7.0. ``write_file_stores.py`` explains how to run a release.

Its hints have version 2, and those of stream ``THIN`` only the rows with a message. In stream
``WIDE``, the numbers of subjects and segments pass 32 bits, so the later segments have version 3,
and the manifest version 2. That stream also has the record that ``pubsub-admin import`` leaves.
"""

import shutil
import tempfile
from pathlib import Path

from twisted.internet.task import Clock
from write_file_stores import CREATED, finish, open_store
from write_old_index import write_thin

from pubsub.jetstream.store import index
from pubsub.jetstream.store.files import rollover
from pubsub.jetstream.store.server_records import OwnRecord


def write_wide(store, clock):
    """Give each message a subject of its own."""
    table = index.SubjectTable
    index.SubjectTable = lambda numbers=0: table(numbers or 2**32 - 21)
    stream = store.create("$G", "WIDE", b'{"name":"WIDE"}', CREATED, 1)
    OwnRecord.FORMER_REPLICAS.put(stream, b'{"num_replicas":3}')
    for seq in range(1, 61):
        stream.append(CREATED, b"s.%d" % seq, b"", b"%050d" % seq)
        finish(clock, stream.commit())
        stream.log.least_number = max(stream.log.least_number, 2**32 - 2)
    return stream


if __name__ == "__main__":
    rollover.SMALLEST_SEGMENT = rollover.LARGEST_SEGMENT = 1500
    with tempfile.TemporaryDirectory() as directory:
        clock, root = Clock(), Path(directory)
        (root / "pubsub").mkdir()
        store = open_store("index-2", root, clock, key=False)
        for stream in (write_thin(store, clock), write_wide(store, clock)):
            finish(clock, stream.close())
        finish(clock, store.close())
        shutil.make_archive("index-2", "gztar", directory)
