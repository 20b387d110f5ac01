"""Lists of users: unknown users and wrong passwords are refused in the same way."""

from __future__ import annotations

import gc
import weakref

import bcrypt
import pytest
from zope.interface.verify import verifyObject

from pubsub.auth.users import UserList, UsersAuthenticator, UsersPlugin
from pubsub.config.options import AuthorizationOptions, CalloutOptions, Options, TlsOptions
from pubsub.errors import AuthenticationFailed, InvalidOption, NotConfigured, ProxyRequired
from pubsub.interfaces import (
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IServerAuthenticator,
    IThreadedAuthenticator,
    Permissions,
)
from pubsub.values.accounts import AccountOptions, UserOptions

#: "secret", at the lowest cost
HASHED = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()
ANN = UserOptions("ann", "pear", account="A")
BOB = UserOptions("bob", HASHED)


def attempt(user="", password="", **more):
    return ConnectionAttempt({"user": user, "pass": password}, "1.2.3.4:5", **more)


def made(*users, threads=None, **options):
    authenticator = UsersAuthenticator(Options(users=users, **options))
    if threads is not None:
        authenticator.use_threads(threads)
    return authenticator


def test_plugin_and_authenticator_provide_their_interfaces():
    plugin = UsersPlugin()
    verifyObject(IAuthenticatorPlugin, plugin)
    authenticator = plugin.create(Options(users=(ANN,)))
    verifyObject(IServerAuthenticator, authenticator)
    verifyObject(IThreadedAuthenticator, authenticator)
    assert authenticator.required


def test_without_users_no_credentials_are_required(authenticate):
    authenticator = made()
    assert not authenticator.required
    assert authenticate(authenticator, attempt("ann", "pear")) is None


def test_users_with_nkeys_are_ignored(authenticate):
    assert authenticate(made(UserOptions(nkey="UAAA")), attempt("ann", "pear")) is None


@pytest.mark.parametrize("connect", [{}, {"pass": "pear"}, {"auth_token": "t"}, {"nkey": "U"}])
def test_clients_with_other_credentials_are_unknown(authenticate, connect):
    assert authenticate(made(ANN), ConnectionAttempt(connect, "1.2.3.4:5")) is None


@pytest.mark.parametrize(
    ("user", "password", "expected"),
    [
        ("ann", "pear", Identity("ann", "A")),
        ("bob", "secret", Identity("bob")),
        ("ann", "secret", None),
        ("ann", "", None),
        ("ann", "pear ", None),
        ("ann", "p" * 1_000_000, None),
        ("bob", "pear", None),
        ("bob", HASHED, None),
        ("bob", "", None),
        ("bob", "s" * 1_000_000, None),
        ("Ann", "pear", None),
        ("eve", "pear", None),
        ("eve", "secret", None),
        ("a\ud800", "pear", None),
    ],
)
def test_users_and_passwords_are_checked(authenticate, threads, user, password, expected):
    answer = authenticate(made(ANN, BOB, threads=threads), attempt(user, password))
    if expected is None:
        assert isinstance(answer, AuthenticationFailed)
        assert str(answer) == "unknown user or wrong password"
    else:
        assert answer == expected


@pytest.mark.parametrize(("user", "password"), [("eve", "x"), ("ann", "x"), ("bob", "x")])
def test_every_refusal_takes_one_hash_check(authenticate, threads, user, password):
    authenticator = made(ANN, BOB, threads=threads)
    authenticate(authenticator, attempt(user, password))
    assert threads.calls == 1


def test_cached_password_is_not_accepted_for_another_user(authenticate, threads):
    authenticator = made(BOB, threads=threads)
    assert authenticate(authenticator, attempt("bob", "secret")) == Identity("bob")
    assert isinstance(authenticate(authenticator, attempt("eve", "secret")), AuthenticationFailed)
    assert threads.calls == 2


def test_users_delegated_to_a_callout_service_take_no_hash_check(authenticate, threads):
    callout = AuthorizationOptions(auth_callout=CalloutOptions("AKEY", auth_users=("bob",)))
    authenticator = made(BOB, threads=threads, authorization=callout)
    assert isinstance(authenticate(authenticator, attempt("eve", "x")), AuthenticationFailed)
    assert threads.calls == 0
    assert isinstance(authenticate(authenticator, attempt("bob", "x")), AuthenticationFailed)
    assert threads.calls == 1


def test_without_hashes_no_thread_is_used(authenticate, threads):
    authenticate(made(ANN, threads=threads), attempt("eve", "x"))
    assert threads.calls == 0


def test_hashes_need_threads(authenticate):
    assert "need threads" in str(authenticate(made(BOB), attempt("bob", "secret")))


def test_user_removed_during_the_check_is_refused(authenticate, threads, server):
    threads.hold()
    authenticator = made(threads=threads)
    authenticator.use_server(server)
    server.users.add(BOB)
    answers = []
    authenticator.authenticate(attempt("bob", "secret")).addBoth(answers.append)
    server.users.drop("bob")
    threads.go()
    assert answers[0].check(AuthenticationFailed)


def test_connection_type_is_checked(authenticate):
    user = UserOptions("ann", "pear", connection_types=frozenset({"WEBSOCKET", "MQTT"}))
    assert authenticate(made(user), attempt("ann", "pear", connection_type="MQTT")).user == "ann"
    assert "STANDARD" in str(authenticate(made(user), attempt("ann", "pear")))


def test_proxy_required_is_checked(authenticate):
    authenticator = made(UserOptions("ann", "pear", proxy_required=True))
    assert authenticate(authenticator, attempt("ann", "pear", trusted_proxy=True)).user == "ann"
    assert isinstance(authenticate(authenticator, attempt("ann", "pear")).fault, ProxyRequired)
    assert authenticate(authenticator, attempt("ann", "x")).fault is None


