"""Finds the directories and keys that a command works with."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from pubsub.config.build import configure
from pubsub.errors import ConfigError, UsageError
from pubsub.parts.stores import store_directory
from pubsub.runtime.text_files import read_file

if TYPE_CHECKING:
    from pubsub.config.options import JetStreamOptions

__all__ = ["StorePlace", "check_owner", "find_place"]

#: the file that each store has
_MARKER = "pubsub-store"


@dataclass(frozen=True)
class StorePlace:
    """The directory of a store, and the options with which a server would open it."""

    directory: Path
    options: JetStreamOptions

    @property
    def exists(self) -> bool:
        """Whether there is a store in files; it may have lost its marker."""
        return (self.directory / _MARKER).exists() or (self.directory / "streams").is_dir()

    def check_existing(self) -> None:
        """Check that there is a store in files.

        :raises ConfigError: there is none.
        """
        if self.options.backend != "file":
            raise ConfigError(f"only the store 'file' is supported, not {self.options.backend!r}")
        if not self.exists:
            raise ConfigError(f"there are no streams of pubsub in {self.directory}")


def check_owner(directory: Path) -> None:
    """Check that new files in a directory will not belong to root if the server is another user.

    :raises UsageError: they would.
    """
    existing = next(path for path in (directory, *directory.parents) if path.exists())
    owner = existing.stat().st_uid
    if hasattr(os, "geteuid") and os.geteuid() == 0 != owner:
        raise UsageError(f"{existing} does not belong to root: run this with sudo -u '#{owner}'")


def find_place(config: str, directory: str) -> StorePlace:
    """Find a store.

    :param config: the path of the server's configuration file, or ``""``.
    :param directory: ``store_dir``, or its subdirectory with the streams; by default that of the
        configuration file, or else that of a server without one.
    :raises ConfigError: the configuration file is invalid.
    """
    loaded = configure(path=config, read_file=read_file, environ=os.environ)
    options = loaded.options.jetstream
    if directory:
        options = replace(options, store_dir=directory)
        if (Path(directory) / _MARKER).exists():
            return StorePlace(Path(directory), options)
    return StorePlace(store_directory(options), options)
