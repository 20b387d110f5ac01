"""``pubsub-admin move`` logs in as the nats CLI does."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import pytest

from pubsub.admin.main import main
from pubsub.admin.move.login import Endpoint, connect_arguments, find_endpoints
from pubsub.credentials.nkeys import KeyPair
from pubsub.testing.child import ChildServer

SECRET = "k3/9,x@Qw=="
KEY = KeyPair.generate("U")
DECORATED = f"---BEGIN USER NKEY SEED---\r\n{KEY.seed}\r\n---END USER NKEY SEED---\r\n"
CONFIG = f"""
no_auth_user: new
accounts {{
  NEW {{ jetstream: enabled, users: [{{user: new}}] }}
  OLD {{ jetstream: enabled, streams {{ ORDERS {{}} }}, users: [
    {{user: app, password: "{SECRET}"}}
    {{nkey: {KEY.public_key}}}
    {{user: narrow, password: "{SECRET}", permissions {{ subscribe: "mine.>" }} }}
  ] }}
}}
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChildServer]:
    with ChildServer(tmp_path_factory.mktemp("server"), CONFIG, jetstream=True) as started:
        yield started


@pytest.fixture(autouse=True)
def _contexts(server: ChildServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("NATS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "nats/context").mkdir(parents=True)
    (tmp_path / "nats/context.txt").write_text("old\n")
    for name, fields in {
        "old": {"user": "app", "password": SECRET},
        "narrow": {"user": "narrow", "password": "env://WORD", "inbox_prefix": "mine"},
        "socks": {"socks_proxy": server.url},
        "jwt": {"user_jwt": "a.b.c", "user_seed": KEY.seed},
        "odd": {"user": 5},
    }.items():
        (tmp_path / f"nats/context/{name}.json").write_text(
            json.dumps({"url": server.url} | fields)
        )


@pytest.mark.parametrize(
    ("flags", "variables", "code", "text"),
    [
        ("--from app:{encoded}@{host}", {}, 0, "ORDERS"),
        ("--from app:wrong@{host},nats://app:{encoded}@{host}", {}, 0, "ORDERS"),
        ("--from app@{host}", {"PUBSUB_FROM_PASSWORD": SECRET}, 0, "ORDERS"),
        ("--from-context old", {}, 0, "ORDERS"),
        ("", {}, 0, "ORDERS"),
        ("", {"NATS_CONTEXT": "narrow", "WORD": SECRET}, 0, "ORDERS"),
        ("", {"NATS_NKEY": "env://SEED", "SEED": KEY.seed}, 0, "ORDERS"),
        ("", {"NATS_NKEY": "env://SEED", "SEED": DECORATED}, 0, "ORDERS"),
        ("", {"NATS_NKEY": "env://SEED", "SEED": SECRET}, 1, "not the seed"),
        ("", {"NATS_PASSWORD": "k3"}, 1, "Authorization Violation"),
        (f"--from app:{SECRET}@{{host}}", {}, 2, "percent-encode"),
        ("--from-context narrow", {}, 2, "WORD is not set"),
        ("--from-context none", {}, 2, "cannot read the context"),
        ("--from-context socks", {}, 2, "socks_proxy"),
        ("--from-context odd", {}, 2, "invalid user"),
    ],
)
def test_login(server, monkeypatch, capsys, flags, variables, code, text) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    flags = flags.format(host=f"127.0.0.1:{server.port}", encoded=quote(SECRET, safe=""))
    assert main(["move", *flags.split(), "--to", server.url, "--dry-run"]) == code
    output = "".join(capsys.readouterr())
    assert text in output
    assert "k3" not in output


def test_defaults_of_the_cli_apply_to_one_side_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NATS_PASSWORD", "word")
    source, target = find_endpoints({"to_url": "new"})
    assert (source.password, target) == ("word", Endpoint("new"))
    assert main(["move", "--dry-run"]) == 2


def test_token_replaces_the_password_of_a_context_but_not_its_jwt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PUBSUB_FROM_TOKEN", "one")
    monkeypatch.setenv("PUBSUB_TO_TOKEN", "two")
    endpoints = find_endpoints({"from_context": "old", "to_context": "jwt"})
    source, target = (connect_arguments("it", each)[0][1] for each in endpoints)
    assert (source.get("token"), source.get("password")) == ("one", None)
    assert (target["token"], target["user_jwt_cb"]()) == ("two", b"a.b.c")
    assert target["signature_cb"]("nonce") == base64.b64encode(KEY.sign(b"nonce"))


def test_one_url_with_tls_secures_the_list() -> None:
    found = connect_arguments("it", Endpoint("tls://a, t%2F@b"))
    assert [(url, each["token"]) for url, each in found] == [("tls://a", None), ("tls://b", "t/")]
