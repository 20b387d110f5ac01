"""Short hashes of names, for subjects and file names."""

from __future__ import annotations

from hashlib import sha256

__all__ = ["short_hash"]

_DIGITS = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_DIGIT_OF_BYTE = (_DIGITS * 5)[:256]


def short_hash(name: str, length: int) -> bytes:
    """Return the hash of a name as ``length`` letters and digits, as nats-server does."""
    digest = sha256(name.encode("utf-8", "surrogateescape")).digest()
    return digest[:length].translate(_DIGIT_OF_BYTE)
