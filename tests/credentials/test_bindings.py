"""Post-quantum keys in JWTs belong to their subjects."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from pubsub.credentials.bindings import check_bindings
from pubsub.credentials.claims import AuthorizationResponseClaims, Claims
from pubsub.credentials.jwt import decode, encode
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import CredentialsError
from tests.support.credentials.post_quantum import key_pair

LONG = {name: key_pair(name) for name in ("operator", "account", "user")}
SHORT = {name: KeyPair.generate(name[0].upper()) for name in LONG}
SIGNERS = {"operator": "operator", "account": "operator", "user": "account"}


def refusal(kind: str, pair: KeyPair, nats: Mapping[str, Any], signer: KeyPair) -> str:
    claims = {"sub": pair.id, "nats": {"type": kind, **nats}}
    token = encode(claims, signer.public_key, signer.sign)
    with pytest.raises(CredentialsError) as caught:
        decode(token, lambda identifier: signer.public_key)
    return str(caught.value)


@pytest.mark.parametrize("kind", list(LONG))
def test_subject_needs_its_public_key(kind: str) -> None:
    signer = LONG[SIGNERS[kind]]
    assert refusal(kind, LONG[kind], {}, signer) == "post-quantum subject requires public_key"
    wrong = {"public_key": key_pair("short_user").public_key + "A"}
    assert refusal(kind, LONG[kind], wrong, signer) == "public_key is not a public key"


@pytest.mark.parametrize("kind", ["operator", "user"])
def test_key_of_another_subject_is_refused(kind: str) -> None:
    other = {"operator": "operator_signer", "user": "user65"}[kind]
    nats = {"public_key": key_pair(other).public_key}
    signer = LONG[SIGNERS[kind]]
    assert refusal(kind, LONG[kind], nats, signer) in (
        "public_key does not match subject",
        "token algorithm does not match key",
    )


@pytest.mark.parametrize("kind", ["account", "user"])
def test_weaker_keys_cannot_sign_stronger_ones(kind: str) -> None:
    nats = {"public_key": LONG[kind].public_key}
    assert refusal(kind, LONG[kind], nats, SHORT[SIGNERS[kind]]) == (
        f"token algorithm does not match key: classical issuer cannot sign post-quantum {kind}"
    )


def test_signing_keys_are_public_keys() -> None:
    nats = {"public_key": LONG["account"].public_key}
    for keys, problem in {
        (key_pair("scoped_signer").id,): "a signing key is not a public key",
        (LONG["account"].public_key,): (
            "account principal key cannot also be listed in signing_keys"
        ),
    }.items():
        found = refusal(
            "account", LONG["account"], {**nats, "signing_keys": keys}, LONG["operator"]
        )
        assert found == problem
    operator = {"signing_keys": [key_pair("operator_signer").public_key]}
    assert refusal("operator", SHORT["operator"], operator, LONG["operator"]) == (
        "classical operator cannot have post-quantum signing keys"
    )


def test_subject_has_the_kind_of_the_token() -> None:
    nats = {"public_key": LONG["user"].public_key}
    assert refusal("account", LONG["user"], nats, LONG["operator"]) == (
        "the subject is not the ID of a key of kind account"
    )


def test_other_claims_are_not_checked() -> None:
    claims: Claims = AuthorizationResponseClaims(issuer="", subject=LONG["user"].public_key)
    check_bindings(claims)
