"""Finds the store of a server without ``store_dir``, and moves it out of the temporary directory.

The place follows from the environment and the files alone, so ``pubsub-admin`` finds it, too. The
user's store in the temporary directory is the one in use until its copy in the state directory is
complete, and has its name. A move that fails or is interrupted therefore loses nothing.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from zlib import crc32

from twisted.logger import Logger

from pubsub.errors import ConfigError
from pubsub.health.conditions import SECOND_STORE, HealthProblem
from pubsub.jetstream.other_stores import other_stores
from pubsub.jetstream.store.files.disk import Disk
from pubsub.runtime.durable import sync_file_system
from pubsub.runtime.planted import refuse_planted
from pubsub.runtime.portable_files import free_bytes

__all__ = ["SUBDIRECTORY", "check_default_store", "default_store", "move_default_store"]

#: The subdirectory of ``store_dir``, which separates these files from those of nats-server.
SUBDIRECTORY = "pubsub"
#: The files that a running server locks, by ``backend``. The lock of a plugin is unknown, and the
#: files of PostgreSQL are a cache, so those stores do not move.
_LOCKS = {"file": "pubsub-store", "sqlite": "streams.sqlite-lock"}
#: the ``TMPDIR`` that macOS gives each user
_MACOS = re.compile(r"(/private)?/var/folders/[^/]+/[^/]+/T")
_log = Logger()


def default_store() -> Path:
    """Return the directory of the streams, without changing any file."""
    temporary, lasting = _temporary_store(), _lasting_store()
    if lasting is None or (_is_own(temporary) and not _has_files(lasting)):
        return temporary
    return lasting


def check_default_store() -> list[HealthProblem]:
    """Log if a reboot may delete the store, and name the temporary streams that are not served.

    :returns: the warning about a second store of this user, if there is one.
    :raises ConfigError: the only place belongs to another user.
    """
    store, temporary = default_store(), _temporary_store()
    if store == temporary:
        if _is_foreign(store):
            raise ConfigError(f"jetstream: {store} is in another user's directory; set store_dir")
        text = "Temporary storage directory used, data could be lost on system reboot: {path}"
        _log.warn(text, path=str(store))
        return []
    problems = []
    if _is_own(temporary) and temporary.resolve() != store.resolve():
        text = (
            f"{temporary} has a second store, which is not served: start a server with the "
            f"store_dir {temporary.parent} to back up its streams, or delete it"
        )
        _log.warn("{text}", text=text)
        problems.append(SECOND_STORE.problem(text))
    elif os.path.lexists(temporary) and _is_foreign(temporary) and not _has_files(store):
        _log.warn("{path} belongs to another user, and is not served", path=str(temporary))
    with suppress(OSError):
        for other in other_stores(temporary, "file"):
            if other.owner == "nats-server":
                _log.warn("{store}", store=str(other))
    return problems


def move_default_store(backend: str) -> None:
    """Move the user's temporary store to the state directory, if that has none. Log a failure."""
    old, new = _temporary_store(), _lasting_store()
    # A link is the user's own choice of a place.
    if new is None or default_store() != old or old.is_symlink() or backend not in _LOCKS:
        return
    _log.info("JetStream: moving the store from {old} to {new}", old=str(old), new=str(new))
    try:
        _move(old, new, _LOCKS[backend])
    except OSError as error:
        reason = "it is in use" if error.errno == errno.EAGAIN else str(error)[:500]
        _log.warn("JetStream: cannot move {old}: {reason}", old=str(old), reason=reason)


# the places


def _chosen_directory() -> Path | None:
    """``TMPDIR``, if the user has set it, and Python would use it."""
    name = os.environ.get("TMPDIR")
    if not name or not _is_writable(path := Path(os.path.abspath(name))):
        return None
    return path


def _temporary_store() -> Path:
    try:
        base = _chosen_directory() or Path(tempfile.gettempdir())
    except FileNotFoundError:
        # None is writable. A store that needs the directory reports that when it opens.
        base = Path(os.environ.get("TMPDIR") or "/tmp")
    return base / "nats" / "jetstream" / SUBDIRECTORY


