"""A *chain* is a snapshot of one stream and its increments. Each of them is a *link*.

A link is two pieces in ``chains/STREAM.START.RANDOM/``:

``NUMBER.RANDOM.s2``
    An archive (``jetstream/backups/formats.py``). The first link has the server's snapshot, byte
    for byte. The others have the new messages, and mostly the consumers and the server's records.

``NUMBER.RANDOM.index``
    Entries as in an archive (``jetstream/backups/archive.py``), each with an S2 stream as its
    payload. Numbers have 64 bits, and are little-endian.

    * ``link``: a :class:`ChainLink` in JSON. It names the archive, and the index before.
    * ``messages``, for each block of the archive's messages. The headers are their number, and
      their first and last sequence. The payload has all sequences if there is a gap; then, if
      the link ``has_subjects``, each subject with a space after it.
    * ``removed``: the positions (``index.py``) of the messages that the stream has removed since
      the link before, apart from those below ``floor``.

Runs that overlap add different links to the same one, so a directory can hold a tree of them.
"""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING

from pubsub.admin.backups.index import (
    MESSAGES,
    ChainIndex,
    compressed,
    expanded,
    pack_numbers,
    read_numbers,
)
from pubsub.admin.backups.pieces import BackupPiece, DamagedPiece, read_piece, write_piece
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, ArchiveReader, pack_entry

if TYPE_CHECKING:
    from pubsub.admin.backups.places import BackupPlace
    from pubsub.admin.move.side import Fields

__all__ = ["CHAINS", "DAY", "Chain", "ChainLink", "directory_of", "read_link", "start_of"]

CHAINS = "chains/"
#: Nanoseconds after its start within which runs use a chain.
DAY = 86_400 * 10**9
_DIRECTORY = re.compile(rf"{CHAINS}[\w-]*\.(\d{{1,20}})\.[0-9a-f]+/")
_LINK, _REMOVED = b"link", b"removed"


def directory_of(name: str) -> str:
    """The chain of a piece, with a slash at its end."""
    return name[: name.rfind("/") + 1]


def start_of(directory: str) -> int | None:
    """When the first run of a chain began; ``None`` if it is no chain."""
    found = _DIRECTORY.fullmatch(directory)
    return int(found[1]) if found else None


@dataclass
class ChainLink:
    """What a snapshot or an increment says about its stream.

    :ivar parent: the index of the link before; ``None`` for the snapshot.
    :ivar info: that of the stream; ``consumers``: theirs, by name.
    :ivar fingerprint: a digest of both from before anything was read. While it stays the same, runs
        use this link again.
    :ivar newest: the sequence and the time of the last message of the chain; zeros without one.
    :ivar floor: the position of the first message that the stream may still have.
    :ivar has_consumers: whether the archive has the consumers and records, which then replace those
        of earlier links.
    :ivar is_tar: whether the archive has the format of nats-server before 2.15. Then it has no
        blocks and no increments.
    """

    archive: BackupPiece
    parent: BackupPiece | None
    info: Fields
    consumers: dict[str, Fields]
    fingerprint: str
    newest: tuple[int, int] = (0, 0)
    floor: int = 0
    has_subjects: bool = False
    has_consumers: bool = True
    is_tar: bool = False


def _entries(place: BackupPlace, piece: BackupPiece) -> Iterator[ArchiveEntry]:
    reader = ArchiveReader()
    try:
        for chunk in read_piece(place, piece):
            yield from reader.feed(chunk)
    except ValueError:
        raise DamagedPiece(place, piece.name) from None


def read_link(
    place: BackupPlace, piece: BackupPiece
) -> tuple[ChainLink, list[ArchiveEntry] | None]:
    """Verify an index; return its link, and its other entries unless they are large.

    :raises DamagedPiece: it is.
    """
    entries = _entries(place, piece)
    first, rest = next(entries, END), None
    if piece.size < 16384:
        rest = [*entries]
    for _ in entries:
        pass
    link = ChainLink(**json.loads(expanded(first.payload)))
    link.archive, link.parent = (
        BackupPiece(*link.archive),
        link.parent and BackupPiece(*link.parent),
    )
    link.newest = link.newest[0], link.newest[1]
    return link, rest


