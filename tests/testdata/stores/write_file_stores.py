"""Writes a small file store of a released format, with the code of the commit that released it::

    mkdir old && git archive COMMIT | tar -x -C old
    PYTHONPATH=old PUBSUB_NO_EXTENSIONS=1 python -S write_file_stores.py NAME

``-S`` keeps an installed pubsub away; add the directory with Twisted to ``PYTHONPATH``.

=========  ========  ==========================================================================
NAME       COMMIT
=========  ========  ==========================================================================
file-1     f4834144  plain; its checksums have no salt
file-2     d7895325  encrypted
file-3     267cea3c  plain, with a manifest
file-4     63b95e30  a replica
file-5     bde7eefa  plain
file-6     0.3.0rc1  plain
file-7     0.4.0rc1  plain, with a second stream whose deletion is only marked
keys-1     09fdc4bc  got its key when its oldest segments were in an archive: they stay plain
journal-1  09fdc4bc  after a power failure: the last commits are only in the journal
archive-1  09fdc4bc  compressed, with the oldest segments in an archive
=========  ========  ==========================================================================

The result is ``NAME.tar.gz``. Segments are made small; nothing else of the old code is changed.
"""

import importlib
import json
import shutil
import sys
import tempfile
from pathlib import Path

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock

from pubsub import store_interfaces
from pubsub.jetstream.store.files.store import FileStore

KEY = "the key of the released stores"
CREATED = 1_767_000_000_000_000_000


def finish(clock, *deferreds):
    """Let the store work until it has nothing to do."""
    results = []
    for done in deferreds:
        done.addBoth(results.append)
    for _ in range(100):
        clock.advance(0.001)
    assert results == [None] * len(deferreds), results


def open_store(name, root, clock, *, key):
    """Open the store with the arguments that its commit has."""
    arguments = {}
    if name == "file-2":
        arguments["keys"] = store_interfaces.EncryptionKeys(KEY)
    elif name in ("keys-1", "archive-1"):
        archives = importlib.import_module("pubsub.jetstream.store.directory_archive")
        (root / "archive").mkdir(exist_ok=True)
        keys = store_interfaces.EncryptionKeys(KEY) if key else None
        archive = archives.DirectoryArchive(str(root / "archive"))
        arguments["extras"] = store_interfaces.StoreExtras(keys, archive, 0)
    return FileStore(str(root / "pubsub"), clock, maybeDeferred, **arguments)


def publish(clock, streams, seqs):
    """Store messages, and commit all streams together after each."""
    for seq in seqs:
        for stream in streams:
            subject = f"{stream.name}.{seq % 3}".encode()
            headers = b"NATS/1.0\r\nNumber: %d\r\n\r\n" % seq if seq % 4 == 0 else b""
            stream.append(CREATED + seq, subject, headers, b"message %d" % seq)
        finish(clock, *[stream.commit() for stream in streams])


def write(name, root):
    """Write the store."""
    module = "stream" if name in ("file-1", "file-2") else "rollover"
    sizes = importlib.import_module(f"pubsub.jetstream.store.files.{module}")
    if name != "journal-1":
        sizes.SMALLEST_SEGMENT = sizes.LARGEST_SEGMENT = 1200
    (root / "pubsub").mkdir()
    clock = Clock()
    store, streams = open_store(name, root, clock, key=False), []
    if name in ("file-6", "file-7"):
        store.upgrade()
    for each in "ABCD" if name == "journal-1" else "A":
        config = {"name": each, "subjects": [f"{each}.*"], "storage": "file", "max_msgs": 500}
        streams.append(store.create("$G", each, json.dumps(config).encode(), CREATED, 1))
        consumer = {"created": CREATED, "config": {"durable_name": "C", "ack_policy": "explicit"}}
        streams[-1].add_consumer("C", json.dumps(consumer).encode())
    if name == "archive-1":
        store.compress(streams[0], True)
    publish(clock, streams, [1])
    synced = {path: path.read_bytes() for path in root.rglob("*.log")}
    publish(clock, streams, range(2, 31))
    if name == "keys-1":
        finish(clock, streams[0].close())
        finish(clock, store.close())
        store = open_store(name, root, clock, key=True)
        streams = [stream for _, stream in store.recover()]
    for stream in streams:
        kept = stream.consumers()["C"][1]
        for seq in range(1, 7):
            kept.delivered(seq, seq, CREATED + 100, 1)
        kept.delivered(7, 5, CREATED + 200, 2)
        kept.acknowledged([1, 2, 3, 6], (3, 3))
        stream.remove_before(3)
        stream.remove(9)
    publish(clock, streams, range(31, 41))
    if name == "file-7":
        streams.append(store.create("$G", "GONE", b'{"name":"GONE"}', CREATED, 1))
        publish(clock, streams[1:], [1])
        finish(clock, streams[1].mark_deleted())
    if name == "file-4":
        position = importlib.import_module("pubsub.consensus.interfaces").Position
        finish(clock, streams[0].set_position(77, position(1, 1, b"the founder")))
    if name == "journal-1":
        for path, data in synced.items():
            path.write_bytes(data)
    else:
        finish(clock, *[stream.close() for stream in streams])
        finish(clock, store.close())


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        write(sys.argv[1], Path(directory))
        shutil.make_archive(sys.argv[1], "gztar", directory)
