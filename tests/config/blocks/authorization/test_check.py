"""Checks across accounts, users and operators."""

from __future__ import annotations

import pytest

from pubsub.config.blocks.authorization.check import unknown_system_account, validate_security
from pubsub.config.options import (
    AuthorizationOptions,
    CalloutOptions,
    MappingEntry,
    Options,
    ResolverOptions,
)
from pubsub.config.places import Places
from pubsub.errors import InvalidOption
from pubsub.values.accounts import (
    AccountOptions,
    LatencyOptions,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserOptions,
)
from tests.support.credentials.minted import ACCOUNT, OPERATOR, USER, jwt
from tests.support.credentials.post_quantum import key_pair

MEMORY = ResolverOptions("memory")
OPERATOR_JWT = jwt("operator")
A = AccountOptions("A")


def refusal(**options: object) -> str:
    with pytest.raises(InvalidOption) as caught:
        validate_security(Options(**options), Places())  # type: ignore[arg-type]
    return caught.value.message


def accepted(**options: object) -> None:
    validate_security(Options(**options), Places())  # type: ignore[arg-type]


def test_defaults_are_valid() -> None:
    accepted()


def test_default_sentinel_needs_an_operator() -> None:
    assert refusal(default_sentinel=jwt("user", bearer_token=True)) == (
        "default sentinel requires operators and accounts"
    )


def test_preload_needs_a_writable_resolver() -> None:
    accepted(resolver=MEMORY, resolver_preload={ACCOUNT: "x"})
    url = ResolverOptions("url", url="http://h/")
    assert refusal(resolver=url, resolver_preload={ACCOUNT: "x"}) == (
        "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR"
    )


def test_directory_resolver_needs_an_operator() -> None:
    assert refusal(resolver=ResolverOptions("full", dir="d")) == (
        "Could not start resolver: no operator key found"
    )


class TestUsers:
    def test_no_auth_user_must_exist(self) -> None:
        accepted(no_auth_user="u", users=(UserOptions("u"),))
        accepted(no_auth_user=USER, users=(UserOptions(nkey=USER),))
        assert refusal(no_auth_user="u") == (
            'no_auth_user: "u" present, but users/nkeys are not defined'
        )
        assert refusal(no_auth_user="u", users=(UserOptions("v"),)) == (
            'no_auth_user: "u" not present as user or nkey in authorization block or account '
            "configuration"
        )

    def test_accounts_and_users_of_auth_callout_must_exist(self) -> None:
        callout = CalloutOptions(ACCOUNT, auth_users=("u",), allowed_accounts=("A", "$G"))
        authorization = AuthorizationOptions(auth_callout=callout)
        mappings = (MappingEntry("a", ()),)
        accepted(authorization=authorization, accounts=(A,), mappings=mappings)
        assert refusal(authorization=authorization, accounts=(A,)) == (
            'auth_callout allowed account "$G" not found in configured accounts'
        )

    def test_keys_of_auth_callout_must_have_allowed_algorithms(self) -> None:
        def mode(issuer: str, xkey: str = "", *allowed: str) -> dict[str, object]:
            callout = CalloutOptions(issuer, auth_users=("u",), xkey=xkey)
            authorization = AuthorizationOptions(auth_callout=callout)
            return {"authorization": authorization, "allowed_algorithms": allowed}

        long, curve = key_pair("account").public_key, key_pair("curve").public_key
        accepted(**mode(long, curve))
        accepted(**mode(ACCOUNT, curve, "ed25519", "ML-DSA-65"))
        assert refusal(**mode(long, "", "ed25519")) == (
            f'auth_callout issuer "{long}" uses disallowed algorithm "ml-dsa-44"'
        )
        assert refusal(**mode(ACCOUNT, curve, "ed25519")) == (
            f'auth_callout xkey "{curve}" requires an ML-DSA algorithm in allowed_algorithms'
        )


class TestAccounts:
    def test_system_account_must_exist(self) -> None:
        accepted(system_account="A", accounts=(A,))
        accepted(system_account="$G")
        accepted(system_account=ACCOUNT, trusted_keys=(OPERATOR,))
        assert refusal(system_account="A") == unknown_system_account("A")

    def test_latency_needs_a_system_account(self) -> None:
        exports = (StreamExport("s"), ServiceExport("a", latency=LatencyOptions("m")))
        account = AccountOptions("A", exports=exports)
        accepted(accounts=(account,))
        accepted(accounts=(account,), no_system_account=True, system_account="A")
        accepted(accounts=(AccountOptions("A", exports=exports[:1]),), no_system_account=True)
        assert refusal(accounts=(account,), no_system_account=True) == (
            'Error adding service latency sampling for "a": system account not setup'
        )

    @pytest.mark.parametrize(
        ("account", "reason"),
        [
            (AccountOptions("A", exports=(StreamExport("s", ("A", "X")),)), "stream export"),
            (AccountOptions("A", exports=(ServiceExport("s", ("X",)),)), "service export"),
            (AccountOptions("A", imports=(StreamImport("X", "s"),)), "stream import"),
            (AccountOptions("A", imports=(ServiceImport("X", "s"),)), "service import"),
        ],
    )
    def test_accounts_in_exports_and_imports_must_exist(
        self, account: AccountOptions, reason: str
    ) -> None:
        assert refusal(accounts=(account,)) == f'"X" account not defined for {reason}'
        accepted(accounts=(account, AccountOptions("X")))
