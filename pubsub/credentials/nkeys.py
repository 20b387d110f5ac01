"""The text form of NKeys: a letter for the kind, the key and a checksum, in base32.

A public key has one byte of kind, 32 bytes of key, and a CRC-16 (XMODEM) in little-endian order. A
seed, which is the secret, has one more byte in front (``strkey.go`` of the ``nkeys`` library).

The public keys of post-quantum algorithms have thousands of letters. After the letter of the kind
come ``PQ`` and a letter for the algorithm. Subjects, file names and JWTs contain the *ID* of such a
key in its place: a hash in the same form, with a bit that tells the two apart. The ID of an Ed25519
key is the key itself.

Only :class:`KeyPair` needs cryptography, and loads the library for it.
"""

from __future__ import annotations

import base64
import binascii
import enum
import hashlib
import os
import re
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from pubsub.credentials import mldsa
from pubsub.credentials.algorithms import Algorithm
from pubsub.errors import CredentialsError

if TYPE_CHECKING:
    from nacl.signing import SigningKey

    from pubsub.credentials.xwing import CurvePublicKey

__all__ = [
    "KEY_BYTES",
    "LETTERS",
    "KeyKind",
    "KeyPair",
    "PublicKey",
    "algorithm_of",
    "decode_public_key",
    "encode_public_key",
    "is_key_id",
    "is_public_key",
    "key_id",
    "key_kind",
    "looks_secret",
    "read_key",
]

#: length of a public or secret key before encoding
KEY_BYTES = 32
_PUBLIC_LETTERS = 56
_SEED_LETTERS = 58
_LONG_SEED_LETTERS = 61
#: the bits of ``PQ`` in the four bytes before the seed of a post-quantum key
_LONG_SEED_HEAD = 0x1F0000
#: the kind of a seed, which becomes the first letter ``S``; the kind of its key is in the next bits
_SEED = 18 << 3


class KeyKind(enum.IntEnum):
    """The kind of the owner of a key. The first letter of the key shows it."""

    ACCOUNT = 0 << 3
    CLUSTER = 2 << 3
    SERVER = 13 << 3
    OPERATOR = 14 << 3
    USER = 20 << 3
    #: x25519, to encrypt
    CURVE = 23 << 3


_KINDS = frozenset(KeyKind)

#: the first letter of a public key, and the second of a seed
LETTERS = {
    "A": KeyKind.ACCOUNT,
    "C": KeyKind.CLUSTER,
    "N": KeyKind.SERVER,
    "O": KeyKind.OPERATOR,
    "U": KeyKind.USER,
    "X": KeyKind.CURVE,
}


def _encode(body: bytes) -> str:
    checksum = binascii.crc_hqx(body, 0).to_bytes(2, "little")
    return base64.b32encode(body + checksum).decode("ascii").rstrip("=")


def encode_public_key(kind: KeyKind, key: bytes) -> str:
    """Return the text of a public key of 32 bytes."""
    return _encode(bytes([kind]) + key)


def decode_public_key(text: str) -> tuple[KeyKind, bytes]:
    """Return the kind and the 32 bytes of a public key.

    :raises ValueError: the text is not a public key. The error does not contain it, since it may be
        a secret.
    """
    if len(text) != _PUBLIC_LETTERS:
        raise ValueError(f"a public key has {_PUBLIC_LETTERS} letters and digits")
    try:
        raw = base64.b32decode(text)
    except (ValueError, binascii.Error) as error:
        raise ValueError("a public key is written in base32") from error
    # a text with "=" at the end decodes to fewer bytes
    if len(raw) != 1 + KEY_BYTES + 2 or _encode(raw[:-2]) != text:
        raise ValueError("the checksum of the key is wrong")
    if raw[0] not in _KINDS:
        raise ValueError("it is not a public key")
    return KeyKind(raw[0]), raw[1:-2]


class PublicKey(NamedTuple):
    """A decoded public key of any algorithm, or its ID."""

    kind: KeyKind
    algorithm: Algorithm
    #: the key, or its hash if this is only an ID
    raw: bytes
    #: whether this is only the hash of a post-quantum key
    hashed: bool = False


#: the bits of ``PQ`` after the kind, and the bit of an ID, in a head of three bytes
_LONG_HEAD = 0x03E000
_HASHED = 0x000008
#: the letter after ``PQ``: its number in base32
_LONG_ALGORITHMS = {
    26: Algorithm.ML_DSA_44,
    27: Algorithm.ML_DSA_65,
    29: Algorithm.ML_DSA_87,
    22: Algorithm.XWING,
}
_NUMBERS = {algorithm: number for number, algorithm in _LONG_ALGORITHMS.items()}
#: lengths of the keys; X-Wing's consists of one of its own and one of ML-DSA-44
_LONG_BYTES = {**mldsa.PUBLIC_BYTES, Algorithm.XWING: 1216 + 1312}
#: lengths of their hashes, which are SHA-2 of that length
_HASH_BYTES = {
    Algorithm.ML_DSA_44: 32,
    Algorithm.ML_DSA_65: 48,
    Algorithm.ML_DSA_87: 64,
    Algorithm.XWING: 32,
}
#: Number of decoded keys to remember, since each login needs those of its account and operator
#: several times. They use at most 2 MB.
_REMEMBERED = 256
#: letters of the longest key, one of ML-DSA-87
_MOST_LETTERS = 4156
_BASE32 = re.compile(r"[A-Z2-7]+\Z")
#: from the letters of base32 to the digits that ``int`` reads
_DIGITS = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", "0123456789abcdefghijklmnopqrstuv")