def _lasting_store() -> Path | None:
    """The store in a state directory, unless ``TMPDIR`` overrides that, or there is none."""
    chosen = _chosen_directory()
    if chosen is not None and not _MACOS.fullmatch(chosen.as_posix()):
        return None
    # systemd separates several with colons
    unit = Path(os.environ.get("STATE_DIRECTORY", "").partition(os.pathsep)[0], SUBDIRECTORY)
    if _is_usable(unit):
        return unit
    from platformdirs import user_state_dir

    try:
        home = Path(user_state_dir("pubsub", appauthor=False), SUBDIRECTORY)
    except RuntimeError:
        # the user has no home
        return None
    # sudo may keep the HOME of another user
    return home if _is_usable(home) and _owner(_nearest(home)) in (0, _user()) else None


def _is_usable(store: Path) -> bool:
    # A store that has become read-only must stop the start, or the server would begin empty.
    return store.is_absolute() and (os.path.lexists(store) or _is_writable(_nearest(store)))


def _nearest(path: Path) -> Path:
    return next((each for each in (path, *path.parents) if os.path.lexists(each)), path)


def _is_writable(directory: Path) -> bool:
    return os.path.isdir(directory) and os.access(directory, os.W_OK | os.X_OK)


def _has_files(store: Path) -> bool:
    try:
        return bool(os.listdir(store))
    except OSError as error:
        return error.errno not in (errno.ENOENT, errno.ENOTDIR)


def _user() -> int:
    # On Windows, the owner of each file is 0, and each user has a temporary directory.
    return os.geteuid() if hasattr(os, "geteuid") else 0


def _owner(path: Path) -> int:
    return path.lstat().st_uid


def _is_foreign(temporary: Path) -> bool:
    """Whether another user has made a temporary store, or has prepared its place."""
    try:
        for parent in temporary.parent.parent, temporary.parent:
            refuse_planted(parent)
        if (nearest := _nearest(temporary)) == temporary:
            return _owner(nearest) != _user()
        return temporary.parents[2] in nearest.parents and _owner(nearest) not in (0, _user())
    except OSError as error:
        return isinstance(error, PermissionError)


def _is_own(temporary: Path) -> bool:
    return os.path.isdir(temporary) and not _is_foreign(temporary) and _has_files(temporary)


# the move


def _move(old: Path, new: Path, lock: str) -> None:
    """Copy a store, and replace it by a link, through which earlier releases find the streams.

    :raises OSError: the store has stayed where it was.
    """
    # The lock of the old store also protects these names.
    copy = new.with_name(f"{new.name}.moving-{crc32(os.fsencode(old)):08x}")
    link, moved = old.with_name(f"{old.name}.link"), old.with_name(f"{old.name}.moved")
    locks = {lock, *(name for name in _LOCKS.values() if (old / name).exists())}
    with ExitStack() as held, ExitStack() as undo:
        _lock(old, locks, held)
        if old.is_symlink():
            # another server has just moved it
            return
        link.unlink(missing_ok=True)
        link.symlink_to(new, target_is_directory=True)
        undo.callback(link.unlink)
        undo.callback(shutil.rmtree, copy, ignore_errors=True)
        _copy(old, copy)
        _lock(copy, locks, held)
        copy.rename(new)
        undo.callback(new.rename, copy)
        Disk().sync_directory(str(new.parent))
        old.rename(moved)
        undo.callback(moved.rename, old)
        link.rename(old)
        undo.pop_all()
        # Or a power failure could bring back a part of the old store.
        with suppress(OSError):
            Disk().sync_directory(str(old.parent))
            shutil.rmtree(moved)


def _lock(store: Path, names: set[str], held: ExitStack) -> None:
    disk = Disk()
    for name in names:
        descriptor = disk.open(str(store / name))
        held.callback(disk.close, descriptor)
        disk.lock(descriptor)


def _copy(old: Path, copy: Path) -> None:
    # that of an interrupted move
    shutil.rmtree(copy, ignore_errors=True)
    copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Each start tries again, and must not fill the disk of other programs each time.
    if sum(each.lstat().st_size for each in old.rglob("*")) > free_bytes(str(copy.parent)):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(copy.parent))
    # copytree sets the permissions last
    copy.mkdir(mode=0o700)
    shutil.copytree(old, copy, symlinks=True, dirs_exist_ok=True)
    sync_file_system(copy)
