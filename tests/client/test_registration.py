"""The identity of a client: account, limits and permissions, and their changes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from zope.interface.verify import verifyObject

from pubsub.client.limits import least
from pubsub.config.options import Options
from pubsub.errors import ClosedState, UserAuthenticationRevoked
from pubsub.interfaces import IClientObserver, Identity, Permissions, ResponsePermission
from pubsub.values.accounts import AccountLimits
from tests.client.fakes import NOW, Knowing, Watching
from tests.client.sessions import A, start


def limited(**limits):
    return replace(A, limits=AccountLimits(**limits))


@pytest.mark.parametrize(
    ("of_user", "of_account", "of_server", "expected"),
    [
        (-1, -1, 1000, 1000),
        (5, -1, 1000, 5),
        (5, 7, 1000, 5),
        (7, 5, 1000, 5),
        (-1, 5, 1000, 5),
        # the server's limit protects its memory, so no user or account can raise it
        (2000, 3000, 1000, 1000),
        (-1, -1, -1, -1),
        (0, 5, 1000, 0),
    ],
)
def test_lowest_max_payload_applies(server, of_user, of_account, of_server, expected):
    """Of user, account and server, as in nats-server's applyAccountLimits; INFO shows it."""
    identity = Identity("u", "A", limits={"max_payload": of_user})
    peer, info = start(server, identity, limited(max_payload=of_account), max_payload=of_server)
    assert b'"max_payload":%d,' % expected in info
    assert peer.protocol.link.options.max_payload == expected
    assert least(of_user, of_account, of_server) == expected


@pytest.mark.parametrize(
    ("of_user", "of_account", "of_server", "expected"),
    [(-1, -1, 0, -1), (-1, -1, -1, -1), (1, -1, 0, 1), (-1, 1, 5, 1), (9, 9, 1, 1)],
)
def test_lowest_max_subscriptions_applies(server, of_user, of_account, of_server, expected):
    """The server's 0 means no limit."""
    identity = Identity("u", "A", limits={"max_subscriptions": of_user})
    account = limited(max_subscriptions=of_account)
    peer, _ = start(server, identity, account, max_subscriptions=of_server)
    second = b"" if expected < 0 else b"-ERR 'maximum subscriptions exceeded'\r\n"
    assert peer.send(b"SUB a 1\r\nSUB b 2\r\n") == second


@pytest.mark.parametrize("of_user", [True, False])
def test_client_without_any_allowed_subscription_is_refused(server, of_user):
    """As in nats-server."""
    identity = Identity("u", "A", limits={"max_subscriptions": 0} if of_user else {})
    server.start(
        Options(accounts=(A if of_user else limited(max_subscriptions=0),)), Knowing(identity)
    )
    peer = server.accept()
    peer.received()
    answer = peer.send(b"CONNECT {}\r\nPING\r\n")
    assert answer == b"-ERR 'maximum subscriptions exceeded'\r\n"
    assert peer.protocol.closed_state is ClosedState.MAX_SUBSCRIPTIONS_EXCEEDED