def _decode_long(text: str) -> bytes:
    """Decode base32 without padding and check the checksum; return ``b""`` if something is wrong.

    ``base64.b32decode`` needs longer for a post-quantum key than verifying its signature.
    """
    if len(text) > _MOST_LETTERS or not _BASE32.match(text):
        return b""
    size, rest = divmod(5 * len(text), 8)
    number = int(text.translate(_DIGITS), 32)
    # the last letter may contain bits that belong to no byte; they have to be zero
    if rest > 4 or number & ((1 << rest) - 1) or size < 4:
        return b""
    raw = (number >> rest).to_bytes(size, "big")
    return raw[:-2] if binascii.crc_hqx(raw[:-2], 0).to_bytes(2, "little") == raw[-2:] else b""


def _long_head(kind: KeyKind, algorithm: Algorithm, hashed: bool = False) -> bytes:
    number = kind << 16 | _LONG_HEAD | _NUMBERS[algorithm] << 4 | (_HASHED if hashed else 0)
    return number.to_bytes(3, "big")


@lru_cache(_REMEMBERED)
def read_key(text: str) -> PublicKey | None:
    """Decode a public key of any algorithm, or its ID; return ``None`` for any other text."""
    if len(text) == _PUBLIC_LETTERS:
        try:
            kind, raw = decode_public_key(text)
        except ValueError:
            return None
        curve = kind is KeyKind.CURVE
        return PublicKey(kind, Algorithm.X25519 if curve else Algorithm.ED25519, raw)
    decoded = _decode_long(text)
    head, raw = decoded[:3], decoded[3:]
    number = int.from_bytes(head, "big")
    algorithm = _LONG_ALGORITHMS.get(number >> 4 & 0x1F)
    if algorithm is None or head[0] & 0xF8 not in _KINDS:
        return None
    kind, hashed = KeyKind(head[0] & 0xF8), bool(number & _HASHED)
    size = _HASH_BYTES[algorithm] if hashed else _LONG_BYTES[algorithm]
    if (
        head != _long_head(kind, algorithm, hashed)
        or len(raw) != size
        or (kind is KeyKind.CURVE) != (algorithm is Algorithm.XWING)
    ):
        return None
    return PublicKey(kind, algorithm, raw, hashed)


def algorithm_of(text: str) -> Algorithm | None:
    """Return the algorithm of a public key or ID; ``None`` if the text is neither."""
    key = read_key(text)
    return None if key is None else key.algorithm


def key_kind(text: str) -> KeyKind | None:
    """Return the kind of a public key; ``None`` if the text is not one."""
    key = read_key(text)
    return None if key is None or key.hashed else key.kind


def is_public_key(text: str, *kinds: KeyKind) -> bool:
    """Whether the text is a public key of one of these kinds; of any kind without ``kinds``."""
    kind = key_kind(text)
    return kind is not None and (not kinds or kind in kinds)


def is_key_id(text: str, *kinds: KeyKind) -> bool:
    """Whether the text is the ID of a public key, such as the name of an account."""
    key = read_key(text)
    if key is None or key.algorithm.post_quantum != key.hashed:
        return False
    return not kinds or key.kind in kinds


@lru_cache(_REMEMBERED)
def key_id(text: str) -> str:
    """Return the ID of a public key. Any other text, such as an ID, is returned unchanged."""
    key = read_key(text)
    if key is None or key.hashed or not key.algorithm.post_quantum:
        return text
    name = f"sha{8 * _HASH_BYTES[key.algorithm]}"
    digest = hashlib.new(name, _long_head(key.kind, key.algorithm) + key.raw).digest()
    return _encode(_long_head(key.kind, key.algorithm, hashed=True) + digest)


def looks_secret(text: str) -> bool:
    """Whether the text may be a seed, or most of one, and so must not be shown in a message."""
    return text[:1] in "SP" and len(text) >= _PUBLIC_LETTERS - 8 and text[:_SEED_LETTERS].isalnum()


