"""Signatures of the nonce in INFO. They prove that the client has the key, and cannot be replayed.

Used for NKeys, user JWTs and trusted proxies. The cryptographic libraries are imported when the
first signature has to be verified.

A signature with ML-DSA is made for one purpose, its *context*: a signature for a leaf node is not
valid for a client. Signatures with Ed25519 have no context.
"""

from __future__ import annotations

import base64
import re

from pubsub.credentials import mldsa
from pubsub.credentials.nkeys import KeyKind, read_key
from pubsub.errors import AuthenticationFailed, CredentialsError

__all__ = [
    "CLIENT_NONCE",
    "LEAF_NONCE",
    "PROXY_NONCE",
    "decode_signature",
    "is_signed_by",
    "verify_nonce",
]

#: the contexts of signatures in CONNECT, as in nats-server
CLIENT_NONCE = b"NATS client auth nonce v1"
LEAF_NONCE = b"NATS leaf auth nonce v1"
PROXY_NONCE = b"NATS proxy auth nonce v1"

#: length of an ed25519 signature
_BYTES = 64
_SIZES = frozenset({_BYTES, *mldsa.SIGNATURE_BYTES.values()})
#: in base64 without padding
_LENGTHS = frozenset((4 * size + 2) // 3 for size in _SIZES)
_RAW_URL = re.compile(r"[A-Za-z0-9_-]+\Z")
_STANDARD = re.compile(r"[A-Za-z0-9+/]+={0,2}\Z")


def decode_signature(text: str, standard: bool = True) -> bytes:
    """Decode a signature: URL-safe base64 without padding, or standard base64.

    :param standard: whether standard base64 is allowed (proxies must use the other form).
    :raises pubsub.errors.AuthenticationFailed: the text has neither form, or the length of no
        signature.
    """
    bare = text.rstrip("=") if len(text) <= max(_LENGTHS) + 2 else ""
    if len(bare) in _LENGTHS:
        padded = bare + "=" * (-len(bare) % 4)
        if _RAW_URL.match(text):
            return base64.urlsafe_b64decode(padded)
        if standard and text == padded and _STANDARD.match(text):
            return base64.b64decode(text)
    raise AuthenticationFailed("the signature is not 64 bytes in base64, nor one with ML-DSA")


def is_signed_by(public_key: str, message: bytes, signature: bytes, context: bytes = b"") -> bool:
    """Whether the owner of the public key (an NKEY of any kind but X) made the signature.

    Return False for a text that is not such a key.

    :param context: the purpose of the signature, which only ML-DSA uses.
    :raises pubsub.errors.CredentialsError: the library for this algorithm is not installed.
    """
    key = read_key(public_key)
    if key is None or key.hashed or key.kind is KeyKind.CURVE:
        return False
    if key.algorithm.post_quantum:
        return mldsa.is_signed(key.algorithm, key.raw, message, signature, context)
    try:
        from nacl.exceptions import CryptoError
        from nacl.signing import VerifyKey
    except ImportError as error:
        raise CredentialsError(f"to verify signatures, install PyNaCl: {error}") from error
    try:
        VerifyKey(key.raw).verify(message, signature)
    except CryptoError, ValueError:
        return False
    return len(signature) == _BYTES


def verify_nonce(
    public_key: str, nonce: bytes, signature: str, context: bytes = CLIENT_NONCE
) -> None:
    """Check that the owner of the key has signed the nonce.

    :param signature: the ``sig`` of CONNECT.
    :param context: the purpose for which it was signed.
    :raises pubsub.errors.AuthenticationFailed: the signature is missing, malformed or wrong; or
        there was no nonce, so that a signature could be replayed.
    """
    if not signature:
        raise AuthenticationFailed("the signature is missing")
    if not nonce:
        raise AuthenticationFailed("the server sent no nonce to sign")
    if not is_signed_by(public_key, nonce, decode_signature(signature), context):
        raise AuthenticationFailed("the signature does not match the key and the nonce")
