"""Operators, and options that they exclude."""

from __future__ import annotations

import pytest

from pubsub._release import NATS_VERSION
from pubsub.config.blocks.authorization.check import validate_security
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
    UserOptions,
)
from tests.support.credentials.minted import ACCOUNT, OPERATOR, OTHER_ACCOUNT, SEED, USER, jwt
from tests.support.credentials.post_quantum import made_id
from tests.support.credentials.post_quantum import token as made_token

MEMORY = ResolverOptions("memory")
OPERATOR_JWT = jwt("operator")
A = AccountOptions("A")


def refusal(**options: object) -> str:
    with pytest.raises(InvalidOption) as caught:
        validate_security(Options(**options), Places())  # type: ignore[arg-type]
    return caught.value.message


def accepted(**options: object) -> None:
    validate_security(Options(**options), Places())  # type: ignore[arg-type]


class TestOperators:
    def test_operator_needs_a_resolver_and_excludes_configured_users_and_accounts(self) -> None:
        accepted(operator=(OPERATOR_JWT,), resolver=MEMORY)
        mode = {"operator": (OPERATOR_JWT,), "resolver": MEMORY}
        assert refusal(operator=(OPERATOR_JWT,)) == (
            "operators require an account resolver to be configured"
        )
        accounts = "operators do not allow Accounts to be configured directly"
        assert refusal(**mode, accounts=(A,)) == accounts
        assert refusal(**mode, mappings=(MappingEntry("a", ()),)) == accounts
        assert refusal(**mode, users=(UserOptions("u"),)) == (
            "operators do not allow users to be configured directly"
        )
        assert refusal(**mode, trusted_keys=(OPERATOR,)) == (
            "conflicting options for 'TrustedKeys' and 'TrustedOperators'"
        )
        assert refusal(**mode, no_auth_user="u") == (
            "no_auth_user not compatible with Trusted Operator"
        )
        callout = AuthorizationOptions(auth_callout=CalloutOptions(ACCOUNT))
        assert refusal(**mode, authorization=callout) == (
            "operators do not allow authorization callouts to be configured directly"
        )

    def test_invalid_operator_jwt_from_a_program_is_refused(self) -> None:
        assert refusal(operator=("x",), resolver=MEMORY) == (
            "error parsing operator JWT: expected 3 chunks"
        )

    @pytest.mark.parametrize("version", ["", "0.0.0", "2.0.0", "1.99.99", NATS_VERSION])
    def test_server_version_that_satisfies_the_operator_is_accepted(self, version: str) -> None:
        accepted(operator=(jwt("operator", assert_server_version=version),), resolver=MEMORY)

    @pytest.mark.parametrize(
        ("version", "reason"),
        [
            ("3.0.0", "expected major version 3 > server major version 2"),
            ("2.99.0", "expected minor version 99 > server minor version 15"),
            ("2.15.99", "expected update version 99 > server update version "),
            ("2.15", "expects version 2.15 got error instead: asserted server version must be"),
            ("-1.0.0", "expects version -1.0.0 got error instead: asserted server version must"),
            ("a.b.c", "expects version a.b.c got error instead: asserted server version must be"),
        ],
    )
    def test_server_version_below_that_of_the_operator_is_refused(
        self, version: str, reason: str
    ) -> None:
        operator = jwt("operator", assert_server_version=version)
        assert refusal(operator=(operator,), resolver=MEMORY).startswith(
            f"operator {OPERATOR} {reason}"
        )

    def test_signing_keys_must_be_operator_keys(self) -> None:
        for keys, shown in (([ACCOUNT], ACCOUNT), ([SEED], "[REDACTED]")):
            operator = jwt("operator", signing_keys=keys)
            assert refusal(operator=(operator,), resolver=MEMORY) == (
                f'trusted Keys "{shown}" are required to be a valid public operator nkey'
            )
        accepted(operator=(jwt("operator", signing_keys=[OPERATOR]),), resolver=MEMORY)

    def test_operator_must_use_an_allowed_algorithm(self) -> None:
        long = {"operator": (made_token("operator"),), "resolver": MEMORY}
        short = {"operator": (OPERATOR_JWT,), "resolver": MEMORY}
        accepted(**long, allowed_algorithms=("ML-DSA-65",))
        accepted(**short, allowed_algorithms=("ed25519",))
        assert refusal(**long, allowed_algorithms=("ML-DSA-44",)) == (
            f'operator {made_id("operator")} uses disallowed algorithm "ml-dsa-65"'
        )
        assert refusal(**short, allowed_algorithms=("ML-DSA-44",)) == (
            f'operator {OPERATOR} uses disallowed algorithm "ed25519"'
        )

    def test_system_account_must_be_that_of_the_operator(self) -> None:
        operator = jwt("operator", system_account=ACCOUNT)
        accepted(operator=(operator,), resolver=MEMORY, system_account=ACCOUNT)
        assert refusal(operator=(operator,), resolver=MEMORY, system_account=OTHER_ACCOUNT) == (
            "system_account in config and operator JWT must be identical"
        )

    @pytest.mark.parametrize("kind", ["full", "cache"])
    def test_directory_resolver_needs_a_system_account(self, kind: str) -> None:
        resolver = ResolverOptions(kind, dir="d")
        assert refusal(operator=(OPERATOR_JWT,), resolver=resolver).startswith(
            "using nats based account resolver - the system account needs to be specified"
        )
        accepted(operator=(OPERATOR_JWT,), resolver=resolver, system_account=ACCOUNT)

    def test_pinned_accounts_must_be_account_keys(self) -> None:
        mode = {"operator": (OPERATOR_JWT,), "resolver": MEMORY, "system_account": "S"}
        accepted(**mode, resolver_pinned_accounts=frozenset({ACCOUNT, "S"}))
        assert refusal(**mode, resolver_pinned_accounts=frozenset({USER})) == (
            f'pinned account key "{USER}" is not a valid public account nkey'
        )


class TestSentinel:
    MODE = {"operator": (OPERATOR_JWT,), "resolver": MEMORY}

    @pytest.mark.parametrize(
        "token", [jwt("user", bearer_token=True), jwt("user", issuer_account=ACCOUNT)]
    )
    def test_bearer_token_or_scoped_user_is_accepted(self, token: str) -> None:
        accepted(**self.MODE, default_sentinel=token)

    @pytest.mark.parametrize(
        ("token", "reason"),
        [
            ("x", "default sentinel JWT not valid: expected 3 chunks"),
            (jwt("account"), "default sentinel JWT not valid: not user claim"),
            (jwt("user"), "default sentinel must be a bearer token"),
            (
                jwt("user", issuer_account=ACCOUNT, subs=5),
                "default sentinel must be a bearer token",
            ),
        ],
    )
    def test_other_sentinels_are_refused(self, token: str, reason: str) -> None:
        assert refusal(**self.MODE, default_sentinel=token) == reason
