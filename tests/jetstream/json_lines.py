"""Stores streams as text: a file for each stream, which contains a line of JSON for each commit.

This is the example of release 0.6.0, which has to keep working unchanged.
"""

import json
import os
from contextlib import suppress

from twisted.internet.defer import DeferredLock, fail, succeed
from zope.interface import implementer

from pubsub.jetstream.store.memory import MemoryStream
from pubsub.store_interfaces import (
    ConsumerProgress,
    IStore,
    IStoreBackend,
    IStreamStore,
    PendingAck,
    StoreFailed,
)


@implementer(IStreamStore)
class JsonLinesStream(MemoryStream):
    """A stream in memory. Its file contains all changes, which are repeated at the next start."""

    def __init__(self, path, in_thread):
        self._path = path
        self._in_thread = in_thread
        self._one_at_a_time = DeferredLock()
        self._stopped = None
        self.read()

    def read(self):
        """Restore the state from the file."""
        with open(self._path, "rb") as file:
            header, *commits = file.read().split(b"\n")
        self.account, name, config, created, first_seq = json.loads(header)
        super().__init__(name, config.encode(), created, first_seq)
        # data after the last line feed is an incomplete commit, interrupted by a crash
        os.truncate(self._path, os.path.getsize(self._path) - len(commits.pop()))
        for commit in commits:
            for change in json.loads(commit):
                self._apply(*change)
        self._changes = []
        self._known = self._progress()
        self._rewrite = False

    def _apply(self, method, *arguments):
        """Apply a change in memory."""
        if method == "consumers":
            return self._put_consumers(*arguments)
        arguments = [
            each.encode("latin-1") if isinstance(each, str) else each for each in arguments
        ]
        return getattr(super(), method)(*arguments)

    def _do(self, method, *arguments):
        """Apply a change, and write it with the next commit."""
        arguments = [
            each.decode("latin-1") if isinstance(each, bytes) else each for each in arguments
        ]
        self._changes.append([method, *arguments])
        return self._apply(method, *arguments)

    def append(self, time, subject, headers, payload):
        return self._do("append", time, subject, headers, payload)

    def skip(self, count=1):
        self._do("skip", count)

    def remove(self, seq, erase=False):
        self._rewrite = self._rewrite or erase
        return self._do("remove", seq)

    def remove_all(self, seqs):
        self._do("remove_all", list(seqs))

    def remove_before(self, seq):
        return self._do("remove_before", seq)

    def update(self, config):
        self._do("update", config)

    # consumers: the complete progress of each changed one

    def _progress(self):
        found = {}
        for name, (config, kept) in self.consumers().items():
            delivered, floor, pending, redelivered = kept.progress()
            # the mappings change with the next delivery, and need not be dictionaries
            found[name] = [config.decode(), delivered, floor, dict(pending), dict(redelivered)]
        return found

    def _put_consumers(self, changed, names):
        """Apply the part of a line about consumers."""
        for name, (config, delivered, floor, pending, redelivered) in changed.items():
            kept = self.add_consumer(name, config.encode())
            pending = {int(seq): PendingAck(*each) for seq, each in pending.items()}
            redelivered = {int(seq): count for seq, count in redelivered.items()}
            progress = tuple(delivered), tuple(floor), pending, redelivered
            kept.replace(ConsumerProgress(*progress))
        for name in self.consumers().keys() - set(names):
            self.consumers()[name][1].destroy()

    # commits

    def commit(self):
        if self._stopped:
            self.read()
            return fail(self._stopped)
        progress = self._progress()
        changed = {name: each for name, each in progress.items() if each != self._known.get(name)}
        if changed or progress.keys() != self._known.keys():
            self._changes.append(["consumers", changed, list(progress)])
            self._known = progress
        if self._rewrite:
            # rewrites the file, so that nothing remains of an erased message
            work = replace, self._path, self._header() + _line(self._everything())
        else:
            work = append, self._path, _line(self._changes) if self._changes else b""
        self._changes = []
        self._rewrite = False
        return self._one_at_a_time.run(self._write, *work)

    def _header(self):
        return _line([self.account, self.name, self.config.decode(), self.created, self.first_seq])

    def _everything(self):
        """Return the changes that create this stream from an empty one."""
        for seq in range(self.first_seq, self.last_seq + 1):
            message = self.load(seq)
            if message is None:
                yield ["skip", 1]
            else:
                texts = [each.decode("latin-1") for each in message[2:]]
                yield ["append", message.time, *texts]
        yield ["consumers", self._known, list(self._known)]

    def _write(self, function, path, data):
        if self._stopped:
            return fail(self._stopped)
        size = os.path.getsize(path)
        return self._in_thread(function, path, data).addErrback(self._stop, size)

    def _stop(self, failure, size):
        """Restore the state before the failed commit, and refuse further ones until the server
        restarts."""
        failure.trap(OSError)
        self._stopped = StoreFailed(f"cannot write {self._path}: {failure.value}")
        os.truncate(self._path, size)
        self.read()
        raise self._stopped

    def close(self):
        return self.commit()

    def destroy(self):
        return self._one_at_a_time.run(self._in_thread, remove, self._path)


def _line(value):
    return json.dumps(value, default=list).encode() + b"\n"


def append(path, data):
    """Append to a file, and return when the data is on disk. Runs in a thread."""
    with open(path, "ab") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def replace(path, data):
    """Replace a file atomically. Runs in a thread."""
    with suppress(FileNotFoundError):
        os.remove(f"{path}.new")
    append(f"{path}.new", data)
    os.replace(f"{path}.new", path)
    sync_directory(path)


def remove(path):
    """Remove a file, and return when the removal is durable. Runs in a thread."""
    os.remove(path)
    sync_directory(path)


def sync_directory(path):
    """Return when the directory of a file is on disk."""
    descriptor = os.open(os.path.dirname(path), os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


@implementer(IStore)
class JsonLinesStore:
    """A store: a directory of such files."""

    def __init__(self, directory, in_thread):
        self._directory = directory
        self._in_thread = in_thread

    def recover(self):
        for name in os.listdir(self._directory):
            if name.endswith(".jsonl"):
                stream = JsonLinesStream(os.path.join(self._directory, name), self._in_thread)
                yield stream.account, stream

    def create(self, account, name, config, created, first_seq):
        path = os.path.join(self._directory, f"{os.urandom(8).hex()}.jsonl")
        try:
            append(path, _line([account, name, config.decode(), created, first_seq]))
            sync_directory(path)
        except OSError as error:
            raise StoreFailed(f"cannot make {path}: {error}") from error
        return JsonLinesStream(path, self._in_thread)

    def free_bytes(self):
        found = os.statvfs(self._directory)
        return found.f_bavail * found.f_frsize

    def close(self):
        return succeed(None)


@implementer(IStoreBackend)
class JsonLinesBackend:
    """The plugin that opens the store."""

    name = "json_lines"

    def open(self, directory, clock, in_thread, sync_interval=0.0):
        return JsonLinesStore(directory, in_thread)
