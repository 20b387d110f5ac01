"""Which ports stop the start of a server with logins; ``test_strangers.py`` tries the others."""

from __future__ import annotations

from dataclasses import replace

import pytest
from twisted.internet import reactor

from pubsub.config.build import configure
from pubsub.config.options import ClusterOptions, Options
from pubsub.config.reload import diff
from pubsub.errors import InvalidOption, ReloadRefused
from pubsub.process.announcements import opened_lines
from pubsub.server import PubSubServer

USER = "authorization { user: a, password: b }"
LEAFS = f"leafnodes {{ port: 7422, {USER} }}"
FILES = "cert_file: c, key_file: k"
MQTT = "server_name: a, jetstream: on, mqtt { port: 1883, %s }"


def options_of(text: str, **flags: object) -> Options:
    return configure(text=text, path="f", flags=flags).options


@pytest.mark.parametrize("block", ["cluster", "gateway"])
def test_error_names_the_place_and_each_remedy(block: str) -> None:
    remedies = "authorization.*tls with ca_file.*allow_anonymous"
    with pytest.raises(InvalidOption, match=f"^f:2:1: {block}: .*{remedies}"):
        options_of(f"{USER}\n{block} {{ name: c, port: 6222 }}")


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "127.0.0.2", "::1"])
def test_port_on_loopback_needs_no_login(host: str) -> None:
    options_of(f'{USER}, cluster {{ port: 6222, host: "{host}" }}')


def test_options_of_a_program_are_checked_too() -> None:
    with pytest.raises(InvalidOption, match="anybody"):
        PubSubServer(replace(options_of(USER), cluster=ClusterOptions(port=6222)), reactor)


@pytest.mark.parametrize("block", ["cluster", "gateway", "leafnodes"])
def test_reload_may_change_allow_anonymous(block: str) -> None:
    text = f"{block} {{ listen: localhost:1, %s {'name: c' * (block == 'gateway')} }}"
    assert diff(options_of(text % ""), options_of(text % "allow_anonymous: true,"))


@pytest.mark.parametrize(
    ("text", "flags", "host"),
    [
        (LEAFS, {}, "127.0.0.1"),
        (
            f"websocket {{ port: 443, tls {{ {FILES}, ca_file: a, verify: true }} }}",
            {},
            "127.0.0.1",
        ),
        (
            f'{LEAFS}, accounts {{ "$SYS" {{ users: [{{ user: a, password: b }}] }} }}',
            {},
            "127.0.0.1",
        ),
        (f"{LEAFS}, port: 4222", {}, "0.0.0.0"),
        (f"{LEAFS}, listen: 4222", {}, "0.0.0.0"),
        (f"{LEAFS}, host: 0.0.0.0", {}, "0.0.0.0"),
        (LEAFS, {"port": 4222}, "0.0.0.0"),
        (LEAFS, {"host": "0.0.0.0"}, "0.0.0.0"),
        (f"{LEAFS}, {USER}", {}, "0.0.0.0"),
        ('leafnodes { remotes: [{ url: "nats://a:b@hub:7422" }] }', {}, "0.0.0.0"),
    ],
)
def test_client_port_is_on_loopback_if_it_would_bypass_the_only_logins(text, flags, host):
    options = options_of(text, **flags)
    assert (options.host or "0.0.0.0") == host
    is_logged = any("Only this machine" in line.text for line in opened_lines(options, []))
    assert is_logged == (host == "127.0.0.1")


def test_monitoring_does_not_follow_the_client_port_to_loopback() -> None:
    assert options_of(f"{LEAFS}, http_port: 8222").http_host == "0.0.0.0"


def test_reload_that_would_move_the_client_port_says_why() -> None:
    with pytest.raises(ReloadRefused, match=r"restart, or write host: 127\.0\.0\.1"):
        diff(options_of(LEAFS), options_of(f"{LEAFS}, {USER}"))


@pytest.mark.parametrize(
    "port",
    [
        "TLS",
        "websocket { port: 443, TLS }",
        "http_gateway { port: 443, TLS }",
        "leafnodes { port: 7422, TLS }",
        MQTT % "TLS",
    ],
)
def test_certificate_of_any_public_authority_is_no_whole_login(port: str) -> None:
    def read(tls: str, rest: str = "") -> None:
        options_of(port.replace("TLS", f"tls {{ {FILES}, {tls} }}") + f"\n{rest}")

    users = "authorization { users: [{ user: a, password: b }] }"
    for rest in "", f"{users}, no_auth_user: a":
        with pytest.raises(InvalidOption, match="tls: verify without ca_file"):
            read("verify: true", rest)
    read("verify: true", users)
    read("verify: true, ca_file: a")
    read(f'verify: true, pinned_certs: ["{"a" * 64}"]')
    read("verify_and_map: true", users)


def test_mqtt_has_to_say_whether_it_is_behind_the_proxy() -> None:
    with pytest.raises(InvalidOption, match="mqtt: set proxy_protocol"):
        options_of(f"proxy_protocol: true, {MQTT % ''}")
