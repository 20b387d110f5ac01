"""The file ``manifest``: which streams exist, where their logs end, and what they have lost.

A log cannot show that its own end is missing, and a directory cannot show that it is missing. The
manifest can. It is written only after what it says is on disk, so it needs no sync itself: after a
crash, it is merely behind. The exception is the deletion of a stream.

The file begins with ``MAGIC``. Frames follow (see ``frames``), so it is encrypted if the store is.
Each contains items, of which later ones replace earlier ones: a kind (1 byte), the ID of a stream
(8), the length of the rest (4), and the rest as the constants of the kinds describe it.
"""

from __future__ import annotations

import contextlib
import json
import re
import struct
from collections.abc import Iterable, Iterator, Sequence
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.store.files import frames
from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.torn import may_be_torn

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.frames import Framing

__all__ = ["Description", "KnownStream", "Manifest"]

VERSION = 1
MAGIC = b"pubsub manifest %d\n" % VERSION
#: The version of a file in which the number of a segment needs more than 32 bits. A release that
#: would overlook such segments refuses the store.
NEWEST = 2
_WIDE_MAGIC = b"pubsub manifest %d\n" % NEWEST
NAME = "manifest"
_FORMAT = re.compile(rb"pubsub manifest ([0-9]+)\n")

#: The numbers of a :class:`KnownStream`, with 8 bytes each. In version 2, the upper 8 bytes of
#: ``end`` may follow.
_END = 1
#: The :class:`Description` of a stream as a JSON array, with the configuration in Latin-1.
_DESCRIPTION = 2
#: The stream does not exist any more.
_GONE = 3
#: :attr:`Manifest.unencrypted`, separated by spaces; the ID has no meaning.
_UNENCRYPTED = 4

_item = struct.Struct("<B8sI")
_end = struct.Struct("<4Q")
#: The size at which a frame is ended: damage costs the items of one frame.
_FRAME = 4096
#: The file is written again when it has grown by its own size, and by this number of bytes.
_SURPLUS = 64 * 1024


class Description(NamedTuple):
    """What rarely changes about a stream.

    :ivar lost: ranges of sequences; for this, ``damage`` and ``damaged_seq``, see ``losses``.
    :ivar acknowledged: the place in the log before which all damage was acknowledged.
    :ivar kept_closed: whether the last start has reported that it cannot open the stream.
    """

    account: str
    name: str
    created: int
    config: bytes
    lost: Sequence[Sequence[int]] = ()
    damage: str = ""
    damaged_seq: int = 0
    acknowledged: int = 0
    kept_closed: bool = False


class KnownStream(NamedTuple):
    """What the manifest says about a stream.

    :ivar end: a place up to which the log was on disk; 0 if it was never opened.
    :ivar entry: the number of the next entry at that time, which may be behind ``end``. The same
        applies to the sequences.
    """

    end: int
    entry: int
    first_seq: int
    last_seq: int
    description: Description


