"""The chain of authenticators: order, refusals and failures."""

from __future__ import annotations

import pytest
from twisted.internet.defer import CancelledError, Deferred, fail, succeed
from twisted.internet.task import Clock
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.accounts.users import Users
from pubsub.auth.anonymous import AnonymousPlugin
from pubsub.auth.chain import AuthenticatorChain, create_chain
from pubsub.auth.proxies import TrustedProxies
from pubsub.auth.token import TokenPlugin
from pubsub.auth.userpass import UserPassPlugin
from pubsub.config.options import AuthorizationOptions, Options, PluginOptions
from pubsub.errors import (
    AuthenticationFailed,
    BackendUnavailable,
    InvalidOption,
    ProxyNotTrusted,
    ProxyRequired,
)
from pubsub.interfaces import (
    ClientPolicy,
    ConnectionAttempt,
    IAuthenticator,
    IAuthenticatorPlugin,
    Identity,
    IServerAuthenticator,
    IThreadedAuthenticator,
)
from pubsub.values.accounts import UserOptions

ATTEMPT = ConnectionAttempt({}, "1.2.3.4:5")
BUILT_IN = [AnonymousPlugin(), UserPassPlugin(), TokenPlugin()]
ANN = Identity("somebody")


@implementer(IAuthenticator)
class Scripted:
    """An authenticator with fixed answers."""

    def __init__(self, answer=None, required=True):
        self.answer = answer
        self.required = required
        self.calls = 0

    def authenticate(self, attempt):
        self.calls += 1
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer


@implementer(IAuthenticatorPlugin)
class Plugin:
    """A third-party plugin."""

    order = 5

    def __init__(self, name="other", made=None):
        self.name = name
        self.made = made or Scripted(ANN)

    def create(self, options):
        if isinstance(self.made, Exception):
            raise self.made
        return self.made


@pytest.fixture
def clock():
    return Clock()


def make_chain(clock, *answers):
    scripted = [Scripted(answer) for answer in answers]
    named = ((f"a{i}", one) for i, one in enumerate(scripted))
    return AuthenticatorChain(named, clock, 2.0), scripted


def result(deferred):
    results = []
    deferred.addBoth(results.append)
    assert results, "no result yet"
    return results[0]


def test_chain_provides_i_authenticator(clock):
    verifyObject(IAuthenticator, make_chain(clock, None)[0])


class TestOrder:
    def test_first_identity_is_used(self, clock):
        chain, (first, second, third) = make_chain(clock, None, ANN, Identity("other"))
        assert chain.authenticate(ATTEMPT) is ANN
        assert (first.calls, second.calls, third.calls) == (1, 1, 0)

    def test_without_an_identity_the_client_is_unknown(self, clock):
        assert make_chain(clock, None, None)[0].authenticate(ATTEMPT) is None

    def test_empty_chain_accepts_no_client(self, clock):
        empty = make_chain(clock)[0]
        assert empty.authenticate(ATTEMPT) is None
        assert empty.required

    def test_refusal_ends_the_chain(self, clock):
        chain, (_, second) = make_chain(clock, AuthenticationFailed("no"), ANN)
        with pytest.raises(AuthenticationFailed, match="no"):
            chain.authenticate(ATTEMPT)
        assert second.calls == 0

    def test_exception_is_a_refusal_and_logged_once(self, clock, log):
        chain, (_, second) = make_chain(clock, ZeroDivisionError("oh"), ANN)
        for _ in range(3):
            with pytest.raises(AuthenticationFailed, match="a0 failed: ZeroDivisionError: oh"):
                chain.authenticate(ATTEMPT)
        (line,) = log
        assert line.startswith(
            "Authenticator a0 failed and refused a client: ZeroDivisionError: oh ("
        )
        assert second.calls == 0
        clock.advance(1)
        with pytest.raises(AuthenticationFailed):
            chain.authenticate(ATTEMPT)
        assert len(log) == 2

    def test_result_of_another_type_is_a_refusal(self, clock, log):
        with pytest.raises(AuthenticationFailed):
            make_chain(clock, True)[0].authenticate(ATTEMPT)
        assert "it returned bool, not an Identity" in log[0]


