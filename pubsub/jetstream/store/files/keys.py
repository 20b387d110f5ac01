"""The keys of an encrypted store.

The files of a store are encrypted with keys that are derived from one random *secret*. The file
``keys`` contains the secret, encrypted with a key that is derived from the server's
``encryption_key``. So a new ``encryption_key`` changes nothing but this file.

The file contains the same 91 bytes twice, so that one damaged sector does not make the whole store
unreadable: the text ``pubsub keys 1`` and a newline, the cipher, a salt, a nonce, and the secret.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING
from zlib import crc32

from twisted.logger import Logger

from pubsub.jetstream.store.files.frames import AES, CHACHA, Framing, make_aead
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["encrypted_framing", "load_secret", "plain_framing"]

_log = Logger()

_MAGIC = b"pubsub keys 1\n"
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


def load_secret(disk: Disk, directory: str, keys: EncryptionKeys, *, create: bool) -> bytes:
    """Return the secret of a store. If only the previous key fits, replace it by the current one.

    :param create: create a new secret if there is none yet.
    :raises StoreFailed: no key fits, or the file with the secret is missing or damaged.
    """
    try:
        import cryptography  # noqa: F401
    except ImportError:
        raise StoreFailed("encryption needs the package cryptography") from None
    path = f"{directory}/{_NAME}"
    cipher = _CIPHERS[keys.cipher]
    if _NAME not in disk.list(directory):
        if not create:
            raise StoreFailed(f"{path} is missing, and without it, no stream can be decrypted")
        secret = os.urandom(_SECRET)
        _save(disk, directory, _wrap(secret, keys.current, cipher))
        return secret
    descriptor = disk.open(path)
    try:
        copies = [disk.read(descriptor, _SIZE, offset) for offset in (0, _COPY)]
    finally:
        disk.close(descriptor)
    for key in filter(None, (keys.current, keys.previous)):
        for copy in copies:
            found = _unwrap(copy, key)
            if found is not None:
                if key != keys.current or copy[len(_MAGIC)] != cipher or copies[0] != copies[1]:
                    _save(disk, directory, _wrap(found, keys.current, cipher))
                    _log.info("The keys in {path} were encrypted again", path=path)
                return found
    if not any(copy.startswith(_MAGIC) for copy in copies):
        raise StoreFailed(f"{path} is damaged, or was written by a newer version of pubsub")
    tried = "neither encryption_key nor prev_encryption_key" if keys.previous else "encryption_key"
    raise StoreFailed(f"{tried} {'is' if keys.previous else 'is not'} the key of the streams there")


def _derive(key: str, salt: bytes) -> bytes:
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(SHA256(), _SECRET, salt, b"pubsub store").derive(key.encode())


def _wrap(secret: bytes, key: str, cipher: int) -> bytes:
    salt, nonce = os.urandom(_SALT), os.urandom(_NONCE)
    head = _MAGIC + bytes([cipher]) + salt
    return head + nonce + make_aead(cipher, _derive(key, salt)).encrypt(nonce, secret, head)


def _unwrap(data: bytes, key: str) -> bytes | None:
    from cryptography.exceptions import InvalidTag

    start = len(_MAGIC) + 1
    if len(data) < _SIZE or not data.startswith(_MAGIC):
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
