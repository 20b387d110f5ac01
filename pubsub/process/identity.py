"""The identity of the server: its id, its keys, and the Python version.

The id of a server is the public part of an ed25519 key, written as an NKEY (``N…``).
"""

from __future__ import annotations

import os
import platform
from collections.abc import Callable

from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey
from nacl.signing import SigningKey
from zope.interface import implementer

from pubsub.credentials.nkeys import KEY_BYTES, KeyKind, decode_public_key, encode_public_key
from pubsub.errors import CredentialsError
from pubsub.interfaces import IServerIdentity

__all__ = ["ServerIdentity", "runtime_name"]

#: version prefix of the encrypted format of nkeys, and the length of its nonce
_SEALED = b"xkv1"
_NONCE_BYTES = 24


def _curve_key(text: str) -> bytes:
    """Decode the 32 bytes of a public curve NKEY (``X…``)."""
    try:
        kind, key = decode_public_key(text)
    except ValueError:
        kind, key = KeyKind.SERVER, b""
    if kind is not KeyKind.CURVE:
        raise CredentialsError("not a public curve key")
    return key


@implementer(IServerIdentity)
class ServerIdentity:
    """The keys of one server, generated at each start and never stored on disk.

    :param random_bytes: ``os.urandom``, or a fixed function in tests.
    """

    def __init__(self, random_bytes: Callable[[int], bytes] = os.urandom) -> None:
        self._random = random_bytes
        self._signing_key = SigningKey(random_bytes(KEY_BYTES))
        self._private_key = PrivateKey(random_bytes(KEY_BYTES))
        #: the public key: 56 characters, beginning with ``N``
        self.server_id = encode_public_key(KeyKind.SERVER, bytes(self._signing_key.verify_key))
        #: the public curve key (``X…``) with which others encrypt messages to this server
        self.xkey = encode_public_key(KeyKind.CURVE, bytes(self._private_key.public_key))

    def __repr__(self) -> str:
        return f"<ServerIdentity {self.server_id}>"

    def sign(self, data: bytes) -> bytes:
        """Return the ed25519 signature of ``data``, 64 bytes."""
        return bytes(self._signing_key.sign(data).signature)

    def seal(self, data: bytes, recipient: str) -> bytes:
        """Encrypt ``data`` for the owner of the public curve key ``recipient``, in the format
        ``xkv1`` of nkeys.

        :raises pubsub.errors.CredentialsError: ``recipient`` is not such a key.
        """
        box = self._box(recipient)
        nonce = self._random(_NONCE_BYTES)
        return _SEALED + nonce + bytes(box.encrypt(data, nonce).ciphertext)

    def open(self, data: bytes, sender: str) -> bytes:
        """Decrypt data from the owner of the public curve key ``sender``.

        :raises pubsub.errors.CredentialsError: the data is not encrypted, or was encrypted with
            another key.
        """
        box = self._box(sender)
        start = len(_SEALED) + _NONCE_BYTES
        if not data.startswith(_SEALED) or len(data) <= start:
            raise CredentialsError("not in the format xkv1")
        try:
            return bytes(box.decrypt(data[start:], data[len(_SEALED) : start]))
        except (CryptoError, ValueError) as error:
            raise CredentialsError("could not decrypt input") from error

    def _box(self, other: str) -> Box:
        return Box(self._private_key, PublicKey(_curve_key(other)))


def runtime_name() -> str:
    """Return the interpreter and its version, such as ``CPython 3.15.1``, for the field of INFO
    that contains the Go version in nats-server."""
    return f"{platform.python_implementation()} {platform.python_version()}"