class TestWaiting:
    def test_result_may_be_a_deferred(self, clock):
        later = Deferred()
        waiting = make_chain(clock, None, later)[0].authenticate(ATTEMPT)
        clock.advance(1)
        later.callback(ANN)
        assert result(waiting) is ANN
        assert clock.getDelayedCalls() == []

    def test_next_authenticator_is_called_after_the_deferred(self, clock):
        later, last = Deferred(), Deferred()
        chain, (_, second, _) = make_chain(clock, later, None, last)
        waiting = chain.authenticate(ATTEMPT)
        assert second.calls == 0
        later.callback(None)
        last.callback(ANN)
        assert second.calls == 1
        assert result(waiting) is ANN

    def test_deferred_may_return_none(self, clock):
        assert result(make_chain(clock, succeed(None))[0].authenticate(ATTEMPT)) is None

    def test_deferred_may_refuse(self, clock, log):
        waiting = make_chain(clock, fail(AuthenticationFailed("no")))[0].authenticate(ATTEMPT)
        assert result(waiting).check(AuthenticationFailed)
        assert log == []

    def test_exception_in_a_deferred_is_a_refusal(self, clock, log):
        waiting = make_chain(clock, fail(ZeroDivisionError()))[0].authenticate(ATTEMPT)
        assert result(waiting).check(AuthenticationFailed)
        assert len(log) == 1

    def test_deferred_with_another_type_is_a_refusal(self, clock, log):
        waiting = make_chain(clock, succeed("yes"))[0].authenticate(ATTEMPT)
        assert result(waiting).check(AuthenticationFailed)
        assert "it returned str" in log[0]

    def test_time_for_an_answer_is_limited(self, clock):
        later = Deferred()
        waiting = make_chain(clock, later)[0].authenticate(ATTEMPT)
        clock.advance(2)
        failure = result(waiting)
        assert failure.check(AuthenticationFailed)
        assert failure.getErrorMessage() == "a0 did not answer within 2 seconds"
        assert failure.value.fault.to_bytes() == b"-ERR 'Login Not Checked, Try Again'\r\n"
        later.callback(ANN)

    def test_time_limit_covers_all_authenticators_together(self, clock):
        first, second = Deferred(), Deferred()
        waiting = make_chain(clock, first, second)[0].authenticate(ATTEMPT)
        clock.advance(1.5)
        first.callback(None)
        clock.advance(0.5)
        assert result(waiting).check(AuthenticationFailed)

    def test_authentication_may_be_cancelled(self, clock):
        waiting = make_chain(clock, Deferred())[0].authenticate(ATTEMPT)
        waiting.cancel()
        assert result(waiting).check(CancelledError)
        assert clock.getDelayedCalls() == []


