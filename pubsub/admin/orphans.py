"""``pubsub-admin orphans``: lists and removes the objects of an archive that no stream needs.

A server may run meanwhile. It notes each upload before it begins, and drops that note only when a
file refers to the object. So this looks at the archive, then at the notes, then at the files: an
object in use is always among one of the last two. Release 0.6 notes nothing, so the uploads of a
segment that is still local also stay.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pubsub.admin.places import StorePlace, check_owner
from pubsub.errors import ConfigError, PubSubError
from pubsub.jetstream.store.archive_interfaces import EARLIER, IListedArchive
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.ownership import (
    COPY_MARK,
    NAME,
    STORE_MARK,
    ArchiveOwnership,
    UsedCopies,
)
from pubsub.parts.stores import open_archive

__all__ = ["handle_orphans"]


class _Found(NamedTuple):
    #: sizes by name: of objects whose stream is in the store, and of the others
    orphans: dict[str, int]
    unknown: dict[str, int]
    #: the objects with which copies of a store have announced themselves
    marks: list[str]
    #: those of other stores
    neighbours: list[str]
    #: orphans of segments that this store has not reached
    ahead: list[str]
    total: int


def _find(archive: IListedArchive, ownership: ArchiveOwnership, root: str) -> _Found:
    sizes = archive.sizes()
    begun = ownership.begun()
    used = UsedCopies(Disk(), root)
    # after a crash, a reference that was removed meanwhile may return
    busy = {each.partition(".")[0] for each in (*begun, *ownership.begun())}
    segments = sorted(name for name in sizes if NAME.fullmatch(name.partition(EARLIER)[0]))
    own = {name for name in ownership.marks() if name.startswith(STORE_MARK)}
    others = sorted({name for name in sizes if "/" not in name} - own)
    marks, neighbours = (
        [name for name in others if name.startswith(kind) and EARLIER not in name]
        for kind in (COPY_MARK, STORE_MARK)
    )
    found = _Found({}, {}, marks, neighbours, [], len(segments))
    for name in segments:
        stream, number = name.split("-")[:2]
        is_needed = name in used or name in busy or f"{stream}-{number}" in used.local
        # Release 0.6 used a name again after erasing a message, which the earlier version has.
        if EARLIER in name or not is_needed:
            (found.orphans if stream in used.streams else found.unknown)[name] = sizes[name]
            if stream in used.streams and int(number, 16) > used.streams[stream]:
                found.ahead.append(name)
    return found


def _doubt(ownership: ArchiveOwnership, found: _Found, unknown_streams: bool) -> str:
    """Why another store may need the objects."""
    if ownership.inherited is not None:
        return "this store is a copy, and its original may use these objects"
    if found.marks:
        return f"a copy of a store has uploaded to this archive ({', '.join(found.marks)})"
    if found.ahead:
        return f"{found.ahead[0]} is newer than this store, which may be a copy"
    if found.neighbours and unknown_streams:
        return f"another store has uploaded to this archive ({', '.join(found.neighbours)})"
    return ""


def handle_orphans(
    place: StorePlace, *, remove: bool, unknown_streams: bool, take_over: bool
) -> Iterator[str]:
    """Yield the lines of the report, while removing the objects if that is wanted.

    :param unknown_streams: also remove objects of streams that the store does not have.
    :param take_over: first declare that no other copy of this store is in use; with
        ``unknown_streams``, that no other store uses the archive.
    :raises PubSubError: the archive cannot be listed, or a removal is not safe.
    """
    place.check_existing()
    root = str(place.directory)
    archive = IListedArchive(open_archive(place.options, place.directory), None)
    if archive is None:
        raise ConfigError("add -c with a configuration that has the archive directory or s3")
    ownership = ArchiveOwnership(Disk(), root)
    ownership.load()
    # an earlier release notes no uploads, and another server's archive has only unknown streams
    if (remove or take_over) and not ownership.is_location(archive.location):
        raise PubSubError(f"no server of this release has opened {root} with this archive")
    found = _find(archive, ownership, root)
    if take_over:
        check_owner(place.directory)
        ownership.take_over()
        for mark in found.marks + found.neighbours * unknown_streams:
            archive.remove(mark)
        yield f"{root} is now the only owner of its archived segments"
    if doubt := "" if take_over else _doubt(ownership, found, unknown_streams):
        doubt += "; if this is the only one in use, add --take-over"
        if remove:
            raise PubSubError(f"nothing was removed: {doubt}")
    for kind, sizes in ("orphan", found.orphans), ("unknown stream", found.unknown):
        is_removed = remove and (unknown_streams or sizes is found.orphans)
        for name, size in sizes.items():
            if is_removed:
                archive.remove(name)
            yield f"{name}  {size} bytes  {kind}{', removed' * is_removed}"
    yield (
        f"objects: {found.total}, orphans: {len(found.orphans)}, "
        f"of unknown streams: {len(found.unknown)}"
    )
    if doubt:
        yield doubt
    if found.unknown and found.neighbours and not unknown_streams:
        yield "Another store has uploaded to this archive, and may need the unknown streams."
    elif found.unknown and not unknown_streams:
        yield (
            "An unknown stream was deleted, or belongs to another server. If no other server uses "
            "this prefix or directory, remove its objects with --remove --unknown-streams."
        )
