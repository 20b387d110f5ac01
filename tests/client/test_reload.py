"""The effect of a reload on connected clients."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from twisted.internet.defer import Deferred

from pubsub.auth.anonymous import AnonymousAuthenticator
from pubsub.auth.userpass import UserPassAuthenticator
from pubsub.client.reload import user_changed
from pubsub.config.options import AuthorizationOptions, Options, TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.errors import AuthenticationFailed, ClosedState, UserAuthenticationExpired
from pubsub.interfaces import Identity, Permissions
from pubsub.values.accounts import AccountLimits, AccountOptions, UserOptions
from pubsub.values.connection_type import ConnectionType
from tests.client.fakes import Knowing
from tests.client.sessions import reload

QUIET = b'{"verbose":false,"user":"u","pass":"p"}'
NEW = AuthorizationOptions(user="u", password="p")


def test_max_payload_applies_at_once(server):
    peer = server.connect(QUIET)
    peer.received()
    reload(server, max_payload=4)
    assert peer.send(b"PUB foo 5\r\n") == b"-ERR 'Maximum Payload Violation'\r\n"


def test_max_payload_applies_to_clients_without_connect(server):
    peer = server.accept()
    peer.received()
    reload(server, max_payload=4)
    assert peer.send(b"PUB foo 5\r\n") == b"-ERR 'Maximum Payload Violation'\r\n"


def test_ping_interval_applies_from_the_next_ping(server):
    peer = server.connect(QUIET)
    peer.received()
    server.clock.advance(2)
    peer.send(b"PONG\r\n")
    reload(server, ping_interval=10.0)
    server.clock.advance(120)
    assert peer.received() == b"PING\r\n"
    server.clock.advance(10)
    assert peer.received() == b"PING\r\n"


def test_trace_applies_at_once(server, log):
    peer = server.connect(QUIET)
    reload(server, trace=True)
    peer.send(b"PING\r\n")
    assert log[0].endswith("<<- [PING]")


def test_lower_max_connections_closes_the_oldest_clients(server, log):
    peers = [server.connect(QUIET) for _ in range(3)]
    for peer in peers:
        peer.received()
    reload(server, max_connections=1)
    assert [peer.received() for peer in peers] == [
        b"-ERR 'maximum connections exceeded'\r\n",
        b"-ERR 'maximum connections exceeded'\r\n",
        b"",
    ]
    assert "Closed 2 connections to fall within max_connections" in log


def test_max_connections_may_mean_no_limit(server):
    peer = server.connect(QUIET)
    reload(server, max_connections=0)
    assert not peer.closing
    reload(server, max_connections=-1)
    assert peer.closing


def test_lower_max_closed_clients_removes_the_oldest(server):
    for _ in range(3):
        server.connect(QUIET).lost()
    reload(server, max_closed_clients=2)
    assert [info.cid for info in server.context.registry.closed] == [2, 3]


def test_clients_without_valid_credentials_are_closed(server, log):
    good, bad = server.connect(QUIET), server.connect(b'{"verbose":false,"user":"x"}')
    silent = server.accept()
    for peer in (good, bad, silent):
        peer.received()
    reload(server, UserPassAuthenticator("u", "p"), authorization=NEW)
    assert [peer.received() for peer in (good, bad, silent)] == [
        b"",
        b"-ERR 'Authorization Violation'\r\n",
        b"-ERR 'Authorization Violation'\r\n",
    ]
    assert bad.protocol.closed_state is ClosedState.AUTHENTICATION_VIOLATION
    assert any('authentication error - User "x"' in line for line in log)


def test_removed_authorization_accepts_clients_without_credentials(server):
    server.start(Options(authorization=NEW), UserPassAuthenticator("u", "p"))
    peer = server.accept()
    peer.received()
    reload(server, AnonymousAuthenticator(), authorization=AuthorizationOptions())
    assert peer.send(b"PING\r\n") == b"PONG\r\n"


class Later:
    """An authenticator that needs time."""

    required = True

    def __init__(self):
        self.checks = []

    def authenticate(self, attempt):
        self.checks.append(Deferred())
        return self.checks[-1]


def test_client_is_served_until_the_new_authenticator_answers(server):
    peer = server.connect(QUIET)
    peer.received()
    later = Later()
    reload(server, later, authorization=NEW)
    assert peer.send(b"PING\r\n") == b"PONG\r\n"
    later.checks[0].callback(None)
    assert peer.received() == b"-ERR 'Authorization Violation'\r\n"


def test_pending_authentication_is_not_repeated(server):
    later = Later()
    server.start(Options(), later)
    peer = server.accept()
    peer.send(b"CONNECT " + QUIET + b"\r\n")
    reload(server, authorization=NEW)
    assert len(later.checks) == 1


def test_authentication_overtaken_by_a_reload_uses_the_new_rules(server):
    """The old authenticator answers after it was replaced."""
    old = Later()
    server.start(Options(), old)
    peer = server.accept()
    peer.send(b"CONNECT " + QUIET + b"\r\nPING\r\n")
    peer.received()
    new = Later()
    reload(server, new, authorization=NEW)
    old.checks[0].callback(Identity("old"))
    assert peer.received() == b""
    new.checks[0].callback(None)
    assert peer.received() == b"-ERR 'Authorization Violation'\r\n"


def test_change_of_verify_and_map_authenticates_again(server):
    server.start(Options(tls=TlsOptions(), allow_non_tls=True), Knowing(Identity("u")))
    peer = server.accept()
    peer.protocol.preamble.cancel()
    peer.protocol.ready(b"")
    peer.send(b"CONNECT " + QUIET + b"\r\n")
    peer.received()
    reload(server, Knowing(None), tls=TlsOptions(verify_and_map=True))
    assert peer.received() == b"-ERR 'Authorization Violation'\r\n"


def test_client_whose_account_changed_is_closed(server):
    class Mover:
        required = True

        def authenticate(self, attempt):
            return Identity("u", "A")

    peer = server.connect(QUIET)
    peer.received()
    reload(server, Mover(), authorization=NEW)
    assert peer.received() == b""
    assert peer.closing


def test_changed_permissions_apply(server):
    class Strict:
        required = True

        def authenticate(self, attempt):
            return Identity("u", permissions=Permissions(publish_deny=("foo",)))

    peer = server.connect(QUIET)
    peer.received()
    assert peer.send(b"PUB foo 0\r\n\r\n") == b""
    reload(server, Strict(), authorization=NEW)
    assert b"Permissions Violation for Publish" in peer.send(b"PUB foo 0\r\n\r\n")


def test_connection_during_its_handshake_is_not_affected(server):
    server.start(Options(proxy_protocol=True))
    peer = server.accept()
    reload(server, UserPassAuthenticator("u", "p"), authorization=NEW)
    assert not peer.closing
    peer.lost()


class Lists(Knowing):
    """Accepts only users in the server's table with the correct password."""

    def __init__(self, users):
        super().__init__()
        self.users = users

    def authenticate(self, attempt):
        user = self.users.by_name(attempt.connect.get("user", ""))
        if user is None or user.password != attempt.connect.get("pass", ""):
            return None
        return Identity(user.user, user.account, user.permissions)