class TestCreating:
    def create(self, clock, plugins, **authorization):
        options = Options(authorization=AuthorizationOptions(**authorization))
        return create_chain(options, clock, lambda f, *a: succeed(f(*a)), plugins)

    def test_without_configuration_clients_are_anonymous(self, clock):
        made = self.create(clock, BUILT_IN)
        assert made.names == ["anonymous"]
        assert not made.required

    def test_configured_token_is_required(self, clock):
        made = self.create(clock, BUILT_IN, token="t")
        assert made.names == ["token"]
        assert made.required

    def test_built_in_authenticators_have_a_fixed_order(self, clock):
        assert self.create(clock, BUILT_IN, user="u", token="t").names == ["token", "userpass"]

    def test_plugin_may_accept_clients_before_connect(self, clock):
        plugins = [*BUILT_IN, Plugin("other", Scripted(ANN, required=False))]
        assert not self.create(clock, plugins, plugin="other").required

    def test_invalid_options_are_refused(self, clock):
        with pytest.raises(InvalidOption):
            self.create(clock, BUILT_IN, token="$2a$31$x")

    def test_bcrypt_token_is_checked_in_a_thread(self, clock, threads):
        import bcrypt

        hashed = bcrypt.hashpw(b"t", bcrypt.gensalt(4)).decode()
        options = Options(authorization=AuthorizationOptions(token=hashed))
        made = create_chain(options, clock, threads, BUILT_IN)
        attempt = ConnectionAttempt({"auth_token": "t"}, "1.2.3.4:5")
        assert result(made.authenticate(attempt)) == Identity()
        assert threads.calls == 1

    def test_installed_plugins_are_found(self, clock):
        assert self.create(clock, None, token="t").names == ["nkeys", "users", "token"]

    def test_built_in_authenticators_share_limited_threads_and_plugins_have_all(
        self, clock, threads
    ):
        other = Threaded()
        create_chain(
            Options(authorization=AuthorizationOptions(plugin="other", token="t")),
            clock,
            threads,
            [Plugin("other", other), *BUILT_IN],
        )
        assert other.threads is threads

    def test_timeout_is_that_of_authorization(self, clock):
        plugins = [Plugin("other", Scripted(Deferred()))]
        waiting = self.create(clock, plugins, plugin="other", timeout=7.0).authenticate(ATTEMPT)
        clock.advance(7)
        assert "within 7 seconds" in result(waiting).getErrorMessage()


@implementer(IThreadedAuthenticator)
class Threaded(Scripted):
    """An authenticator that needs threads."""

    def use_threads(self, defer_to_thread):
        self.threads = defer_to_thread


@implementer(IServerAuthenticator)
class Working(Scripted):
    """An authenticator that uses the server."""

    server = None
    stopped = 0
    needs_nonce = True

    def use_server(self, server):
        if isinstance(self.answer, Exception):
            raise self.answer
        self.server = server

    def stop(self):
        self.stopped += 1
        if self.required is None:
            raise ZeroDivisionError

    def identity_of(self, key):
        return Identity(key) if key == "ann" else None


class TestWorkingWithTheServer:
    def create(self, clock, threads, server, *made):
        plugins = [Plugin(str(number), one) for number, one in enumerate(made)]
        named = tuple(PluginOptions(plugin.name) for plugin in plugins)
        options = Options(authorization=AuthorizationOptions(plugins=named))
        return create_chain(options, clock, threads, plugins, server)

    def test_authenticator_receives_the_server(self, clock, threads, server):
        one, other = Working(), Scripted()
        self.create(clock, threads, server, one, other)
        assert one.server is server

    def test_all_authenticators_are_stopped_even_if_one_fails(
        self, clock, threads, server, logged_failures
    ):
        one, broken, last = Working(), Working(required=None), Working()
        self.create(clock, threads, server, one, broken, last).stop()
        assert (one.stopped, broken.stopped, last.stopped) == (1, 1, 1)
        assert len(logged_failures.flush(ZeroDivisionError)) == 1

    def test_failed_use_server_stops_the_other_authenticators(self, clock, threads, server):
        one = Working()
        for error, match in (
            (ZeroDivisionError("oh"), "'1' cannot work with this server: ZeroDivisionError: oh"),
            (BackendUnavailable("no"), "no"),
        ):
            with pytest.raises(BackendUnavailable, match=match):
                self.create(clock, threads, server, one, Working(error))
        assert one.stopped == 2

    def test_info_has_a_nonce_if_an_authenticator_needs_one(self, clock, threads, server):
        assert self.create(clock, threads, server, Scripted(), Working()).needs_nonce
        assert not self.create(clock, threads, server, Scripted()).needs_nonce

    def test_identity_is_found_by_user_name(self, clock, threads, server):
        made = self.create(clock, threads, server, Scripted(), Working())
        assert made.identity_of("ann") == Identity("ann")
        assert made.identity_of("eve") is None

    def test_users_added_by_a_program_make_credentials_required(self, clock, threads, server):
        made = create_chain(Options(), clock, threads, None, server)
        assert (made.required, made.needs_nonce) == (False, False)
        server.users.add(UserOptions("ann", "pear"))
        assert (made.required, made.needs_nonce) == (True, False)
        assert made.authenticate(ATTEMPT) is None
        server.users.add(UserOptions(nkey="UKEY"))
        assert made.needs_nonce
        server.users.replace_all([])
        assert made.authenticate(ATTEMPT) == Identity()


