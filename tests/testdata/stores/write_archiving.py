"""Writes the store ``archiving-1`` with 0.7.0. ``write_file_stores.py`` explains how to run a
release.

It is a copy of a store with an archive. The original has uploaded the segments of stream ``OLD``,
and the copy those of ``NEW``. One more upload of the copy was interrupted. Inodes, machines and
paths are made up.
"""

import shutil
import tempfile
from pathlib import Path

from twisted.internet.task import Clock
from write_file_stores import CREATED, finish, open_store, publish

from pubsub.jetstream.store.files import ownership, rollover
from pubsub.jetstream.store.files.disk import Disk

INTERRUPTED = "0123456789abcdef-00000001-01234567"


def write(root, name, inodes):
    """Open the store on a disk with these inodes, and add a stream."""
    ownership._identity = lambda _: [inodes, "0" * 16, "/srv/recorded/pubsub"]
    clock = Clock()
    ownership.ArchiveOwnership(Disk(), str(root / "pubsub")).set_location("/mnt/archive")
    store = open_store("archive-1", root, clock, key=False)
    streams = [stream for _, stream in store.recover()]
    streams.append(store.create("$G", name, b'{"name":"%b"}' % name.encode(), CREATED, 1))
    publish(clock, streams[-1:], range(1, 61))
    finish(clock, *[stream.close() for stream in streams])
    finish(clock, store.close())


if __name__ == "__main__":
    rollover.SMALLEST_SEGMENT = rollover.LARGEST_SEGMENT = 1200
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        (root / "pubsub").mkdir()
        write(root, "OLD", "1 2")
        write(root, "NEW", "3 4")
        for parent in ("archive", "pubsub/archiving"):
            (root / parent / INTERRUPTED).touch()
        shutil.make_archive("archiving-1", "gztar", directory)
