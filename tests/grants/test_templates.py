"""Grants and templates in the configuration and in scoped keys; ``pubsub-admin permissions``."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from textwrap import dedent

import pytest

from pubsub.admin.main import main
from pubsub.auth.jwt.templates import expand
from pubsub.credentials.claims import PermissionClaims
from pubsub.errors import AuthenticationFailed
from pubsub.grants.logins import permissions_fault
from pubsub.values.accounts import AccountOptions
from pubsub.values.identity import Identity, Permissions
from pubsub.values.templates import TemplateValues
from tests.auth.jwt.claims import ACCOUNT, USER
from tests.config.reading import warnings

OWN = "$GRANT.READ.S.{{name()}}.>"


@pytest.fixture
def admin(tmp_path, capsys):
    def run(config, *arguments):
        (tmp_path / "server.conf").write_text(config)
        code = main(["permissions", "-c", str(tmp_path / "server.conf"), *arguments])
        return code, "".join(capsys.readouterr())

    return run


def with_user(permissions):
    return f"authorization {{ users: [{{ user: ann, permissions {{ {permissions} }} }}] }}"


def test_the_command_prints_what_the_manual_shows(admin):
    folder = Path(__file__).parents[2] / "docs/howto/security"
    page = "".join((folder / name).read_text() for name in ("grants.rst", "permissions.rst"))
    config, output = (dedent(each) for each in page.split("\n\n") if re.search("user:? +ann", each))
    assert admin(config, "ann") == (0, output + "\n")
    assert admin(config, "bob")[0] == 2
    assert "subscribe  all subjects" in admin(with_user('publish: "{{ name() }}"'), "ann")[1]


@pytest.mark.parametrize(
    ("claims", "code", "text"),
    [
        ({"sub": "ann", "a.test/team": ["x", 7]}, 0, "read ann.7"),
        ({"sub": "ann", "a.test/team": "x", "groups": ["staff"]}, 0, "objects files"),
        ({"sub": "ann"}, 1, "gets no permissions"),
        ({"sub": "ann", "a.test/team": "x.y"}, 1, "use {{base64url(claim(a.test/team))}}"),
        ({"sub": "ann", "iss": "other"}, 2, "https://127.0.0.1"),
        ([], 2, "JSON object"),
    ],
)
def test_the_command_reads_claims(admin, tmp_path, claims, code, text):
    config = """authorization { oidc {
        issuer: "https://127.0.0.1", audience: shop, roles_claim: groups
        permissions { streams { S { read: "{{name()}}.{{claim(a.test/team)}}" } } }
        roles { staff { objects { files: read } } }
    } }"""
    (tmp_path / "claims").write_text(json.dumps(claims))
    result = admin(config, "--claims", str(tmp_path / "claims"))
    assert (result[0], text in result[1]) == (code, True), result


@pytest.mark.parametrize(
    ("permissions", "error"),
    [
        ("streams {}", "entries such as ORDERS"),
        ("streams: [S]", "entries such as ORDERS"),
        ("streams { S {} }", "entries such as ORDERS"),
        ("buckets { b: read }", "entries such as settings"),
        ("streams { S { read: [] } }", "at least one"),
        ("streams { S { read: true } }", "must be a string"),
        ("streams { S { write: a } }", "publish allows writing"),
        ('streams { S { read: "a..b" } }', "not a valid subject"),
        ('streams { "*" { read: a } }', "stream name"),
        ('streams { S { consume: "*" } }', "consumer name"),
        ('buckets { "a.b" { read: a } }', "bucket name"),
        ("buckets { b { consume: a } }", "a bucket has read and write"),
        ("objects { o { read: a } }", "whole object store"),
        ('objects { o: read }, publish { deny: "{{user()}}" }', "unknown template function"),
        ('publish: "$GRANT.READ.S.{{user()}}"', "unknown template function"),
        ('publish: ["{{name()}}", "{{name()}"]', "incomplete placeholder"),
        ('streams { "{{claim(x)}}" { read: a } }', "only in an oidc block"),
    ],
)
def test_mistakes_in_the_configuration_name_their_line(admin, permissions, error):
    code, output = admin(with_user(permissions), "ann")
    assert (code, error in output, "server.conf:1" in output) == (1, True, True), output


def test_only_the_reserved_entries_that_allow_something_are_printed(admin):
    config = with_user('objects { o: read }, publish: ["$MQTT.pub.a", "$MQTT.msgs.a", "$JS.>"]')
    printed = admin(config, "ann")[1]
    assert [each in printed for each in ("$MQTT.pub.a", "$MQTT.msgs", "$JS")] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize("subject", ["a.{{b}}", "a.{{name()}", "{{"])
def test_braces_stay_literal_in_a_block_of_an_earlier_release(admin, subject):
    config = with_user(f'publish: "{subject}"')
    assert f"publish    {subject}\n" in admin(config, "ann")[1]
    assert ["braces are literal" in each for each in warnings(config)] == [True]


@pytest.mark.parametrize("grant", ["objects { o: read }", ""])
@pytest.mark.parametrize(("subject", "is_wide"), [(">", 1), ("*.a", 1), ("* q", 1), ("a.>", 0)])
def test_a_subscription_that_undoes_grants_gets_a_warning(grant, subject, is_wide):
    found = warnings(with_user(f'subscribe: "{subject}", {grant}'))
    assert sum("not limited by grants" in each for each in found) == bool(grant and is_wide)


@pytest.mark.parametrize("entry", ["objects { o: read }", 'import: "{{name()}}"'])
def test_routes_have_no_grants_or_templates(admin, entry):
    assert admin(f"cluster {{ port: -1, permissions {{ {entry} }} }}", "ann")[0] == 1


@pytest.mark.parametrize(
    "name", ["ann@x.com", "*", ">", "a b", "a\n", "\ud800", "{{subject()}}", "", "x" * 257]
)
def test_a_value_must_be_one_literal_token(name):
    with pytest.raises(AuthenticationFailed, match=r"name\(\)"):
        expand(PermissionClaims(publish_allow=(OWN, "a")), replace(USER, name=name), ACCOUNT)
    for field in ("publish_allow", "publish_deny", "subscribe_allow", "subscribe_deny"):
        permissions = Permissions(**{field: "a.{{name()}}"}, is_template=True)
        identity = Identity(name, permissions=permissions)
        assert "name()" in permissions_fault(identity, None).detail
        assert identity.permissions_in(None) == Permissions((), ">", (), ">")


def test_a_scoped_key_fills_grants():
    entries = ("$GRANT.READ.{{tag(dept)}}.{{tag(dept)}}", "a.{{base64url(name())}}")
    user = replace(USER, name="ann@x.com.")
    assert expand(PermissionClaims(publish_allow=entries), user, ACCOUNT).publish_allow == (
        "$GRANT.READ.sales.sales",
        "$GRANT.READ.ops.ops",
        "a.YW5uQHguY29tLg",
    )


@pytest.mark.parametrize("entry", ["{{name()}}.>", "$GRANT.READ.S.{{tag(none)}}"])
def test_a_value_neither_adds_nor_removes_a_grant(entry):
    user = replace(USER, name="$GRANT.READ.S")
    with pytest.raises(AuthenticationFailed):
        expand(PermissionClaims(publish_allow=(entry, "a")), user, ACCOUNT)


@pytest.mark.parametrize(
    "value", ["$KV", "$GRANT", "_INBOX", True, 1.5, {}, None, [["a"]], [*range(4097)]]
)
def test_unfit_claims_fill_no_template(value):
    with pytest.raises(AuthenticationFailed):
        TemplateValues(claims={"x": value}).fill(["{{claim(x)}}.>"])


def test_unverified_names_fill_no_template():
    account = AccountOptions("A", default_permissions=Permissions(OWN, is_template=True))
    assert Identity("ann").permissions_in(account) == Permissions("$GRANT.READ.S.ann.>")
    fault = permissions_fault(Identity("ann", is_user_unverified=True), account)
    assert "no verified value" in fault.detail
    verified = TemplateValues(claims={"email": "a", "email_verified": True})
    assert verified.tokens("claim(email)") == ["a"]
    with pytest.raises(AuthenticationFailed, match="no verified value"):
        TemplateValues(claims={"email": "a"}).tokens("claim(email)")


@pytest.mark.parametrize(
    ("name", "entry", "reason"),
    [
        ("", "$GRANT.READ.S.>", "verified user name"),
        ("ann", "$GRANT.READ.*.>", "not a valid grant"),
        ("ann", OWN, "not in a template"),
    ],
)
def test_grants_that_would_not_work_as_meant_fail_the_login(name, entry, reason):
    assert reason in permissions_fault(Identity(name, permissions=Permissions(entry)), None).detail
