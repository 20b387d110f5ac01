"""The option allowed_algorithms."""

from __future__ import annotations

from pubsub.credentials.algorithms import Algorithm
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from tests.support.credentials.post_quantum import key_pair, made_id


def test_all_algorithms_are_allowed_by_default() -> None:
    for name in ("user", "user65", "user87", "short_user"):
        assert ALL_ALGORITHMS.allows_key(key_pair(name).public_key)
    assert ALL_ALGORITHMS.allows_jwt("ED25519")
    assert ALL_ALGORITHMS.allows_jwt("ML-DSA-44")


def test_only_named_algorithms_are_allowed() -> None:
    allowed = AllowedAlgorithms(["ML-DSA-44"])
    assert allowed.allows_key(key_pair("user").public_key)
    assert allowed.allows_key(made_id("user"))
    assert not allowed.allows_key(key_pair("user65").public_key)
    assert not allowed.allows_key(key_pair("short_user").public_key)
    assert not allowed.allows_key("no key")
    assert not allowed.allows(Algorithm.ED25519)
    assert not allowed.allows_jwt("ed25519-nkey")
    assert not allowed.allows_jwt("ml-dsa-44")


def test_new_jwts_can_be_required() -> None:
    allowed = AllowedAlgorithms(["ed25519-nkey"])
    assert allowed.allows_jwt("ED25519-NKEY")
    assert not allowed.allows_jwt("ed25519")
    assert allowed.allows_key(key_pair("short_user").public_key)
