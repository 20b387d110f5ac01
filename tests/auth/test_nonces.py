"""Clients and leaf nodes prove that they have the key of their user."""

from __future__ import annotations

import base64

import pytest

from pubsub.auth.nonces import check_key
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from pubsub.credentials.signatures import CLIENT_NONCE, LEAF_NONCE
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import ConnectionAttempt
from pubsub.values.links import PeerKind
from tests.support.credentials.post_quantum import NONCE, key_pair, made_signature


def attempt(signature: str, kind: PeerKind = PeerKind.CLIENT) -> ConnectionAttempt:
    return ConnectionAttempt({"sig": signature}, "192.0.2.1:5", nonce=NONCE, kind=kind)


@pytest.mark.parametrize("name", ["user", "user65", "user87", "short_user"])
def test_signature_of_a_client_is_accepted(name: str) -> None:
    check_key(key_pair(name).public_key, attempt(made_signature(name)), ALL_ALGORITHMS)


def test_signature_of_another_key_is_refused() -> None:
    with pytest.raises(AuthenticationFailed, match="does not match the key"):
        check_key(key_pair("user").public_key, attempt(made_signature("user65")), ALL_ALGORITHMS)


def test_leaf_nodes_and_clients_cannot_use_signatures_of_each_other() -> None:
    pair = key_pair("user")
    kinds = {PeerKind.CLIENT: CLIENT_NONCE, PeerKind.LEAF: LEAF_NONCE}
    for signed, context in kinds.items():
        signature = base64.b64encode(pair.sign(NONCE, context)).decode("ascii")
        for kind in kinds:
            if kind is signed:
                check_key(pair.public_key, attempt(signature, kind), ALL_ALGORITHMS)
                continue
            with pytest.raises(AuthenticationFailed, match="does not match the key"):
                check_key(pair.public_key, attempt(signature, kind), ALL_ALGORITHMS)


def test_algorithm_that_is_not_allowed_is_refused() -> None:
    with pytest.raises(AuthenticationFailed, match="user nkey algorithm ml-dsa-44 not allowed"):
        check_key(
            key_pair("user").public_key,
            attempt(made_signature("user")),
            AllowedAlgorithms(["ed25519"]),
        )
