from __future__ import annotations

import dataclasses

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.auth.jwt.account import account_options, check_activation, permissions_of
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.claims import PermissionClaims
from pubsub.credentials.nkeys import KeyPair
from pubsub.values.accounts import (
    AccountLimits,
    AccountOptions,
    LatencyOptions,
    MappingEntry,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    TraceOptions,
    WeightedDestination,
)
from pubsub.values.digests import short_hash
from pubsub.values.identity import Permissions, ResponsePermission
from tests.auth.jwt.world import NOW, UNLIMITED
from tests.support.credentials.tokens import encode, read

A, B, KEY = KeyPair.generate("A"), KeyPair.generate("A"), KeyPair.generate("A")


def options(**nats):
    claims = read(
        AccountClaims,
        {"sub": A.public_key, "name": "acme", "exp": 99, "nats": {"version": 2, **nats}},
    )
    return account_options(claims)


@pytest.mark.parametrize(
    ("claims", "permissions"),
    [
        (PermissionClaims(), None),
        (PermissionClaims(("a",)), Permissions(publish_allow=("a",))),
        (PermissionClaims(publish_deny=("a",)), Permissions(publish_deny=("a",))),
        (
            PermissionClaims((), (), ("s", "s q"), ("d",)),
            Permissions(subscribe_allow=("s", "s q"), subscribe_deny=("d",)),
        ),
        (
            PermissionClaims(responses=(0, 0)),
            Permissions(publish_allow=(), responses=ResponsePermission(1, 120.0)),
        ),
        (
            PermissionClaims(("a",), responses=(5, 2_000_000_000)),
            Permissions(publish_allow=("a",), responses=ResponsePermission(5, 2.0)),
        ),
        (
            PermissionClaims(responses=(-1, -1_000_000_000)),
            Permissions(publish_allow=(), responses=ResponsePermission(-1, -1.0)),
        ),
    ],
)
def test_permission_claims_become_permissions(claims, permissions):
    assert permissions_of(claims) == permissions


def test_account_claims_become_options():
    account = options(
        limits={**UNLIMITED, "conn": 5, "subs": 6, "payload": 7, "leaf": 8},
        default_permissions={"sub": {"deny": ["x"]}},
        mappings={"a": [{"subject": "b", "weight": 30}, {"subject": "c", "cluster": "d"}]},
    )
    assert account.name == account.nkey == A.public_key
    assert account.name_tag == "acme"
    assert account.expires == 99.0
    assert account.limits == AccountLimits(5, 6, 7, 8)
    assert account.default_permissions == Permissions(subscribe_deny=("x",))
    assert account.mappings == (
        MappingEntry("a", (WeightedDestination("b", 30), WeightedDestination("c", 100, "d"))),
    )
    assert account.claims.subject == A.public_key


@pytest.mark.parametrize(
    ("claims", "trace"),
    [
        ({"dest": "t", "sampling": 5}, TraceOptions("t", 5)),
        ({"dest": "t"}, TraceOptions("t", 100)),
        ({"dest": "t", "sampling": 101}, TraceOptions("t", 100)),
        ({"dest": "t.*", "sampling": 5}, None),
        ({"sampling": 5}, None),
        (None, None),
    ],
)
def test_destination_of_traces(claims, trace):
    assert options(trace=claims).trace == trace


def test_account_without_limits_admits_nothing():
    assert options().limits == AccountLimits(0, 0, 0, 0)


