"""``jwks_url``, ``jwks_file`` and ``allow_http``."""

from __future__ import annotations

import json

import pytest

from pubsub.errors import ConfigError, LoginNotChecked
from pubsub.launch.configured import try_out
from pubsub.testing.child import ChildServer
from tests.auth.oidc.clients import refusal
from tests.auth.oidc.logins import BASE, Logins, config, options_of, public, token
from tests.support.oidc_provider import rsa_key
from tests.support.pages import page_text
from tests.support.patience import wait_for


@pytest.mark.parametrize(
    ("url", "more"), [("https://proxy.test/keys?p=1", ""), ("http://proxy.test", "allow_http: yes")]
)
def test_jwks_url_replaces_discovery(monkeypatch, url, more):
    login = Logins(monkeypatch, "urn:login", f'{BASE}, jwks_url: "{url}"\n{more}')
    assert login(token(iss="urn:login")).user == "ann"
    assert login(token(iss=url)) is None
    assert login.urls == [url]


def test_discovery_leads_to_plain_http_only_with_the_option(monkeypatch):
    login = Logins(monkeypatch)
    login.metadata["jwks_uri"] = "http://login.test/keys"
    assert isinstance(login(token()).fault, LoginNotChecked)
    login = Logins(monkeypatch, "http://login.test", f"{BASE}, allow_http: true")
    assert login(token(iss="http://login.test")).user == "ann"


@pytest.mark.parametrize(
    ("text", "times", "complaint"),
    [
        ("", 1, "not JSON"),
        ("[", 10**5, "not JSON"),
        ("[]", 1, "key set"),
        (" ", 10**6, "more than"),
    ],
)
def test_invalid_key_file_is_an_error_of_the_configuration(tmp_path, text, times, complaint):
    (tmp_path / "keys").write_text(text * times)
    with pytest.raises(ConfigError, match=complaint):
        options_of(config(f'{BASE}, jwks_file: "{tmp_path}/keys"'))


@pytest.mark.parametrize("keys", [[], [{"kty": "oct", "k": "c2VjcmV0"}]])
def test_key_file_without_a_signing_key_fails_the_check_but_not_the_start(tmp_path, keys):
    (tmp_path / "keys").write_text(json.dumps({"keys": keys}))
    options = options_of(config(f'{BASE}, jwks_file: "{tmp_path}/keys"'))
    with pytest.raises(ConfigError, match="no public signing key"):
        try_out(options)
    (tmp_path / "keys").write_text(json.dumps({"keys": [*keys, public()]}))
    try_out(options)


@pytest.mark.slow
def test_key_file_rotates_and_its_keys_end_with_it(tmp_path):
    def write(name, *keys, encoding="utf-8"):
        (tmp_path / name).write_text(json.dumps({"keys": keys}), encoding)
        block = config(f'{BASE}, jwks_file: "{tmp_path / name}"')
        return block.replace("oidc {", "timeout: 60, oidc {") + 'http: "127.0.0.1:-1"'

    old, new = token(), token(rsa_key("second"), kid="b")
    with ChildServer(tmp_path, write("keys", public(), encoding="utf-16")) as server:
        assert refusal(server, old) == ""
        write("keys", public(rsa_key("second"), kid="b"), encoding="utf-8-sig")
        wait_for(lambda: refusal(server, new) == "")
        assert "-ERR" in refusal(server, old)
        server.reload(write("keys"))
        wait_for(lambda: "cached keys are used" in page_text(server, "healthz"))
        assert refusal(server, new) == ""
        server.reload(write("other"))
        assert "-ERR" in refusal(server, new)