ANNA = UserOptions("anna", "a", account="A")
BOB = UserOptions("bob", "b", account="A")
A, B = AccountOptions("A"), AccountOptions("B")


def login(server, user):
    connect = f'{{"verbose":false,"user":"{user.user}","pass":"{user.password}"}}'
    peer = server.connect(connect.encode())
    peer.received()
    return peer


class TestUsers:
    """Changes of users by a reload, or by a program while the server runs."""

    def start(self, server):
        server.start(Options(users=(ANNA, BOB), accounts=(A, B)))
        server.context.authenticator = Lists(server.context.users)
        server.context.info = server.info(server.context.options, auth_required=True)
        return login(server, ANNA), login(server, BOB)

    @pytest.fixture(params=["reloaded", "live"])
    def change(self, request, server):
        """Replaces the users, in either way."""

        def reloaded(*users):
            server.context.users.replace_all(users)
            reload(server, users=users)

        def live(*users):
            # the same calls as by the live API and its listener
            for key in [user.user for user in server.context.users]:
                if key not in [user.user for user in users]:
                    server.context.users.drop(key)
            for user in users:
                server.context.users.add(user)

        if request.param == "reloaded":
            return reloaded
        self.listen = lambda: server.context.users.listen(partial(user_changed, server.context))
        return live

    def begin(self, server):
        peers = self.start(server)
        getattr(self, "listen", lambda: None)()
        return peers

    def test_removed_user_is_disconnected_without_an_error(self, server, change):
        """Others stay."""
        anna, bob = self.begin(server)
        change(BOB)
        assert anna.received() == bob.received() == b""
        assert anna.protocol.closed_state is ClosedState.CLIENT_CLOSED
        assert bob.protocol.closed_state is None

    def test_user_moved_to_another_account_is_disconnected_without_an_error(self, server, change):
        """Also if its password changed."""
        anna, _ = self.begin(server)
        change(replace(ANNA, account="B", password="new"), BOB)
        assert anna.received() == b""
        assert anna.protocol.closed_state is ClosedState.CLIENT_CLOSED

    def test_changed_password_disconnects_the_user(self, server, change, log):
        """With an error; the log does not contain the password."""
        anna, bob = self.begin(server)
        change(replace(ANNA, password="new"), BOB)
        assert anna.received() == b"-ERR 'Authorization Violation'\r\n"
        assert anna.protocol.closed_state is ClosedState.AUTHENTICATION_VIOLATION
        assert bob.received() == b""
        assert any(line.endswith('authentication error - User "anna"') for line in log)

    def test_changed_permissions_remove_subscriptions(self, server, change):
        """Each with an error."""
        anna, _ = self.begin(server)
        anna.send(b"SUB x 1\r\nSUB y 2\r\n")
        allowed = Permissions(subscribe_allow=("y",), publish_deny=("z",))
        change(replace(ANNA, permissions=allowed), BOB)
        assert anna.received() == (
            b'-ERR \'Permissions Violation for Subscription to "x" (sid "1")\'\r\n'
        )
        assert anna.send(b"PUB y 0\r\n\r\n") == b"MSG y 2 0\r\n\r\n"
        assert b"Permissions Violation for Publish" in anna.send(b"PUB z 0\r\n\r\n")

    def test_user_and_account_changes_of_one_reload_apply_together(self, server):
        """Here the user gets permissions, and its account narrower default ones."""
        anna, _ = self.start(server)
        context = server.context
        context.users.listen(partial(user_changed, context))
        anna.send(b"SUB x 1\r\n")
        users = replace(ANNA, permissions=Permissions(subscribe_allow=("x",))), BOB
        account = AccountOptions("A", default_permissions=Permissions(subscribe_allow=("y",)))
        accounts = account, AccountOptions("B")
        context.reloading = True
        context.accounts.replace_all(accounts)
        context.users.replace_all(users)
        context.reloading = False
        reload(server, users=users, accounts=accounts)
        assert anna.received() == b""
        assert anna.send(b"SUB y 2\r\nPUB x 0\r\n\r\n") == (
            b"-ERR 'Permissions Violation for Subscription to \"y\"'\r\nMSG x 1 0\r\n\r\n"
        )

    def test_added_user_affects_no_connected_client(self, server, change):
        anna, bob = self.begin(server)
        eve = UserOptions("eve", "e", account="B")
        change(ANNA, BOB, eve)
        assert anna.received() == bob.received() == b""
        assert login(server, eve).protocol.identity.account == "B"


