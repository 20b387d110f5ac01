from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred, fail, maybeDeferred, succeed
from twisted.python.failure import Failure
from zope.interface.verify import verifyObject

from pubsub.auth.jwt.operator import OperatorAuthenticator, OperatorPlugin
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.auth.jwt.resolvers.memory import MemoryResolver
from pubsub.auth.jwt.resolvers.url import UrlResolver
from pubsub.config.options import Options, ResolverOptions
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import (
    AuthenticationFailed,
    CredentialsError,
    InvalidOption,
    LoginNotChecked,
    NotConfigured,
    ProxyRequired,
)
from pubsub.interfaces import ConnectionAttempt, IAuthenticatorPlugin, IServerAuthenticator
from tests.auth.jwt.world import NONCE, NOW, FakeServer, World, result
from tests.support.credentials.tokens import encode, format_credentials


@pytest.fixture
def w() -> World:
    return World()


def options(w, **values):
    preload = {
        w.account.public_key: w.account_jwt(),
        w.system.public_key: w.account_jwt(w.system, name="SYS"),
    }
    return Options(**{"operator": (w.operator_jwt(),), "resolver_preload": preload, **values})


def started(w, server=None, **values):
    server = server or FakeServer(w.system.public_key)
    authenticator = OperatorPlugin().create(options(w, **values))
    authenticator._wall = server.clock.seconds
    authenticator.use_server(server)
    return authenticator


def test_plugin_and_authenticator_provide_their_interfaces(w):
    plugin = OperatorPlugin()
    verifyObject(IAuthenticatorPlugin, plugin)
    authenticator = plugin.create(options(w))
    verifyObject(IServerAuthenticator, authenticator)
    assert authenticator.required
    assert authenticator.needs_nonce
    assert authenticator.system_account == w.system.public_key


def test_plugin_is_skipped_without_an_operator():
    with pytest.raises(NotConfigured):
        OperatorPlugin().create(Options())


def test_valid_user_is_accepted(w):
    identity = result(started(w).authenticate(w.attempt(w.user_jwt())))
    assert identity.user == w.user.public_key
    assert identity.account == w.account.public_key


def test_user_of_a_known_account_is_accepted_at_once(w):
    authenticator = started(w)
    result(authenticator.authenticate(w.attempt(w.user_jwt())))
    assert authenticator.authenticate(w.attempt(w.user_jwt())).user == w.user.public_key


def test_trusted_keys_replace_an_operator_jwt(w):
    authenticator = started(w, operator=(), trusted_keys=(w.operator.public_key,))
    assert result(authenticator.authenticate(w.attempt(w.user_jwt()))).user == w.user.public_key
    other_key = started(w, operator=(), trusted_keys=(KeyPair.generate("O").public_key,))
    with pytest.raises(AuthenticationFailed, match="not signed by trusted"):
        result(other_key.authenticate(w.attempt(w.user_jwt())))


def test_without_a_server_every_user_is_refused(w):
    with pytest.raises(AuthenticationFailed, match="no server"):
        OperatorPlugin().create(options(w)).authenticate(w.attempt(w.user_jwt()))


def test_system_account_is_loaded_at_the_start(w):
    server = FakeServer(w.system.public_key)
    started(w, server)
    assert server.accounts.find(w.system.public_key).name_tag == "SYS"


def test_missing_system_account_is_logged(w, log):
    server = FakeServer(w.system.public_key)
    started(w, server, resolver_preload={w.account.public_key: w.account_jwt()})
    assert any("System account" in line and w.system.public_key in line for line in log)


def test_start_installs_activation_checks_and_lookup_of_accounts(w):
    server = FakeServer()
    started(w, server)
    assert server.accounts.check_activation is not None
    assert server.accounts.missing is not None


def test_refusal_contains_the_verified_account(w):
    """It receives an event about the refusal."""
    authenticator = started(w)
    with pytest.raises(AuthenticationFailed) as caught:
        result(authenticator.authenticate(w.attempt(w.user_jwt(), connect={"sig": ""})))
    assert caught.value.account == w.account.public_key


def test_refusal_for_an_unknown_account_names_none(w):
    token = w.user_jwt(signer=KeyPair.generate("A"), issuer_account="")
    with pytest.raises(AuthenticationFailed, match="lookup error") as caught:
        result(started(w).authenticate(w.attempt(token)))
    assert caught.value.account == ""


def test_user_with_proxy_required_needs_a_proxy(w):
    authenticator = started(w)
    token = w.user_jwt(proxy_required=True)
    with pytest.raises(AuthenticationFailed) as caught:
        authenticator.authenticate(w.attempt(token))
    assert isinstance(caught.value.fault, ProxyRequired)
    attempt = w.attempt(token, trusted_proxy=True, proxy_key="P")
    assert result(authenticator.authenticate(attempt)).proxy_key == "P"


