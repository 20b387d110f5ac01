"""Interest of another cluster, line by line, and the messages that it receives."""

from __future__ import annotations

from base64 import b64encode

import pytest

from pubsub.cluster.gateways.modes import SPARE_ACCOUNTS, InterestMode
from pubsub.errors import ClosedState
from tests.cluster.gateways.raw import INFO, OLD_INFO, a_server, command, inbound, outbound
from tests.cluster.gateways.world import Server
from tests.cluster.network import Client
from tests.cluster.raw import Raw

STEPS = pytest.mark.parametrize("step", [0, 1], ids=["whole", "bytewise"])


class Sender:
    """A server with one gateway, and a client that publishes."""

    def __init__(self, info: dict[str, object], step: int = 0) -> None:
        self.server: Server = a_server(to={"B": ["x"]})
        self.raw: Raw = outbound(self.server, info, step)
        self.client: Client = self.server.client()
        self.raw.received()

    def feed(self, *lines: bytes) -> None:
        """Send lines from the other cluster."""
        assert self.raw.send(*lines) == []

    def sent(self, *subjects: str) -> list[str]:
        """Publish on these subjects; return the lines that are sent to the other cluster."""
        for subject in subjects:
            self.client.send(f"PUB {subject} 1", "x")
        return [each for each in self.raw.received() if each != "x"]

    def mode(self, account: str = "$G") -> InterestMode | None:
        """Return the mode of an account; ``None`` if it has no subscribers there."""
        protocol = self.server.gateways.outbound["B"]
        sender = protocol.interest.accounts[account]
        return sender.mode if sender is not None else None


@STEPS
def test_interest_only_server_gets_only_matching_messages(step: int) -> None:
    sender = Sender(INFO, step)
    assert sender.sent("foo") == []
    sender.feed(command(2), b"RS+ $G foo", b"RS+ $G bar.*", command(3))
    assert sender.sent("foo", "bar.x", "baz") == ["RMSG $G foo 1", "RMSG $G bar.x 1"]
    assert sender.mode() is InterestMode.INTEREST_ONLY
    sender.feed(b"RS- $G foo", b"RS+ $G baz", b"RS- $G never")
    assert sender.sent("foo", "bar.x", "baz") == ["RMSG $G bar.x 1", "RMSG $G baz 1"]


@STEPS
def test_optimistic_server_gets_everything_it_has_not_refused(step: int) -> None:
    """RS+ and A+ revoke the refusals RS- and A-."""
    sender = Sender(OLD_INFO, step)
    assert sender.sent("foo") == ["RMSG $G foo 1"]
    sender.feed(b"RS- $G foo")
    assert sender.sent("foo", "bar") == ["RMSG $G bar 1"]
    assert sender.mode() is InterestMode.OPTIMISTIC
    sender.feed(b"RS+ $G foo")
    assert sender.sent("foo", "bar") == ["RMSG $G foo 1", "RMSG $G bar 1"]
    sender.feed(b"RS- $G foo", b"RS- $G foo.a", b"RS- $G foo.b", b"RS+ $G foo.*")
    assert sender.sent("foo", "foo.a", "foo.b") == ["RMSG $G foo.a 1", "RMSG $G foo.b 1"]
    sender.feed(b"A- $G")
    assert sender.sent("foo", "bar") == []
    assert sender.mode() is None
    sender.feed(b"A- $G", b"RS+ $G foo")
    assert sender.sent("foo", "bar") == []
    sender.feed(b"A+ $G", b"A+ $G")
    assert sender.sent("foo", "bar") == ["RMSG $G foo 1", "RMSG $G bar 1"]


def test_optimistic_server_may_switch_an_account_to_interest_only() -> None:
    """Its refusals count until it has sent all interest."""
    sender = Sender(OLD_INFO)
    sender.feed(b"RS- $G foo", command(2), b"RS+ $G baz")
    assert sender.mode() is InterestMode.TRANSITIONING
    assert sender.sent("foo", "bar", "baz") == ["RMSG $G bar 1", "RMSG $G baz 1"]
    sender.feed(command(3))
    assert sender.sent("foo", "bar", "baz") == ["RMSG $G baz 1"]
    sender.feed(b"RS- $G baz")
    assert sender.sent("foo", "bar", "baz") == []


def test_refused_account_may_switch_to_interest_only() -> None:
    """nats-server 2.9 and later send A- and then the command."""
    for info in (INFO, OLD_INFO):
        sender = Sender(info)
        sender.feed(b"A- $G", command(2), b"RS+ $G foo", command(3), command(3, "WA=="))
        assert sender.sent("foo", "bar") == ["RMSG $G foo 1"]


@pytest.mark.parametrize("info", [INFO, OLD_INFO], ids=["new", "old"])
def test_queue_groups_get_messages_in_every_mode(info: dict[str, object]) -> None:
    """Their interest may be repeated; an old server may refuse all other messages."""
    sender = Sender(info)
    sender.feed(b"RS+ $G foo q 1", b"RS+ $G foo q 3", b"RS- $G foo", b"RS- $G foo nobody")
    assert sender.sent("foo") == ["RMSG $G foo | q 1"]
    sender.feed(b"RS- $G foo q", b"RS- $G foo q")
    assert sender.sent("foo") == []
    sender.feed(b"RS- $H foo q")
    assert sender.sent("foo") == []


def test_account_without_remaining_interest_is_removed() -> None:
    sender = Sender(OLD_INFO)
    sender.feed(b"RS+ $G foo q 1", b"RS- $G foo q")
    assert sender.server.gateways.outbound["B"].interest.accounts == {}
    assert sender.sent("foo") == ["RMSG $G foo 1"]


