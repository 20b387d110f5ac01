"""``-t`` accepts a file that means something else in nats-server, or has invisible characters, and
says so."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.credentials.nkeys import KeyPair
from tests.config.reading import warnings

ISSUER, OPERATOR = (KeyPair.generate(kind).public_key for kind in "AO")
ACCOUNTS = "system_account: SYS, accounts { SYS {}, AUTH {}, A {}, B {} }\n"
RESTRICTED = "accounts { A { default_permissions { publish: x } }, B {} }\n"
FILES = "cert_file: c, key_file: k"
HTTPS = f"https_port: 8222, tls {{ {FILES}, ca_file: a, verify: true, %s }}\n"
PINS = f'pinned_certs: ["{"a" * 64}"]'
REMOTE = 'leafnodes { remotes: [{ url: "%s", compression: s2_fast }] }'
CLUSTER = f"cluster {{ port: 6222, tls {{ {FILES} }} }}\n"


def callout(more: str = "") -> str:
    return f"authorization {{ auth_callout {{ issuer: {ISSUER}, auth_users: [u], {more} }} }}"


def leaf_user(account: str) -> str:
    user = f"{{ user: u, password: p, account: {account} }}"
    return f"leafnodes {{ port: 7422, authorization {{ users: [{user}] }} }}"


def api_import(subject: str, more: str = "", own: str = "jetstream: on") -> str:
    imports = f'imports: [{{ service {{ account: A, subject: "$JS.API.{subject}" }}, {more} }}]'
    return f'accounts {{ A {{ exports: [{{ service: "$JS.API.>" }}] }}, B {{ {imports}, {own} }} }}'


@pytest.mark.parametrize(
    ("affected", "unaffected", "words"),
    [
        (
            ACCOUNTS + callout("account: AUTH, allowed_accounts: [A]"),
            ACCOUNTS + callout("account: AUTH, allowed_accounts: [A, B]"),
            "puts into B are refused",
        ),
        (RESTRICTED + callout(), RESTRICTED, "of A also restrict users of the auth callout"),
        (RESTRICTED + leaf_user("A"), RESTRICTED + leaf_user("B"), "leafnodes.authorization"),
        (
            "authorization { proxy_required: true, users: [{ user: u, password: p }] }",
            "authorization { proxy_required: true, user: u, password: p }",
            "proxy_required refuses all",
        ),
        (api_import(">"), api_import(">", 'to: "JS.A.>"'), "only A answers"),
        (api_import("CONSUMER.CREATE.>"), api_import("CONSUMER.CREATE.S.>"), "streams of B"),
        (api_import("CONSUMER.>"), api_import("CONSUMER.MSG.NEXT.>"), "streams of B"),
        (
            api_import("STREAM.INFO.*", 'to: "$JS.API.STREAM.INFO.$1"'),
            api_import(">", own=""),
            "on $JS.API.STREAM.INFO.$1",
        ),
        ("http_port: 8222, max_conn: 10", "http_port: 8222", "/healthz fails"),
        (HTTPS % "ocsp_peer: true", HTTPS % "", "HTTPS monitoring port"),
        (
            HTTPS % ""
            + f"websocket {{ port: 443, tls {{ {FILES}, {PINS}, verify: on, ocsp_peer: on }} }}",
            HTTPS % "ocsp_peer: true" + "http_users: [{ certificate: operator }]",
            "HTTPS monitoring port",
        ),
        ("leafnodes { write_timeout: close }", "leafnodes { write_timeout: retry }", "slow peer"),
        (CLUSTER + "max_pending: 2MB", "max_pending: 2MB", "four times as much"),
        ("max_pending: 2MB, leafnodes { port: 7422 }", CLUSTER + "max_pending: 1GB", "leaf node"),
        (CLUSTER + "ocsp: true", CLUSTER + "ocsp: false", "staples no OCSP response"),
        (REMOTE % "ws://h", REMOTE % "nats://h", "no S2 over WebSocket"),
        (CLUSTER + "ocsp { mode: always }", CLUSTER, "staples no OCSP response"),
        (
            f'trusted: {OPERATOR}, resolver: "URL(https://h/)", resolver_tls {{ {PINS} }}',
            f"tls {{ {FILES}, verify: true, {PINS} }}",
            "pinned_certs in resolver_tls",
        ),
    ],
    ids=lambda value: value if len(value) < 30 else "",
)
def test_difference_is_reported_with_its_position(
    affected: str, unaffected: str, words: str
) -> None:
    (line,) = warnings(affected)
    assert line.startswith("f:")
    assert ": warning: unlike nats-server, " in line
    assert words in line
    assert warnings(unaffected) == []


@pytest.mark.parametrize(
    ("text", "start"),
    [
        ("server_name:\u00a0n", "f:1:13: the invisible character U+00A0 NO-BREAK SPACE is a part"),
        ("server_name: n\u3000", "f:1:15: the invisible character U+3000"),
        ("server_name: 1\u202fn", "f:1:15: the invisible character U+202F"),
        ("authorization { token: \u200bsecret }", "f:1:24: the invisible character U+200B"),
        ("server_tags: [a\ufeff]", "f:1:16: the invisible character U+FEFF"),
        ("accounts { \u200eA {} }", "f:1:12: the invisible character U+200E"),
        ("include other", "other:1:13: the invisible character U+00A0"),
        ("server_name: $NAME", "$NAME:1:8: the invisible character U+00A0"),
    ],
    ids=ascii,
)
def test_invisible_character_is_reported(text: str, start: str) -> None:
    (line,) = warnings(text, NAME="n\u00a0")
    assert line.startswith(start)
    assert "secret" not in line


@pytest.mark.parametrize(
    "text",
    [
        'server_name: "\u00a0n" # \u00a0',
        "server_name: caf\u00e9",
        "server_name: \u0645\u06cc\u200c\u0631\u0648\u0645",
        "authorization { token:\u00a0skipped }",
    ],
    ids=ascii,
)
def test_intended_or_skipped_character_is_not_reported(text: str) -> None:
    assert warnings(text) == []


def test_server_starts_with_the_value_that_it_always_had_and_warns() -> None:
    loaded = configure(text="jetstream { store_dir: /data\u00a0 }")
    assert loaded.options.jetstream.store_dir == "/data\u00a0"
    assert len(loaded.warnings) == 1
