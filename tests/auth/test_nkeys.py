from __future__ import annotations

import base64
import sys

import pytest
from zope.interface.verify import verifyObject

from pubsub.auth.nkeys import NKeysAuthenticator, NKeysPlugin
from pubsub.config.options import AuthorizationOptions, Options
from pubsub.credentials.nkeys import KeyKind
from pubsub.errors import AuthenticationFailed, InvalidOption, ProxyRequired
from pubsub.interfaces import (
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IServerAuthenticator,
    Permissions,
)
from pubsub.values.accounts import AccountOptions, UserOptions
from tests.support.credentials import post_quantum

NONCE = b"a8Xf_0-nonce"


@pytest.fixture
def key(new_key):
    return new_key()


def attempt(key=None, signature=None, nonce=NONCE, **more):
    connect = {} if key is None else {"nkey": key.public}
    if signature is None and key is not None:
        signature = key.sign(nonce)
    if signature:
        connect["sig"] = signature
    return ConnectionAttempt(connect, "1.2.3.4:5", nonce=nonce, **more)


def made(*users, **options):
    return NKeysAuthenticator(Options(users=users, **options))


def test_plugin_and_authenticator_provide_their_interfaces(key):
    plugin = NKeysPlugin()
    verifyObject(IAuthenticatorPlugin, plugin)
    authenticator = plugin.create(Options(users=(UserOptions(nkey=key.public),)))
    verifyObject(IServerAuthenticator, authenticator)
    assert authenticator.required
    assert authenticator.needs_nonce


@pytest.mark.parametrize("users", [(), (UserOptions("ann", "p"),)])
def test_without_keys_no_credentials_are_required(key, users):
    authenticator = made(*users)
    assert not authenticator.required
    assert not authenticator.needs_nonce
    assert authenticator.authenticate(attempt(key)) is None


def test_valid_signature_authenticates_the_user(key):
    permissions = Permissions(("a",))
    authenticator = made(UserOptions(nkey=key.public, account="A", permissions=permissions))
    identity = authenticator.authenticate(attempt(key))
    assert identity == Identity(key.public, "A", permissions, nkey=key.public)


def test_signature_may_be_in_standard_base64(key):
    signature = base64.b64encode(key.secret.sign(NONCE).signature).decode()
    assert made(UserOptions(nkey=key.public)).authenticate(attempt(key, signature))


def test_clients_with_other_credentials_are_unknown(key):
    authenticator = made(UserOptions(nkey=key.public))
    without_key = ConnectionAttempt(
        {"user": "u", "pass": "p", "sig": "x"}, "1.2.3.4:5", nonce=NONCE
    )
    assert authenticator.authenticate(without_key) is None


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda key: attempt(type(key)()), "the nkey is unknown"),
        (lambda key: attempt(key, ""), "missing"),
        (lambda key: attempt(key, "!" * 86), "base64"),
        (lambda key: attempt(key, key.sign(NONCE)[:-2]), "64 bytes"),
        (lambda key: attempt(key, key.sign(NONCE) * 1000), "64 bytes"),
        (lambda key: attempt(key, key.sign(b"an old nonce")), "nonce"),
        (lambda key: attempt(key, type(key)().sign(NONCE)), "does not match the key"),
        (lambda key: attempt(key, nonce=b""), "no nonce"),
    ],
)
def test_invalid_credentials_are_refused(key, damage, reason):
    with pytest.raises(AuthenticationFailed, match=reason):
        made(UserOptions(nkey=key.public)).authenticate(damage(key))


def test_signature_is_valid_for_one_nonce(key):
    authenticator = made(UserOptions(nkey=key.public))
    first = attempt(key)
    assert authenticator.authenticate(first)
    replayed = attempt(key, first.connect["sig"], nonce=b"the next nonce")
    with pytest.raises(AuthenticationFailed):
        authenticator.authenticate(replayed)


def test_user_name_is_not_matched_with_keys(key):
    """The key of one user must not be found among the names of others."""
    other = type(key)()
    authenticator = made(UserOptions(other.public, "p"), UserOptions(nkey=key.public))
    with pytest.raises(AuthenticationFailed, match="unknown"):
        authenticator.authenticate(attempt(other))


