"""The ``websocket`` block."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.config.build import configure
from pubsub.config.options import WebSocketOptions
from pubsub.config.redact import shown
from pubsub.errors import ConfigError


def websocket(text: str) -> WebSocketOptions:
    return configure(text=f"websocket {{ {text} }}", path="f").options.websocket


def test_there_is_no_listener_by_default() -> None:
    assert configure(text="port: 1").options.websocket == websocket("") == WebSocketOptions()


def test_all_options_are_read() -> None:
    assert websocket(
        'listen: "127.0.0.1:8080", advertise: "a:1", no_tls: true, same_origin: true,'
        'allow_origin: "https://a", handshake_timeout: "3s", compress: true, ping_interval: 5s,'
        "authorization { username: u, pass: p, timeout: 7 }, user_cookie: uc, pass_cookie: pc,"
        "token_cookie: tc, headers { X-A: b }"
    ) == WebSocketOptions(
        host="127.0.0.1",
        port=8080,
        advertise="a:1",
        no_tls=True,
        same_origin=True,
        allowed_origins=("https://a",),
        handshake_timeout=3.0,
        compression=True,
        ping_interval=5.0,
        user="u",
        password="p",
        timeout=7.0,
        user_cookie="uc",
        pass_cookie="pc",
        token_cookie="tc",
        headers={"X-A": "b"},
    )


def test_tls_is_read(tmp_path: Path) -> None:
    options = websocket('port: 1, tls { cert_file: "c", key_file: "k", ca_file: a, verify: true }')
    assert options.tls is not None
    assert (options.tls.cert_file, options.tls.verify) == ("c", True)


def test_secrets_are_redacted() -> None:
    options = websocket("port: 1, no_tls: true, authorization { user: u, password: secret }")
    assert "secret" not in str(shown("websocket", options))
    assert "secret" not in repr(options)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("websocket: 5", "f:1:1: Expected websocket to be a map"),
        ("websocket { prot: 1 }", 'f:1:13: unknown field "prot"; did you mean port?'),
        ("websocket { headers: 5 }", "f:1:13: headers must be a map, { name: value }"),
        (
            "websocket { authorization: 5 }",
            "f:1:13: websocket authorization must be a block, { … }",
        ),
    ],
)
def test_errors_name_the_position(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as caught:
        configure(text=text, path="f")
    assert complaint in str(caught.value)
