"""Empty, absent and nested claims, and tokens in the shapes of the manual's providers."""

from __future__ import annotations

import pytest

from pubsub.auth.oidc.claims import identity_from_claims
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import Permissions
from pubsub.logs.redaction import redact
from tests.auth.oidc.logins import BASE, Logins, config, options_of, token

ABSENT = [{}, {"app": "red"}, {"app": {}}, {"app": {"teams": None}}]
EMPTY = [{"app": {"teams": []}}, {"app": {"teams": ""}}]
MEMBER = {"app": {"teams": ["red"]}}


def permissions(block, claims):
    text = config(f"permissions {{ {block} }}".replace("@", "{{ claim(app.teams) }}"))
    (issuer,) = options_of(text).authorization.oidc
    return identity_from_claims(issuer, {"sub": "ann", **claims}).permissions


@pytest.mark.parametrize("claims", ABSENT + EMPTY)
def test_user_in_no_team_loses_only_those_entries_and_stays_restricted(claims):
    block = 'publish: [own, "t.@"], subscribe: "t.@", streams { S { read: "@" } }'
    assert permissions(block, claims) == Permissions(("own", "$GRANT.NONE"), (), ())
    assert {*permissions(block, MEMBER).publish_allow} == {"own", "t.red", "$GRANT.READ.S.red"}


@pytest.mark.parametrize("kind", ["publish", "subscribe"])
def test_claim_in_a_deny_list_may_be_empty_but_not_absent(kind):
    block = kind + ' { allow: "t.*", deny: "t.@" }'
    denied = [getattr(permissions(block, each), f"{kind}_deny") for each in (*EMPTY, MEMBER)]
    assert denied == [(), (), ("t.red",)]
    for claims in ABSENT:
        with pytest.raises(AuthenticationFailed, match="no verified value"):
            permissions(block, claims)


def test_unverified_address_counts_as_absent():
    block = 'publish: [own, "{{claim(email)}}"]'
    assert permissions(block, {"email": "e"}).publish_allow == ("own",)
    assert permissions(block, {"email": "e", "email_verified": True}).publish_allow == ("own", "e")


def test_missing_claim_opens_no_queue_groups():
    assert permissions('subscribe: [own, "jobs @"]', {}).subscribe_allow == ("own",)
    block = 'subscribe: [jobs, "jobs @"]'
    assert permissions(block, MEMBER).subscribe_allow == ("jobs", "jobs red")
    with pytest.raises(AuthenticationFailed, match="queue group"):
        permissions(block, {})


def test_advice_survives_the_redaction_of_the_log():
    with pytest.raises(AuthenticationFailed, match=r"use \{\{base64url") as raised:
        permissions('publish: "@"', {"app": {"teams": "a.b"}})
    assert redact(str(raised.value)) == str(raised.value)


#: the options, a placeholder whose value is ``ann``, and the claims
PROVIDERS = {
    "Keycloak": ("roles_claim: realm_access.roles", "name()",
                 {"aud": ["shop", "account"], "realm_access": {"roles": ["staff"]}}),
    "Auth0": ("roles_claim: permissions", "claim(https://shop.test/app.id)",
              {"sub": "auth0|1", "permissions": ["staff"], "https://shop.test/app": {"id": "ann"}}),
    "Entra ID": ("name_claim: oid, roles_claim: roles", "name()",
                 {"sub": "pairwise", "oid": "ann", "roles": ["staff"]}),
    "Cognito": ('audience_claim: client_id, roles_claim: "cognito:groups"', "name()",
                {"aud": None, "client_id": "shop", "cognito:groups": ["staff"]}),
    "Okta": ("name_claim: uid, roles_claim: groups", "name()",
             {"sub": "ann@shop.test", "uid": "ann", "groups": ["Everyone", "staff"]}),
    "Kubernetes": ("roles_claim: kubernetes.io.namespace",
                   "claim(kubernetes.io.serviceaccount.name)",
                   {"sub": "system:serviceaccount:staff:ann", "aud": ["shop"],
                    "kubernetes.io": {"namespace": "staff", "serviceaccount": {"name": "ann"}}}),
}  # fmt: skip


@pytest.mark.parametrize("provider", PROVIDERS)
def test_token_in_the_shape_of_a_provider_gets_its_role(monkeypatch, provider):
    options, placeholder, claims = PROVIDERS[provider]
    body = options + ', roles { staff { publish: "to.{{' + placeholder + '}}" } }'
    assert Logins(monkeypatch, body=body)(token(**claims)).permissions.publish_allow == ("to.ann",)


def test_audience_claim_replaces_aud(monkeypatch):
    login = Logins(monkeypatch, body=f"{BASE}, audience_claim: client_id")
    assert login(token(aud="other", client_id="shop")).user == "ann"
    assert '"client_id" is missing' in str(login(token(aud="shop")))
    assert "is 'mail'" in str(login(token(aud="shop", client_id="mail")))
