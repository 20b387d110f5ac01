"""Tokens, claims and key sets that a correct provider does not issue, without a network."""

from __future__ import annotations

import sys
import time
from dataclasses import replace
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.logger import capturedLogs
from zope.interface.verify import verifyObject

from pubsub.auth.oidc.claims import identity_from_claims
from pubsub.auth.oidc.keys import PAUSE, REFRESH, TIMEOUT
from pubsub.auth.oidc.plugin import OidcPlugin
from pubsub.errors import (
    AuthenticationFailed,
    ConfigError,
    LoginNotChecked,
    UserAuthenticationExpired,
)
from pubsub.interfaces import (
    IAuthenticatorPlugin,
    IServerAuthenticator,
    PeerKind,
    Permissions,
    ResponsePermission,
)
from tests.auth.oidc.logins import BASE, ISSUER, Logins, config, options_of, public, token
from tests.auth.support import outcome_of
from tests.support.oidc_provider import rsa_key


@pytest.fixture
def login(monkeypatch: pytest.MonkeyPatch) -> Logins:
    return Logins(monkeypatch)


def test_interfaces_are_provided_and_creation_fetches_nothing(login: Logins) -> None:
    assert verifyObject(IAuthenticatorPlugin, OidcPlugin())
    assert verifyObject(IServerAuthenticator, login.authenticator)
    assert (login.fetches, login.clock.getDelayedCalls()) == (0, [])


@pytest.mark.parametrize("algorithm", ["RS256", "PS512", "ES384", "EdDSA"])
@pytest.mark.parametrize("kid", ["a", None])
def test_asymmetric_signature_is_accepted(login: Logins, algorithm: str, kid: str | None) -> None:
    key = {
        "ES384": ec.generate_private_key(ec.SECP384R1()),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
    }.get(algorithm)
    login.published = [7, {}, {"kty": "RSA"}, public(use="enc"), public(key, algorithm)]
    identity = login(token(key, algorithm, kid, aud=["x", "shop"], exp=4e9, nbf=time.time() + 20))
    assert (identity.owner, identity.expires) == (("oidc", ISSUER, "ann"), 4e9)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"aud": "shop2"}, "Audience"),
        ({"aud": "sho"}, "Audience"),
        ({"aud": {"shop": 1}}, "Audience"),
        ({"aud": []}, "Audience"),
        ({"aud": None}, '"aud"'),
        ({"exp": None}, '"exp"'),
        ({"exp": time.time() - 1}, "has expired"),
        *(({"exp": each}, "not a time") for each in ("4000000000", 4e12, float("nan"), 10**400)),
        ({"nbf": 4e9}, "not yet valid"),
        ({"nbf": []}, "is invalid"),
        ({"algorithm": "none", "key": ""}, "alg value"),
        ({"algorithm": "HS256", "key": "s" * 32}, "alg value"),
        ({"algorithm": "PS256"}, "alg value"),
        ({"kid": "b"}, "does not have the signing key"),
        *(({"sub": each}, "is not a name") for each in (None, "", "a\nb", "a" * 256)),
        *(({"sub": each}, "not one literal token") for each in ("*", ">", "a.b")),
        ({"cnf": {"jkt": "x"}}, "not a bearer token"),
        ({"events": {}}, "not a bearer token"),
        ({"padding": "x" * 12_300}, "more than 16384 bytes"),
    ],
)
def test_invalid_token_is_rejected(login: Logins, changes: dict[str, Any], reason: str) -> None:
    login.published = [public(alg="RS256")]
    error = login(token(**changes))
    assert isinstance(error, AuthenticationFailed)
    assert reason in str(error)
    assert not error.is_temporary


def test_other_signer_and_leaf_node_are_rejected(login: Logins) -> None:
    assert "Signature verification failed" in str(login(token(rsa_key("second"))))
    assert "leaf node" in str(login(token(), kind=PeerKind.LEAF))


def test_other_credentials_are_left_to_other_authenticators(login: Logins) -> None:
    texts = ["", "secret", "a.b.c", "\udc80..", token(iss=f"{ISSUER}/"), token(iss=None)]
    texts += [jwt.PyJWS().encode(each, "", "none") for each in (b"[" * 9000, b'{"iss":[]}')]
    assert [login(each) for each in texts] == [None] * len(texts)
    assert login.fetches == 0


def test_secret_and_weak_keys_are_not_used(login: Logins) -> None:
    private = jwt.get_algorithm_by_name("RS256").to_jwk(rsa_key("first"), as_dict=True)
    login.published = [
        {"kty": "oct", "kid": "a", "k": "c3Nz" * 11},
        {**private, **public()},
        public(rsa.generate_private_key(65537, 1024)),
        public(alg="HS256"),
        public(key_ops=["encrypt"]),
    ]
    assert "no public signing key" in str(login(token("s" * 33, "HS256")))