class TestTheFirstUser:
    """The first user of a server without credentials."""

    def start(self, server):
        server.start(Options())
        users = server.context.users
        known = AnonymousAuthenticator()
        server.context.authenticator = listed = Lists(users)
        listed.required = False
        accept_any = listed.authenticate
        listed.authenticate = lambda attempt: (
            accept_any(attempt) if len(users) else known.authenticate(attempt)
        )

        def changed(key, user):
            listed.required = bool(len(users))
            user_changed(server.context, key, user)

        users.listen(changed)

    def test_first_user_makes_credentials_required(self, server):
        """Clients without credentials are closed; INFO announces the requirement to new ones."""
        self.start(server)
        silent, anonymous = server.accept(), server.connect()
        silent.received()
        anonymous.received()
        server.context.users.add(replace(BOB, account="$G"))
        violation = b"-ERR 'Authorization Violation'\r\n"
        assert silent.received() == anonymous.received() == violation
        assert b'"auth_required":true' in server.accept().received()

    def test_removing_the_last_user_makes_credentials_optional(self, server):
        """Also for a client that has not sent CONNECT yet."""
        self.start(server)
        server.context.users.add(replace(BOB, account="$G"))
        peer, bob = server.accept(), login(server, BOB)
        peer.received()
        server.context.users.drop("bob")
        assert bob.protocol.closed_state is ClosedState.CLIENT_CLOSED
        assert peer.send(b"PING\r\n") == b"PONG\r\n"
        assert b"auth_required" not in server.accept().received()


def test_removed_account_closes_its_clients(server):
    server.start(Options(accounts=(A,)), Knowing(Identity("plugin", "A")))
    peer = server.connect(b"{}")
    peer.received()
    server.context.accounts.replace_all(())
    reload(server, accounts=())
    assert peer.received() == b""
    assert peer.protocol.closed_state is ClosedState.CLIENT_CLOSED


def test_limits_of_the_account_apply_at_once(server):
    server.start(Options(accounts=(A,)), Knowing(Identity("u", "A")))
    peer = server.connect(b'{"verbose":false}')
    peer.received()
    limited = replace(A, limits=AccountLimits(max_payload=4))
    server.context.accounts.replace_all((limited,))
    reload(server, accounts=(limited,))
    assert peer.send(b"PUB foo 5\r\n") == b"-ERR 'Maximum Payload Violation'\r\n"


