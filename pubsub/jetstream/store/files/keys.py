"""The keys of an encrypted store.

The files of a store are encrypted with keys that are derived from one random *secret*. The file
``keys`` contains the secret, encrypted with a key that is derived from the server's
``encryption_key``. So a new ``encryption_key`` changes nothing but this file.

The file contains the same 91 bytes twice, so that one damaged sector does not make the whole store
unreadable: the text ``pubsub keys 2`` and a newline, the cipher, a salt, a nonce, and the secret.
Version 1 has the same fields, and is used while the store may have files from before it got its key
(see ``unencrypted``). The text cannot be changed without the key.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import TYPE_CHECKING
from zlib import crc32

from twisted.logger import Logger

from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.frames import AES, CHACHA, Framing, make_aead
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["StoreKeys", "encrypted_framing", "load_secret", "plain_framing"]

_log = Logger()

_MIXED, _MAGIC = b"pubsub keys 1\n", b"pubsub keys 2\n"
_VERSION = 2
_FORMAT = re.compile(rb"pubsub keys ([0-9]+)\n")
_SALT, _NONCE, _SECRET, _TAG = 16, 12, 32, 16
_SIZE = len(_MAGIC) + 1 + _SALT + _NONCE + _SECRET + _TAG
#: the offset of the second copy: in another sector of any disk
_COPY = 4096
_NAME = "keys"
_CIPHERS = {"chacha": CHACHA, "chachapoly": CHACHA, "aes": AES}


def plain_framing(name: str) -> Framing:
    """The encoding of a file without encryption, by its ``file_id``."""
    return Framing(crc32(name.encode()))


def encrypted_framing(secret: bytes, cipher: str) -> Callable[[str], Framing]:
    """A function that returns the encoding of an encrypted file by its ``file_id``."""
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

    def framing(name: str) -> Framing:
        key = HKDFExpand(SHA256(), _SECRET, name.encode()).derive(secret)
        return Framing(crc32(name.encode()), key, _CIPHERS[cipher])

    return framing


class StoreKeys:
    """The secret of a store. If only the previous key fits, it is replaced by the current one.

    :param create: create a new secret if there is none yet.
    :ivar is_mixed: whether the store may have unencrypted files.
    :raises StoreFailed: no key fits, or the file with the secret is missing or damaged.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        keys: EncryptionKeys,
        findings: FileFindings,
        *,
        create: bool,
    ) -> None:
        try:
            import cryptography  # noqa: F401
        except ImportError:
            raise StoreFailed("encryption needs the package cryptography") from None
        self._disk, self._directory, self._keys = disk, directory, keys
        #: the spelling of the current key that the file needs
        self._key = keys.current
        path = f"{directory}/{_NAME}"
        if _NAME in disk.list(directory):
            self._load(path, findings)
            return
        if not create:
            findings.add(Fault.KEYS_MISSING, path)
        self.secret, self.is_mixed = os.urandom(_SECRET), True
        self._save()

    def _load(self, path: str, findings: FileFindings) -> None:
        disk, keys = self._disk, self._keys
        descriptor = disk.open(path)
        try:
            copies = [disk.read(descriptor, _SIZE, offset) for offset in (0, _COPY)]
        finally:
            disk.close(descriptor)
        current = keys.spellings(keys.current)
        for key in (*current, *keys.spellings(keys.previous)):
            for copy in copies:
                found = _unwrap(copy, key)
                if found is None:
                    continue
                self.secret, self.is_mixed = found, copy.startswith(_MIXED)
                if key in current:
                    self._key = key
                if copies[0] != copies[1]:
                    findings.add(Fault.KEYS_COPY_DAMAGED, path)
                    self._save()
                elif key not in current or copy[len(_MAGIC)] != _CIPHERS[keys.cipher]:
                    self._save()
                    _log.info("The keys in {path} were encrypted again", path=path)
                return
        versions = [int(named[1]) for named in map(_FORMAT.match, copies) if named]
        if max(versions, default=0) > _VERSION:
            findings.add(Fault.KEYS_NEWER, path, max(versions))
        if not versions or copies[0] != copies[1]:
            findings.add(Fault.KEYS_DAMAGED, path)
        if keys.previous:
            tried = "neither encryption_key nor prev_encryption_key is"
        else:
            tried = "encryption_key is not"
        raise StoreFailed(f"{tried} the key of the streams there")

    def all_encrypted(self) -> None:
        """Record that the store has no unencrypted files any more."""
        self.is_mixed = False
        self._save()

    def _save(self) -> None:
        magic, cipher = _MIXED if self.is_mixed else _MAGIC, _CIPHERS[self._keys.cipher]
        _save(self._disk, self._directory, _wrap(self.secret, self._key, cipher, magic))


def load_secret(disk: Disk, directory: str, keys: EncryptionKeys, *, create: bool) -> bytes:
    """Return the secret of a store, see :class:`StoreKeys`."""
    findings = FileFindings()
    secret = StoreKeys(disk, directory, keys, findings, create=create).secret
    for finding in findings.take():
        finding.log()
    return secret


def _derive(key: str, salt: bytes) -> bytes:
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(SHA256(), _SECRET, salt, b"pubsub store").derive(key.encode())


def _wrap(secret: bytes, key: str, cipher: int, magic: bytes) -> bytes:
    salt, nonce = os.urandom(_SALT), os.urandom(_NONCE)
    head = magic + bytes([cipher]) + salt
    return head + nonce + make_aead(cipher, _derive(key, salt)).encrypt(nonce, secret, head)


def _unwrap(data: bytes, key: str) -> bytes | None:
    from cryptography.exceptions import InvalidTag

    start = len(_MAGIC) + 1
    if len(data) < _SIZE or not data.startswith((_MIXED, _MAGIC)):
        return None
    head, nonce = data[: start + _SALT], data[start + _SALT : start + _SALT + _NONCE]
    aead = make_aead(head[-_SALT - 1], _derive(key, head[-_SALT:]))
    try:
        return aead.decrypt(nonce, data[len(head) + _NONCE :], head)
    except InvalidTag:
        return None


def _save(disk: Disk, directory: str, data: bytes) -> None:
    """Replace the file in one step."""
    path = f"{directory}/{_NAME}"
    disk.replace(f"{path}.new", data.ljust(_COPY, b"\0") + data)
    descriptor = disk.open(f"{path}.new")
    try:
        disk.sync(descriptor)
    finally:
        disk.close(descriptor)
    disk.rename(f"{path}.new", path)
    disk.sync_directory(directory)