@pytest.mark.parametrize(
    "metadata",
    [{"issuer": "https://127.0.0.1:2"}, {"jwks_uri": f"{ISSUER}/keys"}, {"jwks_uri": None}],
)
def test_discovery_must_name_the_issuer_and_keep_https(monkeypatch, metadata) -> None:
    login = Logins(monkeypatch, "https://127.0.0.1:1")
    login.metadata.update(metadata)
    assert isinstance(login(token(iss="https://127.0.0.1:1")).fault, LoginNotChecked)
    assert login.fetches == 0


def test_unknown_key_ids_cause_one_fetch_per_pause(login: Logins) -> None:
    for fetches in 1, 2:
        for number in range(20):
            assert isinstance(login(token(kid=str(number))), AuthenticationFailed)
        assert login(token()).user == "ann"
        assert login.fetches == fetches
        login.advance(PAUSE)


def test_withdrawn_key_ends_with_the_next_refresh(login: Logins) -> None:
    assert login(token()).user == "ann"
    login.published = [public(kid="b")]
    login.advance(REFRESH)
    assert isinstance(login(token()), AuthenticationFailed)
    assert isinstance(login(token(), connected=True).fault, UserAuthenticationExpired)
    assert login(token(kid="b")).user == "ann"


def test_logins_share_a_fetch_and_resume_a_few_at_a_time(login: Logins) -> None:
    login.delay, text = Deferred(), token()
    gone, *waiting = [login.begin(text) for _ in range(40)]
    gone.cancel()
    assert isinstance(outcome_of(gone), CancelledError)
    login.delay.callback(None)
    assert sum(each.called for each in waiting) == 16
    login.advance(0)
    assert ({outcome_of(each).user for each in waiting}, login.fetches) == ({"ann"}, 1)


@pytest.mark.parametrize("fault", ["TimeoutError", "not a key set", "more than 100", "no public"])
def test_cached_keys_serve_until_the_provider_recovers(login: Logins, fault: str) -> None:
    login.advance(0)
    login.delay = Deferred() if fault == "TimeoutError" else None
    login.published = {"not a key set": None, "no public": []}.get(fault, [{}] * 101)
    login.advance(REFRESH)
    login.advance(TIMEOUT)
    assert fault in login.keys.problem
    assert login(token()).user == "ann"
    login.delay, login.published = None, [public()]
    login.advance(PAUSE)
    assert login.keys.problem == ""


def test_stop_ends_the_fetch(login: Logins) -> None:
    login.delay = Deferred()
    waiting = login.begin(token())
    login.authenticator.stop()
    assert outcome_of(waiting).is_temporary
    assert (login.shared, login.clock.getDelayedCalls()) == ({}, [])


ROLES = """roles_claim: groups, roles {
  Writer { publish: { allow: "w.{{claim(team)}}", deny: w.x }, allow_responses: { max: -1 } }
  reader { subscribe: r, allow_responses: { max: 5, expires: "1h" } }
  banned { publish: { deny: x } }
}"""


def test_roles_add_to_the_base_permissions() -> None:
    (issuer,) = options_of(config(f"{BASE}\n{ROLES}")).authorization.oidc
    assert identity_from_claims(issuer, {"sub": "a"}).permissions == Permissions("to.a", (), ())
    claims = {"sub": "a", "team": "t", "groups": ["reader", "other", "Writer"]}
    assert identity_from_claims(issuer, claims).permissions == Permissions(
        ("to.a", "w.t"), "w.x", "r", (), ResponsePermission(-1, 3600)
    )


@pytest.mark.parametrize(
    ("options", "claims", "outcome"),
    [
        ({}, {"groups": "reader"}, "user='a'"),
        ({"roles_claim": "realm.roles"}, {"realm": {"roles": ["reader"]}}, "user='a'"),
        ({"roles_claim": "urn:a.b"}, {"urn:a.b": ["reader"]}, "user='a'"),
        ({"roles_claim": "scope"}, {"scope": "openid reader"}, "user='a'"),
        ({}, {}, "gets no permissions"),
        ({}, {"groups": "former reader"}, "gets no permissions"),
        ({}, {"groups": ["READER", "banned"]}, "gets no permissions"),
        ({}, {"groups": {"reader": True}}, "user='a'"),
        ({}, {"groups": {"reader": {"17": "shop.test"}}}, "user='a'"),
        ({}, {"groups": {"reader": False}}, "gets no permissions"),
        ({}, {"groups": {"reader": "false"}}, "not a boolean or an object"),
        ({}, {"groups": 7}, "not a string or a list"),
        ({}, {"groups": ["Writer"]}, "gets no permissions"),
        ({"name_claim": "email"}, {"email": "e", "groups": "reader"}, "email_verified"),
        ({"name_claim": "email"}, {"email": "e", "email_verified": True, "groups": "reader"},
         "user='e'"),
    ],
)  # fmt: skip
def test_claims_give_the_name_and_the_roles(options, claims, outcome: str) -> None:
    issuer = replace(options_of(config(ROLES)).authorization.oidc[0], **options)
    found = outcome_of(maybeDeferred(identity_from_claims, issuer, {"sub": "a", **claims}))
    assert outcome in str(found)


