"""Logins that depend on more than one option."""

from __future__ import annotations

import json

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.auth.restrictions.logins import Certificate, Site, bearer, password, signed
from tests.auth.restrictions.ways import CLIENT, SHARED_WAYS, WAYS, Credentials
from tests.support.credentials.nsc import USER_LIMITS, Key, Operator


def is_admitted(site, credentials, way=CLIENT):
    try:
        site.connect(way, credentials)
    except ConnectionError:
        return False
    return True


@pytest.mark.parametrize("block", Certificate.mapped)
def test_the_name_of_a_certificate_user_is_no_login_on_any_port(block, command, tmp_path):
    with Site(tmp_path, command, [block]) as site:
        ways = WAYS if site.is_own else SHARED_WAYS
        mapped = {way.connection_type for way in ways if way.block == block}
        others = sorted({way.connection_type for way in ways} - mapped)
        site.start(f"""authorization {{ timeout: 60, users: [
            {{ user: "CN=ann" }}, {{ user: ben, password: x }}
            {{ user: open, allowed_connection_types: {json.dumps(others)} }}
        ] }}""")
        for way in ways:
            maps = way.block == block
            for fields, certificate, expected in [
                ({}, "ann", maps),
                ({"user": "CN=ann"}, "eve", not mapped),
                ({"user": "ben", "pass": "x"}, "eve", not maps),
                ({"user": "open"}, "eve", way.connection_type in others),
            ]:
                credentials = Credentials(fields, tls=site.tls(certificate))
                assert is_admitted(site, credentials, way) == expected, (way, fields)


def test_workers_without_the_leaf_node_port_know_its_certificate_users(tmp_path):
    with Site(tmp_path, OWN_COMMAND, ["leafnodes"]) as site:
        site.start("workers: 2, authorization { users: [{user: ann}, {user: ben, password: x}] }")
        tls = site.tls("eve")
        for _ in range(12):
            assert not is_admitted(site, Credentials({"user": "ann"}, tls=tls))
            assert is_admitted(site, password("ben")._replace(tls=tls))


@pytest.mark.parametrize(
    ("scope", "asked"),
    [
        ("auth_users: [auth], allowed_accounts: [AUTH]", ["leaf", "leaf_ws"]),
        ("auth_users: [auth, guest]", []),
        ("auth_users: [auth]", [way.name for way in WAYS]),
    ],
    ids=["other account", "auth user", "delegated"],
)
def test_a_callout_treats_the_no_auth_user_as_any_user(scope, asked, command, tmp_path):
    issuer = Key("A")
    with Site(tmp_path, command) as site:
        site.start(f"""no_auth_user: guest
            accounts {{
                AUTH {{ users: [{{user: auth, password: x}}] }}
                OPEN {{ users: [{{user: guest, password: y}}], jetstream: on }}
            }}
            authorization {{
                timeout: 60, auth_callout {{ issuer: {issuer.public}, account: AUTH, {scope} }}
            }}""")
        refusal = "no {connect_opts[user]} with {connect_opts[pass]}"
        site.serve_callout(password("auth"), issuer, lambda r: {"error": refusal.format(**r)})
        events = site.connect(CLIENT, password("auth"))
        events.subscribe("$SYS.ACCOUNT.CLIENT.AUTH.ERR")
        for way in WAYS if site.is_own else SHARED_WAYS:
            assert is_admitted(site, Credentials({}), way) == (way.name not in asked), way
            if way.name in asked:
                reason = json.loads(events.next_message().payload)["reason"]
                assert reason == "Auth callout service returned an error: no guest with y"


def test_a_user_that_a_callout_puts_into_its_own_account_sees_no_logins(command, tmp_path):
    issuer = Key("A")

    def decide(request):
        about = {"sub": request["user_nkey"], "aud": "$G"}
        return {"jwt": signed("user", USER_LIMITS, issuer, about)}

    with Site(tmp_path, command) as site:
        site.start(f"""authorization {{
            timeout: 60, users: [{{user: auth, password: x}}]
            auth_callout {{ issuer: {issuer.public}, auth_users: [auth] }}
        }}""")
        site.serve_callout(password("auth"), issuer, decide)
        service, user = (site.connect(CLIENT, password(name)) for name in ("auth", "ann"))
        for peer in (service, user):
            peer.subscribe(">")
        site.connect(CLIENT, password("ben")).publish("marker")
        assert "$SYS.REQ.USER.AUTH" in service.received()
        assert user.received() == ["marker"]


@pytest.mark.parametrize("kind", ["full", "cache"])
def test_an_empty_resolver_gets_its_accounts_from_a_system_user(kind, command, tmp_path):
    operator, app, signer, old = Operator(), Key("A"), Key("A"), Key("U").public
    system = operator.system
    by_signer = bearer(signer, {"issuer_account": system.public})
    with Site(tmp_path, command) as site:
        site.start(f"""operator: {operator.jwt}, authorization {{ timeout: 60 }}
            resolver {{ type: {kind}, dir: "{tmp_path}/jwt", timeout: "100ms" }}""")
        assert not is_admitted(site, bearer(app, {}))
        assert not is_admitted(site, by_signer)
        assert not is_admitted(site, bearer(system, {"bearer_token": False}))
        admin, revoked = (site.connect(CLIENT, bearer(system, {}, key)) for key in ("", old))
        pushed = operator.account(system, signing_keys=[signer.public], revocations={old: 2**32})
        assert "error" not in admin.request("$SYS.REQ.CLAIMS.UPDATE", pushed)
        with pytest.raises(ConnectionError):
            revoked.next_message()
        assert not is_admitted(site, bearer(system, {}, old))
        assert is_admitted(site, by_signer)
        admin.request("$SYS.REQ.CLAIMS.UPDATE", operator.account(app))
        assert is_admitted(site, bearer(app, {})) == (kind == "full")
