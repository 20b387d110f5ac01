from __future__ import annotations

import dataclasses

import pytest

from pubsub.auth.jwt.validation import (
    account_problems,
    activation_problems,
    is_contained,
    is_network,
    user_problems,
)
from pubsub.credentials.claims import ActivationClaims, Claims, time_problem
from pubsub.credentials.nkeys import KeyKind, KeyPair, encode_public_key
from tests.auth.jwt.claims import EXPORTER, IMPORTER, account, user
from tests.auth.jwt.world import UNLIMITED
from tests.support.credentials.post_quantum import key_pair, made_id
from tests.support.credentials.tokens import encode

USER = KeyPair.generate("U").public_key
CURVE = encode_public_key(KeyKind.CURVE, bytes(32))


@pytest.mark.parametrize(
    ("expires", "not_before", "problem"),
    [
        (0, 0, ""),
        (100, 0, ""),
        (99, 0, "claim is expired"),
        (0, 100, ""),
        (0, 101, "claim is not yet valid"),
    ],
)
def test_expiry_and_not_before_are_checked(expires, not_before, problem):
    claims = Claims(issuer="I", subject="S", expires=expires, not_before=not_before)
    assert time_problem(claims, 100.9) == problem


@pytest.mark.parametrize(
    "nats",
    [
        {},
        {"pub": {"allow": ["a.>", "*"]}, "sub": {"allow": ["a q.*"], "deny": [">"]}},
        {"src": ["10.0.0.0/8", "10.1.2.3/8", "2001:db8::/32"]},
        {"times": [{"start": "10:00:00", "end": "09:00:00"}], "times_location": "Europe/Paris"},
        {"issuer_account": IMPORTER.public_key},
    ],
)
def test_valid_users_have_no_problems(nats):
    assert user_problems(user(**nats)) == []


@pytest.mark.parametrize(
    "nats",
    [
        {"pub": {"allow": [""]}},
        {"pub": {"allow": [".a"]}},
        {"pub": {"deny": ["a."]}},
        {"pub": {"deny": ["a..b"]}},
        {"pub": {"deny": ["a q"]}},
        {"sub": {"deny": ["a q r"]}},
        {"sub": {"allow": ["a "]}},
        {"src": ["10.0.0.1"]},
        {"src": ["10.0.0.0/255.0.0.0"]},
        {"src": ["10.0.0.0/33"]},
        {"src": ["fe80::%eth0/64"]},
        {"src": ["x/8"]},
        {"times": [{"start": "", "end": "09:00:00"}]},
        {"times": [{"start": "09:00:00", "end": "9"}]},
        {"times_location": "Nowhere"},
        {"issuer_account": USER},
    ],
)
def test_invalid_users_have_one_problem(nats):
    assert len(user_problems(user(**nats))) == 1


def test_is_network_accepts_cidr_only():
    assert is_network("192.0.2.0/24")
    assert not is_network("")


def test_activations():
    good = ActivationClaims(issuer="A", subject="B", import_subject="a", kind="stream")
    assert activation_problems(good) == []
    for change in ({"kind": ""}, {"import_subject": ""}, {"issuer_account": "x"}):
        assert len(activation_problems(dataclasses.replace(good, **change))) == 1


@pytest.mark.parametrize(
    ("subject", "other", "contained"),
    [
        ("a", "a", True),
        ("a", "b", False),
        ("a.b", "a.*", True),
        ("a.b", "a.>", True),
        ("a", "a.>", False),
        ("a.*", "a.b", False),
        ("a.*", "a.*", True),
        ("a.>", "a.*", False),
        ("a.b.c", "a.b", False),
        ("a.b.c", ">", True),
        ("a", "a.b", False),
    ],
)
def test_is_contained_compares_wildcards(subject, other, contained):
    assert is_contained(subject, other) == contained


def token(subject="a.>", kind="stream", signer=EXPORTER, importer=IMPORTER, **nats):
    nats = {"type": "activation", "subject": subject, "kind": kind, **nats}
    return encode({"sub": importer.public_key, "nats": nats}, signer)


def imported(**members):
    return {
        "imports": [{"account": EXPORTER.public_key, "subject": "a", "type": "stream"} | members]
    }


def exported(**members):
    return {"exports": [{"subject": "a.*", "type": "service"} | members]}


