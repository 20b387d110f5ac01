"""Answers of a callout service: errors in them, and the resulting identity."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pubsub.auth.callout_answer import Callout, identity, issuing_account, user_of
from pubsub.credentials.jwt import decode_user
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import AuthenticationFailed, CredentialsError
from pubsub.interfaces import Identity
from pubsub.process.identity import ServerIdentity
from pubsub.values.accounts import AccountOptions
from tests.auth.callout_service import Case, Request, attempt_of
from tests.support.credentials.tokens import encode
from tests.system.fakes import NOW

#: creates the answer for a test, with changed claims
Change = Callable[[Case, Request], bytes]


def answer(**claims: Any) -> Change:
    """Return a change: an answer with a valid user and these claims."""

    def change(case: Case, request: Request) -> bytes:
        nats = {"jwt": case.service.user(request), **claims.get("nats", {})}
        return case.service.respond(request, **{**claims, "nats": nats})

    return change


def user(**claims: Any) -> Change:
    """Return a change: a valid answer that contains a user with these claims."""
    return lambda case, request: case.service.allowing(**claims)(request) or b""


def by(letter: str) -> KeyPair:
    return KeyPair.generate(letter)


WRONG: dict[str, tuple[Change, str]] = {
    "an answer for somebody else": (answer(sub=by("U").public_key), "not for expected user"),
    "an answer for another server": (
        answer(aud=ServerIdentity().server_id), "not for server"
    ),
    "no subject": (answer(sub=""), "subject must be a user public key"),
    "a subject of another kind": (answer(sub=by("A").public_key), "subject must be a user"),
    "no audience": (answer(aud=""), "audience must be a server public key"),
    "an audience of another kind": (answer(aud=by("A").public_key), "audience must be a server"),
    "an answer that expired": (answer(exp=int(NOW - 10)), "expired"),
    "an answer of the future": (answer(nbf=int(NOW + 100)), "not yet valid"),
    "both an error and a user": (answer(nats={"error": "x"}), "one of error and jwt"),
    "neither": (answer(nats={"jwt": ""}), "one of error and jwt"),
    "a wrong issuer account": (answer(nats={"issuer_account": "x"}), "issuer_account"),
    "signed by a user": (answer(signer=by("U")), "expected prefixes"),
    "no answer but a user": (
        lambda case, request: case.service.user(request).encode(), "not an authorization response"
    ),
    "the request itself": (
        lambda case, request: request.message.payload
        if case.service.keys is None else b"eyJ", ""
    ),
    "a user that is none": (answer(nats={"jwt": "x.y.z"}), ""),
    "an answer in an answer": (
        lambda case, request: case.service.respond(
            request, nats={"jwt": case.service.allow(request).decode()}
        ),
        "not user claim",
    ),
    "a user for somebody else": (user(sub=by("U").public_key), "for another user"),
    "a user signed by itself": (user(signer=by("U")), "expected prefixes"),
    "a user signed by another account": (user(signer=by("A")), "wrong issuer"),
    "a user that expired": (user(exp=int(NOW - 10)), "claim is expired"),
    "a user of the future": (user(nbf=int(NOW + 100)), "not yet valid"),
    "a user with an issuer account": (
        user(nats={"issuer_account": by("A").public_key}), "only be used in operator mode"
    ),
    "a user with bad subjects": (user(nats={"pub": {"allow": ["a..b"]}}), "validating user JWT"),
    "a user of another kind of connection": (
        user(nats={"allowed_connection_types": ["MQTT"]}), "connection type not allowed"
    ),
    "a user from elsewhere": (user(nats={"src": ["203.0.113.0/24"]}), "bad source address"),
    "a user who sleeps": (
        user(nats={"times": [{"start": "23:00:00", "end": "23:00:01"}], "times_location": "UTC"}),
        "outside of valid connect times",
    ),
}  # fmt: skip


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
@pytest.mark.parametrize("wrong", WRONG)
def test_invalid_answers_are_refused_with_the_reason(wrong: str, encrypted: bool) -> None:
    case = Case(encrypted=encrypted)
    change, text = WRONG[wrong]
    case.service.decide = lambda request: change(case, request)
    refusal = case.refusal()
    assert refusal.startswith("auth callout: ")
    assert text in refusal


@pytest.mark.parametrize("nats", [{}, {"error": "go away", "jwt": ""}], ids=["user", "refusal"])
@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_answers_of_other_subscribers_are_refused(nats: dict[str, Any], encrypted: bool) -> None:
    """Several services can share a curve key, so encryption does not replace the signature."""
    case = Case(encrypted=encrypted)
    case.service.decide = lambda request: answer(signer=by("A"), nats=nats)(case, request)
    assert case.refusal() == "auth callout: auth callout signing key is unknown"


def test_token_with_a_changed_signature_is_refused() -> None:
    case = Case()

    def tampered(request: Request) -> bytes:
        good = case.service.allow(request)
        return good[:-6] + (b"AAAAAA" if not good.endswith(b"AAAAAA") else b"BBBBBB")

    case.service.decide = tampered
    assert "signature" in case.refusal()


def test_token_without_an_algorithm_is_refused() -> None:
    import base64
    import json

    case = Case()

    def unsigned(request: Request) -> bytes:
        _, payload, _ = case.service.allow(request).split(b".")
        head = base64.urlsafe_b64encode(json.dumps({"typ": "JWT", "alg": "none"}).encode())
        return b".".join([head.rstrip(b"="), payload, b""])

    case.service.decide = unsigned
    assert "algorithm" in case.refusal()


def test_error_of_the_service_is_quoted_and_shortened() -> None:
    case = Case()
    case.service.decide = lambda request: case.service.respond(
        request, nats={"error": "x\r\n" * 999}
    )
    refusal = case.refusal()
    assert "service returned an error: 'x\\r\\nx" in refusal
    assert len(refusal) < 1000


def result(callout: Callout, account: str = "", issuer: KeyPair | None = None) -> str:
    """Return the account of a user that this key issued."""
    key, nkey = issuer or by("A"), by("U").public_key
    nats = {"type": "user", **({"issuer_account": account} if account else {})}
    return issuing_account(
        decode_user(encode({"sub": nkey, "aud": "X", "nats": nats}, key, NOW)), callout
    )


def test_only_the_configured_issuer_is_accepted() -> None:
    key = by("A")
    assert result(Callout("AUTH", key.public_key), issuer=key) == "X"
    allowed = Callout("AUTH", key.public_key, allowed_accounts=("X",))
    assert result(allowed, issuer=key) == "X"
    with pytest.raises(CredentialsError, match="'X' is not allowed"):
        result(Callout("AUTH", key.public_key, allowed_accounts=("Y",)), issuer=key)


@pytest.mark.parametrize(
    ("written", "limits"),
    [
        ({}, {}),
        ({"payload": 1024}, {"max_payload": 1024}),
        ({"payload": 0}, {"max_payload": 0}),
        ({"subs": 0}, {"max_subscriptions": 0}),
        # as Go's library writes a limit of 0
        ({"subs": -1, "data": -1}, {"max_payload": 0}),
    ],
)
def test_zero_is_a_limit(written: dict[str, int], limits: dict[str, int]) -> None:
    key, nkey = by("A"), by("U").public_key
    nats = {"type": "user", **written}
    claims = decode_user(encode({"sub": nkey, "nats": nats}, key, NOW))
    found = identity(
        claims, AccountOptions("A"), Callout("AUTH", key.public_key), attempt_of(), "eve", NOW
    )
    assert found == Identity(user="eve", account="A", limits=limits, issuer_key="A")


def test_connect_times_limit_the_connection() -> None:
    """NOW is 14:50:11 UTC."""
    key = by("A")
    times = [{"start": "14:00:00", "end": "15:00:00"}]
    nats = {"type": "user", "times": times, "times_location": "UTC"}
    claims = decode_user(encode({"sub": by("U").public_key, "nats": nats}, key, NOW))
    callout = Callout("AUTH", key.public_key)
    found = identity(claims, AccountOptions("A"), callout, attempt_of(), "", NOW)
    assert found.expires == NOW + 589


def test_answer_is_valid_only_for_its_request() -> None:
    case = Case()
    case.authenticate()
    request = case.service.requests[0]
    callout = Callout("AUTH", case.issuer.public_key)
    token = case.service.allow(request)
    found = user_of(
        token, callout, user_nkey=request.claims.user_nkey, server_id=case.server.server_id,
        now=NOW,
    )  # fmt: skip
    assert found.subject == request.claims.user_nkey
    with pytest.raises(CredentialsError):
        user_of(
            token, callout, user_nkey=by("U").public_key, server_id=case.server.server_id,
            now=NOW,
        )  # fmt: skip


def test_in_operator_mode_an_account_without_claims_is_refused() -> None:
    from tests.auth.callout_operator import Operator

    mode = Operator()
    claims = decode_user(mode.case.service.user(mode.authenticate_once()))
    with pytest.raises(AuthenticationFailed, match="no claims"):
        identity(claims, AccountOptions("A"), mode.callout(), attempt_of(), "", NOW)
