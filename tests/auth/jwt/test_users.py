from __future__ import annotations

import dataclasses

import pytest

from pubsub.auth.jwt.account import account_options
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.auth.jwt.users import admit, allowed_types, verified
from pubsub.credentials.jwt import decode_account, decode_user, read_user
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import (
    AuthenticationFailed,
    AuthorizationViolation,
    ProxyRequired,
    SigningKeyChanged,
    UserAuthenticationRevoked,
)
from pubsub.values.accounts import AccountOptions
from pubsub.values.identity import Permissions
from tests.auth.jwt.world import NOW, UNLIMITED, World
from tests.support.credentials.post_quantum import token as made_token


@pytest.fixture
def w() -> World:
    return World()


def account(w, strict=False, **nats):
    claims = decode_account(w.account_jwt(**nats))
    return account_options(dataclasses.replace(claims, strict=strict or claims.strict))


def admitted(w, token, options=None, now=NOW, **attempt):
    return admit(decode_user(token), token, options or account(w), w.attempt(token, **attempt), now)


def test_identity_has_the_claims_of_the_user(w):
    token = w.user_jwt(
        name="bob", tags=["a:b"], pub={"allow": ["x"]}, subs=5, payload=6,
        claims={"exp": int(NOW) + 60},
    )  # fmt: skip
    identity = admitted(w, token, proxy_key="PROXY")
    assert identity.user == identity.nkey == w.user.public_key
    assert identity.account == identity.issuer_key == w.account.public_key
    assert identity.permissions == Permissions(publish_allow=("x",))
    assert identity.limits == {"max_payload": 6, "max_subscriptions": 5}
    assert identity.expires == NOW + 60
    assert (identity.name_tag, identity.tags) == ("bob", ("a:b",))
    assert identity.jwt == token
    assert identity.proxy_key == "PROXY"
    assert token not in repr(identity)


def test_user_without_permissions_has_those_of_its_account(w):
    options = account(w, default_permissions={"pub": {"deny": ["x"]}})
    assert admitted(w, w.user_jwt(), options).permissions is None


def test_scope_replaces_permissions_and_limits_of_the_user(w):
    key = KeyPair.generate("A")
    template = {"pub": {"allow": ["{{name()}}.>"]}, "subs": 5, "payload": 6, "bearer_token": True}
    scope = {"kind": "user_scope", "key": key.public_key, "template": template}
    options = account(w, signing_keys=[scope])
    token = w.user_jwt(signer=key, scoped=True, name="bob")
    identity = admitted(w, token, options, connect={"sig": ""})
    assert identity.permissions == Permissions(publish_allow=("bob.>",))
    assert identity.limits == {"max_payload": 6, "max_subscriptions": 5}
    assert identity.issuer_key == key.public_key


def test_scope_may_require_a_proxy(w):
    key = KeyPair.generate("A")
    scope = {"kind": "user_scope", "key": key.public_key, "template": {"proxy_required": True}}
    options = account(w, signing_keys=[scope])
    token = w.user_jwt(signer=key, scoped=True)
    with pytest.raises(AuthenticationFailed) as caught:
        admitted(w, token, options)
    assert isinstance(caught.value.fault, ProxyRequired)
    assert admitted(w, token, options, trusted_proxy=True).user == w.user.public_key


def test_with_strict_signing_a_user_signed_by_the_account_key_is_refused(w):
    with pytest.raises(AuthenticationFailed, match="issuer is not known"):
        admitted(w, w.user_jwt(), account(w, strict=True))


def test_identity_expires_at_the_end_of_the_time_range(w):
    import time

    end = time.strftime("%H:%M:%S", time.gmtime(NOW + 600))
    start = time.strftime("%H:%M:%S", time.gmtime(NOW - 600))
    times = {"times": [{"start": start, "end": end}], "times_location": "UTC"}
    assert admitted(w, w.user_jwt(**times)).expires == NOW + 600
    sooner = w.user_jwt(**times, claims={"exp": int(NOW) + 60})
    assert admitted(w, sooner).expires == NOW + 60
    later = w.user_jwt(**times, claims={"exp": int(NOW) + 6000})
    assert admitted(w, later).expires == NOW + 600


def test_signature_is_valid_for_one_nonce(w):
    token = w.user_jwt()
    spied = w.attempt(token).connect["sig"]
    with pytest.raises(AuthenticationFailed, match="signature"):
        admitted(w, token, connect={"sig": spied}, nonce=b"another")