def test_only_pinned_accounts_are_accepted(w):
    other = started(w, resolver_pinned_accounts=frozenset({KeyPair.generate("A").public_key}))
    with pytest.raises(AuthenticationFailed, match="pinned"):
        other.authenticate(w.attempt(w.user_jwt()))
    assert other.accounts._accounts.refused_by_list == 1
    mine = started(w, resolver_pinned_accounts=frozenset({w.account.public_key}))
    assert result(mine.authenticate(w.attempt(w.user_jwt()))).user
    # an administrator can always connect
    world = World(of=w)
    world.account = w.system
    assert result(mine.authenticate(world.attempt(world.user_jwt()))).user


# the sentinel


def test_client_without_a_jwt_is_the_sentinel(w):
    sentinel = w.user_jwt(bearer_token=True, pub={"deny": [">"]})
    authenticator = started(w, default_sentinel=sentinel)
    for connect in ({}, {"user": "u", "pass": "p"}, {"jwt": "no.jwt.atall"}):
        attempt = ConnectionAttempt(connect, "192.0.2.1:5", nonce=NONCE, host="192.0.2.1")
        assert result(authenticator.authenticate(attempt)).jwt == sentinel


def test_client_with_an_invalid_jwt_is_not_the_sentinel(w):
    authenticator = started(w, default_sentinel=w.user_jwt(bearer_token=True))
    token = w.user_jwt(claims={"exp": int(NOW) - 5})
    with pytest.raises(AuthenticationFailed, match="no longer valid"):
        authenticator.authenticate(w.attempt(token))


def test_sentinel_may_be_a_scoped_bearer(w):
    key = KeyPair.generate("A")
    scope = {"kind": "user_scope", "key": key.public_key, "template": {"bearer_token": True}}
    preload = {w.account.public_key: w.account_jwt(signing_keys=[scope])}
    sentinel = w.user_jwt(signer=key, scoped=True)
    authenticator = started(w, default_sentinel=sentinel, resolver_preload=preload)
    attempt = ConnectionAttempt({}, "192.0.2.1:5", nonce=NONCE)
    assert result(authenticator.authenticate(attempt)).jwt == sentinel


@pytest.mark.parametrize("make", [lambda w: "nonsense", lambda w: w.user_jwt()])
def test_invalid_sentinel_is_refused(w, make):
    with pytest.raises(InvalidOption, match="default sentinel"):
        OperatorPlugin().create(options(w, default_sentinel=make(w)))


def test_sentinel_is_verified_at_each_use(w):
    authenticator = OperatorAuthenticator(
        OperatorPlugin().create(options(w)).trust, MemoryResolver({}), sentinel="nonsense"
    )
    with pytest.raises(AuthenticationFailed, match="default sentinel"):
        authenticator.authenticate(ConnectionAttempt({}, "x"))


# slow resolvers


def test_cancelled_authentication_does_not_stop_the_fetch_for_others(w):
    authenticator = started(w)
    slow: Deferred[str] = Deferred()
    authenticator.resolver.fetch = lambda name: slow
    first = authenticator.authenticate(w.attempt(w.user_jwt()))
    second = authenticator.authenticate(w.attempt(w.user_jwt()))
    first.cancel()
    first.addErrback(lambda failure: None)
    slow.callback(w.account_jwt())
    assert result(second).user == w.user.public_key


def test_client_is_told_to_try_again_while_the_resolver_is_busy(w, monkeypatch):
    authenticator = started(w)
    monkeypatch.setattr("pubsub.auth.jwt.lookup._MAX_FETCHES", 0)
    with pytest.raises(AuthenticationFailed) as refused:
        result(authenticator.authenticate(w.attempt(w.user_jwt())))
    assert isinstance(refused.value.fault, LoginNotChecked)


def test_account_from_the_resolver_is_verified(w):
    authenticator = started(w)
    for token in ("", "garbage", w.user_jwt(), w.account_jwt(signer=w.account)):
        authenticator.resolver.fetch = lambda name, token=token: succeed(token)
        with pytest.raises(AuthenticationFailed, match="account JWT lookup error"):
            result(authenticator.authenticate(w.attempt(w.user_jwt())))


def test_failing_resolver_refuses_the_user(w):
    authenticator = started(w)
    authenticator.resolver.fetch = lambda name: fail(CredentialsError("timed out"))
    with pytest.raises(AuthenticationFailed, match="timed out"):
        result(authenticator.authenticate(w.attempt(w.user_jwt())))


def test_stop_ends_waiting_authentications(w):
    authenticator = started(w)
    authenticator.resolver.fetch = lambda name: Deferred()
    waiting = authenticator.authenticate(w.attempt(w.user_jwt()))
    authenticator.stop()
    failures = []
    waiting.addErrback(failures.append)
    assert len(failures) == 1
    OperatorPlugin().create(options(w)).stop()


# secrets