@pytest.mark.parametrize(
    "password", ["$2a$31$x", "$argon2id$v=19$m=99999999,t=1,p=1$AAAAAAAAAAA$x"]
)
def test_unsupported_hashes_are_refused_at_the_start(password):
    with pytest.raises(InvalidOption, match="password of user 'ann'") as error:
        made(UserOptions("ann", password))
    assert password not in str(error.value)


class TestATableThatChanges:
    def test_users_are_added_changed_and_removed(self, authenticate, threads, server):
        authenticator = made(threads=threads)
        authenticator.use_server(server)
        assert not authenticator.required
        server.users.add(ANN)
        assert authenticator.required
        assert authenticate(authenticator, attempt("ann", "pear")).account == "A"
        server.users.add(UserOptions("ann", HASHED))
        assert isinstance(authenticate(authenticator, attempt("ann", "pear")), AuthenticationFailed)
        assert authenticate(authenticator, attempt("ann", "secret")).account == "$G"
        server.users.drop("ann")
        assert authenticate(authenticator, attempt("ann", "secret")) is None
        authenticator.stop()

    def test_added_hash_makes_every_refusal_take_a_hash_check(self, authenticate, threads, server):
        authenticator = made(threads=threads)
        authenticator.use_server(server)
        server.users.replace_all([ANN, BOB])
        authenticate(authenticator, attempt("eve", "x"))
        assert threads.calls == 1
        server.users.drop("bob")
        authenticate(authenticator, attempt("eve", "x"))
        assert threads.calls == 1

    def test_existing_users_are_read(self, authenticate, threads, server):
        """As after a reload; users with nkeys are ignored."""
        server.users.replace_all([ANN, BOB, UserOptions(nkey="UKEY")])
        authenticator = made(threads=threads)
        authenticator.use_server(server)
        assert authenticate(authenticator, attempt("bob", "secret")).user == "bob"
        server.users.add(UserOptions(nkey="UOTHER"))
        assert authenticate(authenticator, attempt("ann", "pear")).user == "ann"

    def test_unsupported_hash_of_an_added_user_refuses_only_that_user(
        self, authenticate, server, log
    ):
        authenticator = made()
        authenticator.use_server(server)
        server.users.replace_all([ANN, UserOptions("eve", "$2a$31$xyz")])
        assert isinstance(authenticate(authenticator, attempt("eve", "x")), AuthenticationFailed)
        assert authenticate(authenticator, attempt("ann", "pear")).user == "ann"
        (line,) = log
        assert line.startswith("User eve cannot log in: ")
        assert "xyz" not in line

    def test_checked_hashes_are_known_after_a_reload(self, authenticate, threads, server):
        server.users.add(BOB)
        for _ in range(3):
            authenticator = made(BOB, threads=threads)
            authenticator.use_server(server)
            assert authenticate(authenticator, attempt("bob", "secret")).user == "bob"
        assert threads.calls == 1

    @pytest.mark.parametrize(("connected", "checks"), [(True, 1), (False, 3)])
    def test_old_password_is_hashed_once_but_only_for_connected_clients(
        self, authenticate, threads, connected, checks
    ):
        authenticator = made(BOB, threads=threads)
        for _ in range(3):
            refusal = authenticate(authenticator, attempt("bob", "old", connected=connected))
            assert isinstance(refusal, AuthenticationFailed)
        assert threads.calls == checks

    def test_old_authenticator_is_freed_after_a_reload(self, server):
        authenticator = made(ANN)
        authenticator.use_server(server)
        gone = weakref.ref(authenticator)
        del authenticator
        gc.collect()
        assert gone() is None
        server.users.add(ANN)


class TestPermissions:
    GENERAL, SPECIAL, OWN = (Permissions((name,)) for name in ("general", "special", "own"))

    def identity(self, user):
        options = Options(
            users=(user,),
            accounts=(AccountOptions("A", default_permissions=self.SPECIAL),),
            authorization=AuthorizationOptions(default_permissions=self.GENERAL),
        )
        return UserList(options).identity(user)

    def test_permissions_of_the_user_come_first(self):
        assert self.identity(UserOptions("ann", permissions=self.OWN)).permissions is self.OWN

    def test_default_permissions_of_authorization_are_used(self):
        assert self.identity(UserOptions("ann")).permissions is self.GENERAL

    def test_default_permissions_of_an_account_are_left_to_the_account(self):
        """They may change while the client is connected."""
        assert self.identity(UserOptions("ann", account="A")).permissions is None

    def test_user_may_have_no_permissions(self):
        assert self.identity(UserOptions("ann", account="B")).permissions is None


def test_identity_is_found_by_user_name():
    """For no_auth_user; users with nkeys belong to another authenticator."""
    authenticator = made(ANN, UserOptions(nkey="UKEY"))
    assert authenticator.identity_of("ann") == Identity("ann", "A")
    assert authenticator.identity_of("UKEY") is None
    assert authenticator.identity_of("eve") is None
    assert authenticator.admit("ann", attempt()) == Identity("ann", "A")
    assert authenticator.admit("eve", attempt()) is None
    only = UserOptions("ann", connection_types=frozenset({"MQTT"}))
    with pytest.raises(AuthenticationFailed):
        made(only).admit("ann", attempt())


def test_plugin_is_skipped_if_certificates_are_mapped():
    with pytest.raises(NotConfigured):
        UsersPlugin().create(Options(users=(ANN,), tls=TlsOptions(verify_and_map=True)))


def test_repr_does_not_show_the_password():
    assert "pear" not in repr(made(ANN)) + repr(made(ANN).__dict__) + repr(ANN)
