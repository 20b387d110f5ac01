"""Which segments of an encrypted store may be unencrypted: those from before it got its key.

Anybody who can write to the directory can make an unencrypted file, so the store accepts only the
ones that it has found when it first had a key. The encrypted ``manifest`` lists them until they are
encrypted. When none is left, the ``keys`` say so, and the list does not matter any more.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.framed import file_id

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.framed import FramedDisk
    from pubsub.jetstream.store.files.manifest import Manifest

__all__ = ["find_unencrypted"]


def find_unencrypted(disk: FramedDisk, manifest: Manifest, directories: Iterable[str]) -> None:
    """Accept the listed segments that are still unencrypted; all of them if there is no list."""
    listed, found, is_certain = manifest.unencrypted, set[str](), True
    for directory in directories:
        try:
            paths = [
                f"{directory}/{name}" for name in disk.list(directory) if name.endswith(".log")
            ]
            paths = [each for each in paths if listed is None or file_id(each) in listed]
            plain = {file_id(each) for each in paths if disk.is_unencrypted(each)}
            found |= plain
            if listed is not None and len(plain) < len(paths):
                # a crash must not bring back the file that an encrypted one has replaced
                disk.sync_directory(directory)
        except OSError:
            # this stream will not be opened either
            is_certain = False
    if is_certain:
        manifest.unencrypted = frozenset(found)
    disk.unencrypted = found if is_certain or listed is None else set(listed)