class Manifest:
    """The manifest of a store. :meth:`write` may run in any thread.

    :ivar streams: by ID. Use :meth:`put` and :meth:`discard` to change them.
    :ivar unencrypted: see ``unencrypted``; ``None`` if the manifest does not say.
    :ivar exists: whether there was a file.
    :ivar is_whole: whether all of it could be read.
    :ivar is_damaged: whether a crash cannot explain that it could not.
    :raises pubsub.store_interfaces.StoreFailed: it is of a newer version.
    """

    def __init__(self, disk: Disk, directory: str, findings: FileFindings) -> None:
        self._disk = disk
        self._directory = directory
        self.path = f"{directory}/{NAME}"
        self.streams: dict[bytes, KnownStream] = {}
        self.unencrypted: frozenset[str] | None = None
        self.exists = self.is_whole = self.is_damaged = False
        self._data = b""
        with contextlib.suppress(FileNotFoundError):
            descriptor = disk.open(self.path)
            try:
                self._data, self.exists = disk.read(descriptor, disk.size(descriptor), 0), True
            finally:
                disk.close(descriptor)
        named = _FORMAT.match(self._data)
        if named and int(named[1]) > NEWEST:
            findings.add(Fault.MANIFEST_NEWER, self.path, int(named[1]))
        #: held while ``streams`` and ``_changed`` are used, and while the file is written
        self._changing, self._writing = Lock(), Lock()
        self._changed: set[bytes] = set()
        #: what the file says; a size of 0 means that it has to be written again as a whole
        self._described: dict[bytes, Description] = {}
        self._listed: frozenset[str] | None = None
        self._size = self._first_size = 0
        self._closed = False
        self._is_wide = self._data.startswith(_WIDE_MAGIC)

    def cipher(self, salt: int) -> int:
        """The cipher of the first frame, before :meth:`load`."""
        head = frames.parse_head(self._data, len(MAGIC), salt)
        return frames.PLAIN if head is None else head.cipher

    def load(self, reading: Framing, writing: Framing) -> None:
        """Decode the file. The framings differ when the store gets its first key."""
        self._framing = writing
        cipher = self.cipher(reading.salt)
        data, self._data = self._data, b""
        self.is_whole = data.startswith((MAGIC, _WIDE_MAGIC))
        self.is_damaged = self.exists and not self.is_whole
        ends: dict[bytes, bytes] = {}
        at = len(MAGIC)
        while 0 <= at < len(data):
            head = frames.parse_head(data, at, reading.salt)
            items = head and reading.decode(data[at : at + head.length], at)
            if head is None or not items:
                self.is_whole = False
                following = data.find(frames.MAGIC, at + 1)
                end = at + head.length if head else following
                if at < end <= len(data):
                    self.is_damaged |= not may_be_torn(data[at:end], at, is_last=following < 0)
                at = following
            else:
                self._apply(items, ends, is_authentic=bool(head.cipher))
                at += head.length
        for stream_id, numbers in ends.items():
            if description := self._described.get(stream_id):
                end, *others = _end.unpack_from(numbers)
                end |= int.from_bytes(numbers[_end.size :], "little") << 64
                self.streams[stream_id] = KnownStream._make((end, *others, description))
        self._listed = self.unencrypted
        if self.is_whole and cipher == writing.cipher:
            self._size = len(data)
            self._first_size = sum(len(each.config) for each in self._described.values())

    def _apply(self, items: bytes, ends: dict[bytes, bytes], *, is_authentic: bool) -> None:
        at = 0
        while at < len(items):
            kind, stream_id, length = _item.unpack_from(items, at)
            at += _item.size + length
            rest = items[at - length : at]
            if kind == _END:
                ends[stream_id] = rest
            elif kind == _DESCRIPTION:
                account, name, created, config, lost, *others = json.loads(rest)
                self._described[stream_id] = Description(
                    account, name, created, config.encode("latin-1"), (*map(tuple, lost),), *others
                )
            elif kind == _GONE:
                ends.pop(stream_id, None)
                self._described.pop(stream_id, None)
            elif kind == _UNENCRYPTED and is_authentic:
                self.unencrypted = frozenset(rest.decode().split())

    def put(self, stream_id: bytes, known: KnownStream) -> bool:
        """Change a stream with the next write; return whether that is a change."""
        if self.streams.get(stream_id) == known:
            return False
        with self._changing:
            self.streams[stream_id] = known
            self._changed.add(stream_id)
        return True

    def discard(self, stream_id: bytes) -> bool:
        """Remove a stream with the next write; return whether it was known."""
        with self._changing:
            self._changed.add(stream_id)
            return self.streams.pop(stream_id, None) is not None

    def write(self, *, sync: bool = False, close: bool = False) -> None:
        """Write the changes.

        :param sync: return when they are on disk.
        :param close: refuse later writes, as another server may have the store then.
        :raises OSError: the file still has an earlier state; the next call tries again.
        """
        with self._writing:
            if self._closed:
                raise OSError(None, "the store is closed")
            self._closed = close
            size, self._size = self._size, 0
            whole = not size or size > 2 * self._first_size + _SURPLUS
            with self._changing:
                whole |= not self._is_wide and _has_wide_end(map(self.streams.get, self._changed))
                names, self._changed = self.streams if whole else self._changed, set()
                changes = {each: self.streams.get(each) for each in names}
            if whole:
                self._size = self._first_size = self._replace(changes)
            else:
                self._size = self._append(changes, size, sync=sync)

    def _append(self, changes: dict[bytes, KnownStream | None], size: int, *, sync: bool) -> int:
        data = self._encode(self._items(changes), size)
        if data or sync:
            descriptor = self._disk.open(self.path)
            try:
                self._disk.write(descriptor, data, size)
                if sync:
                    self._disk.sync(descriptor)
            finally:
                self._disk.close(descriptor)
        return size + len(data)

    def _replace(self, streams: dict[bytes, KnownStream | None]) -> int:
        self._described, self._listed = {}, None
        self._is_wide = _has_wide_end(streams.values())
        data = _WIDE_MAGIC if self._is_wide else MAGIC
        data += self._encode(self._items(streams), len(data))
        disk, new = self._disk, f"{self.path}.new"
        try:
            disk.replace(new, data)
            descriptor = disk.open(new)
            try:
                disk.sync(descriptor)
            finally:
                disk.close(descriptor)
        except OSError:
            with contextlib.suppress(OSError):
                disk.remove(new)
            raise
        disk.rename(new, self.path)
        disk.sync_directory(self._directory)
        return len(data)

    def _items(self, changes: dict[bytes, KnownStream | None]) -> Iterator[bytes]:
        """Encode what the file does not say yet."""
        unencrypted = self.unencrypted
        if unencrypted is not None and unencrypted != self._listed:
            self._listed = unencrypted
            yield _encode_item(_UNENCRYPTED, b"", " ".join(sorted(unencrypted)).encode())
        for stream_id, known in changes.items():
            if known is None:
                if self._described.pop(stream_id, None):
                    yield _encode_item(_GONE, stream_id, b"")
                continue
            upper, end = divmod(known.end, 1 << 64)
            numbers = _end.pack(end, *known[1:4]) + (upper.to_bytes(8, "little") if upper else b"")
            item, description = _encode_item(_END, stream_id, numbers), known.description
            if self._described.get(stream_id) != description:
                self._described[stream_id] = description
                fields = *description[:3], description.config.decode("latin-1"), *description[4:]
                item += _encode_item(_DESCRIPTION, stream_id, json.dumps(fields).encode())
            yield item

    def _encode(self, items: Iterable[bytes], offset: int) -> bytes:
        out, contents = bytearray(), bytearray()
        for item in items:
            contents += item
            if len(contents) >= _FRAME:
                out += self._framing.encode(contents, offset + len(out))
                contents = bytearray()
        if contents:
            out += self._framing.encode(contents, offset + len(out))
        return bytes(out)


def _has_wide_end(streams: Iterable[KnownStream | None]) -> bool:
    return any(known.end >> 64 for known in streams if known)


def _encode_item(kind: int, stream_id: bytes, rest: bytes) -> bytes:
    return _item.pack(kind, stream_id, len(rest)) + rest
