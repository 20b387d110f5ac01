from __future__ import annotations

import random
import sys

import nkeys
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.credentials import jwt
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.claims import (
    ActivationClaims,
    AuthorizationRequestClaims,
    AuthorizationResponseClaims,
    GenericClaims,
    OperatorClaims,
    UserClaims,
)
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import CredentialsError, UnknownIssuer
from tests.auth.jwt.world import NOW, World
from tests.credentials.signing import part, signed
from tests.support.credentials.minted import ACCOUNT, key
from tests.support.credentials.minted import jwt as minted
from tests.support.credentials.post_quantum import key_pair, made_id
from tests.support.credentials.post_quantum import token as made_token
from tests.support.credentials.tokens import encode, format_credentials

GOOD = minted("operator", system_account=ACCOUNT)
ACCOUNT_KEY = key(nkeys.PREFIX_BYTE_ACCOUNT, 2)

#: created by nats-io/jwt 2.8.2, with keys that are not in use
KINDS = {
    "operator": (OperatorClaims, "O"),
    "account": (AccountClaims, "O"),
    "user": (UserClaims, "A"),
    "activation": (ActivationClaims, "A"),
    "authorization_request": (AuthorizationRequestClaims, "N"),
    "authorization_response": (AuthorizationResponseClaims, "A"),
    "something": (GenericClaims, "U"),
}


@pytest.mark.parametrize("kind", KINDS)
def test_encoded_token_is_decoded(kind):
    cls, letter = KINDS[kind]
    signer = KeyPair.generate(letter)
    token = encode({"sub": "X", "name": "n", "nats": {"type": kind}}, signer, NOW)
    if cls is GenericClaims:
        # the public library verifies tokens of unknown types as those of layout 1
        with pytest.raises(CredentialsError, match="V1"):
            jwt.decode(token)
        claims = jwt.decode_generic(token)
    else:
        claims = jwt.decode(token)
    assert type(claims) is cls
    assert (claims.subject, claims.name, claims.issuer) == ("X", "n", signer.public_key)
    assert claims.issued_at == NOW
    assert len(claims.id) == 52


@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "something"])
def test_each_kind_must_be_signed_by_its_kind_of_key(kind):
    token = encode({"sub": "X", "nats": {"type": kind}}, KeyPair.generate("C"))
    with pytest.raises(CredentialsError, match="expected prefixes"):
        jwt.decode(token)


def test_token_may_be_bytes():
    w = World()
    assert jwt.decode_user(w.user_jwt().encode()) == jwt.decode_user(w.user_jwt())


@pytest.mark.parametrize("name", ["user", "account", "operator", "activation"])
def test_token_of_another_kind_is_refused(name):
    token = World().user_jwt() if name != "user" else World().account_jwt()
    with pytest.raises(CredentialsError, match=f"not {name} claim"):
        getattr(jwt, f"decode_{name}")(token)


HEAD = part({"typ": "JWT", "alg": "ed25519"})


@pytest.mark.parametrize(
    "token",
    [
        "",
        ".",
        "..",
        "a.b",
        "a.b.c",
        "a.b.c.d",
        "....",
        "é.é.é",
        f"{part([])}.{part({})}.",
        part({"typ": 1, "alg": "ed25519"}) + f".{part({})}.",
        part({"typ": "JWT", "alg": ["ed25519"]}) + f".{part({})}.",
        f"{HEAD}.{part([])}.",
        f"{HEAD}." + part(b"{") + ".",
        f"{HEAD}." + part(b"{}{}") + ".",
        f"{HEAD}." + part(b"\xff") + ".",
        f"{HEAD}." + part(b'{"iat": NaN}') + ".",
        f"{HEAD}." + part({"nats": []}) + ".",
        f"{HEAD}." + part({"type": 1}) + ".",
        f"{HEAD}." + part({"nats": {"version": "x"}}) + ".",
        f"{HEAD}." + part({}) + ".*",
        f"{HEAD}." + part({}) + ".A",
        f"{HEAD}." + part({}) + ".\n",
        f"{HEAD}." + part({}) + ".é",
    ],
)
def test_malformed_token_is_refused(token):
    for decode in (jwt.decode, jwt.decode_generic):
        with pytest.raises(CredentialsError):
            decode(token)


def test_token_above_the_size_limit_is_refused_before_decoding():
    with pytest.raises(CredentialsError, match="token too large"):
        jwt.decode("a" * (jwt.MAX_TOKEN_SIZE + 1))


def test_token_at_the_size_limit_is_decoded():
    w = World()
    token = w.user_jwt(colour="x" * 700_000)
    assert len(token) < jwt.MAX_TOKEN_SIZE
    assert jwt.decode_user(token).name == "U"