def test_refused_account_with_queue_groups_drops_earlier_refusals() -> None:
    """As in nats-server's processGatewayAccountUnsub."""
    sender = Sender(OLD_INFO)
    sender.feed(b"RS+ $G work q 1", b"RS- $G foo", b"A- $G")
    assert sender.sent("foo", "work") == ["RMSG $G foo 1", "RMSG $G work | q 1"]
    sender.feed(b"A+ $G")
    assert sender.sent("work") == ["RMSG $G work | q 1"]


def test_account_refused_in_interest_only_mode_becomes_optimistic() -> None:
    """Only A+ or a queue group change that."""
    sender = Sender(INFO)
    sender.feed(command(2), b"RS+ $G foo", command(3), b"A- $G")
    assert sender.sent("foo") == []
    assert sender.server.remote_interest("B") == set()
    sender.feed(b"A+ $G")
    assert sender.sent("foo") == ["RMSG $G foo 1"]
    sender.feed(b"RS- $G foo")
    assert sender.sent("foo", "bar") == ["RMSG $G bar 1"]
    sender.feed(b"A- $G", b"RS+ $G work q 1")
    assert sender.sent("foo", "work") == ["RMSG $G foo 1", "RMSG $G work | q 1"]
    sender.feed(b"RS- $G work q")
    assert sender.sent("foo") == ["RMSG $G foo 1"]
    sender.feed(command(2), command(3))
    assert sender.sent("foo") == []


def test_interest_of_accounts_is_separate() -> None:
    sender = Sender(OLD_INFO)
    sender.feed(b"A- OTHER", b"RS- OTHER foo", command(2, "T1RIRVI="))
    assert sender.sent("foo") == ["RMSG $G foo 1"]


@pytest.mark.parametrize(
    "text", [b"RS+", b"RS+ $G", b"RS+ $G a q", b"RS+ $G a q 1 2", b"RS- $G", b"RS- $G a q 1"]
)
def test_malformed_interest_closes_the_gateway(text: bytes) -> None:
    sender = Sender(INFO)
    sender.raw.send(text)
    assert sender.raw.state is ClosedState.PROTOCOL_VIOLATION


def test_invalid_subjects_are_ignored() -> None:
    sender = Sender(INFO)
    sender.feed(command(2), b"RS+ $G a..b", b"RS+ $G .. q 1", command(3))
    assert sender.server.remote_interest("B") == set()
    assert sender.raw.state is None


@pytest.mark.parametrize("text", [b"RS+ $G foo", b"RS- $G foo", b"A+ $G", b"A- $G"])
def test_interest_on_an_incoming_gateway_closes_it(text: bytes) -> None:
    """Interest is sent the other way there."""
    raw = inbound(a_server())
    raw.send(text)
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_interest_ends_with_the_gateway() -> None:
    sender = Sender(INFO)
    sender.feed(command(2), b"RS+ $G foo", command(3))
    sender.raw.protocol.close(ClosedState.CLIENT_CLOSED)
    assert sender.server.gateways.outbound == {}
    assert list(sender.server.router.subscriptions("$G")) == []


@pytest.mark.parametrize(
    ("info", "lines"),
    [
        (INFO, [command(2), b"RS+ $G foo", b"RS+ $G foo q 1", command(3)]),
        (INFO, [command(2), b"RS+ $G foo"]),
        (INFO, [b"A- $G"]),
        (INFO, [b"A- $G", b"A+ $G", b"RS- $G foo"]),
        (OLD_INFO, [b"RS- $G foo", b"RS+ $G foo q 1", b"A- $H"]),
    ],
)
def test_interest_can_be_copied(info: dict[str, object], lines: list[bytes]) -> None:
    """Another worker of the server receives it as lines."""
    original, copy = Sender(info), Sender(info)
    original.feed(*lines)
    interest = original.server.gateways.outbound["B"].interest
    copy.feed(*(line.removesuffix(b"\r\n") for line in interest.lines("B")))
    for subject in ("foo", "bar"):
        assert copy.sent(subject) == original.sent(subject)
    assert copy.server.remote_interest("B") == original.server.remote_interest("B")
    copied = copy.server.gateways.outbound["B"].interest
    assert copied.accounts.keys() == interest.accounts.keys()
    if "$G" in interest.accounts:
        assert copy.mode() is original.mode()


def test_accounts_that_are_gone_are_forgotten_and_can_return() -> None:
    sender = Sender(INFO)
    router = sender.server.router
    for name in ("kept", *map(str, range(3 * SPARE_ACCOUNTS))):
        encoded = b64encode(name.encode()).decode()
        sender.raw.send(command(2, encoded), b"RS+ %b s" % name.encode(), command(3, encoded))
        if name != "kept":
            sender.raw.send(b"RS- %b s" % name.encode())
        assert router.remove_account(name) == (name != "kept")
    assert len(sender.server.gateways.outbound["B"].interest.accounts) <= SPARE_ACCOUNTS + 4
    assert sender.mode("kept") is InterestMode.INTEREST_ONLY
    # the other server switches an account only once
    sender.feed(b"RS+ 0 s", b"RS+ 1 q group 1", b"RS+ 1 s", b"RS- 2 never", b"RS+ 2 s")
    assert sender.server.remote_interest("B") == {
        ("1", "q", "group"),
        *((name, "s", "") for name in ("kept", "0", "1", "2")),
    }
