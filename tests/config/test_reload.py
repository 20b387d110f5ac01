"""Changes that a reload applies or refuses."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.config.reload import Change, diff
from pubsub.config.table import TABLE
from pubsub.errors import ReloadRefused
from tests.support.credentials.minted import ACCOUNT, OPERATOR, USER, jwt

TLS = "tls { cert_file: c, key_file: k, %s }"


def options(text: str) -> Options:
    return configure(text=text).options


def changes(old: str, new: str) -> list[tuple[str, Any, Any]]:
    return [(change.path, change.old, change.new) for change in diff(options(old), options(new))]


def refusal(old: str, new: str) -> str:
    with pytest.raises(ReloadRefused) as caught:
        diff(options(old), options(new))
    return str(caught.value)


def test_equal_configurations_have_no_changes() -> None:
    assert changes("port: 5 # x", "port = 5") == []


def test_changes_have_the_order_of_the_table() -> None:
    assert changes("debug: no", "debug: yes; max_payload: 5; server_tags: a") == [
        ("max_payload", 1048576, 5),
        ("debug", False, True),
        ("server_tags", (), ("a",)),
    ]


def test_nested_options_are_named_by_their_path() -> None:
    assert changes("authorization { user: a }", "authorization { user: b }") == [
        ("authorization.user", "a", "b")
    ]
    assert changes(TLS % "ca_file: a, timeout: 1", TLS % "ca_file: a, timeout: 3, verify: on") == [
        ("authorization.timeout", 2.0, 4.0),
        ("tls.verify", False, True),
        ("tls.timeout", 1.0, 3.0),
    ]


def test_tls_may_be_added_or_removed() -> None:
    changed_options = changes("", TLS % "")
    assert [path for path, _, _ in changed_options] == ["tls", "authorization.timeout"]
    assert [path for path, _, _ in changes(TLS % "", "")] == ["tls", "authorization.timeout"]


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ("port: 5", "port: 6", "Port: old=5, new=6"),
        ("host: a", "host: b", "Host: old=a, new=b"),
        ("", "server_name: x", "ServerName: old=, new=x"),
        ("", "max_pending: 2MB", "MaxPending: old=67108864, new=2097152"),
        ("", 'lame_duck_duration: "90s"', "LameDuckDuration: old=2m0s, new=1m30s"),
        ("", "no_header_support: on", "NoHeaderSupport: old=false, new=true"),
        ("", 'listen: [ 4222 , "unix:/x" ]', "Listen: old=[], new=[unix:/x]"),
        ("", 'listen: "unix:/x"', "DontListen: old=false, new=true"),
        ("", "http: 5", "HTTPPort: old=0, new=5"),
        ("", "write_timeout: close", "WriteTimeout: old=default, new=close"),
        (TLS % "", TLS % "connection_rate_limit: 5", "TLSRateLimit: old=0, new=5"),
        (TLS % "", TLS % "verify_and_map: true", "TLSMap: old=false, new=true"),
        (
            "accounts { A {} }",
            "accounts { A {} }; system: A; authorization {}",
            "SystemAccount: old=$SYS, new=A",
        ),
        ("", "no_sys_acc: true", "NoSystemAccount: old=false, new=true"),
        ("", "authorization { proxy_required: on }", "ProxyRequired: old=false, new=true"),
        ("", f"trusted: {OPERATOR}", f"TrustedKeys: old=[], new=[{OPERATOR}]"),
    ],
)
def test_option_that_needs_a_restart_is_refused_with_the_text_of_nats_server(
    old: str, new: str, text: str
) -> None:
    assert refusal(old, new) == f"config reload not supported for {text}"


def changed(old: str, new: str) -> list[str]:
    return [path for path, *_ in changes(old, new)]


USERS = "authorization {{ users: [ {{user: a, password: {0}}} ] }}; accounts {{ A {{ {1} }} }}"
TWO_USERS = "authorization { users: [ %s\n {user: b} ] }"


def test_users_and_accounts_may_change() -> None:
    paths = changed(USERS.format("x", ""), USERS.format("y", "limits { max_conn: 1 }"))
    assert paths == ["users", "accounts"]
    assert changed("", f"proxies {{ trusted: [ {{key: {USER}}} ] }}") == ["trusted_proxies"]
    default = "authorization { default_permissions { publish: a } }"
    assert changed("", default) == ["authorization.default_permissions"]
    assert changed("authorization { plugins: [ a ] }", "authorization { plugins: [ b ] }") == [
        "authorization.plugins"
    ]


def test_resolver_may_be_replaced() -> None:
    text = "resolver: %s; resolver_preload { %s: %s }"
    jwts = jwt("account"), jwt("account", name="x")
    assert changed(*(text % ("MEM", ACCOUNT, token) for token in jwts)) == ["resolver_preload"]
    assert changed("resolver: MEM", "resolver: URL(http://h)") == ["resolver"]
    for old, new in (("", "resolver: MEM"), ("resolver: MEM", "")):
        assert refusal(old, new) == (
            "config reload does not support moving to or from an account resolver"
        )


def test_operator_may_only_be_renewed() -> None:
    text = "operator: %s; resolver: MEM"
    other = jwt("operator", claims={"name": "x"})
    assert changed(text % jwt("operator"), text % other) == ["operator"]
    other = jwt("operator", system_account=ACCOUNT)
    assert refusal(text % jwt("operator"), text % other).startswith(
        "config reload not supported for TrustedOperators: system_account changed for operator O"
    )


def test_no_auth_user_may_only_be_removed_together_with_the_user() -> None:
    with_no_auth_user = "no_auth_user: a; " + TWO_USERS % "{user: a}"
    assert changed(with_no_auth_user, TWO_USERS % "") == ["users", "no_auth_user"]
    assert refusal(with_no_auth_user, TWO_USERS % "{user: a}") == (
        "config reload not supported for NoAuthUser: old=a, new="
    )
    assert refusal(TWO_USERS % "{user: a}", with_no_auth_user).endswith("NoAuthUser: old=, new=a")
    assert refusal(with_no_auth_user, with_no_auth_user.replace("_user: a", "_user: b")).endswith(
        "old=a, new=b"
    )


def test_implied_no_auth_user_may_be_added_or_removed() -> None:
    implied = 'accounts { "$SYS" { users: [ {user: s} ] } }'
    plain = 'accounts { "$SYS" { users: [ {user: s} ] } , A {} }'
    for old, new in ((implied, plain), (plain, implied)):
        assert changed(old, new) == ["users", "no_auth_user", "accounts"]
    assert changed(implied, implied) == []


def test_tls_with_verify_and_map_may_not_be_added() -> None:
    assert refusal("", TLS % "verify_and_map: true").endswith("TLSMap: old=false, new=true")
    assert changed("", TLS % "") == ["tls", "authorization.timeout"]


def test_random_port_has_not_changed() -> None:
    assert changes("port: 33445", "port: -1") == []
    assert changes("http_port: 33445", "http_port: -1") == []
    assert refusal("port: -1", "port: 5").endswith("Port: old=-1, new=5")


def test_shown_change_has_no_secret() -> None:
    assert Change("authorization.password", "", "new secret").shown_new == "[REDACTED]"
    assert Change("authorization.password", "old secret", "").shown_new == ""
    assert Change("port", 1, 2).shown_new == 2


@pytest.mark.parametrize(
    ("new", "text"),
    [
        ("max_payload: 2K", "max_payload = 2000"),
        ("debug: true", "debug = true"),
        ("write_deadline: '1.5s'", "write_deadline = 1.5s"),
        ("server_tags: [a, b]", "server_tags = [a b]"),
        ("authorization { token: secret }", "authorization.token = [REDACTED]"),
        ("accounts { A {} }", "accounts"),
        ("cluster { name: x }", "cluster"),
    ],
)
def test_change_has_the_text_of_nats_server(new: str, text: str) -> None:
    assert text in [change.text for change in diff(options(""), options(new))]


def test_reloadable_options_are_those_of_nats_server() -> None:
    attributes = {row.stored_as for row in TABLE if row.reloadable} - {None}
    assert attributes == set(
        """
        client_advertise cluster leafnodes websocket mqtt jetstream hooks mappings max_connections
        max_connections_per_user stall_remote_publishers memory_limit
        max_payload max_control_line max_connect_line feature_flags max_metric_series http_users
        streams buckets stamp_sender http_gateway
        http_debug http_login http_login_origins log_stalls
        ping_interval ping_max write_deadline no_fast_producer_stall connect_error_reports
        reconnect_error_reports log_file logtime logtime_utc log_format syslog remote_syslog debug
        trace trace_verbose trace_headers max_traced_msg_len pid_file ports_file_dir server_tags
        server_metadata authorization.user authorization.password authorization.token
        authorization.timeout authorization.plugin authorization.options authorization.plugins
        authorization.default_permissions users accounts trusted_proxies resolver resolver_preload
        allowed_algorithms resolver_pinned_accounts default_sentinel operator tls.cert_file
        tls.key_file tls.ca_file tls.verify tls.insecure tls.timeout tls.handshake_first
        tls.pinned_certs tls.cipher_suites tls.curve_preferences tls.min_version tls.certs
        tls.ocsp_peer ocsp ocsp_cache feature_flags authorization.oidc
        """.split()  # noqa: SIM905
    )


GATEWAY = "gateway { name: A, port: %d, gateways: [ { name: B, url: 'nats://%s@b:1', %s } ] }"
CERTIFICATE = "tls { cert_file: %s, key_file: k }"


def test_only_certificates_of_gateways_may_change() -> None:
    old = GATEWAY % (-1, "u:secret", CERTIFICATE % "c")
    assert changes(old, old) == []
    [(path, _, _)] = changes(old, GATEWAY % (-1, "u:secret", CERTIFICATE % "d"))
    assert path == "gateway"
    assert refusal(old, GATEWAY % (5, "u:secret", CERTIFICATE % "c")) == (
        "config reload not supported for Gateway.Port: old=-1, new=5"
    )
    for new in (GATEWAY % (-1, "u:secret", ""), GATEWAY % (-1, "u:hidden", CERTIFICATE % "c"), ""):
        text = refusal(old, new)
        assert text.startswith("config reload not supported for Gateway.")
        assert "secret" not in text
        assert "hidden" not in text
