"""Decrypts nats-server's files.

Each file with a key (``*.key``) contains a random seed, encrypted with a key that is derived from
the server's key, the account, and a name. The seed decrypts the other files of the same place:
messages by a stream cipher, everything else by the AEAD with the same cipher.
"""

from __future__ import annotations

import hmac
import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING

from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt
from nacl.exceptions import CryptoError

if TYPE_CHECKING:
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["FileKey", "open_key"]

#: the size of the nonce by cipher
_NONCES = {"chachapoly": 24, "aes": 16}
#: the first words of the state of ChaCha20: "expand 32-byte k"
_CONSTANTS = (0x61707865, 0x3320646E, 0x79622D32, 0x6B206574)


@dataclass(frozen=True)
class FileKey:
    """The key of some files."""

    cipher: str
    seed: bytes
    nonce: bytes

    def open(self, data: bytes) -> bytes | None:
        """Decrypt a small file, which begins with a nonce; ``None`` if the key does not fit."""
        size = _NONCES[self.cipher]
        return _decrypt(self.cipher, self.seed, data[:size], data[size:])

    def open_index(self, data: bytes) -> bytes | None:
        """Decrypt an ``.idx``, which uses the nonce of the key; ``None`` if the key does not
        fit."""
        return _decrypt(self.cipher, self.seed, self.nonce, data)

    def decipher(self, data: bytes) -> bytes:
        """Decrypt a file with messages."""
        from cryptography.hazmat.primitives.ciphers import Cipher
        from cryptography.hazmat.primitives.ciphers.algorithms import AES, ChaCha20
        from cryptography.hazmat.primitives.ciphers.modes import CTR

        if self.cipher == "aes":
            return Cipher(AES(self.seed), CTR(self.nonce)).decryptor().update(data)
        # XChaCha20: a counter of 4 bytes, 4 more zeros, and the rest of the nonce
        nonce = bytes(8) + self.nonce[16:]
        key = _derived(self.seed, self.nonce[:16])
        return Cipher(ChaCha20(key, nonce), None).decryptor().update(data)


def open_key(keys: EncryptionKeys, account: str, name: str, data: bytes) -> FileKey | None:
    """Decrypt a file with a key; ``None`` if none of the server's keys fits.

    :param name: what the key is for: ``STREAM``, ``STREAM:NUMBER`` or ``STREAM.CONSUMER``.
    """
    for key in (*keys.spellings(keys.current), *keys.spellings(keys.previous)):
        secret = hmac.digest(key.encode(), f"{account}{name}".encode(), "sha256")
        for cipher, size in _NONCES.items():
            nonce = data[:size]
            seed = _decrypt(cipher, secret, nonce, data[size:])
            if seed is not None:
                return FileKey(cipher, seed, nonce)
    return None


def _decrypt(cipher: str, key: bytes, nonce: bytes, data: bytes) -> bytes | None:
    """Check and decrypt data; ``None`` if the key does not fit."""
    if len(nonce) != _NONCES[cipher]:
        return None
    if cipher == "aes":
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        try:
            return AESGCM(key).decrypt(nonce, data, None)
        except InvalidTag:
            return None
    try:
        return crypto_aead_xchacha20poly1305_ietf_decrypt(data, None, nonce, key)
    except CryptoError:
        return None


def _derived(key: bytes, nonce: bytes) -> bytes:
    """HChaCha20: derive a key from 16 bytes of a nonce.

    The result consists of words of ChaCha20's state, before the first state is added to them. So it
    is the key stream minus that state.
    """
    from cryptography.hazmat.primitives.ciphers import Cipher
    from cryptography.hazmat.primitives.ciphers.algorithms import ChaCha20

    block = Cipher(ChaCha20(key, nonce), None).encryptor().update(bytes(64))
    words = struct.unpack("<16I", block)
    ends = (*words[:4], *words[12:])
    first = (*_CONSTANTS, *struct.unpack("<4I", nonce))
    mixed = [(word - start) & 0xFFFFFFFF for word, start in zip(ends, first, strict=True)]
    return struct.pack("<8I", *mixed)
