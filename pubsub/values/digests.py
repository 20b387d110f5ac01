"""Short hashes of names, for subjects and file names."""

from __future__ import annotations

from hashlib import sha256

__all__ = ["short_hash"]

_DIGITS = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"


def short_hash(name: str, length: int) -> bytes:
    """Return the hash of a name as ``length`` letters and digits, as nats-server does."""
    digest = sha256(name.encode("utf-8", "surrogateescape")).digest()
    return bytes(_DIGITS[byte % len(_DIGITS)] for byte in digest[:length])
