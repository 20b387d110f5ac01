"""Finds the stored state of a test server, which ``reset()`` deletes, and nothing else."""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = ["CannotReset", "delete", "is_shared", "stored_state"]

#: These need no search for plugins.
_BUILT_IN = ("file", "memory", "sqlite")
#: What this server and nats-server create in ``store_dir``. Other files there are the user's.
_SUBDIRECTORIES = ("pubsub", "jetstream")


class CannotReset(Exception):
    """The text says which state is not the fixture's own."""


def is_shared(backend: str) -> bool:
    """Whether several servers share a store, which is then in a database of its own."""
    if backend in _BUILT_IN:
        return False
    from pubsub.plugins import installed
    from pubsub.store_interfaces import ISharedStoreBackend

    return any(each.name == backend for each in installed(ISharedStoreBackend))


def stored_state(options: Options, directory: Path | None, base: Path) -> list[Path]:
    """Return the directories with the streams of a server.

    :param directory: that of the fixture, if it has one.
    :param base: the directory to which the paths in the options are relative.
    :raises CannotReset: the server has state in another place.
    """
    resolver, jetstream = options.resolver, options.jetstream
    # Only of this directory does a fixture know the first contents.
    copy = directory and directory.resolve() / "jwt"
    if resolver is not None and resolver.dir and (base / resolver.dir).resolve() != copy:
        raise CannotReset(
            f"the account JWTs in {resolver.dir} are not the fixture's copy; use resolver: "
            "MEMORY, or give a child server its configuration as a path"
        )
    if not jetstream.enabled:
        return []
    if is_shared(jetstream.backend):
        raise CannotReset(f"the store {jetstream.backend!r} is outside the fixture's directory")
    if jetstream.backend_options:
        raise CannotReset("backend_options may name a place outside the fixture's directory")
    if jetstream.archive is not None:
        raise CannotReset("the archive is outside the fixture's directory")
    if directory is None:
        raise CannotReset("a server with JetStream needs the argument directory")
    # Links are resolved, since they may lead anywhere.
    found = [(base / jetstream.store_dir / name).resolve() for name in _SUBDIRECTORIES]
    if not jetstream.store_dir or not all(directory.resolve() in each.parents for each in found):
        raise CannotReset(
            f"the store in {jetstream.store_dir or 'the default directory'} is outside "
            f"the fixture's directory {directory}; remove store_dir, and pass jetstream=True"
        )
    return found


def delete(directories: Iterable[Path]) -> None:
    """Delete those of the directories that exist."""
    for each in directories:
        if each.exists():
            shutil.rmtree(each)