def test_proxy_that_is_no_longer_trusted_closes_its_clients(server):
    server.start(Options(trusted_proxies=("P1", "P2")), Knowing(Identity("u", proxy_key="P1")))
    peer = server.connect(b"{}")
    peer.received()
    server.context.authenticator.answer = Identity("u", proxy_key="P2")
    other = server.connect(b"{}")
    other.received()
    reload(server, trusted_proxies=("P2",))
    assert peer.received() == b"-ERR 'Authorization Violation'\r\n"
    assert peer.protocol.closed_state is ClosedState.PROXY_NOT_TRUSTED
    assert other.received() == b""


def test_client_without_connect_is_authenticated_by_the_new_rules(server):
    server.start(Options(authorization=NEW), UserPassAuthenticator("u", "p"))
    peer = server.accept()
    peer.received()
    new = AuthorizationOptions(user="u", password="new")
    reload(server, UserPassAuthenticator("u", "new"), authorization=new)
    assert peer.send(b'CONNECT {"verbose":false,"user":"u","pass":"new"}\r\nPING\r\n') == (
        b"PONG\r\n"
    )


def test_refusal_may_have_its_own_error(server):
    peer = server.connect(QUIET)
    peer.received()
    refusal = AuthenticationFailed("over", UserAuthenticationExpired())
    reload(server, Knowing(refusal), authorization=NEW)
    assert peer.received() == b"-ERR 'User Authentication Expired'\r\n"


TLS = TlsOptions(cert_file="c", key_file="k")


def encrypted(server: Any, version: str) -> Any:
    """A client that uses TLS."""
    peer = server.connect(b'{"verbose":false}')
    peer.protocol.tls = TlsDetails(version)
    return peer


def test_clients_in_plain_text_go_when_tls_is_required(server: Any) -> None:
    """Clients inside this process and those with TLS stay connected."""
    plain, inside = server.connect(), server.connect()
    inside.protocol.connection_type = ConnectionType.IN_PROCESS
    by_tls = encrypted(server, "1.3")
    reload(server, tls=TLS)
    states = [peer.protocol.closed_state for peer in (plain, inside, by_tls)]
    assert states == [ClosedState.TLS_HANDSHAKE_ERROR, None, None]


def test_clients_in_plain_text_stay_where_they_may_come(server: Any) -> None:
    server.start(Options(allow_non_tls=True))
    plain = server.connect()
    reload(server, tls=TLS)
    assert plain.protocol.closed_state is None


def test_clients_stay_when_tls_is_switched_off(server: Any) -> None:
    server.start(Options(tls=TLS))
    server.context.chain_refusal = lambda details, remote: "refused"
    context = server.context
    context.options = replace(context.options, tls=None)
    by_tls = encrypted(server, "1.3")
    reload(server, max_payload=5)
    assert by_tls.protocol.closed_state is None


def test_client_whose_handshake_would_fail_now_is_disconnected(server: Any, log: list[str]) -> None:
    """The log contains the reason."""
    old, new = encrypted(server, "1.2"), encrypted(server, "1.3")
    server.context.chain_refusal = lambda details, remote: (
        "too old" if details.version == "1.2" else ""
    )
    reload(server, tls=TLS)
    assert old.protocol.closed_state is ClosedState.TLS_HANDSHAKE_ERROR
    assert new.protocol.closed_state is None
    assert any(line.endswith("TLS handshake error: too old") for line in log)


def test_many_clients_are_checked_in_several_turns(server: Any) -> None:
    """Checking a certificate takes time, which must not delay other clients."""
    peers = [encrypted(server, "1.2") for _ in range(40)]
    server.context.chain_refusal = lambda details, remote: "refused"
    reload(server, tls=TLS)
    closed = sum(peer.protocol.closed_state is not None for peer in peers)
    assert 0 < closed < 40
    for _ in range(3):
        server.clock.advance(0)
    assert all(peer.protocol.closed_state is not None for peer in peers)


@pytest.mark.parametrize("reloaded", [True, False])
def test_reload_during_the_handshake_applies_to_the_client(server: Any, reloaded: bool) -> None:
    """The handshake began under the old options."""
    server.start(Options(tls=TLS))
    server.context.start_tls = lambda transport, protocol, pending: None
    server.context.tls_details = lambda transport: TlsDetails("1.2")
    peer = server.accept()
    peer.protocol.dataReceived(b"\x16\x03\x01\x00\x05")
    server.context.chain_refusal = lambda details, remote: "refused"
    if reloaded:
        reload(server, max_payload=5)
    peer.protocol.handshakeCompleted()
    state = peer.protocol.closed_state
    assert state is (ClosedState.TLS_HANDSHAKE_ERROR if reloaded else None)
    peer.lost()


def test_closed_client_is_not_checked_again(server: Any) -> None:
    peer = server.connect()
    server.context.options = Options(tls=TLS)
    peer.protocol.close(ClosedState.KICKED)
    peer.protocol.check_tls()
    assert peer.protocol.closed_state is ClosedState.KICKED