@pytest.mark.parametrize(
    "nats",
    [
        {},
        imported(),
        imported(subject="a.*.>", local_subject="x.$1.>"),
        imported(subject="a.*.*", local_subject="$2.b.$1"),
        imported(subject="a.b", token=token()),
        imported(subject="a", type="service", to="x.y", token=token("x.>", "service")),
        imported(subject="a", type="service", share=True),
        exported(),
        exported(type="stream", response_type=""),
        exported(response_type="Stream", response_threshold=5),
        exported(service_latency={"results": "r", "sampling": 50}),
        exported(account_token_position=2),
        {"signing_keys": [IMPORTER.public_key]},
        {"mappings": {"a": [{"subject": "b", "weight": 50}, {"subject": "c", "weight": 50}]}},
        {"mappings": {"a": [{"subject": "b"}, {"subject": "c", "cluster": "x"}]}},
        {"authorization": {"auth_users": [USER], "allowed_accounts": ["*"], "xkey": CURVE}},
        {"authorization": {"auth_users": [USER], "allowed_accounts": [IMPORTER.public_key]}},
        {"trace": {"dest": "t", "sampling": 100}},
        {"cluster_traffic": "system", "info_url": "https://example.com", "description": "d"},
        {"limits": {**UNLIMITED, "tiered_limits": {"R1": {}}}},
    ],
)
def test_valid_accounts_have_no_problems(nats):
    assert account_problems(account(**nats)) == []


@pytest.mark.parametrize(
    "nats",
    [
        imported(type=""),
        imported(account=""),
        imported(subject=""),
        imported(share=True),
        imported(type="service", allow_trace=True),
        imported(local_subject="b c"),
        imported(subject="a.>", local_subject="b"),
        imported(subject="a.*", local_subject="b"),
        imported(local_subject="b", to="c"),
        imported(token="x"),
        imported(subject="a.b", token=token(signer=IMPORTER)),
        imported(subject="a.b", token=token(importer=EXPORTER)),
        imported(subject="a.b", token=token(kind="service")),
        imported(subject="b", token=token()),
        imported(subject="a.b", token=token(issuer_account="x")),
        {"imports": [
            {"account": EXPORTER.public_key, "subject": s, "type": "service"}
            for s in ("a.*", "a.b")
        ]},
        exported(type=""),
        exported(response_type="Twice"),
        exported(type="stream", response_type="Stream"),
        exported(type="stream", allow_trace=True),
        exported(type="stream", response_threshold=5),
        exported(response_threshold=-5),
        exported(type="stream", service_latency={"results": "r"}),
        exported(service_latency={"results": "r.*"}),
        exported(service_latency={"results": "r", "sampling": 101}),
        exported(subject="a..b"),
        exported(subject="a.b", account_token_position=1),
        exported(account_token_position=1),
        exported(account_token_position=3),
        {"exports": [{"subject": s, "type": "stream"} for s in ("a", "a")]},
        {"exports": [{"subject": s, "type": "stream"} for s in ("a.b", "a.>")]},
        {"exports": [{"subject": s, "type": "stream"} for s in ("a.*.>", "a.>")]},
        {"signing_keys": ["x"]},
        {"mappings": {"": []}},
        {"mappings": {"a": [{"subject": ""}]}},
        {"mappings": {"a": [{"subject": s, "cluster": "x"} for s in ("b", "c")]}},
        {"authorization": {"allowed_accounts": ["*"]}},
        {"authorization": {"auth_users": ["x"]}},
        {"authorization": {"auth_users": [USER], "allowed_accounts": ["*", IMPORTER.public_key]}},
        {"authorization": {"auth_users": [USER], "allowed_accounts": ["x"]}},
        {"authorization": {"xkey": USER}},
        {"trace": {"dest": ""}},
        {"trace": {"dest": "a.*"}},
        {"trace": {"dest": "a", "sampling": 101}},
        {"cluster_traffic": "mine"},
        {"info_url": "example.com"},
        {"info_url": "http://[x"},
        {"info_url": "http://" + "x" * 9000},
        {"description": "x" * 9000},
        {"default_permissions": {"pub": {"allow": ["a..b"]}}},
        {"limits": {**UNLIMITED, "imports": 0}} | imported(),
        {"limits": {**UNLIMITED, "exports": 0}} | exported(),
        {"limits": {**UNLIMITED, "exports": 1, "wildcards": False}} | exported(),
        {"limits": {**UNLIMITED, "tiered_limits": {"": {}}}},
    ],
)  # fmt: skip
def test_invalid_accounts_have_one_problem(nats):
    assert len(account_problems(account(**nats))) == 1


def test_reference_to_a_missing_wildcard_is_a_problem():
    assert account_problems(account(**imported(subject="a.*", local_subject="b.$2")))


def test_validation_of_many_exports_is_not_quadratic():
    exports = [{"subject": f"s{n}", "type": "stream"} for n in range(5000)]
    assert account_problems(account(exports=exports)) == []


def test_x_wing_needs_a_service_with_post_quantum_keys():
    xkey = key_pair("curve").public_key
    long = {"auth_users": [USER, made_id("user")], "xkey": xkey}
    assert account_problems(account(authorization=long)) == []
    assert account_problems(account(authorization={"auth_users": [USER], "xkey": xkey})) == [
        "X-Wing XKey cannot be used when all AuthUsers are classical Ed25519"
    ]