_BLOCK = f'{{ issuer: "{ISSUER}", audience: a, {BASE} }}'
_KEY = "ABJHLOVMPA4CI6R5KLNGOB4GSLNIY7IOUPAJC4YFNDLQVIOBYQGUWVLA"
_URLS = ["", "a.test", "http://a.test", "http://127.0.0.1.test", "https://u@a.test", f"{ISSUER}?a"]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        *((config(issuer=each), "issuer must be an https") for each in _URLS),
        (config().replace("shop", '""'), "audience is required"),
        (config(""), "permissions or roles are required"),
        (config(f"{BASE}, account: A"), '"A" is not defined'),
        (config(f"{BASE}, roles_claim: groups"), "need each other"),
        (config(f"{BASE}, ca_file: a"), "ca_file needs"),
        (config(f"{BASE}, audience_claim: ''"), "audience_claim is empty"),
        (config(f"{BASE}, jwks_url: 'http://a.test'"), "needs allow_http"),
        (config(f"{BASE}, jwks_url: 'ftp://a.test', allow_http: true"), "jwks_url must be"),
        (config(f"{BASE}, jwks_url: '{ISSUER}'", ""), "issuer is required"),
        (config(f"{BASE}, jwks_url: '{ISSUER}', jwks_file: a"), "exclude each other"),
        (config(f"{BASE}, jwks_file: absent"), "cannot read jwks_file absent"),
        (config(f"{BASE}, jwks_file: a, ca_file: a", "https://a.test"), "ca_file needs"),
        (config(f"{BASE}, audiences: a"), "did you mean audience"),
        ("authorization { oidc: [] }", "empty list"),
        (f"authorization {{ oidc {_BLOCK}, oidc {_BLOCK} }}", "write a list"),
        ("authorization { oidc: true }", "must be a block"),
        (f"authorization {{ oidc: [{_BLOCK}, {_BLOCK}] }}", "is repeated"),
        (f"authorization {{ oidc {_BLOCK}, auth_callout {{ issuer: {_KEY}, users: [a] }} }}",
         "cannot be combined"),
        (config() + "websocket { port: 1, no_tls: true, token_cookie: t }", "allowed_origins"),
        ("http_gateway { port: 1, no_tls: true, token_cookie: t }", "allowed_origins"),
    ],
)  # fmt: skip
def test_invalid_configuration_is_rejected_with_its_line(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError, match=complaint) as raised:
        options_of(text)
    assert raised.value.line


@pytest.mark.parametrize(
    ("first", "second", "more", "outcome"),
    [
        ("@.>", "@.>", "", "error"),
        ("@.>", "staff.@.>", "", "error"),
        ("@.*", "staff-{{claim(sub)}}.a", "", "error"),
        ("a.@", "a.@", "name_claim: email", "warning"),
        ("{{claim(team)}}", "{{claim(team)}}", "", "warning"),
        ("listed.@", "staff.@", "", "warning"),
        ("a.@", "a.@", "account: B", ""),
        ("shop.@.>", "staff.@.>", "", ""),
        ("shop-@.>", "staff-@.>", "", ""),
        ("shop.@", ">", "", ""),
    ],
)
def test_namesakes_from_different_sources_are_reported(first, second, more, outcome) -> None:
    text = f"""accounts {{ B {{}} }}
    authorization {{
      users: [{{ user: ann, password: p }}]
      default_permissions {{ buckets {{ b {{ read: "listed.@" }} }} }}
      oidc: [
        {{ issuer: "{ISSUER}", audience: a
           permissions {{ buckets {{ b {{ write: "{first}" }} }} }} }}
        {{ issuer: "{ISSUER}/2", audience: a, roles_claim: groups
           roles {{ r {{ buckets {{ b {{ read: "{second}" }} }} }} }}
           {more} }}
      ]
    }}""".replace("@", "{{name()}}")
    if outcome == "error":
        with pytest.raises(ConfigError, match="can get the same subjects"):
            options_of(text)
        return
    with capturedLogs() as events:
        OidcPlugin().create(options_of(text))
    assert ["same subjects" in each["text"] for each in events] == [True] * bool(outcome)


def test_missing_extra_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "jwt", None)
    monkeypatch.delitem(sys.modules, "pubsub.auth.oidc.authenticator", raising=False)
    with pytest.raises(ConfigError, match=r"oidc needs PyJWT: .*pip install"):
        OidcPlugin().create(options_of(config()))