class TestRegistration:
    """Accounts accept or refuse clients."""

    def test_client_joins_its_account_until_it_disconnects(self, server):
        peer, _ = start(server, Identity("u", "A"))
        accounts = server.context.accounts
        assert list(accounts.clients("A")) == [peer.protocol]
        assert accounts.connections("$G") == 0
        peer.lost()
        assert accounts.connections("A") == 0

    def test_client_of_a_full_account_is_refused_and_reported(self, server, log):
        server.start(Options(accounts=(limited(max_connections=1),)), Knowing(Identity("u", "A")))
        server.connect()
        server.context.observer = watching = Watching()
        verifyObject(IClientObserver, watching)
        peer = server.accept()
        peer.received()
        answer = peer.send(b"CONNECT {}\r\nPING\r\n")
        assert answer == b"-ERR 'maximum account active connections exceeded'\r\n"
        assert peer.protocol.closed_state is ClosedState.MAX_ACCOUNT_CONNECTIONS_EXCEEDED
        assert [what[0] for what in watching.events] == ["refused"]
        assert log[-1].endswith("maximum account active connections exceeded")

    def test_client_of_an_unknown_account_is_refused(self, server, log):
        """A plugin may name any account."""
        server.start(Options(), Knowing(Identity("u", "nowhere")))
        peer = server.accept()
        peer.received()
        assert peer.send(b"CONNECT {}\r\n") == b"-ERR 'Failed Account Registration'\r\n"
        assert peer.protocol.closed_state is ClosedState.MISSING_ACCOUNT
        assert log[-1].endswith('Problem registering with account "nowhere": account missing')

    def test_client_of_an_expired_account_is_refused(self, server):
        server.start(Options(accounts=(replace(A, expires=1.0),)), Knowing(Identity("u", "A")))
        assert server.connect().protocol.closed_state is ClosedState.AUTHENTICATION_EXPIRED

    def test_client_without_connect_is_in_the_global_account(self, server):
        """If no credentials are required."""
        server.accept()
        assert server.context.accounts.connections("$G") == 1
        server.start(Options(), Knowing(Identity()))
        server.accept()
        assert server.context.accounts.connections("$G") == 0

    def test_second_connect_moves_the_client_to_another_account(self, server):
        """It is not counted in the first one during the check."""
        peer, _ = start(server, Identity("u", "A"), limited(max_connections=1))
        server.context.authenticator.answer = Identity("u")
        assert peer.send(b'CONNECT {"verbose":false}\r\nPING\r\n') == b"PONG\r\n"
        accounts = server.context.accounts
        assert (accounts.connections("A"), accounts.connections("$G")) == (0, 1)
        assert peer.protocol.link.account == "$G"
        server.context.authenticator.answer = Identity("u", "A", expires=NOW + 9)
        assert peer.send(b"CONNECT {}\r\nPING\r\n") == b"PONG\r\n"
        assert (accounts.connections("A"), accounts.connections("$G")) == (1, 0)

    def test_second_connect_replaces_permissions_and_expiry(self, server):
        strict = Permissions(publish_deny=("x",))
        peer, _ = start(server, Identity("u", "A", strict, expires=NOW + 9))
        server.context.authenticator.answer = Identity("u")
        peer.send(b'CONNECT {"verbose":false}\r\n')
        server.clock.advance(10)
        assert peer.send(b"PUB x 0\r\n\r\nPING\r\n").endswith(b"PONG\r\n")


class TestPermissions:
    """Permissions of the client."""

    DEFAULT = replace(A, default_permissions=Permissions(publish_allow=("a",)))
    DENIED = b"-ERR 'Permissions Violation for Publish to \"b\"'\r\n"
    PUB = b"PUB b 0\r\n\r\n"

    def test_own_permissions_replace_default_ones(self, server):
        own = Permissions(publish_allow=("b",))
        peer, _ = start(server, Identity("u", "A", own), self.DEFAULT)
        assert peer.send(self.PUB) == b""

    def test_default_permissions_of_the_account_apply(self, server):
        peer, _ = start(server, Identity("u", "A"), self.DEFAULT)
        assert peer.send(self.PUB) == self.DENIED

    def test_response_permission_is_counted_by_the_router(self, server):
        own = Permissions(responses=ResponsePermission(1, 5.0))
        peer, _ = start(server, Identity("u", "A", own))
        peer.send(b"SUB q 1\r\n")
        server.context.router.publish("A", b"q", b"b", b"", b"")
        server.context.router.flush()
        peer.received()
        assert peer.send(self.PUB) == b""
        assert peer.send(self.PUB) == self.DENIED

    def test_changed_default_permissions_remove_subscriptions(self, server, log):
        """Each with an error."""
        peer, _ = start(server, Identity("u", "A"), connect=b'{"verbose":false,"user":"u"}')
        peer.send(b'SUB a 1\r\nSUB b 2\r\nSUB c "q" 3\r\n'.replace(b'"', b""))
        allowed = replace(A, default_permissions=Permissions(subscribe_allow=("a",)))
        server.context.accounts.update(allowed)
        assert peer.received() == (
            b'-ERR \'Permissions Violation for Subscription to "b" (sid "2")\'\r\n'
            b'-ERR \'Permissions Violation for Subscription to "c" using queue "q" (sid "3")\'\r\n'
        )
        assert [subscription.sid for subscription in peer.protocol.link.subscriptions()] == [b"1"]
        assert log[-1].endswith(
            'Removed sub "c" using queue "q" (sid "3") for User "u" - not authorized'
        )

    def test_changed_default_permissions_do_not_affect_own_ones(self, server):
        peer, _ = start(server, Identity("u", "A", Permissions()))
        peer.send(b"SUB b 2\r\n")
        server.context.accounts.update(self.DEFAULT)
        assert peer.received() == b""
        assert peer.send(self.PUB) == b"MSG b 2 0\r\n\r\n"