def test_connection_type_is_checked(key):
    user = UserOptions(nkey=key.public, connection_types=frozenset({"WEBSOCKET"}))
    authenticator = made(user)
    assert authenticator.authenticate(attempt(key, connection_type="WEBSOCKET"))
    with pytest.raises(AuthenticationFailed, match="STANDARD"):
        authenticator.authenticate(attempt(key))


def test_proxy_required_is_checked(key):
    authenticator = made(UserOptions(nkey=key.public, proxy_required=True))
    assert authenticator.authenticate(attempt(key, trusted_proxy=True))
    with pytest.raises(AuthenticationFailed) as refused:
        authenticator.authenticate(attempt(key))
    assert isinstance(refused.value.fault, ProxyRequired)


@pytest.mark.parametrize("kind", [KeyKind.ACCOUNT, KeyKind.SERVER, KeyKind.CURVE])
def test_keys_must_be_user_keys(new_key, kind):
    with pytest.raises(InvalidOption) as error:
        made(UserOptions(nkey=new_key(kind).public))
    assert new_key(kind).public not in str(error.value)


def test_users_added_by_a_program_are_accepted(key, server):
    authenticator = made()
    authenticator.use_server(server)
    assert not authenticator.needs_nonce
    server.users.add(UserOptions(nkey=key.public))
    assert authenticator.needs_nonce
    assert authenticator.authenticate(attempt(key))
    server.users.drop(key.public)
    assert not authenticator.required
    assert authenticator.authenticate(attempt(key)) is None
    authenticator.stop()


def test_identity_is_found_by_key(key):
    """For no_auth_user."""
    authenticator = made(UserOptions(nkey=key.public, account="A"), UserOptions("ann"))
    assert authenticator.identity_of(key.public).account == "A"
    assert authenticator.admit(key.public, attempt()).account == "A"
    assert authenticator.identity_of("ann") is None
    assert authenticator.admit("ann", attempt()) is None


def test_default_permissions_apply_in_the_global_account(key, server):
    """Other accounts have their own defaults."""
    general, special = Permissions(("general",)), Permissions(("special",))
    authenticator = made(
        UserOptions(nkey=key.public),
        authorization=AuthorizationOptions(default_permissions=general),
    )
    assert authenticator.authenticate(attempt(key)).permissions is general
    server.users.add(UserOptions(nkey=key.public, account="A"))
    server.known["A"] = AccountOptions("A", default_permissions=special)
    authenticator.use_server(server)
    assert authenticator.authenticate(attempt(key)).permissions is None
    server.users.add(UserOptions(nkey=key.public))
    assert authenticator.authenticate(attempt(key)).permissions is general
    server.known["$G"] = AccountOptions("$G", default_permissions=special)
    assert authenticator.authenticate(attempt(key)).permissions is None


def post_quantum_attempt(name="user"):
    connect = {
        "nkey": post_quantum.key_pair(name).public_key,
        "sig": post_quantum.made_signature(name),
    }
    return ConnectionAttempt(connect, "1.2.3.4:5", nonce=post_quantum.NONCE)


def test_users_may_have_post_quantum_keys():
    public = post_quantum.key_pair("user").public_key
    authenticator = made(UserOptions(nkey=public))
    assert authenticator.authenticate(post_quantum_attempt()).nkey == public
    with pytest.raises(AuthenticationFailed, match="unknown"):
        authenticator.authenticate(post_quantum_attempt("user65"))
    limited = made(UserOptions(nkey=public), allowed_algorithms=("ed25519",))
    with pytest.raises(AuthenticationFailed, match="algorithm ml-dsa-44 not allowed"):
        limited.authenticate(post_quantum_attempt())


def test_id_of_a_post_quantum_key_is_not_enough():
    with pytest.raises(InvalidOption, match="Not a valid public nkey"):
        made(UserOptions(nkey=post_quantum.made_id("user")))


def test_post_quantum_keys_without_their_library_are_refused_at_the_start(monkeypatch):
    public = post_quantum.key_pair("user").public_key
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.asymmetric.mldsa", None)
    monkeypatch.delattr("cryptography.hazmat.primitives.asymmetric.mldsa", raising=False)
    with pytest.raises(InvalidOption, match="need the Python package cryptography, version 50"):
        made(UserOptions(nkey=public))
