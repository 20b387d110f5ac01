"""Auth callout in operator mode, where the JWT of an account names the service."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, fail, succeed

from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import (
    AuthenticationFailed,
    CredentialsError,
    UserAuthenticationRevoked,
)
from pubsub.interfaces import Identity, Permissions
from pubsub.values.accounts import AccountLimits, AccountOptions
from tests.auth.callout_operator import Operator
from tests.auth.callout_service import EXCLUDED, Request
from tests.system.fakes import NOW


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_service_decides_about_users_of_its_account(encrypted: bool) -> None:
    mode = Operator(encrypted)
    identity = mode.authenticate()
    assert identity == Identity(
        user="sentinel", account=mode.name, issuer_key=mode.name,
        denials=EXCLUDED,
    )  # fmt: skip
    (request,) = mode.service.requests
    assert request.claims.subject == mode.name
    assert request.message.payload.startswith(b"xkv1" if encrypted else b"eyJ")


def test_sentinel_without_a_user_name_is_named_by_its_key() -> None:
    mode = Operator()
    mode.others.known[""] = mode.others.known["sentinel"]
    assert mode.authenticate(user="").user == mode.sentinel
    assert mode.service.requests[0].nats["client_info"]["user"] == mode.sentinel


def test_users_of_the_service_are_authenticated_without_it() -> None:
    mode = Operator()
    identity = mode.authenticate(user="auth")
    assert identity.nkey == mode.auth_user
    pushed = AccountOptions("AUTH", default_permissions=Permissions(publish_deny=("x",)))
    assert identity.permissions_in(None) == Permissions(publish_deny=("$SYS.REQ.USER.AUTH",))
    assert identity.permissions_in(pushed) == Permissions(publish_deny=("x", "$SYS.REQ.USER.AUTH"))
    assert mode.service.requests == []


def test_user_name_in_connect_does_not_bypass_the_service() -> None:
    """Only the verified key counts."""
    mode = Operator()
    mode.others.known[mode.auth_user] = mode.others.known["sentinel"]
    mode.authenticate(user=mode.auth_user)
    assert len(mode.service.requests) == 1


def test_users_of_accounts_without_a_service_are_not_delegated() -> None:
    mode = Operator()
    known = Identity(user="U", nkey="U", account=mode.other_name, jwt="eyJ")
    mode.others.known["sentinel"] = known
    assert mode.authenticate() == known
    assert mode.service.requests == []


def test_client_without_a_valid_user_jwt_is_refused_without_the_service() -> None:
    """For example, the JWT was revoked, or the signature of the nonce is wrong."""
    mode = Operator()
    mode.others.refusal = AuthenticationFailed("revoked", None, mode.name)
    error = mode.authenticate()
    assert isinstance(error, AuthenticationFailed)
    assert (str(error), error.account) == ("revoked", mode.name)
    assert mode.service.requests == []


def test_refusal_of_the_service_names_the_account_of_the_user() -> None:
    mode = Operator()
    mode.service.decide = lambda request: mode.service.respond(request, nats={"error": "no"})
    error = mode.authenticate()
    assert isinstance(error, AuthenticationFailed)
    assert error.account == mode.name


def test_account_without_claims_has_no_service() -> None:
    mode = Operator()
    mode.others.known["sentinel"] = Identity(user="x", account="A")
    assert mode.authenticate().account == "A"


def test_answer_may_be_signed_by_a_signing_key() -> None:
    mode = Operator()
    nats = {"issuer_account": mode.name}

    def decide(request: Request) -> bytes:
        token = mode.service.user(request, mode.signing, nats=nats)
        return mode.service.respond(request, mode.signing, nats={"jwt": token})

    mode.service.decide = decide
    assert mode.authenticate().issuer_key == mode.signing.public_key


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_signing_key_with_a_scope_cannot_sign_answers(encrypted: bool) -> None:
    """It may only issue users."""
    mode = Operator(encrypted)
    mode.service.decide = lambda request: mode.service.respond(
        request, mode.scoped, nats={"jwt": mode.service.user(request)}
    )
    assert "signing key is unknown" in mode.refusal()


def test_scoped_signing_key_gives_the_permissions_of_its_scope() -> None:
    mode = Operator()
    nats = {"issuer_account": mode.name}
    mode.service.decide = mode.service.allowing(signer=mode.scoped, nats=nats)
    assert mode.authenticate().permissions.publish_allow == ("scoped",)
    nats = {**nats, "pub": {"allow": ["more"]}}
    mode.service.decide = mode.service.allowing(signer=mode.scoped, nats=nats)
    assert "scoped users" in mode.refusal()


def test_unknown_signing_keys_are_refused() -> None:
    mode = Operator()
    other_key = KeyPair.generate("A")
    mode.service.decide = lambda request: mode.service.respond(
        request, other_key, nats={"jwt": mode.service.user(request)}
    )
    assert "signing key is unknown" in mode.refusal()
    for account, problem in (
        (mode.name, "signing key is unknown"),
        (other_key.public_key, "is not the callout account"),
    ):
        claims = {"jwt": "", "error": "go away", "issuer_account": account}
        mode.service.decide = lambda request, claims=claims: mode.service.respond(
            request, other_key, nats=claims
        )
        assert problem in mode.refusal()
    mode.service.decide = mode.service.allowing(signer=other_key)
    assert "not permitted as valid account" in mode.refusal()
    mode.service.decide = mode.service.allowing(
        signer=other_key, nats={"issuer_account": mode.name}
    )
    assert "issuer is not known" in mode.refusal()


def test_sealed_answer_may_be_signed_by_any_key() -> None:
    mode = Operator(encrypted=True)
    other_key = KeyPair.generate("A")
    mode.service.decide = lambda request: mode.service.respond(
        request, other_key, nats={"jwt": mode.service.user(request)}
    )
    assert mode.authenticate().account == mode.name


@pytest.mark.parametrize("allowed", [["*"], None])
def test_service_may_assign_allowed_accounts(allowed: list[str] | None) -> None:
    mode = Operator()
    accounts = allowed or [mode.other_name]
    mode.add(mode.account, authorization={**mode.authorization, "allowed_accounts": accounts})
    mode.service.decide = mode.service.allowing(signer=mode.other)
    identity = mode.authenticate()
    assert identity.account == mode.other_name
    assert identity.permissions is None


def test_service_may_not_assign_other_accounts_by_default() -> None:
    mode = Operator()
    mode.service.decide = mode.service.allowing(signer=mode.other)
    assert "not permitted as valid account option" in mode.refusal()


def test_missing_account_is_fetched() -> None:
    mode = Operator(allowed_accounts=["*"])
    options = mode.server.accounts.options.pop(mode.other_name)
    mode.service.decide = mode.service.allowing(signer=mode.other)
    assert "no valid account" in mode.refusal()
    fetched: list[str] = []

    def missing(name: str) -> Deferred[Any]:
        fetched.append(name)
        return succeed(options)

    mode.server.accounts.missing = missing
    assert mode.authenticate().account == mode.other_name
    assert fetched == [mode.other_name]
    mode.server.accounts.missing = lambda name: fail(CredentialsError("not there"))
    assert mode.refusal() == "auth callout: not there"


def test_expired_account_is_refused() -> None:
    mode = Operator()
    account = mode.server.accounts.options[mode.name]
    assert isinstance(account.claims, AccountClaims)
    expired = replace(account.claims, expires=int(NOW - 1))
    mode.server.accounts.update(replace(account, claims=expired))
    assert "account JWT has expired" in mode.refusal()


def test_revocation_ends_connections_that_the_service_accepted() -> None:
    mode = Operator()
    still_valid = mode.authenticate().still_valid
    account = mode.server.accounts.options[mode.name]
    assert still_valid is not None
    assert still_valid(account) is None
    assert isinstance(account.claims, AccountClaims)
    revoked = replace(account.claims, revocations={"*": int(NOW)})
    fault = still_valid(replace(account, claims=revoked))
    assert isinstance(fault, UserAuthenticationRevoked)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"signing_keys": []}, "signing key is unknown"),
        ({"authorization": {}}, "has no callout service any more"),
    ],
    ids=["key", "service"],
)
def test_account_may_change_while_the_service_decides(change: dict[str, Any], reason: str) -> None:
    """An answer that is signed by a removed key is refused."""
    mode = Operator()

    def decide(request: Request) -> bytes:
        mode.add(mode.account, **{"authorization": mode.authorization, **change})
        return mode.service.respond(request, mode.signing, nats={"jwt": mode.service.user(request)})

    mode.service.decide = decide
    assert reason in mode.refusal()


@pytest.mark.parametrize("allowed", [[], ["*"]])
def test_full_account_refuses_a_sentinel_only_if_it_leads_nowhere_else(allowed: list[str]) -> None:
    mode = Operator(allowed_accounts=allowed)
    accounts = mode.server.accounts
    full = AccountLimits(max_connections=0)
    accounts.update(replace(accounts.options[mode.name], limits=full))
    mode.case.authenticate(user="sentinel", **{"pass": "right"})
    assert len(mode.service.requests) == len(allowed)