class TestChanges:
    """Changes of the account of a connected client."""

    def test_changed_max_payload_applies_at_once(self, server):
        peer, _ = start(server, Identity("u", "A"))
        server.context.accounts.update(limited(max_payload=4))
        assert peer.send(b"PUB a 5\r\n") == b"-ERR 'Maximum Payload Violation'\r\n"

    def test_client_above_the_new_subscription_limit_is_closed(self, server):
        peer, _ = start(server, Identity("u", "A"))
        peer.send(b"SUB a 1\r\nSUB b 2\r\n")
        server.context.accounts.update(limited(max_subscriptions=2))
        assert peer.received() == b""
        server.context.accounts.update(limited(max_subscriptions=1))
        assert peer.received() == b"-ERR 'maximum subscriptions exceeded'\r\n"
        assert peer.closing

    def test_lower_connection_limit_closes_the_last_clients(self, server):
        server.start(Options(accounts=(A,)), Knowing(Identity("u", "A")))
        peers = [server.connect() for _ in range(3)]
        for peer in peers:
            peer.received()
        server.context.accounts.update(limited(max_connections=1))
        error_line = b"-ERR 'maximum account active connections exceeded'\r\n"
        assert [peer.received() for peer in peers] == [b"", error_line, error_line]
        assert server.context.accounts.connections("A") == 1

    def test_expired_account_closes_its_clients(self, server):
        peer, _ = start(server, Identity("u", "A"), replace(A, expires=NOW + 60))
        server.clock.advance(59)
        peer.received()
        server.clock.advance(1)
        assert peer.received() == b"-ERR 'Account Authentication Expired'\r\n"
        assert peer.protocol.closed_state is ClosedState.AUTHENTICATION_EXPIRED

    def test_revoked_client_is_closed(self, server):
        revoked = []
        identity = Identity("u", "A", still_valid=lambda _: revoked.pop() if revoked else None)
        peer, _ = start(server, identity)
        server.context.accounts.update(limited(max_payload=9))
        assert peer.received() == b""
        revoked.append(UserAuthenticationRevoked())
        server.context.accounts.update(A)
        assert peer.received() == b"-ERR 'User Authentication Revoked'\r\n"
        assert peer.protocol.closed_state is ClosedState.REVOCATION

    def test_closed_client_ignores_changes(self, server):
        peer, _ = start(server, Identity("u", "A"))
        protocol = peer.protocol
        peer.lost()
        protocol.account_changed(limited(max_payload=1))
        assert peer.received() == b""


class TestExpiry:
    """Expiry of the identity."""

    @pytest.mark.parametrize("seconds", [0.0, -5.0])
    def test_expired_identity_closes_the_client_at_once(self, server, seconds):
        server.start(Options(), Knowing(Identity("u", expires=NOW + seconds)))
        peer = server.accept()
        peer.received()
        answer = peer.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
        assert answer == b"-ERR 'User Authentication Expired'\r\n"

    def test_identity_without_expiry_stays(self, server):
        peer, _ = start(server, Identity("u", "A"))
        server.clock.advance(100)
        assert peer.protocol.closed_state is None


def test_new_identity_replaces_limits_permissions_and_expiry(server):
    """As in a reload."""
    first = Identity("u", "A", expires=NOW + 9, limits={"max_payload": 4})
    peer, _ = start(server, first)
    peer.send(b"SUB x 1\r\n")
    second = Identity("u", "A", Permissions(subscribe_deny=("x",)), expires=NOW + 60)
    peer.protocol.reapply_identity(second)
    assert peer.received() == (
        b'-ERR \'Permissions Violation for Subscription to "x" (sid "1")\'\r\n'
    )
    assert peer.send(b"PUB y 5\r\nhello\r\nPING\r\n") == b"PONG\r\n"
    server.clock.advance(10)
    assert peer.protocol.closed_state is None
    server.clock.advance(50)
    assert peer.received().endswith(b"-ERR 'User Authentication Expired'\r\n")
