"""Authentication of clients: what authenticators receive, and the effect of each answer."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred

from pubsub.client.authentication import has_credentials
from pubsub.client.control import announce_info, announce_lame_duck
from pubsub.config.options import AuthorizationOptions, CalloutOptions, Options
from pubsub.connection.handshake_settings import PeerCertificate, TlsDetails
from pubsub.errors import (
    AuthenticationFailed,
    ClosedState,
    LoginNotChecked,
    ProxyNotTrusted,
    ProxyRequired,
    UserAuthenticationExpired,
)
from pubsub.interfaces import Identity
from pubsub.values.connection_type import ConnectionType
from tests.client.fakes import NOW, Knowing, Lists

VIOLATION = b"-ERR 'Authorization Violation'\r\n"


def start(server, answer):
    """Connect a client to a server whose authenticator gives this answer."""
    server.start(Options(), Knowing(answer))
    peer = server.accept()
    peer.received()
    return server.context.authenticator, peer


def test_authenticator_receives_all_details_of_the_connection(make_server):
    server = make_server().start(Options(), Knowing(Identity()))
    server.context.nonce = lambda: "abc"
    peer = server.accept()
    certificates = tuple(PeerCertificate(der, "", "", "") for der in (b"own", b"stray"))
    verified = b"own", b"issuer"
    peer.protocol.tls = TlsDetails("1.3", "TLS_AES_128_GCM_SHA256", certificates, verified)
    server.clock.advance(1)
    peer.send(b'CONNECT {"user":"u"}\r\n')
    (attempt,) = server.context.authenticator.attempts
    assert attempt.connect == {"user": "u"}
    assert (attempt.peer, attempt.host, attempt.cid) == ("1.2.3.4:5678", "1.2.3.4", 1)
    assert attempt.start == NOW
    assert attempt.nonce == b"abc"
    assert attempt.connection_type == "STANDARD"
    assert attempt.tls_certificate == b"own"
    assert attempt.tls_chain == (b"own", b"issuer")
    assert (attempt.tls_version, attempt.tls_cipher) == ("1.3", "TLS_AES_128_GCM_SHA256")


def test_in_process_connection_has_its_own_type(make_server):
    server = make_server().start(Options(), Knowing(Identity()))
    server.factory.connection_type = ConnectionType.IN_PROCESS
    server.accept().send(b"CONNECT {}\r\n")
    (attempt,) = server.context.authenticator.attempts
    assert attempt.connection_type == "IN_PROCESS"
    assert (attempt.tls_version, attempt.tls_chain) == ("", ())


@pytest.mark.parametrize(
    ("fault", "error_line", "state"),
    [
        (None, VIOLATION, ClosedState.AUTHENTICATION_VIOLATION),
        (ProxyNotTrusted(), VIOLATION, ClosedState.PROXY_NOT_TRUSTED),
        (
            UserAuthenticationExpired(),
            b"-ERR 'User Authentication Expired'\r\n",
            ClosedState.AUTHENTICATION_EXPIRED,
        ),
    ],
)
@pytest.mark.parametrize("later", [False, True])
def test_authenticator_may_choose_the_error_for_the_client(
    server, fault, error_line, state, later, log
):
    """The reason is only logged."""
    error = AuthenticationFailed("the reason", fault)
    answer = Deferred() if later else error
    server.start(Options(debug=True), Knowing(answer))
    peer = server.accept()
    peer.received()
    output = peer.send(b'CONNECT {"user":"u","pass":"hush"}\r\nPING\r\n')
    if later:
        assert output == b""
        answer.errback(error)
        output = peer.received()
    assert output == error_line
    assert peer.protocol.closed_state is state
    assert any("Authentication refused: the reason" in line for line in log)
    assert not any("hush" in line for line in log)


@pytest.mark.parametrize("name", ["user", "pass", "auth_token", "nkey"])
def test_any_credential_field_counts_as_credentials(name):
    assert has_credentials({name: "x"})
    assert not has_credentials({name: ""})
    assert not has_credentials({"name": "x", "lang": "go"})


class TestNoAuthUser:
    """Clients without credentials."""

    def start(self, server, name="nobody", answer=None, **options):
        return server.start(Options(no_auth_user=name, **options), Lists(answer))

    @pytest.mark.parametrize("name", ["nobody", "UKEY"])
    def test_client_without_credentials_becomes_the_no_auth_user(self, server, name):
        """By name or by key."""
        self.start(server, name)
        peer = server.connect(b'{"verbose":false,"name":"app","jwt":"eyJ"}')
        assert peer.protocol.closed_state is None
        assert peer.protocol.identity.user == name
        (attempt,) = server.context.authenticator.admitted
        assert attempt.connection_type == "STANDARD"
        assert server.context.authenticator.attempts == []

    def test_client_with_wrong_credentials_is_not_the_no_auth_user(self, server):
        self.start(server)
        peer = server.connect(b'{"user":"u"}')
        assert peer.protocol.closed_state is ClosedState.AUTHENTICATION_VIOLATION

    def test_conditions_of_the_no_auth_user_apply(self, server, log):
        self.start(server, debug=True)
        refused = AuthenticationFailed("not without a proxy", ProxyRequired())
        server.context.authenticator.known["nobody"] = refused
        assert server.connect().protocol.closed_state is ClosedState.PROXY_REQUIRED
        assert any("not without a proxy" in line for line in log)

    def test_with_auth_callout_the_service_decides_about_clients_without_credentials(self, server):
        callout = AuthorizationOptions(auth_callout=CalloutOptions("AISSUER"))
        self.start(server, answer=Identity("called"), authorization=callout)
        assert server.connect().protocol.identity.user == "called"

    def test_removed_no_auth_user_is_refused(self, server):
        """A program may have removed it."""
        self.start(server, "gone")
        assert server.connect().protocol.closed_state is ClosedState.AUTHENTICATION_VIOLATION

    def test_authenticator_without_users_is_called_for_clients_without_credentials(self, server):
        """As with plugins of other packages."""
        server.start(Options(no_auth_user="nobody"), Knowing(Identity("plugin")))
        assert server.connect().protocol.identity.user == "plugin"


def test_exception_in_the_authenticator_refuses_the_client(server, logged_failures):
    _, peer = start(server, ZeroDivisionError())
    assert peer.send(b"CONNECT {}\r\n") == LoginNotChecked().to_bytes()
    assert len(logged_failures.flush(ZeroDivisionError)) == 1


def test_result_of_another_type_refuses_the_client(server, log):
    _, peer = start(server, True)
    assert peer.send(b"CONNECT {}\r\n") == VIOLATION
    assert any("answered True, which is not an Identity" in line for line in log)


class TestLater:
    """The authenticator answers with a Deferred."""

    def test_input_waits_for_the_result(self, server):
        deferred = Deferred()
        _, peer = start(server, deferred)
        assert peer.send(b"CONNECT {}\r\nPING\r\n") == b""
        assert peer.paused
        deferred.callback(Identity())
        assert peer.received() == b"+OK\r\nPONG\r\n"
        assert not peer.paused

    @pytest.mark.parametrize("interval", [0.5, 120])
    @pytest.mark.parametrize("accepts", [True, False])
    def test_nothing_precedes_the_answer_to_a_slow_login(self, server, interval, accepts):
        deferred = Deferred()
        server.start(Options(ping_interval=interval), Knowing(deferred))
        peer = server.accept()
        peer.received()
        server.clock.pump([0.5] * 3)
        assert peer.send(b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n') == b""
        server.clock.pump([1] * 10)
        announce_info(server.context)
        announce_lame_duck(server.context)
        assert peer.received() == b""
        deferred.callback(Identity() if accepts else None)
        assert peer.received().startswith(b"PONG\r\n" if accepts else VIOLATION)
        server.clock.advance(2.5)
        assert peer.received() == (b"PING\r\n" if accepts else b"")

    def test_verbose_client_has_time_for_its_ping_after_a_slow_login(self, server):
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\n")
        server.clock.advance(1.9)
        deferred.callback(Identity())
        server.clock.advance(1)
        assert peer.send(b"PING\r\n") == b"+OK\r\nPONG\r\n"

    def test_nothing_precedes_a_first_pong_that_waits_for_other_workers(self, server):
        waiting = []
        _, peer = start(server, Identity())
        server.context.synchronize = waiting.append
        peer.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
        server.clock.pump([1] * 10)
        waiting.pop()()
        assert peer.received() == b"PONG\r\n"

    def test_result_may_be_available_at_once(self, server):
        deferred = Deferred()
        deferred.callback(Identity())
        _, peer = start(server, deferred)
        assert peer.send(b"CONNECT {}\r\nPING\r\n") == b"+OK\r\nPONG\r\n"

    def test_client_may_be_refused_later(self, server):
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\nPING\r\n")
        deferred.errback(AuthenticationFailed("no"))
        assert peer.received() == VIOLATION
        assert peer.closing

    def test_failed_deferred_refuses_the_client(self, server, logged_failures):
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\n")
        deferred.errback(ZeroDivisionError())
        assert peer.received() == LoginNotChecked().to_bytes()
        assert len(logged_failures.flush(ZeroDivisionError)) == 1

    def test_later_result_of_another_type_refuses_the_client(self, server, log):
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\n")
        deferred.callback(True)
        assert peer.received() == VIOLATION
        assert any("answered True, which is not an Identity" in line for line in log)

    def test_exception_after_the_result_refuses_the_client(self, server, logged_failures):
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\n")
        deferred.callback(Identity(limits=7))
        assert peer.received() == VIOLATION
        assert len(logged_failures.flush(AttributeError)) == 1

    def test_disconnected_client_cancels_the_authentication(self, server):
        """A result that comes anyway has no effect."""
        deferred = Deferred()
        _, peer = start(server, deferred)
        peer.send(b"CONNECT {}\r\n")
        peer.lost()
        assert deferred.called
        deferred.callback(Identity())
        assert peer.received() == b""
        assert peer.protocol.closed_state is ClosedState.CLIENT_CLOSED

    def test_second_connect_waits_for_the_first(self, server):
        first, second = Deferred(), Deferred()
        authenticator, peer = start(server, first)
        peer.send(b'CONNECT {"verbose":false}\r\nCONNECT {"verbose":true}\r\nPING\r\n')
        authenticator.answer = second
        first.callback(Identity())
        assert peer.paused
        assert peer.received() == b""
        second.callback(Identity())
        assert peer.received() == b"+OK\r\nPONG\r\n"
        assert not peer.paused


def test_with_a_common_identity_the_authenticator_is_not_called(server):
    authenticator, peer = start(server, Identity("other"))
    authenticator.common_identity = Identity("guest")
    peer.send(b"CONNECT {}\r\n")
    assert peer.protocol.identity is authenticator.common_identity
    authenticator.common_identity = None
    other = server.accept()
    other.send(b"CONNECT {}\r\n")
    assert other.protocol.identity.user == "other"
    assert len(authenticator.attempts) == 1
