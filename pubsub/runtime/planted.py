"""Refuses symbolic links and pipes that other users have created where the server writes files.

In a directory that others may write to, such as ``/tmp``, any user can create a symbolic link with
the name of the server's log that points to a file that only the server may change, or a pipe
without a reader, which would block the server. Links of the server's user and of root are accepted
(``/var/log/nats.log`` leads to ``/dev/stdout`` in many containers). Linux has the same rules for
such directories, ``fs.protected_symlinks`` and ``fs.protected_fifos``, which may be disabled.
"""

from __future__ import annotations

import errno
import os
import stat

__all__ = ["refuse_planted"]


def refuse_planted(path: str | os.PathLike[str]) -> None:
    """Check that ``path`` is safe to write to, or does not exist.

    :raises OSError: it is a link or pipe that belongs to neither the server's user nor root.
    """
    try:
        found = os.lstat(path)
    except FileNotFoundError:
        return
    kind = {stat.S_IFLNK: "symbolic link", stat.S_IFIFO: "pipe"}.get(stat.S_IFMT(found.st_mode))
    # On Windows, creating a link needs a privilege, and a file has no number of its owner.
    if kind and hasattr(os, "geteuid") and found.st_uid not in (0, os.geteuid()):
        raise OSError(errno.EPERM, f"it is a {kind} that belongs to another user", str(path))
