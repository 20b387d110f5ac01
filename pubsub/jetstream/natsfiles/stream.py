"""Combines the files of one of nats-server's streams to its contents."""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable, Iterator
from hashlib import sha256

from pubsub.jetstream.backups.bounds import (
    LARGEST_JSON,
    Bounds,
    TooLarge,
    check_size,
    decode_bounded,
)
from pubsub.jetstream.backups.contents import (
    Content,
    InvalidArchive,
    Removal,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.natsfiles.blocks import DELETED, decompress, read_block
from pubsub.jetstream.natsfiles.consumers import consumer_state
from pubsub.jetstream.natsfiles.indexes import (
    BlockIndex,
    StreamIndex,
    read_block_index,
    read_stream_index,
)
from pubsub.wire.gojson import JsonObject
from pubsub.wire.highwayhash import highway_hash

__all__ = ["StreamFiles", "check_config", "refuse_damage"]

_BLOCK = re.compile(r"msgs/(\d{1,10})\.(blk|idx)")
_CONSUMER = re.compile(r"obs/([^/]+)/(meta\.inf|o\.dat)")
#: the error that has ended the backup
_ERROR = "errors.txt"
#: its bytes that an answer contains
_SHOWN = 1000


def refuse_damage(path: str, offset: int, last: int) -> None:
    """Refuse a damaged file.

    :raises InvalidArchive: always.
    """
    raise InvalidArchive(f"{path} is damaged at {offset}, after message {last}")


def check_config(stream: str, path: str, data: bytes, checksum: bytes) -> None:
    """Compare the checksum of a ``meta.inf``.

    :param path: that of ``meta.sum``, relative to the directory of the stream.
    :param data: the file as it is on the disk, encrypted or not.
    :raises InvalidArchive: the file is damaged.
    """
    consumer = path.split("/")[1:-1]
    key = sha256("/".join([stream, *consumer]).encode()).digest()
    if highway_hash(key, data).hex().encode() != checksum:
        raise InvalidArchive(f"{path} is not the checksum of meta.inf: one of them is damaged")


class StreamFiles:
    """Converts the files of a stream, which it gets one after the other.

    :param damaged: called at damage in a file with messages: path, offset, and the sequence before
        it. If it raises no error, reading continues behind the damage. An index is then ignored.
    :ivar config: the configuration of the stream; it has the name that nats-server uses in
        checksums.
    :ivar bounds: the limits of what the files expand to.
    """

    def __init__(
        self,
        damaged: Callable[[str, int, int], object] = refuse_damage,
        bounds: Bounds | None = None,
    ) -> None:
        self.bounds = bounds or Bounds()
        self.config = JsonObject()
        self._damaged = damaged
        self._indexes: dict[int, BlockIndex] = {}
        self._index: StreamIndex | None = None
        #: the sequences of deleted messages
        self._deleted = array("Q")
        self._consumers: dict[str, dict[str, bytes]] = {}
        self._last = self._last_message = self._time = 0
        self._last_config = b""

    @property
    def name(self) -> str:
        """The name of the stream."""
        return str(self.config.fields.get("name") or "")

    def add(self, path: str, data: bytes) -> Iterator[Content]:
        """Convert a file. ``meta.inf`` comes first, and files with messages in their order.

        :param path: relative to the directory of the stream.
        :raises InvalidArchive: the file is damaged.
        """
        if path.endswith("meta.inf"):
            check_size(path, len(data), LARGEST_JSON)
            self._last_config = data
        if path == "meta.inf":
            self.config = decode_bounded(path, data)
        elif path.endswith("meta.sum"):
            # it follows its file
            check_config(self.name, path, self._last_config, data)
        elif path == "msgs/index.db":
            self._read_index(path, data, 0)
        elif path == _ERROR:
            raise InvalidArchive(f"the backup has failed: {data[:_SHOWN].decode(errors='replace')}")
        elif found := _BLOCK.fullmatch(path):
            number = int(found[1])
            if found[2] == "blk":
                yield from self._messages(path, number, data)
            elif data:
                self._read_index(path, data, number)
        elif found := _CONSUMER.fullmatch(path):
            self.bounds.hold(len(path) + len(data))
            self._consumers.setdefault(found[1], {})[found[2]] = data

    def _read_index(self, path: str, data: bytes, number: int) -> None:
        """Read which messages exist.

        :param number: that of the file with the messages; 0 for the index of all files.
        """
        try:
            if number:
                index = self._indexes[number] = read_block_index(data, self.bounds)
                self._reach(index.last, index.time)
            else:
                self._index = read_stream_index(self.name, data, self.bounds)
                self._reach(self._index.last, self._index.time)
        except TooLarge:
            raise
        except InvalidArchive:
            self._damaged(path, 0, 0)

    def _reach(self, seq: int, time: int) -> None:
        """Note a sequence that was used, and its time; erased messages have none."""
        if seq > self._last or (seq == self._last and time):
            self._last, self._time = seq, time

    def _messages(self, path: str, number: int, data: bytes) -> Iterator[Content]:
        """Yield the messages in a file that were not deleted, as far as known yet."""
        data, complete = decompress(data, self.bounds)
        index, whole = self._indexes.pop(number, None), self._index

        def damaged(offset: int, last: int) -> None:
            self._damaged(path, offset, last or self._last_message)

        for flag, message in read_block(self.name, number, data, damaged):
            seq = message.seq
            self._reach(seq, message.time)
            if flag == DELETED:
                self.bounds.hold(self._deleted.itemsize)
                self._deleted.append(seq)
            if (
                flag
                # after a crash, a message can be there twice
                or seq <= self._last_message
                or (index is not None and index.is_deleted(seq))
                or (whole is not None and whole.is_deleted(seq))
            ):
                self.bounds.skip()
                continue
            self.bounds.used += len(message.subject) + len(message.headers) + len(message.payload)
            self._last_message = seq
            yield message
        if not complete:
            damaged(len(data), 0)

    def end(self) -> Iterator[Content]:
        """Yield the rest, after the last file.

        :raises InvalidArchive: a file is damaged, or missing.
        """
        if not self.name:
            raise InvalidArchive("meta.inf is missing, or has no name")
        if self._index is not None:
            yield Removal(self._index.deleted())
        if self._deleted:
            yield Removal((seq, seq) for seq in self._deleted)
        yield SequenceRange(self._last + 1, self._last, self._time)
        for name, files in self._consumers.items():
            config = files.get("meta.inf")
            if config is None:
                raise InvalidArchive(f"obs/{name}/meta.inf is missing")
            state = consumer_state(files.get("o.dat", b""), self.bounds)
            yield SavedConsumer(name.encode(), b'{"config":%s,"state":%s}' % (config, state))