def test_without_a_nonce_a_signature_is_refused(w):
    from tests.auth.jwt.world import signature

    token = w.user_jwt()
    with pytest.raises(AuthenticationFailed, match="no nonce"):
        admitted(w, token, connect={"sig": signature(w.user.sign(b""))}, nonce=b"")


def test_account_without_claims_is_refused(w):
    with pytest.raises(AuthenticationFailed, match="no claims"):
        admitted(w, w.user_jwt(), AccountOptions(w.account.public_key))


def test_account_expires_at_the_exact_second(w):
    options = account(w, claims={"exp": int(NOW)})
    with pytest.raises(AuthenticationFailed, match="expired"):
        admitted(w, w.user_jwt(), options)


@pytest.mark.parametrize(
    ("written", "allowed"),
    [
        ((), ()),
        (("standard", "MQTT_WS"), ("STANDARD", "MQTT_WS")),
        (("LEAFNODE", "smoke signals"), ("LEAFNODE",)),
    ],
)
def test_connection_types_are_converted(written, allowed):
    assert allowed_types(written) == frozenset(allowed)


def test_only_unknown_connection_types_are_refused():
    with pytest.raises(AuthenticationFailed):
        allowed_types(["smoke signals"])


# later changes of the account


def verdict(w, token, before, after):
    identity = admitted(w, token, before)
    assert identity.still_valid(before) is None
    return identity.still_valid(after)


def test_unrelated_change_of_the_account_keeps_the_user(w):
    after = account(w, name="other", revocations={KeyPair.generate("U").public_key: int(NOW)})
    assert verdict(w, w.user_jwt(), account(w), after) is None
    assert verdict(w, w.user_jwt(), account(w), AccountOptions(w.account.public_key)) is None


@pytest.mark.parametrize("all_users", [True, False])
def test_revoked_user_is_disconnected(w, all_users):
    revocations = {"*" if all_users else w.user.public_key: int(NOW)}
    fault = verdict(w, w.user_jwt(), account(w), account(w, revocations=revocations))
    assert type(fault) is UserAuthenticationRevoked
    assert fault.to_bytes() == b"-ERR 'User Authentication Revoked'\r\n"


def test_user_issued_after_the_revocation_stays(w):
    after = account(w, revocations={"*": int(NOW) - 101})
    assert verdict(w, w.user_jwt(issued=NOW - 100), account(w), after) is None


def test_bearer_is_disconnected_when_disallowed(w):
    token = w.user_jwt(bearer_token=True)
    after = account(w, limits={**UNLIMITED, "disallow_bearer": True})
    assert type(verdict(w, token, account(w), after)) is AuthorizationViolation
    assert verdict(w, w.user_jwt(), account(w), after) is None


def test_user_is_disconnected_when_its_signing_key_is_removed(w):
    key = KeyPair.generate("A")
    before = account(w, signing_keys=[key.public_key])
    fault = verdict(w, w.user_jwt(signer=key), before, account(w))
    assert type(fault) is SigningKeyChanged
    assert fault.to_bytes() == b""


def test_user_of_the_account_is_disconnected_when_signing_keys_become_required(w):
    keys = {"signing_keys": [KeyPair.generate("A").public_key]}
    after = account(w, strict_signing_key_usage=True, **keys)
    assert type(verdict(w, w.user_jwt(), account(w, **keys), after)) is SigningKeyChanged
    with pytest.raises(AuthenticationFailed, match="issuer is not known"):
        admitted(w, w.user_jwt(), after)


def test_user_is_disconnected_when_its_scope_changes(w):
    key = KeyPair.generate("A")

    def scoped(**template):
        return account(
            w, signing_keys=[{"kind": "user_scope", "key": key.public_key, "template": template}]
        )

    token = w.user_jwt(signer=key, scoped=True)
    assert verdict(w, token, scoped(subs=5), scoped(subs=5)) is None
    assert type(verdict(w, token, scoped(subs=5), scoped(subs=6))) is SigningKeyChanged


def test_user_is_not_admitted_before_its_jwt_was_verified(w):
    trust = TrustedOperators([made_token("operator")])
    options = account_options(trust.decode_account(made_token("account")))
    token = made_token("bearer")
    user = read_user(token)
    with pytest.raises(AuthenticationFailed, match="user JWT was not verified"):
        admit(user, token, options, w.attempt(token), NOW)
    checked = verified(user, options)
    assert admit(checked, token, options, w.attempt(token), NOW).user == user.subject
    assert verified(checked, options) is checked