def test_export_claims_become_exports():
    account = options(
        exports=[
            {"subject": "s.*", "type": "stream", "account_token_position": 2},
            {"subject": "p", "type": "stream", "token_req": True, "revocations": {"*": 5}},
            {"subject": "a", "type": "service", "allow_trace": True},
            {"subject": "b", "type": "service", "response_type": "Stream"},
            {
                "subject": "c", "type": "service", "response_type": "Chunked",
                "response_threshold": 5_000_000_000, "token_req": True,
            },
            {
                "subject": "d", "type": "service",
                "service_latency": {"results": "r", "sampling": "headers"},
            },
        ]
    )  # fmt: skip
    assert account.exports == (
        StreamExport("s.*", account_token_position=2),
        StreamExport("p", token_required=True, revocations={"*": 5}),
        ServiceExport("a", allow_trace=True),
        ServiceExport("b", response_type=ResponseType.STREAM),
        ServiceExport(
            "c", token_required=True, response_type=ResponseType.CHUNKED, response_threshold=5.0
        ),
        ServiceExport("d", latency=LatencyOptions("r", 0)),
    )


def test_invalid_export_is_logged_and_left_out(log):
    account = options(
        exports=[{"subject": "a b", "type": "stream"}, {"subject": "c", "type": "stream"}]
    )
    assert account.exports == (StreamExport("c"),)
    assert '"a b"' in log[0]


def test_invalid_latency_is_left_out_and_the_service_kept(log):
    latency = {"results": "r", "sampling": 10}
    account = options(
        exports=[
            {
                "subject": "a",
                "type": "service",
                "response_type": "Stream",
                "service_latency": latency,
            }
        ]
    )
    assert account.exports == (ServiceExport("a", response_type=ResponseType.STREAM),)
    assert len(log) == 1


@pytest.mark.parametrize(
    ("written", "import_"),
    [
        ({"type": "stream", "subject": "a"}, StreamImport("B", "a")),
        ({"type": "stream", "subject": "a", "local_subject": "l"}, StreamImport("B", "a", "l")),
        ({"type": "stream", "subject": "a.>", "to": "p"}, StreamImport("B", "a.>", "p.a.>")),
        ({"type": "stream", "subject": "a", "to": "p."}, StreamImport("B", "a", "p.a")),
        ({"type": "stream", "subject": "a", "token": "T"}, StreamImport("B", "a", "", "T")),
        (
            {"type": "stream", "subject": "a", "allow_trace": True},
            StreamImport("B", "a", allow_trace=True),
        ),
        ({"type": "service", "subject": "a"}, ServiceImport("B", "a")),
        (
            {"type": "service", "subject": "a", "local_subject": "l", "share": True},
            ServiceImport("B", "a", "l", share=True),
        ),
        (
            {"type": "service", "subject": "here", "to": "there"},
            ServiceImport("B", "there", "here"),
        ),
        ({"type": "service", "subject": "a", "token": "T"}, ServiceImport("B", "a", token="T")),
    ],
)
def test_import_claims_become_imports(written, import_):
    assert options(imports=[{"account": "B", **written}]).imports == (import_,)


# activations


def activation(signer=A, subject="a.>", kind="stream", importer=B, claims=None, **nats):
    return encode(
        {
            "sub": importer.public_key,
            **(claims or {}),
            "nats": {"type": "activation", "subject": subject, "kind": kind, **nats},
        },
        signer,
        NOW - 10,
    )


def checked(token, import_=None, export=None, strict=False, keys=(KEY.public_key,)):
    exporter = options(signing_keys=list(keys))
    exporter = dataclasses.replace(
        exporter, claims=dataclasses.replace(exporter.claims, strict=strict)
    )
    import_ = import_ or StreamImport(A.public_key, "a.b", token=token)
    return check_activation(
        AccountOptions(B.public_key),
        import_,
        export or StreamExport("a.>", token_required=True),
        exporter,
        lambda: NOW,
    )


def test_activation_is_accepted():
    assert checked(activation()) is True


def test_activation_of_the_exact_subject_is_accepted():
    assert checked(activation(subject="a.b")) is True


def test_activation_by_a_signing_key_is_accepted():
    assert checked(activation(KEY, issuer_account=A.public_key)) is True


def test_activation_by_a_signing_key_with_a_scope_is_refused():
    """Such a key may only issue users."""
    scope = {"kind": "user_scope", "key": KEY.public_key, "template": {}}
    token = activation(KEY, issuer_account=A.public_key)
    assert checked(token, keys=[scope]) is False