class TestTheRest:
    """An authenticator can use the result of the later ones."""

    class Wrapping(Scripted):
        def use_rest(self, rest):
            self.rest = rest

        def authenticate(self, attempt):
            return self.rest(attempt)

    @pytest.mark.parametrize("answer", [ANN, None])
    def test_wrapped_authenticators_return_an_identity(self, clock, answer):
        chain = AuthenticatorChain(
            [("a", Scripted()), ("b", self.Wrapping()), ("c", Scripted(answer))], clock, 2.0
        )
        assert chain.authenticate(ATTEMPT) is answer

    def test_wrapped_authenticators_may_refuse(self, clock):
        refusing = Scripted(AuthenticationFailed("no"))
        chain = AuthenticatorChain([("b", self.Wrapping()), ("c", refusing)], clock, 2.0)
        with pytest.raises(AuthenticationFailed, match="no"):
            chain.authenticate(ATTEMPT)

    def test_wrapped_authenticators_have_the_time_limit(self, clock):
        chain = AuthenticatorChain(
            [("b", self.Wrapping()), ("c", Scripted(Deferred()))], clock, 2.0
        )
        waiting = chain.authenticate(ATTEMPT)
        clock.advance(2)
        assert "within 2 seconds" in result(waiting).getErrorMessage()


class TestProxies:
    NONCE = b"a8Xf_0-nonce"

    @pytest.fixture
    def key(self, new_key):
        return new_key()

    def make(self, clock, key, answer=ANN, proxy_required=False):
        scripted = Scripted(answer)
        proxies = TrustedProxies([key.public])
        return AuthenticatorChain([("a", scripted)], clock, 2.0, proxies, proxy_required), scripted

    def attempt(self, signature):
        return ConnectionAttempt({"proxy_sig": signature}, "1.2.3.4:5", nonce=self.NONCE)

    def test_trusted_proxies_need_a_nonce(self, clock, key):
        assert self.make(clock, key)[0].needs_nonce

    @pytest.mark.parametrize("wrap", [lambda answer: answer, succeed])
    def test_identity_contains_the_key_of_the_proxy(self, clock, key, wrap):
        outcome = self.make(clock, key, wrap(ANN))[0].authenticate(
            self.attempt(key.sign(self.NONCE))
        )
        identity = result(outcome) if isinstance(outcome, Deferred) else outcome
        assert identity == Identity("somebody", proxy_key=key.public)

    def test_unknown_client_of_a_trusted_proxy_stays_unknown(self, clock, key):
        chain = self.make(clock, key, None)[0]
        assert chain.authenticate(self.attempt(key.sign(self.NONCE))) is None

    def test_untrusted_proxy_is_refused_before_authentication(self, clock, key):
        chain, scripted = self.make(clock, key)
        with pytest.raises(AuthenticationFailed) as refused:
            chain.authenticate(self.attempt(type(key)().sign(self.NONCE)))
        assert isinstance(refused.value.fault, ProxyNotTrusted)
        assert scripted.calls == 0

    def test_proxy_may_be_required(self, clock, key):
        chain, scripted = self.make(clock, key, proxy_required=True)
        assert chain.required
        assert chain.authenticate(self.attempt(key.sign(self.NONCE))).user == "somebody"
        with pytest.raises(AuthenticationFailed) as refused:
            chain.authenticate(ATTEMPT)
        assert isinstance(refused.value.fault, ProxyRequired)
        assert scripted.calls == 1

    def test_no_auth_user_needs_no_credentials_but_meets_all_other_conditions(
        self, clock, threads, key
    ):

        def make(**more):
            options = Options(
                users=(UserOptions("ann", "p", **more),), trusted_proxies=(key.public,)
            )
            return create_chain(options, clock, threads)

        vouched = self.attempt(key.sign(self.NONCE))
        assert make().admit("ann", ATTEMPT) == Identity("ann")
        assert make().admit("eve", ATTEMPT) is None
        for chain in (make(), make(proxy_required=True)):
            assert chain.admit("ann", vouched).proxy_key == key.public
        for refused, attempt in (
            (make(proxy_required=True), ATTEMPT),
            (make(connection_types=frozenset({"MQTT"})), ATTEMPT),
            (make(), self.attempt(type(key)().sign(self.NONCE))),
        ):
            with pytest.raises(AuthenticationFailed):
                refused.admit("ann", attempt)

    def test_proxy_required_applies_to_the_no_auth_user(self, clock, threads, key):
        made = create_chain(
            Options(
                users=(UserOptions("ann", "p"),),
                trusted_proxies=(key.public,),
                authorization=AuthorizationOptions(proxy_required=True),
            ),
            clock,
            threads,
        )
        assert made.identity_of("ann") is None
        assert made.admit("ann", self.attempt(key.sign(self.NONCE))).user == "ann"
        with pytest.raises(AuthenticationFailed):
            made.admit("ann", ATTEMPT)

    def test_trusted_proxies_come_from_the_options(self, clock, threads, key):
        options = Options(
            trusted_proxies=(key.public,), authorization=AuthorizationOptions(proxy_required=True)
        )
        made = create_chain(options, clock, threads, BUILT_IN)
        assert made.authenticate(self.attempt(key.sign(self.NONCE))).proxy_key == key.public
        with pytest.raises(AuthenticationFailed):
            made.authenticate(ATTEMPT)


