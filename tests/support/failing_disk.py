"""Lets the operations of a disk in memory fail with the errors of a healthy machine."""

from __future__ import annotations

import errno
import os

from tests.support.disk import TestDisk

#: the operations that can return each error
AFFECTED = {
    "EXDEV": {"rename"},
    "EMFILE": {"open", "map", "list", "sync_directory"},
    "ENOSPC": {"create", "write", "sync", "sync_directory", "make_directory", "rename"},
}


class Failing:
    """The faults of a disk, until its server is killed.

    :param overlay: whether the present directories are in the lower layer of an overlayfs.
    :ivar failed: the operation that :meth:`fail` has hit, if there were enough.
    """

    def __init__(self, disk: TestDisk, *, overlay: bool = False) -> None:
        self._disk = disk
        self._lower = {path for path, file in disk.tree.items() if overlay and file is None}
        self.failed = ""
        self.heal()

    def fail(self, number: int, error: str, *, lasts: bool, outside: str = "\0") -> None:
        """Fail one of the next operations, counted from 1, whatever its kind.

        :param lasts: also fail all later ones that can return this error.
        :param outside: the beginning of the paths that are exempt.
        """
        self._left, self._error, self._lasts, self._outside = number, error, lasts, outside
        self.failed = ""

    def heal(self) -> None:
        """Keep only the overlay; also after a kill."""
        self._error = ""
        self._disk.on_call = self._check
        self._disk.list = self._list  # type: ignore[method-assign]

    def _list(self, path: str) -> list[str]:
        self._check("list", path)
        return TestDisk.list(self._disk, path)

    def _check(self, name: str, path: str) -> None:
        if name == "open" and path not in self._disk.tree and self._error == "ENOSPC":
            name = "create"
        if self._error and not path.startswith(self._outside):
            self._left -= 1
            if not self._left or (self.failed and self._lasts and name in AFFECTED[self._error]):
                self.failed = self.failed or f"{name} {path}"
                number = getattr(errno, self._error)
                raise OSError(number, os.strerror(number))
        if name == "rename" and path in self._lower:
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