def test_activation_by_the_account_is_refused_if_signing_keys_are_required():
    assert checked(activation(), strict=True) is False
    assert checked(activation(KEY, issuer_account=A.public_key), strict=True) is True


def test_activation_is_accepted_until_it_expires():
    assert checked(activation(claims={"exp": int(NOW) + 60})) == NOW + 60


def test_activation_of_a_service_is_accepted():
    token = activation(kind="service")
    import_ = ServiceImport(A.public_key, "a.b", token=token)
    assert checked(token, import_, ServiceExport("a.*", token_required=True)) is True


@pytest.mark.parametrize(
    "token",
    [
        "",
        "nonsense",
        "https://example.com/token",
        activation()[:-4],
        activation(B),
        activation(KEY),
        activation(KeyPair.generate("A"), issuer_account=A.public_key),
        activation(KEY, issuer_account=B.public_key),
        activation(KeyPair.generate("O")),
        activation(importer=A),
        activation(subject="x.>"),
        activation(subject="a"),
        activation(subject=""),
        activation(kind="service"),
        activation(kind="queue"),
        activation(claims={"exp": int(NOW)}),
        activation(claims={"exp": int(NOW) - 60}),
        activation(claims={"nbf": int(NOW) + 60}),
    ],
)
def test_invalid_activation_is_refused(token):
    assert checked(token) is False


def test_activation_of_one_token_does_not_cover_the_full_wildcard():
    token = activation(subject="a.*")
    assert checked(token, StreamImport(A.public_key, "a.>", token=token)) is False


@pytest.mark.parametrize(("user", "counts"), [("*", False), (B.public_key, False), ("C", True)])
def test_revoked_activation_is_refused(user, counts):
    export = StreamExport("a.>", token_required=True, revocations={user: int(NOW)})
    assert checked(activation(), export=export) is counts


def test_activation_issued_after_the_revocation_is_accepted():
    export = StreamExport("a.>", token_required=True, revocations={"*": int(NOW) - 11})
    assert checked(activation(), export=export) is True


def test_subjects_may_contain_the_hash_of_an_account() -> None:
    """Entries with a function that is not available are ignored."""
    found = options(
        exports=[
            {"subject": "s.{{account-hash()}}", "type": "service"},
            {"subject": "s.{{account-hash-import()}}", "type": "service"},
        ],
        imports=[
            {"subject": "t.{{account-hash-import()}}", "type": "service", "account": B.public_key}
        ],
        mappings={"a": [{"subject": "b.{{account-hash()}}"}]},
    )
    own, other = (short_hash(key.public_key, 8).decode() for key in (A, B))
    assert [export.subject for export in found.exports] == [f"s.{own}"]
    assert found.imports[0].subject == f"t.{other}"
    assert found.mappings[0].destinations[0].subject == f"b.{own}"


def test_claim_about_responses_becomes_a_permission() -> None:
    permissions = options(default_permissions={"resp": {"max": 3, "ttl": 2 * 10**9}})
    assert permissions.default_permissions.responses == ResponsePermission(3, 2.0)


def test_claims_without_an_effect_are_logged() -> None:
    with capturedLogs() as events:
        options(limits={"data": -1})
        options(limits={"data": 1000}, cluster_traffic="owner")
    assert [formatEvent(event).partition(": ")[2] for event in events] == [
        "the limit 'data' has no effect",
        "cluster_traffic has no effect",
    ]


def test_invalid_mapping_of_a_stored_jwt_is_logged_and_leaves_the_others() -> None:
    with capturedLogs() as events:
        found = options(mappings={"a.*": [{"subject": "b.$2"}], "c": [{"subject": "d"}]})
    assert [entry.source for entry in found.mappings] == ["c"]
    assert ["mapping 'a.*'" in formatEvent(event) for event in events] == [True]
