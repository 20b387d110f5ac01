"""Connected clients are authenticated again at a pace, and stay while there is no result."""

from __future__ import annotations

from dataclasses import replace

import pytest
from twisted.internet.defer import Deferred

from pubsub.client.reauthentication import GRACE, IN_FLIGHT, RETRY_PAUSE
from pubsub.config.options import AuthorizationOptions, Options
from pubsub.errors import AuthenticationFailed, ClosedState, temporary
from pubsub.interfaces import Identity, Permissions, ResponsePermission
from pubsub.values.accounts import AccountOptions, UserOptions
from tests.client.sessions import reload

VIOLATION = b"-ERR 'Authorization Violation'\r\n"
ANNA = UserOptions("anna", "a")
PLUGIN = AuthorizationOptions(plugin="service", user="99", password="p")


class Service:
    """An authenticator whose service is up, down or slow."""

    required = True

    def __init__(self):
        self.state, self.calls, self.pending, self.revoked = "up", 0, [], set()

    def authenticate(self, attempt):
        self.calls += 1
        user = attempt.connect["user"]
        if self.state == "down":
            raise temporary(AuthenticationFailed("the service is down"))
        if self.state == "slow":
            self.pending.append((user, answer := Deferred()))
            return answer
        if user in self.revoked:
            raise AuthenticationFailed("revoked")
        return Identity(user)


class Site:
    """A hundred clients of the service, and last one of a listed user."""

    def __init__(self, server):
        self.server, self.service = server, Service()
        server.start(Options(users=(ANNA,), authorization=PLUGIN), self.service)
        names = [*map(str, range(100)), "anna"]
        self.peers = {name: server.connect(b'{"user":"%b"}' % name.encode()) for name in names}
        for peer in self.peers.values():
            peer.received()
        self.service.calls = 0

    def reload(self, **changes):
        self.server.context.users.replace_all(
            changes.get("users", self.server.context.options.users)
        )
        reload(self.server, **changes)
        self.wait(0.1)

    def change_plugin(self, value=1):
        self.reload(authorization=replace(PLUGIN, options={"value": value}))

    def wait(self, seconds):
        self.server.clock.pump([0.01] * round(seconds * 100))

    def closed(self):
        closed = {name: peer.received() for name, peer in self.peers.items() if peer.closing}
        return {name: output.replace(b"PING\r\n", b"") for name, output in closed.items()}

    def overdue(self):
        return self.server.context.reauthentication.overdue()


@pytest.fixture
def site(make_server):
    return Site(make_server())


def test_added_user_asks_the_service_for_nobody(site):
    site.reload(users=(ANNA, UserOptions("new", "n")), accounts=(AccountOptions("NEW"),))
    assert (site.service.calls, site.closed()) == (0, {})


def test_only_a_few_checks_are_in_flight(site):
    site.service.state = "slow"
    site.change_plugin()
    while site.service.pending:
        assert len(site.service.pending) <= IN_FLIGHT
        user, answer = site.service.pending.pop()
        answer.callback(None if user == "7" else Identity(user))
    assert (site.service.calls, site.closed()) == (101, {"7": VIOLATION})


def test_outage_keeps_the_clients_until_there_is_a_result(site, log):
    site.service.state, site.service.revoked = "down", {"7"}
    site.change_plugin()
    site.wait(1.0)
    before = site.service.calls
    site.wait(0.5 + RETRY_PAUSE)
    assert 0 < site.service.calls - before <= 2 * IN_FLIGHT
    assert (site.overdue(), site.closed()) == (101, {})
    assert site.peers["7"].send(b"PING\r\n").endswith(b"PONG\r\n")
    assert len([line for line in log if "again: the service is down" in line]) == 1
    site.service.state = "up"
    site.wait(RETRY_PAUSE + 0.1)
    assert (site.overdue(), site.closed()) == (0, {"7": VIOLATION})


@pytest.mark.parametrize("state", ["down", "slow"])
@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"users": ()}, "anna"),
        ({"users": (replace(ANNA, password="new"),)}, "anna"),
        ({"authorization": replace(PLUGIN, password="new")}, "99"),
        ({"authorization": replace(PLUGIN, user="other")}, "99"),
    ],
)
def test_outage_does_not_keep_a_removed_user_or_a_changed_password(site, state, changes, name):
    site.service.state = state
    site.change_plugin()
    site.reload(**changes)
    site.wait(GRACE)
    assert site.closed() == {name: b""}
    assert site.peers[name].protocol.closed_state is ClosedState.CLIENT_CLOSED


def test_renewed_hash_keeps_the_client(site):
    site.reload(users=(replace(ANNA, password="another hash of the same password"),))
    site.wait(GRACE)
    assert (site.service.calls, site.closed()) == (1, {})


def test_outage_keeps_a_user_whose_permissions_have_changed(site):
    site.service.state = "down"
    site.reload(users=(replace(ANNA, permissions=Permissions(publish_deny=("x",))),))
    site.wait(RETRY_PAUSE + 0.1)
    assert (site.overdue(), site.closed()) == (1, {})


def test_changed_user_does_not_wait_for_checks_that_hang(site):
    site.service.state = "slow"
    site.change_plugin()
    site.reload(users=(replace(ANNA, password="new"),))
    assert site.service.pending[-1][0] == "anna"


def test_answer_from_before_a_later_change_does_not_count(site):
    site.service.state = "slow"
    site.change_plugin()
    site.change_plugin(2)
    site.service.state, site.service.revoked = "up", {"1"}
    for user, answer in site.service.pending:
        answer.callback(None if user == "0" else Identity(user))
    site.wait(0.1)
    assert site.closed() == {"1": VIOLATION}


def test_stop_cancels_the_checks(site):
    site.service.state = "slow"
    site.change_plugin()
    site.server.context.reauthentication.stop()
    assert [answer.called for _, answer in site.service.pending] == [True] * IN_FLIGHT


@pytest.mark.parametrize("is_default", [False, True])
def test_request_may_be_answered_after_a_change_that_keeps_the_permissions(server, is_default):
    rights = Permissions(publish_allow=(), responses=ResponsePermission())
    account = AccountOptions("A", default_permissions=rights if is_default else None)
    server.start(Options(accounts=(account,)))
    service = server.connect_as(Identity("s", "A", None if is_default else rights))
    caller = server.connect_as(Identity("c", "A", Permissions()))
    service.send(b"SUB ask 1\r\n")
    caller.send(b"SUB inbox 1\r\nPUB ask inbox 0\r\n\r\n")
    reload(server, accounts=(account, AccountOptions("NEW")))
    service.protocol.account_changed(account)
    service.protocol.reapply_identity(service.protocol.identity)
    service.send(b"PUB inbox 0\r\n\r\n")
    assert caller.received() == b"MSG inbox 1 0\r\n\r\n"