def _decode_seed(text: str) -> tuple[KeyKind, Algorithm, bytes]:
    raw = _decode_long(text) if len(text) in (_SEED_LETTERS, _LONG_SEED_LETTERS) else b""
    if not raw or raw[0] & 0xF8 != _SEED:
        raise CredentialsError("this is not the seed of an NKEY")
    try:
        kind = KeyKind((raw[0] & 7) << 5 | raw[1] >> 3 & 0x18)
    except ValueError:
        raise CredentialsError("this is the seed of an unknown kind of key") from None
    if len(text) == _SEED_LETTERS:
        algorithm = Algorithm.X25519 if kind is KeyKind.CURVE else Algorithm.ED25519
    else:
        found = _LONG_ALGORITHMS.get(int.from_bytes(raw[2:4], "big") >> 7)
        if found is None or (kind is KeyKind.CURVE) != (found is Algorithm.XWING):
            raise CredentialsError("this is the seed of an unknown kind of key")
        algorithm = found
    if raw[:-KEY_BYTES] != _seed_head(kind, algorithm):
        raise CredentialsError("this is not the seed of an NKEY")
    return kind, algorithm, raw[-KEY_BYTES:]


def _seed_head(kind: KeyKind, algorithm: Algorithm) -> bytes:
    start = _SEED << 8 | kind << 3
    if algorithm not in _NUMBERS:
        return start.to_bytes(2, "big")
    return (start << 16 | _LONG_SEED_HEAD | _NUMBERS[algorithm] << 7).to_bytes(4, "big")


class KeyPair:
    """A secret key with its public one. No ``repr`` shows the secret.

    :ivar public_key: in base32, with the letter of its kind.
    :ivar id: the public key, or for a post-quantum key the ID that JWTs contain in its place.
    :ivar algorithm: the algorithm of its signatures.
    :ivar seed: the secret, in base32.
    :raises pubsub.errors.CredentialsError: ``seed`` is not a seed. The error does not contain it.
    """

    def __init__(self, seed: str) -> None:
        self.seed = seed.strip()
        kind, self.algorithm, self._raw = _decode_seed(self.seed)
        self._key: SigningKey | None = None
        if self.algorithm.post_quantum:
            if self.algorithm is Algorithm.XWING:
                from pubsub.credentials import xwing

                raw = xwing.public_key(self._raw)
            else:
                raw = mldsa.public_key(self.algorithm, self._raw)
            self.public_key = _encode(_long_head(kind, self.algorithm) + raw)
        else:
            self.public_key = encode_public_key(kind, self._short_key(kind))
        self.id = key_id(self.public_key)

    def _short_key(self, kind: KeyKind) -> bytes:
        from nacl.public import PrivateKey
        from nacl.signing import SigningKey

        if kind is KeyKind.CURVE:
            return bytes(PrivateKey(self._raw).public_key)
        self._key = SigningKey(self._raw)
        return bytes(self._key.verify_key)

    @classmethod
    def generate(cls, letter: str, algorithm: Algorithm | None = None) -> KeyPair:
        """Generate a key pair of the kind that has this letter in :data:`LETTERS`.

        :param algorithm: one of ML-DSA, or X-Wing for a curve key; by default, the one that all
            clients support.
        """
        head = _seed_head(LETTERS[letter], algorithm or Algorithm.ED25519)
        return cls(_encode(head + os.urandom(KEY_BYTES)))

    def sign(self, message: bytes, context: bytes = b"") -> bytes:
        """Return the signature of the message.

        :param context: the purpose of the signature, which only ML-DSA uses.
        :raises pubsub.errors.CredentialsError: it is a curve key, which can only encrypt.
        """
        if self.algorithm in mldsa.SIGNATURE_BYTES:
            return mldsa.sign(self.algorithm, self._raw, message, context)
        if self._key is None:
            raise CredentialsError("a curve key cannot sign")
        return bytes(self._key.sign(message).signature)

    def seal(self, data: bytes, recipient: str) -> bytes:
        """Encrypt and sign data for the owner of a public key. Both keys are those of X-Wing.

        :raises pubsub.errors.CredentialsError: they are not.
        """
        from pubsub.credentials import xwing

        return xwing.seal(data, self._raw, _xwing_key(self.public_key), _xwing_key(recipient))

    def open(self, data: bytes, sender: str) -> bytes:
        """Decrypt data that the owner of a public key has encrypted for this one.

        :raises pubsub.errors.CredentialsError: it has not, or the keys are not those of X-Wing.
        """
        from pubsub.credentials import xwing

        keys = _xwing_key(self.public_key), _xwing_key(sender)
        return xwing.open_message(data, self._raw, *keys)

    def __repr__(self) -> str:
        return f"<KeyPair {self.id}>"


def _xwing_key(text: str) -> CurvePublicKey:
    from pubsub.credentials.xwing import CurvePublicKey

    key, identifier = read_key(text), read_key(key_id(text))
    if key is None or identifier is None or key.hashed or key.algorithm is not Algorithm.XWING:
        raise CredentialsError("not a public curve key with X-Wing")
    return CurvePublicKey(key.raw, identifier.raw)
