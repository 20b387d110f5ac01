"""The ``mqtt`` block."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.config.options import MqttOptions, Options
from pubsub.config.reload import diff
from pubsub.errors import ConfigError, ReloadRefused


def _read(block: str, rest: str = "jetstream: on") -> Options:
    return configure(text=f"mqtt {{ port: 1883, {block} }}\n{rest}", path="f").options


def test_the_aliases_and_zeros_of_nats_server_are_understood() -> None:
    options = _read('ackwait: "1m", max_inflight: 0, authentication { username: u, pass: p }')
    assert options.mqtt == MqttOptions(port=1883, ack_wait=60, user="u", password="p")


def test_session_expiry_may_have_days() -> None:
    assert _read("session_expiry: 7d").mqtt.session_expiry == 7 * 86_400
    assert _read('session_expiry: "1d12h"').mqtt.session_expiry == 36 * 3600


@pytest.mark.parametrize(
    ("block", "rest", "error"),
    [
        ("", "", "requires JetStream"),
        ("max_ack_pending: 65536", "", "between 0 and 65535"),
        ('session_expiry: "-1s"', "", "must not be negative"),
        ('ack_wait: "1d"', "", "unknown unit"),
        ('js_domain: "a b"', "", "one token"),
        ("no_auth_user: a", "", "users/nkeys are not defined"),
        ("authorization { token: t }", "authorization { users: [{user: a}] }", "not compatible"),
    ],
)
def test_invalid_options_are_refused(block: str, rest: str, error: str) -> None:
    with pytest.raises(ConfigError, match=f"f:1:.*{error}"):
        _read(block, rest)


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("B: hub", "not exist"),
        ("A: hub", "has JetStream"),
        ('A: "a.b"', "invalid"),
        ('"$SYS": h', "system"),
    ],
)
def test_an_invalid_default_js_domain_is_refused(entry: str, error: str) -> None:
    with pytest.raises(ConfigError, match=f"f:2:.*{error}"):
        _read("", f"default_js_domain {{ {entry} }}, accounts {{ A {{ jetstream: on }} }}")


def test_a_reload_changes_limits_but_no_credentials() -> None:
    secret = "authorization { token: hush }"
    (change,) = diff(_read(secret), _read(f"max_queued: 5, {secret}"))
    assert "hush" not in change.text
    with pytest.raises(ReloadRefused, match=r"MQTT\.Token.*REDACTED"):
        diff(_read(""), _read(secret))