@dataclass
class Chain:
    """A chain up to one of its links.

    :ivar head: that link; ``None`` until the snapshot is written.
    :ivar links: the index and the archive of each link, the snapshot first.
    :ivar with_consumers: the archive whose consumers count.
    """

    place: BackupPlace
    directory: str
    index: ChainIndex
    head: ChainLink | None = None
    links: list[tuple[BackupPiece, BackupPiece]] = field(default_factory=list)
    with_consumers: BackupPiece | None = None

    @classmethod
    def begin(cls, place: BackupPlace, stream: str, start: int, has_subjects: bool) -> Chain:
        """A chain without links. The name of its stream is there only for people."""
        name = re.sub(r"[^A-Za-z0-9_-]", "_", stream)[:64]
        directory = f"{CHAINS}{name}.{start}.{secrets.token_hex(4)}/"
        return cls(place, directory, ChainIndex(has_subjects))

    @classmethod
    def load(cls, place: BackupPlace, last: BackupPiece, *, with_messages: bool = True) -> Chain:
        """Read and verify the indexes up to one. A restore needs only the removals.

        :raises DamagedPiece: one is.
        """
        head, rest = read_link(place, last)
        found, link = [(last, head.archive, head.has_consumers, rest)], head
        while (piece := link.parent) is not None:
            link, rest = read_link(place, piece)
            found.append((piece, link.archive, link.has_consumers, rest))
        result = cls(place, directory_of(last.name), ChainIndex(head.has_subjects), head)
        result.index.removed.floor = head.floor
        try:
            for piece, archive, has_consumers, rest in reversed(found):
                result._note(piece, archive, has_consumers)
                if with_messages or len(result.links) > 1:
                    result._read(_entries(place, piece) if rest is None else rest, with_messages)
        except BaseException:
            result.index.close()
            raise
        return result

    def _read(self, entries: Iterable[ArchiveEntry], with_messages: bool) -> None:
        for entry in entries:
            if entry.name == MESSAGES and with_messages:
                self.index.load(entry)
            elif entry.name == _REMOVED:
                self.index.removed.add(read_numbers(expanded(entry.payload)))

    def _note(self, index: BackupPiece, archive: BackupPiece, has_consumers: bool) -> None:
        self.links.append((index, archive))
        if has_consumers:
            self.with_consumers = archive

    @property
    def last(self) -> BackupPiece:
        """The index of the head."""
        return self.links[-1][0]

    @property
    def sizes(self) -> list[int]:
        """The bytes of each link."""
        return [index.size + archive.size for index, archive in self.links]

    def next_archive(self) -> str:
        """A name that no other run uses."""
        return f"{self.directory}{len(self.links):04}.{secrets.token_hex(4)}.s2"

    def append(self, link: ChainLink, removed: Sequence[int] = ()) -> None:
        """Write the index of a link, with the messages that :attr:`index` has got since."""
        text = json.dumps(vars(link), separators=(",", ":")).encode()
        entries = chain(
            [ArchiveEntry(_LINK, payload=compressed(text))],
            self.index.unsaved(),
            [ArchiveEntry(_REMOVED, payload=compressed(pack_numbers(removed)))] * bool(removed),
            [END],
        )
        name = link.archive.name.removesuffix("s2") + "index"
        piece = write_piece(self.place, name, chain([MAGIC], map(pack_entry, entries)))
        self.head = link
        self._note(piece, link.archive, link.has_consumers)

    def check_present(self) -> None:
        """Check that all pieces exist with their sizes, without reading them.

        :raises DamagedPiece: one does not.
        """
        sizes = {each.name: each.size for each in self.place.entries(self.directory)}
        for name, size, _ in chain(*self.links):
            if sizes.get(name) != size:
                raise DamagedPiece(self.place, name, "damaged" if name in sizes else "missing")
