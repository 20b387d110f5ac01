"""Which servers have logins, and so are closed to strangers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.config.blocks.authorization.options import PluginInstance
from pubsub.config.build import configure
from pubsub.config.options import AuthorizationOptions, Options

TLS = "cert_file: c.pem, key_file: k.pem, ca_file: ca.pem"
STREAMS = "server_name: a\njetstream: true\n"


def options_of(text: str) -> Options:
    return configure(text=text).options


@pytest.mark.parametrize(
    "text",
    [
        "authorization { user: a, password: b }",
        "authorization { token: t }",
        "authorization { users: [{user: a, password: b}] }",
        "authorization { plugin: ldap }",
        'accounts { "$SYS" { users: [{user: a, password: b}] } }',
        f"tls {{ {TLS}, verify: true }}",
        "websocket { port: 80, no_tls: true, authorization { token: t } }",
        f"websocket {{ port: 443, tls {{ {TLS}, verify: true }} }}",
        STREAMS + "mqtt { port: 1883, authorization { user: a, password: b } }",
        STREAMS + f"mqtt {{ port: 8883, tls {{ {TLS}, verify: true }} }}",
        f"http_gateway {{ port: 443, tls {{ {TLS}, verify: true }} }}",
        "leafnodes { port: 7422, authorization { user: a, password: b } }",
        f"leafnodes {{ port: 7422, tls {{ {TLS}, verify: true }} }}",
    ],
)
def test_server_has_logins(text: str) -> None:
    assert options_of(text).has_logins


@pytest.mark.parametrize(
    "text",
    [
        "",
        "authorization { timeout: 3 }",
        "accounts { A {} }",
        "accounts { S {} }, system_account: S",
        f"tls {{ {TLS} }}",
        'leafnodes { remotes: [{ url: "nats://a:b@hub:7422" }] }',
        "cluster { name: c, port: 6222, authorization { user: a, password: b } }",
        f"cluster {{ name: c, port: 6222, tls {{ {TLS} }} }}",
    ],
)
def test_server_has_no_logins(text: str) -> None:
    assert not options_of(text).has_logins


def test_authenticator_of_an_application_is_a_login() -> None:
    block = AuthorizationOptions(plugins=(PluginInstance("own", instance=object()),))
    assert replace(Options(), authorization=block).has_logins
