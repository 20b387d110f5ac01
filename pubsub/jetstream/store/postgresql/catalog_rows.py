"""The encoding of a stream in the table ``pubsub_streams``.

``account`` and ``stream`` are the primary key. A name that some database could not store or index
there is replaced by its hash, and ``names`` then has both names in JSON.

In an encrypted catalog, ``config`` consists of the number of the cipher, a nonce, and the encrypted
configuration, whose tag also authenticates the names.
"""

from __future__ import annotations

import hashlib
import json
import os
from typing import NamedTuple

from pubsub.jetstream.store.files.frames import AES, CHACHA, make_aead
from pubsub.store_interfaces import CatalogRecord

__all__ = ["CatalogRow", "RowCodec"]

#: The longest name in the primary key, whose entries may have 2,704 bytes.
_LONGEST = 255
_NONCE = 12


class CatalogRow(NamedTuple):
    """The columns of a stream."""

    account: str
    stream: str
    shard: int
    #: ``None`` for a deleted stream
    config: bytes | None
    names: str | None = None


def _key(name: str) -> str:
    if name.isascii() and name.isprintable() and len(name) <= _LONGEST:
        return name
    # no name that stays as it is contains a tab
    return f"sha256\t{hashlib.sha256(json.dumps(name).encode()).hexdigest()}"


def _names(account: str, stream: str) -> str:
    return json.dumps([account, stream])


class RowCodec:
    """Converts between records and rows.

    :param secret: that of an encrypted catalog.
    :param cipher: the option for new rows.
    """

    def __init__(self, secret: bytes = b"", cipher: str = "") -> None:
        self.is_encrypted = bool(secret)
        self._cipher = AES if cipher == "aes" else CHACHA
        self._aeads = {each: make_aead(each, secret) for each in (AES, CHACHA) if secret}

    def encode(self, record: CatalogRecord) -> CatalogRow:
        """Return the row of a record."""
        account, stream, shard, config = record
        names, key = _names(account, stream), (_key(account), _key(stream))
        if config and self.is_encrypted:
            nonce = os.urandom(_NONCE)
            encrypted = self._aeads[self._cipher].encrypt(nonce, config, names.encode())
            config = bytes([self._cipher]) + nonce + encrypted
        return CatalogRow(*key, shard, config or None, None if key == (account, stream) else names)

    def decode(self, row: CatalogRow) -> CatalogRecord:
        """Return the record of a row. One that was not written with the secret is that of a deleted
        stream, which the server with its shard corrects."""
        account, stream = json.loads(row.names) if row.names else row[:2]
        config = row.config or b""
        if config and self.is_encrypted:
            config = self._decrypt(config, _names(account, stream))
        return CatalogRecord(account, stream, row.shard, config)

    def _decrypt(self, config: bytes, names: str) -> bytes:
        from cryptography.exceptions import InvalidTag

        nonce, encrypted = config[1 : 1 + _NONCE], config[1 + _NONCE :]
        if config[0] not in self._aeads or not encrypted:
            return b""
        try:
            return self._aeads[config[0]].decrypt(nonce, encrypted, names.encode())
        except InvalidTag:
            return b""
