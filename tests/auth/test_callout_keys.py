"""Requests to auth callout services with post-quantum keys."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.auth.callout_answer import Callout
from pubsub.auth.callout_keys import CalloutKeys
from pubsub.credentials.algorithms import Algorithm
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.nkeys import KeyPair, algorithm_of
from pubsub.process.identity import ServerIdentity
from tests.auth.callout_service import Case
from tests.support.credentials.post_quantum import key_pair

LONG_USER = key_pair("user").public_key


def test_service_with_post_quantum_keys_decides() -> None:
    case = Case(issuer=key_pair("account"), curve=key_pair("curve"))
    for _ in range(2):
        assert case.authenticate().account == "A"
    first, second = case.service.requests
    assert first.server_id == second.server_id == first.claims.issuer
    assert algorithm_of(first.server_id) is Algorithm.ML_DSA_44
    assert first.claims.subject == key_pair("account").id
    assert first.message.payload.startswith(b"xkv2")


def test_answer_by_another_post_quantum_key_is_refused() -> None:
    case = Case(issuer=key_pair("account"))
    case.service.issuer = key_pair("scoped_signer")
    assert "issuer public key required" in case.refusal()


def test_answer_with_a_forbidden_algorithm_is_refused() -> None:
    case = Case(allowed=("ML-DSA-44",))
    assert 'algorithm not allowed: "ed25519-nkey"' in case.refusal()


@pytest.mark.parametrize(
    ("callout", "allowed", "expected"),
    [
        ({}, "", Algorithm.ED25519),
        ({"auth_users": ("auth", LONG_USER)}, "", Algorithm.ED25519),
        ({"auth_users": (LONG_USER,)}, "", Algorithm.ML_DSA_44),
        ({"auth_users": (LONG_USER,)}, "ed25519", Algorithm.ED25519),
        ({"issuer": key_pair("account").public_key}, "", Algorithm.ML_DSA_44),
        ({"xkey": key_pair("curve").public_key}, "ed25519 ML-DSA-87", Algorithm.ML_DSA_87),
        ({}, "ML-DSA-65", Algorithm.ML_DSA_65),
    ],
)
def test_requests_are_signed_with_the_algorithm_that_the_service_expects(
    callout: dict[str, Any], allowed: str, expected: Algorithm
) -> None:
    fields = {"account": "AUTH", "issuer": KeyPair.generate("A").public_key, **callout}
    identity = ServerIdentity()
    keys = CalloutKeys(identity, AllowedAlgorithms(allowed.split()))
    signer = keys.signer(Callout(**fields))
    assert algorithm_of(signer.server_id) is expected
    described = signer.describe({"name": "n", "id": "?"})
    assert described["id"] == signer.server_id
    assert bool(described["public_key"]) is expected.post_quantum
    assert (signer.server_id == identity.server_id) is not expected.post_quantum