@pytest.mark.parametrize("brackets", ["[" * 100_000, '{"a":' * 100_000, "[" * 65 + "]" * 65])
def test_deeply_nested_json_is_refused(brackets):
    body = part(b'{"x": ' + brackets.encode() + b"}")
    with pytest.raises(CredentialsError):
        jwt.decode(f"{HEAD}.{body}.")


def test_brackets_in_strings_do_not_count_as_nesting():
    w = World()
    token = w.user_jwt(colour='[[[["{\\' * 100)
    assert jwt.decode_user(token).name == "U"


@pytest.mark.parametrize("algorithm", ["none", "None", "", "HS256", "ed25519-nkey2", "EdDSA"])
def test_other_algorithms_are_refused(algorithm):
    w = World()
    payload = {"sub": w.user.public_key, "iss": w.account.public_key}
    payload["nats"] = {"type": "user", "version": 2}
    token = signed(payload, w.account, {"typ": "JWT", "alg": algorithm})
    for decode in (jwt.decode, jwt.decode_generic):
        with pytest.raises(CredentialsError, match="algorithm"):
            decode(token)


@pytest.mark.parametrize("kind", ["cluster", "server"])
def test_obsolete_kinds_are_refused(kind):
    signer = KeyPair.generate("O")
    with pytest.raises(CredentialsError, match="not supported"):
        jwt.decode(encode({"sub": "X", "nats": {"type": kind}}, signer))


def test_newer_version_is_refused():
    signer = KeyPair.generate("A")
    payload = {"sub": "U", "iss": signer.public_key, "nats": {"type": "user", "version": 3}}
    with pytest.raises(CredentialsError, match="newer version"):
        jwt.decode(signed(payload, signer))


def test_missing_version_is_refused():
    signer = KeyPair.generate("A")
    payload = {"sub": "U", "iss": signer.public_key, "nats": {"type": "user"}}
    with pytest.raises(CredentialsError, match="received 0"):
        jwt.decode(signed(payload, signer))


def test_header_of_a_generic_token_selects_what_was_signed():
    signer = KeyPair.generate("O")
    payload = {"sub": signer.public_key, "iss": signer.public_key, "nats": {"accounts": []}}
    old = {"typ": "JWT", "alg": "ed25519"}
    assert jwt.decode_generic(signed(payload, signer, old, old=True)).data == {"accounts": []}
    assert jwt.decode_generic(signed(payload, signer)).data == {"accounts": []}
    for token in (signed(payload, signer, old), signed(payload, signer, old=True)):
        with pytest.raises(CredentialsError, match="signature"):
            jwt.decode_generic(token)


def test_any_changed_character_is_detected():
    token = World().user_jwt()
    chance = random.Random(1)
    for place in chance.sample(range(len(token) - 1), 60):
        other = "A" if token[place] != "A" else "B"
        with pytest.raises(CredentialsError):
            jwt.decode_user(token[:place] + other + token[place + 1 :])


def test_errors_do_not_contain_the_token():
    token = World().user_jwt()
    for spoiled in (token[:-2], token + ".x", "x" + token):
        with pytest.raises(CredentialsError) as caught:
            jwt.decode(spoiled)
        assert token[:40] not in str(caught.value)


@pytest.mark.parametrize(
    ("token", "reason"),
    [
        ("", "expected 3 chunks"),
        ("a.b", "expected 3 chunks"),
        (f"{GOOD}.x", "expected 3 chunks"),
        ("!.e30.e30", "illegal base64 data"),
        ("ü.e30.e30", "illegal base64 data"),
        (
            f"{part([1])}.e30.e30",
            "cannot unmarshal array into a value of type object",
        ),
        ("e30.e30.e30", 'not supported type ""'),
        (minted("operator", header={"typ": "JWT", "alg": "none"}), 'unexpected "none" algorithm'),
        (minted("operator", header={"typ": "JWT"}), 'unexpected "" algorithm'),
        (minted("operator", version=3), "JWT was generated by a newer version"),
        (minted("account"), "not operator claim"),
        (GOOD[:-4] + "AAAA", "claim failed V2 signature verification"),
        (GOOD[:-40], "claim failed V2 signature verification"),
        (minted("operator", claims={"iss": ACCOUNT}), "claim failed V2 signature verification"),
        (minted("operator", claims={"iss": "x"}), "claim failed V2 signature verification"),
        (minted("operator", signer=ACCOUNT_KEY), "unable to validate expected prefixes"),
    ],
)
def test_errors_have_the_texts_of_the_jwt_library(token, reason):
    """An operator reads them in the errors of a configuration."""
    with pytest.raises(CredentialsError) as caught:
        jwt.decode_operator(token)
    assert str(caught.value) == reason