class TestPolicy:
    """The requirements for every client, which are cached while the users do not change."""

    def policy(self, clock, *authenticators, **options):
        named = [(f"a{i}", one) for i, one in enumerate(authenticators)]
        return AuthenticatorChain(named, clock, 2.0, **options).policy()

    def test_policy_is_that_of_the_first_active_authenticator(self, clock):
        idle, common, last = Scripted(required=False), Scripted(required=False), Scripted()
        idle.idle = True
        common.common_identity = ANN
        assert self.policy(clock, idle, common) == ClientPolicy(False, False, ANN)
        assert self.policy(clock, common, last) == ClientPolicy(True, False, ANN)

    def test_authenticator_without_a_common_identity_is_called_for_each_client(self, clock):
        common = Scripted(required=False)
        common.common_identity = ANN
        assert self.policy(clock, Scripted(), common) == ClientPolicy(True, False, None)
        assert self.policy(clock) == ClientPolicy(True, False, None)

    def test_trusted_proxies_are_checked_for_each_client(self, clock, new_key):
        common = Scripted(required=False)
        common.common_identity = ANN
        trusted = TrustedProxies([new_key().public])
        assert self.policy(clock, common, proxies=trusted) == ClientPolicy(False, True, None)
        assert self.policy(clock, common, proxy_required=True) == ClientPolicy(True, False, None)

    def test_policy_changes_with_the_users(self, clock):
        users = Users()
        common = Scripted(required=False)
        common.common_identity = ANN
        chain = AuthenticatorChain([("a", common)], clock, 2.0, users=users)
        identities = []

        def user_changed(key, user):
            """A listener that uses the policy before the authenticator is notified of the
            change."""
            identities.append(chain.policy().common_identity)
            common.common_identity = None if user else ANN

        users.listen(user_changed)
        assert chain.policy().common_identity is ANN
        users.add(UserOptions(user="anna", password="a"))
        assert chain.policy().common_identity is None
        users.drop("anna")
        assert chain.policy().common_identity is ANN
        assert identities == [ANN, None]

    def test_policy_of_a_plugin_may_change_at_any_time(self, clock):
        common = Scripted(required=False)
        chain = AuthenticatorChain([("a", common)], clock, 2.0)
        assert not chain.policy().required
        common.required = True
        assert chain.policy().required
