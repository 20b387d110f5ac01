"""Operator mode with post-quantum keys, with JWTs that nats-server's libraries have made."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.auth.jwt.deletions import accounts_to_delete
from pubsub.auth.jwt.operator import OperatorAuthenticator, OperatorPlugin
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.config.options import Options
from pubsub.errors import AuthenticationFailed, CredentialsError
from pubsub.interfaces import ConnectionAttempt, Identity, Permissions
from tests.auth.jwt.world import NOW, FakeServer, result
from tests.support.credentials.post_quantum import NONCE, key_pair, made_id, made_signature, token

#: by account, the name of its JWT
ACCOUNTS = {"account": "account", "other_account": "other_account", "system_account": ""}


def started(**values: Any) -> tuple[OperatorAuthenticator, FakeServer]:
    preload = {made_id(name): token(jwt or name) for name, jwt in ACCOUNTS.items()}
    fields = {"operator": (token("operator"),), "resolver_preload": preload, **values}
    server = FakeServer(made_id("system_account"))
    authenticator = OperatorPlugin().create(Options(**fields))
    authenticator.use_server(server)
    return authenticator, server


def admitted(authenticator: OperatorAuthenticator, jwt: str, user: str = "user") -> Identity:
    connect = {"jwt": token(jwt) if "." not in jwt else jwt}
    if user:
        connect["sig"] = made_signature(user)
    attempt = ConnectionAttempt(connect, "192.0.2.1:5", nonce=NONCE, host="192.0.2.1")
    identity = result(authenticator.authenticate(attempt))
    assert isinstance(identity, Identity)
    return identity


@pytest.mark.parametrize(
    ("jwt", "user", "signer"),
    [
        ("user", "user", "account"),
        ("short_user", "short_user", "account"),
        ("user_by_short_signer", "short_user", "short_signer"),
        ("scoped_user", "user", "scoped_signer"),
        ("bearer", "", "account"),
    ],
)
def test_users_with_keys_of_both_kinds_are_accepted(jwt: str, user: str, signer: str) -> None:
    authenticator, _ = started()
    identity = admitted(authenticator, jwt, user)
    assert identity.user == identity.nkey == made_id(user or "user")
    assert identity.account == made_id("account")
    assert identity.issuer_key == made_id(signer)


def test_scope_of_a_post_quantum_signing_key_limits_its_users() -> None:
    authenticator, _ = started()
    assert admitted(authenticator, "scoped_user").permissions == Permissions(
        publish_deny=(">",), subscribe_allow=("news.>",)
    )


def test_user_with_the_signature_of_another_key_is_refused() -> None:
    authenticator, _ = started()
    with pytest.raises(AuthenticationFailed, match="does not match the key"):
        admitted(authenticator, "user", "user65")


def test_changed_user_is_refused() -> None:
    authenticator, _ = started()
    header, payload, signature = token("bearer").split(".")
    other = token("user").split(".")[1]
    for forged in (f"{header}.{other}.{signature}", f"{header}.{payload}.{'A' * len(signature)}"):
        with pytest.raises(AuthenticationFailed, match="V2 signature verification"):
            admitted(authenticator, forged)


def test_account_with_a_new_key_keeps_its_name() -> None:
    """An account with Ed25519 gets a post-quantum key, which signs its users from then on."""
    preload = {made_id("other_account"): token("migrated_account")}
    authenticator, _ = started(resolver_preload=preload)
    identity = admitted(authenticator, "migrated_user")
    assert identity.account == made_id("other_account")
    assert identity.issuer_key == made_id("account")
    before, _ = started()
    with pytest.raises(AuthenticationFailed, match="issuer public key required"):
        admitted(before, "migrated_user")


def test_only_allowed_algorithms_are_accepted() -> None:
    authenticator, _ = started(allowed_algorithms=("ML-DSA-44", "ML-DSA-65"))
    assert admitted(authenticator, "user").user == made_id("user")
    with pytest.raises(AuthenticationFailed, match="nkey algorithm ed25519 not allowed"):
        admitted(authenticator, "short_user", "short_user")
    with pytest.raises(AuthenticationFailed, match='algorithm not allowed: "ed25519-nkey"'):
        admitted(authenticator, "user_by_short_signer", "short_user")


def test_preloaded_accounts_with_other_algorithms_are_skipped(log: list[str]) -> None:
    authenticator, _ = started(allowed_algorithms=("ML-DSA-65",))
    with pytest.raises(AuthenticationFailed, match='algorithm not allowed: "ML-DSA-44"'):
        admitted(authenticator, "user")
    assert any("allowed_algorithms does not contain ML-DSA-44" in line for line in log)


def test_preloaded_accounts_of_unknown_operators_are_skipped(log: list[str]) -> None:
    authenticator, _ = started(operator=(), trusted_keys=(key_pair("operator").public_key,))
    with pytest.raises(AuthenticationFailed, match="lookup error: account missing"):
        admitted(authenticator, "user")
    assert any("no trusted operator signed it" in line for line in log)


def test_trusted_post_quantum_key_replaces_an_operator() -> None:
    authenticator, _ = started(operator=(), trusted_keys=(key_pair("operator_signer").public_key,))
    assert admitted(authenticator, "user").account == made_id("account")


def test_activation_with_a_post_quantum_key_allows_an_import() -> None:
    authenticator, server = started()
    result(authenticator.accounts.find(made_id("other_account")))
    exporter, importer = (
        server.accounts.find(made_id(name)) for name in ("account", "other_account")
    )
    assert exporter is not None
    assert importer is not None
    check = server.accounts.check_activation
    assert check(importer, importer.imports[0], exporter.exports[0], exporter)
    assert not check(importer, importer.imports[0], exporter.exports[0], importer)


def test_operator_can_delete_accounts_with_a_post_quantum_key() -> None:
    trust = TrustedOperators([token("operator")])
    assert accounts_to_delete(token("deletion"), trust, "", NOW) == [made_id("account")]
    with pytest.raises(CredentialsError, match="issuer public key required"):
        accounts_to_delete(token("deletion"), TrustedOperators(), "", NOW)


def test_sentinel_may_have_a_post_quantum_issuer() -> None:
    authenticator, _ = started(default_sentinel=token("bearer"))
    attempt = ConnectionAttempt({}, "192.0.2.1:5", nonce=NONCE, host="192.0.2.1")
    assert result(authenticator.authenticate(attempt)).user == made_id("user")
