"""Writes the store ``index-1`` with 0.6.0 and its compiled modules. ``write_file_stores.py``
explains how to run a release.

The hints of stream ``THIN`` have blocks with a single message. Stream ``ENDED`` has used all
numbers for subjects: each tenth message after that has failed, but is in the log.
"""

import contextlib
import shutil
import tempfile
from pathlib import Path

from twisted.internet.task import Clock
from write_file_stores import CREATED, finish, open_store

from pubsub.jetstream.store import index
from pubsub.jetstream.store.files import rollover


def write_thin(store, clock):
    """Keep the last message of each of 12 blocks."""
    stream = store.create("$G", "THIN", b'{"name":"THIN"}', CREATED, 1)
    for number in range(1, 13):
        stream.skip(4096 * number - 2 - stream.last_seq)
        seq = stream.append(CREATED, b"key.%d" % number, b"", b"%0300d" % number)
        assert seq == 4096 * number - 1
        finish(clock, stream.commit())
    return stream


def write_ended(store, clock):
    """Use the last 20 numbers, and go on."""
    table = index.SubjectTable
    index.SubjectTable = lambda numbers=0: table(numbers or 2**32 - 21)
    stream = store.create("$G", "ENDED", b'{"name":"ENDED"}', CREATED, 1)
    for seq in range(1, 61):
        subject = b"s.%d" % (seq if seq <= 20 or not seq % 10 else seq % 10)
        with contextlib.suppress(OverflowError):
            stream.append(CREATED, subject, b"", b"%050d" % seq)
        finish(clock, stream.commit())
    assert (stream.messages, stream.last_seq) == (56, 60)
    return stream


if __name__ == "__main__":
    rollover.SMALLEST_SEGMENT = rollover.LARGEST_SEGMENT = 1500
    with tempfile.TemporaryDirectory() as directory:
        clock, root = Clock(), Path(directory)
        (root / "pubsub").mkdir()
        store = open_store("index-1", root, clock, key=False)
        for stream in (write_thin(store, clock), write_ended(store, clock)):
            finish(clock, stream.close())
        finish(clock, store.close())
        shutil.make_archive("index-1", "gztar", directory)
