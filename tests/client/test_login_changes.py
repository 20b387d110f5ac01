"""Which logins a reload concerns: a table of changes against kinds of login."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pubsub.client.login_changes import LoginChanges
from pubsub.config.options import AuthorizationOptions, Options, TlsOptions
from pubsub.interfaces import ANONYMOUS, Identity, Permissions
from pubsub.values.accounts import AccountOptions, UserOptions
from pubsub.wire.connect import ConnectOptions
from tests.auth.jwt.world import World
from tests.support.certs import Authority


def login(identity, listed=None, certificate=b"", **connect):
    options = ConnectOptions()
    for name, value in connect.items():
        setattr(options, name, value)
    return SimpleNamespace(
        identity=identity, listed=listed, connect=options, certificate=lambda: certificate
    )


def concerned(logins, old, changes, gone=()):
    found = LoginChanges(old, replace(old, **changes), lambda name: name not in gone)
    return " ".join(
        name for name, each in logins.items() if found.name(each) or found.concern(each)
    )


ANNA, KEY = UserOptions("anna", "a"), UserOptions(nkey="UKEY", account="A")
GUEST, NARROW = UserOptions("guest", "g", account="A"), Permissions(publish_allow=("x",))
USERS, A = (ANNA, KEY, GUEST), AccountOptions("A")
PLUGIN = AuthorizationOptions(plugin="p", options={"url": "one"})
CONFIGURED = Options(users=USERS, accounts=(A,), authorization=PLUGIN, no_auth_user="guest")
LOGINS = {
    "anna": login(Identity("anna"), ANNA, user="anna"),
    "key": login(Identity("UKEY", "A"), KEY, nkey="UKEY", sig="s"),
    "guest": login(Identity("named by a service", "A")),
    "token": login(Identity("carl", "A", NARROW), auth_token="t"),
    "callout": login(Identity("dora", "A", issuer_key="A"), user="d"),
    "proxied": login(Identity("eve"), user="eve", proxy_sig="s"),
}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ""),
        ({"users": (*USERS, UserOptions("new", "n"))}, ""),
        ({"users": USERS[::-1]}, ""),
        ({"accounts": (A, AccountOptions("NEW", default_permissions=NARROW))}, ""),
        ({"accounts": (replace(A, default_permissions=NARROW),)}, ""),
        ({"authorization": replace(PLUGIN, timeout=9.0)}, ""),
        ({"users": (KEY, GUEST)}, "anna"),
        ({"users": (replace(ANNA, password="new"), KEY, GUEST)}, "anna"),
        ({"users": (ANNA, replace(KEY, permissions=NARROW), GUEST)}, "key"),
        ({"users": (ANNA, KEY, replace(GUEST, password="new"))}, "guest"),
        ({"users": (*USERS, UserOptions("d", "local"))}, "callout"),
        ({"authorization": replace(PLUGIN, default_permissions=NARROW)}, "anna proxied"),
        ({"authorization": replace(PLUGIN, user="eve", password="e")}, "proxied"),
        ({"authorization": replace(PLUGIN, token="t")}, "token"),
        ({"trusted_proxies": ("P",)}, "proxied"),
        ({"allowed_algorithms": ("ML-DSA-65",)}, "key callout proxied"),
        ({"authorization": replace(PLUGIN, options={"url": "two"})}, " ".join(LOGINS)),
    ],
)
def test_change_concerns_only_the_logins_that_it_decides(changes, expected):
    assert concerned(LOGINS, CONFIGURED, changes) == expected


def test_new_token_replaces_only_the_secret_of_its_own_clients():
    new = replace(CONFIGURED, authorization=replace(PLUGIN, token="new"))
    changes = LoginChanges(CONFIGURED, new, bool)
    assert changes.replace_secret(login(Identity(), auth_token="old"))
    assert not changes.replace_secret(LOGINS["token"])


def test_anonymous_login_is_concerned_by_the_first_credentials():
    logins = {"anonymous": login(ANONYMOUS, auth_token="ignored")}
    assert concerned(logins, Options(), {"accounts": (A,)}) == ""
    assert concerned(logins, Options(), {"users": (ANNA,)}) == "anonymous"


@pytest.mark.parametrize(
    ("added", "expected"), [("device.example", "mapped"), ("cn=device", "mapped"), ("CN=other", "")]
)
def test_new_user_concerns_the_certificates_that_name_it(tmp_path, added, expected):
    user = UserOptions("CN=device")
    certificate = Authority(tmp_path).issue("device", names=["device.example"]).der
    logins = {"mapped": login(Identity(user.user), user, certificate)}
    old = Options(users=(user,), tls=TlsOptions(verify_and_map=True))
    assert concerned(logins, old, {"users": (user, UserOptions(added))}) == expected


def test_operator_mode_concerns_the_logins_of_the_changed_account():
    """For a callout, that is the account of the user JWT, and not the one that it has chosen."""
    app, auth = World(), World()
    apps, auths = app.account.public_key, auth.account.public_key
    own, sentinel = app.user_jwt(), auth.user_jwt(bearer_token=True)
    logins = {
        "own": login(Identity("U", apps, jwt=own), jwt=own),
        "callout": login(Identity("c", apps), jwt=auth.user_jwt()),
        "sentinel": login(Identity("s", apps), auth_token="t"),
    }
    preload = {apps: "1", auths: "1"}
    old = Options(operator=("1",), resolver_preload=preload, default_sentinel=sentinel)
    for changes, gone, expected in [
        ({"operator": ("renewed",)}, (), ""),
        ({"operator": ("without a signing key",)}, (auths,), "callout sentinel"),
        ({"resolver_preload": preload | {"ANEW": "1"}}, (), ""),
        ({"resolver_preload": preload | {apps: "2"}}, (), "own"),
        ({"resolver_preload": preload | {auths: "2"}}, (), "callout sentinel"),
        ({"resolver_pinned_accounts": frozenset(preload)}, (), ""),
        ({"resolver_pinned_accounts": frozenset({auths})}, (), "own"),
        ({"default_sentinel": ""}, (), "sentinel"),
    ]:
        assert concerned(logins, old, changes, gone) == expected, changes