def test_errors_and_repr_contain_no_secret(w, log):
    authenticator = started(w)
    token = w.user_jwt()
    secret = format_credentials(token, w.user.seed)
    texts = []
    for connect in ({"jwt": secret}, {"jwt": token[:-4]}, {"jwt": token, "sig": "x"}):
        attempt = ConnectionAttempt(connect, "192.0.2.1:5", nonce=NONCE, host="192.0.2.1")
        try:
            result(authenticator.authenticate(attempt))
        except AuthenticationFailed as error:
            texts.append(str(error))
    assert len(texts) == 3
    for text in [*texts, *log]:
        assert w.user.seed not in text
        assert token[40:80] not in text


def test_reload_updates_accounts_of_the_memory_resolver(w):
    server = FakeServer(w.system.public_key)
    result(started(w, server).authenticate(w.attempt(w.user_jwt())))
    started(
        w,
        server,
        resolver_preload={
            w.account.public_key: w.account_jwt(name="renamed"),
            w.system.public_key: w.account_jwt(w.system),
        },
    )
    assert server.accounts.find(w.account.public_key).name_tag == "renamed"
    started(w, server, resolver_preload={w.system.public_key: w.account_jwt(w.system)})
    assert server.accounts.find(w.account.public_key) is None


def test_activation_expires_by_the_clock_of_the_server(w):
    exporter = KeyPair.generate("A")
    token = encode(
        {
            "sub": w.account.public_key,
            "exp": int(NOW) + 60,
            "nats": {"type": "activation", "subject": "a", "kind": "stream"},
        },
        exporter,
    )
    stream = {"type": "stream", "subject": "a", "account": exporter.public_key, "token": token}
    exports = [{"type": "stream", "subject": "a", "token_req": True}]
    server = FakeServer()
    preload = {
        w.account.public_key: w.account_jwt(imports=[stream]),
        exporter.public_key: w.account_jwt(exporter, exports=exports),
    }
    authenticator = started(w, server, resolver_preload=preload)
    result(authenticator.authenticate(w.attempt(w.user_jwt())))
    assert server.accounts.incomplete(w.account.public_key) == ()
    server.clock.advance(61)
    assert len(server.accounts.incomplete(w.account.public_key)) == 1


def test_after_its_operator_has_expired_only_connected_clients_are_accepted(w):
    """A reload checks them again."""
    authenticator = started(w)
    result(authenticator.authenticate(w.attempt(w.user_jwt())))
    expired = w.operator_jwt(claims={"exp": int(NOW) - 5})
    authenticator.trust = TrustedOperators([expired], wall=lambda: NOW)
    with pytest.raises(AuthenticationFailed, match="not signed by trusted operator"):
        authenticator.authenticate(w.attempt(w.user_jwt()))
    assert authenticator.authenticate(w.attempt(w.user_jwt(), connected=True)).user


def logs_in_without_a_jwt(w, resolver, **values):
    """Start a server; return whether a user that the system account's key has signed gets in."""
    server = FakeServer(w.system.public_key)
    authenticator = started(w, server, **{"resolver": resolver, "resolver_preload": {}, **values})
    token = w.user_jwt(signer=w.system, issuer_account="")
    outcomes = []
    maybeDeferred(authenticator.authenticate, w.attempt(token)).addBoth(outcomes.append)
    server.clock.advance(5)
    authenticator.stop()
    if isinstance(outcomes[0], Failure):
        outcomes[0].trap(AuthenticationFailed)
        return False
    return outcomes[0].account == w.system.public_key


@pytest.mark.parametrize("kind", ["full", "cache"])
@pytest.mark.parametrize(
    "past", ["", "strict", "invalid", "unreadable", "deleted", "preloaded", "copied"]
)
def test_only_a_system_account_that_never_had_a_jwt_works_without_one(tmp_path, kind, past):
    w = World(strict=past == "strict")
    name, resolver = w.system.public_key, ResolverOptions(type=kind, dir=str(tmp_path))
    path = tmp_path / f"{name}.jwt"
    revoking = w.account_jwt(w.system, revocations={w.user.public_key: int(NOW)})
    if past == "invalid":
        path.write_text("no JWT")
    elif past == "unreadable":
        path.mkdir()
    elif past == "deleted":
        path.with_suffix(".jwt.deleted").write_text(w.deletion(name))
    elif past == "preloaded":
        assert not logs_in_without_a_jwt(w, resolver, resolver_preload={name: revoking})
        path.unlink()
    elif past == "copied":
        path.write_text(revoking)
        assert not logs_in_without_a_jwt(w, resolver)
        path.unlink()
    # An earlier start without the JWT changes nothing.
    assert [logs_in_without_a_jwt(w, resolver) for _ in range(2)] == [not past] * 2


@pytest.mark.parametrize("kind", ["memory", "url"])
def test_resolver_that_stores_no_pushes_needs_the_jwt_of_the_system_account(w, kind, monkeypatch):
    monkeypatch.setattr(UrlResolver, "start", lambda *_: None)
    monkeypatch.setattr(UrlResolver, "fetch", lambda *_: fail(CredentialsError("no answer")))
    url = "http://127.0.0.1:1/" if kind == "url" else ""
    assert not logs_in_without_a_jwt(w, ResolverOptions(type=kind, url=url))
