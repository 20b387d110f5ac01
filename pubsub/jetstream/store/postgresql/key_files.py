"""Reads and writes the contents of a file ``keys`` that are in the database."""

from __future__ import annotations

import tempfile
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.keys import load_secret
from pubsub.jetstream.store.postgresql.schemas import Unusable
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["NAME", "KeyFiles"]

#: The name of the file in a store.
NAME = "keys"


class _Outdated(Exception):
    """A key fits, and the file would be written again."""


class _ReadOnlyDisk(Disk):
    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        raise _Outdated


class KeyFiles:
    """Uses the keys of this server.

    :param keys: ``None`` if it has none.
    :param directory: for temporary files, which contain no secret in the clear.
    """

    def __init__(self, keys: EncryptionKeys | None, directory: str) -> None:
        self.keys = keys
        self._directory = directory

    def check(self, contents: bytes) -> None:
        """Check that this server can decrypt the secret in a file.

        :raises Unusable: it cannot.
        """
        with suppress(_Outdated):
            self._load(contents, _ReadOnlyDisk())

    def load(self, contents: bytes | None) -> tuple[bytes, bytes]:
        """Return the secret in a file, and the contents for the current key.

        :param contents: ``None`` for a new secret.
        :raises Unusable: no key fits.
        """
        return self._load(contents, Disk())

    def _load(self, contents: bytes | None, disk: Disk) -> tuple[bytes, bytes]:
        if self.keys is None:
            raise Unusable("the streams in the database are encrypted; set encryption_key")
        try:
            with tempfile.TemporaryDirectory(dir=self._directory) as directory:
                path = Path(directory, NAME)
                if contents is not None:
                    path.write_bytes(contents)
                try:
                    secret = load_secret(disk, directory, self.keys, create=contents is None)
                except StoreFailed as error:
                    reason = str(error).replace(f"{directory}/", "the file ")
                    raise Unusable(f"the database cannot be used: {reason}") from None
                return secret, path.read_bytes()
        except OSError as error:
            raise StoreFailed(f"cannot use {self._directory}: {error}") from error
