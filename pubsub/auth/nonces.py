"""Checks that a client or leaf node has the key of its user: it has signed the nonce in INFO."""

from __future__ import annotations

from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.nkeys import algorithm_of
from pubsub.credentials.signatures import CLIENT_NONCE, LEAF_NONCE, verify_nonce
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import ConnectionAttempt
from pubsub.values.links import PeerKind

__all__ = ["check_key"]


def check_key(key: str, attempt: ConnectionAttempt, allowed: AllowedAlgorithms) -> None:
    """Return normally if the owner of the public key connects.

    :raises pubsub.errors.AuthenticationFailed: the signature is missing or wrong, or the key has an
        algorithm that is not in ``allowed_algorithms``.
    """
    algorithm = algorithm_of(key)
    if algorithm is not None and not allowed.allows(algorithm):
        raise AuthenticationFailed(f"user nkey algorithm {algorithm.value} not allowed")
    context = LEAF_NONCE if attempt.kind == PeerKind.LEAF else CLIENT_NONCE
    verify_nonce(key, attempt.nonce, attempt.connect.get("sig", ""), context)