def test_version_1_jwt_has_its_type_beside_the_claims_and_an_unsigned_header():
    signer = KeyPair.generate("O")
    key = signer.public_key
    payload = {"iss": key, "sub": key, "type": "operator", "nats": {}}
    token = signed(payload, signer, {"typ": "jwt", "alg": "ed25519"}, old=True)
    assert jwt.decode_operator(token).subject == key


def test_without_pynacl_the_error_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "nacl.signing", None)
    with pytest.raises(CredentialsError, match="PyNaCl"):
        jwt.decode(GOOD)


@given(st.text(max_size=40) | st.lists(st.text(max_size=20), max_size=4).map(".".join))
def test_any_text_is_refused_without_another_error(text):
    with pytest.raises(CredentialsError):
        jwt.decode_account(text)


@pytest.mark.parametrize(
    "content",
    [
        GOOD,
        f" {GOOD}\n",
        f"-----BEGIN NATS OPERATOR JWT-----\n{GOOD}\n------END NATS OPERATOR JWT------\n",
        f"\r\n---BEGIN---\r\n{GOOD}\r\n---END---\r\n",
    ],
)
def test_decorated_jwt_file_is_read(content):
    assert jwt.find_jwt(content.encode()) == GOOD


def test_binary_file_is_refused():
    with pytest.raises(CredentialsError):
        jwt.find_jwt(b"\xff\x00")


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_creds_file_has_a_jwt_and_a_seed(end):
    w = World()
    token = w.user_jwt()
    content = format_credentials(token, w.user.seed).replace("\n", end).encode()
    assert jwt.find_jwt(content) == token
    assert jwt.split_credentials(content) == (token, w.user.seed)


def test_creds_file_without_a_seed_is_refused():
    with pytest.raises(CredentialsError, match="malformed"):
        jwt.split_credentials(GOOD.encode())


def long_user(head=None):
    pair, user = key_pair("account"), key_pair("user")
    payload = {
        "iss": pair.id,
        "sub": user.id,
        "nats": {"type": "user", "version": 2, "public_key": user.public_key},
    }
    return signed(payload, pair, head or {"typ": "JWT", "alg": "ML-DSA-44"})


def decode_long(token):
    return jwt.decode(token, {made_id("account"): key_pair("account").public_key}.get)


def test_post_quantum_token_needs_the_key_of_its_issuer():
    assert decode_long(long_user()).subject == made_id("user")
    with pytest.raises(UnknownIssuer):
        jwt.decode(long_user())
    with pytest.raises(CredentialsError, match="token algorithm does not match key"):
        jwt.decode(long_user(), lambda identifier: key_pair("user65").public_key)


def test_user_is_marked_as_long_as_its_token_is_not_verified():
    token = made_token("user")
    user = jwt.read_user(token)
    assert user.unverified == token
    assert token not in repr(user)
    assert not decode_long(token).unverified
    w = World()
    assert not jwt.read_user(w.user_jwt()).unverified


@pytest.mark.parametrize(
    ("head", "problem"),
    [
        ({"alg": "ML-DSA-65"}, "token algorithm does not match key"),
        ({"alg": "ed25519-nkey"}, "token algorithm does not match key"),
        ({"alg": "ml-dsa-44"}, 'unexpected "ml-dsa-44" algorithm'),
        ({"alg": "ML-DSA-44", "crit": ["exp"]}, "are not supported"),
        ({"alg": "ML-DSA-44", "b64": False}, "are not supported"),
    ],
)
def test_header_has_to_match_the_post_quantum_key(head, problem):
    with pytest.raises(CredentialsError, match=problem):
        decode_long(long_user({"typ": "JWT", **head}))


def test_post_quantum_token_has_the_current_layout():
    pair = key_pair("account")
    payload = {"iss": pair.id, "sub": made_id("user"), "type": "user", "nats": {}}
    with pytest.raises(CredentialsError, match="post-quantum JWT requires version 2"):
        decode_long(signed(payload, pair, {"typ": "JWT", "alg": "ML-DSA-44"}))


def test_post_quantum_token_can_be_written_in_one_way_only():
    token = long_user()
    # 2420 bytes: the last of 3227 letters has two bits that belong to no byte
    letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
    other = letters[letters.index(token[-1]) ^ 1]
    with pytest.raises(CredentialsError, match="illegal base64"):
        decode_long(token[:-1] + other)


def test_ml_dsa_is_the_algorithm_of_new_tokens_with_such_keys():
    operator = jwt.decode_operator(made_token("operator"))
    assert jwt.written_algorithm(made_token("operator")) == "ML-DSA-65"
    assert operator.account_signers == tuple(
        key_pair(name).public_key for name in ("operator", "operator_signer")
    )
    with pytest.raises(CredentialsError, match='algorithm not allowed: "ML-DSA-65"'):
        jwt.decode_operator(made_token("operator"), AllowedAlgorithms(["ML-DSA-44"]))
