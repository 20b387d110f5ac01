from __future__ import annotations

import base64

import pytest

from pubsub.auth.proxies import TrustedProxies, require_proxy
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.nkeys import KeyKind
from pubsub.credentials.signatures import CLIENT_NONCE, PROXY_NONCE
from pubsub.errors import AuthenticationFailed, InvalidOption, ProxyNotTrusted, ProxyRequired
from pubsub.interfaces import ConnectionAttempt
from tests.support.credentials.post_quantum import key_pair

NONCE = b"a8Xf_0-nonce"


def attempt(signature=None, nonce=NONCE):
    connect = {} if signature is None else {"proxy_sig": signature}
    return ConnectionAttempt(connect, "1.2.3.4:5", nonce=nonce)


def test_signature_by_any_trusted_key_is_accepted(new_key):
    one, other = new_key(KeyKind.SERVER), new_key(KeyKind.USER)
    proxies = TrustedProxies([one.public, other.public])
    assert proxies
    for key in (one, other):
        checked = proxies.checked(attempt(key.sign(NONCE)))
        assert checked.trusted_proxy
        assert checked.proxy_key == key.public


def test_client_without_a_proxy_is_not_marked(new_key):
    checked = TrustedProxies([new_key().public]).checked(attempt())
    assert not checked.trusted_proxy
    assert checked.proxy_key == ""


def test_without_trusted_proxies_signatures_are_ignored(new_key):
    proxies = TrustedProxies([])
    assert not proxies
    assert not proxies.checked(attempt(new_key().sign(NONCE))).trusted_proxy


@pytest.mark.parametrize(
    "damage",
    [
        lambda key: key.sign(b"another nonce"),
        lambda key: key.sign(NONCE)[:-1],
        lambda key: key.sign(NONCE) + "A" * 100_000,
        lambda key: base64.b64encode(key.secret.sign(NONCE).signature).decode(),
        lambda key: type(key)().sign(NONCE),
        lambda key: "?",
    ],
)
def test_invalid_signature_is_refused(new_key, damage):
    key = new_key()
    with pytest.raises(AuthenticationFailed) as refused:
        TrustedProxies([key.public]).checked(attempt(damage(key)))
    assert isinstance(refused.value.fault, ProxyNotTrusted)


def test_without_a_nonce_every_signature_is_refused(new_key):
    key = new_key()
    with pytest.raises(AuthenticationFailed) as refused:
        TrustedProxies([key.public]).checked(attempt(key.sign(b""), nonce=b""))
    assert isinstance(refused.value.fault, ProxyNotTrusted)


def test_invalid_keys_are_refused(new_key):
    for key in ("", "x", new_key().public[:-1], new_key(KeyKind.CURVE).public):
        with pytest.raises(InvalidOption, match=r"proxies\.trusted"):
            TrustedProxies([key])


def test_require_proxy_refuses_direct_clients(new_key):
    key = new_key()
    require_proxy(TrustedProxies([key.public]).checked(attempt(key.sign(NONCE))))
    with pytest.raises(AuthenticationFailed) as refused:
        require_proxy(attempt())
    assert isinstance(refused.value.fault, ProxyRequired)


def test_proxies_may_have_post_quantum_keys():
    pair = key_pair("user")
    signatures = {
        context: base64.urlsafe_b64encode(pair.sign(NONCE, context)).rstrip(b"=").decode()
        for context in (PROXY_NONCE, CLIENT_NONCE)
    }
    proxies = TrustedProxies([pair.public_key])
    checked = proxies.checked(attempt(signatures[PROXY_NONCE]))
    assert checked.proxy_key == pair.public_key
    limited = TrustedProxies([pair.public_key], AllowedAlgorithms(["ed25519"]))
    for each, signature in ((proxies, CLIENT_NONCE), (limited, PROXY_NONCE)):
        with pytest.raises(AuthenticationFailed, match="not made with a trusted key"):
            each.checked(attempt(signatures[signature]))
