"""What a cluster member does with the input that has waited while it stood still."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pubsub.config.build import configure
from pubsub.config.options import JetStreamOptions, Options
from pubsub.connection.keepalive import send_ping
from pubsub.interfaces import Identity, Permissions
from pubsub.jetstream import errors
from pubsub.jetstream.api.dispatcher import PREFIX, ROWS, find_row
from pubsub.parts import freezes
from pubsub.router.stream_outlines import outline_of
from pubsub.values.connection_type import ConnectionType
from tests.client.conftest import Peer, Server, log

__all__ = ["log"]

_DELETE = b"PUB $JS.API.STREAM.DELETE.S answers 0\r\n\r\n"
_PUT = b"PUB stored answers 0\r\n\r\n"
_IMPORTING = """
accounts {
  A { imports: [
    {service: {account: B, subject: "near.>"}, to: "far.>"}
    {service: {account: C, subject: "$JS.API.>"}, to: "JS.>"}
  ] }
  B {
    exports: [{service: "near.>"}]
    imports: [{service: {account: C, subject: "in.>"}, to: "near.>"}]
  }
  C { exports: [{service: "in.>"}, {service: "$JS.API.>"}] }
}
"""


class Member(Server):
    """A server whose ``reader`` gets all messages that pass."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        super().__init__()
        self.start(Options(jetstream=JetStreamOptions(enabled=True)))
        self.context.accounts.outlines.put("$G", "S", outline_of("S", {"subjects": ["stored"]}))
        self.closed: list[object] = []
        patch.setattr(freezes, "peer_state", lambda transport: (0.0, transport in self.closed))
        self.reader, self.client = self.login(b"SUB > 1\r\n"), self.login()
        self.watch = freezes.FreezeWatch(self.context, tuple)
        self.watch.start()
        self.turn(3)
        for each in self.reader, self.client:
            assert each.send(b"PONG\r\n") == b"PING\r\n"

    def login(self, more: bytes = b"") -> Peer:
        peer = self.connect(b'{"verbose":false}')
        peer.send(b"PING\r\n" + more)
        return peer

    def turn(self, seconds: float) -> None:
        self.clock.pump([0.125] * int(seconds * 8))

    def freeze(self, seconds: float = 6.0, *, timers: bool = True) -> None:
        self.clock.rightNow += seconds
        if timers:
            self.clock.advance(0)

    def send(self, data: bytes) -> list[bytes]:
        """Return the subjects of the messages that arrive."""
        self.client.protocol.dataReceived(data)
        self.output = self.reader.received()
        return [line.split()[1] for line in self.output.splitlines() if line.startswith(b"MSG")]

    def refuses(self, before: bytes = b"") -> bool:
        [subject] = self.send(before + _DELETE)
        return subject == b"answers"


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Member:
    return Member(monkeypatch)


@pytest.mark.parametrize("timers", [True, False], ids=["timer first", "read first"])
@pytest.mark.parametrize(("seconds", "is_freeze"), [(4.25, False), (4.625, True), (60, True)])
def test_a_deletion_is_refused_between_a_freeze_and_the_pong(
    member: Member, seconds: float, is_freeze: bool, timers: bool
) -> None:
    member.freeze(seconds, timers=timers)
    assert member.refuses(b"PING\r\n") == is_freeze
    member.turn(0.5)
    assert member.client.received().count(b"PING") == is_freeze
    assert member.refuses() == is_freeze
    assert not member.refuses(b"PONG\r\n")


@pytest.mark.parametrize(
    ("subject", "body", "is_refused"),
    [
        *((f"STREAM.{verb}.S", {}, True) for verb in ("DELETE", "PURGE", "UPDATE", "MSG.DELETE")),
        *((f"CONSUMER.{verb}.S.c", {}, True) for verb in ("DELETE", "PAUSE", "RESET")),
        ("CONSUMER.CREATE.S.c", {"action": "update"}, True),
        ("CONSUMER.DURABLE.CREATE.S.c", {"action": "update"}, True),
        ("ACCOUNT.PURGE.A", {}, True),
        ("CONSUMER.CREATE.S.c", {"action": "create"}, False),
        ("STREAM.CREATE.S", {"metadata": {"action": "update"}}, False),
        *((f"STREAM.{verb}.S", {}, False) for verb in ("INFO", "MSG.GET", "LEADER.STEPDOWN")),
        ("CONSUMER.MSG.NEXT.S.c", {}, False),
    ],
)
def test_only_deletions_purges_and_updates_are_refused(
    member: Member, subject: str, body: object, is_refused: bool
) -> None:
    member.freeze()
    payload, found = json.dumps(body).encode(), find_row(f"$JS.API.{subject}".encode())
    for prefix in "$JS.API", "$JS.domain.API":
        full = f"{prefix}.{subject}".encode()
        arrived = member.send(b"PUB %b answers %d\r\n%b\r\n" % (full, len(payload), payload))
        assert arrived == [b"answers" if is_refused else full]
    if is_refused:
        answer = json.loads(member.output.splitlines()[-1])
        assert answer["error"]["err_code"] == errors.STREAM_TOO_MANY_REQUESTS.number
        assert found is None or answer["type"] == found[0].full_type


def test_each_change_is_refused_or_undoes_no_later_work() -> None:
    """A process without JetStream's API needs the table, too. A failure asks for a decision."""
    harmless = (
        *("stream_create", "stream_restore", "stream_snapshot", "consumer_unpin"),
        # These only choose the servers of a stream.
        *("stream_leader_stepdown", "consumer_leader_stepdown", "stream_cancel_move"),
        *("stream_remove_peer", "stream_evacuate_peer"),
        *("consumer_remove_peer", "consumer_evacuate_peer"),
    )
    for row in ROWS:
        subject = f"{PREFIX}{row.subject}".replace("*", "x").replace(">", "x")
        answer = freezes._refusal(subject.encode(), b'{"action": "update"}')
        if row.is_reading or row.names_account or row.type in harmless:
            assert not answer, subject
        else:
            assert answer, f"add {subject} to freezes._DESTRUCTIVE, or to the harmless ones"
            assert json.loads(answer)["type"] == row.full_type


@pytest.mark.parametrize(("sent", "answered"), [(1, 0), (2, 0), (2, 1)])
def test_the_answer_to_an_earlier_ping_does_not_count(
    member: Member, sent: int, answered: int
) -> None:
    for _ in range(sent):
        send_ping(member.client.protocol)
    member.send(b"PONG\r\n" * answered)
    member.freeze()
    assert member.refuses(b"PONG\r\n" * (sent - answered))
    assert not member.refuses(b"PONG\r\n")


def test_a_user_with_grants_gets_the_refusal_in_its_inbox(member: Member) -> None:
    user = member.connect_as(Identity("ann", permissions=Permissions(("$GRANT.CONSUME.S.c",))))
    user.send(b"SUB _INBOX.a 1\r\n")
    member.freeze()
    assert b"10167" in user.send(b"PUB $JS.API.CONSUMER.DELETE.S.c _INBOX.a 0\r\n\r\n")


def test_a_second_freeze_needs_a_pong_of_its_own(member: Member) -> None:
    member.freeze()
    member.freeze()
    assert member.refuses(b"PONG\r\n")
    assert not member.refuses(b"PONG\r\n")


def test_slow_turns_are_no_freeze(member: Member) -> None:
    for _ in range(10):
        member.freeze(4.25)
        assert not member.refuses()
        assert member.router.hook is None


def test_a_server_without_jetstream_refuses_nothing(member: Member) -> None:
    member.context.options = replace(member.context.options, jetstream=JetStreamOptions())
    member.freeze(timers=False)
    assert not member.refuses()
    member.turn(0.25)
    assert member.router.hook is None


@pytest.mark.parametrize("timers", [True, False], ids=["timer first", "read first"])
@pytest.mark.parametrize(
    ("seconds", "has_left", "data", "is_dropped"),
    [
        (6, True, _PUT, True),
        (4, True, _PUT, False),
        (6, False, _PUT, False),
        (6, True, b"PUB stored 0\r\n\r\n", False),
        (6, True, b"PUB core answers 0\r\n\r\n", False),
    ],
)
def test_a_stream_message_is_dropped_only_if_its_client_has_given_up(
    member: Member,
    log: list[str],
    seconds: float,
    has_left: bool,
    data: bytes,
    is_dropped: bool,
    timers: bool,
) -> None:
    member.closed += [member.client.transport] * has_left
    member.freeze(seconds, timers=timers)
    assert len(member.send(3 * data)) == (0 if is_dropped else 3)
    member.turn(1)
    assert member.client.received() == (b"" if has_left else b"PING\r\n")
    warnings = member.context.registry.late_deliveries.problems()
    for texts in log, map(str, warnings):
        assert sum("dropped 3 stream messages" in each for each in texts) == is_dropped


@pytest.mark.parametrize(
    ("subject", "seconds", "has_left", "passes"),
    [
        (b"far.stored", 6, True, False),
        (b"far.stored", 6, False, True),
        (b"far.core", 6, True, True),
        (b"JS.STREAM.PURGE.S", 6, False, False),
        (b"JS.STREAM.PURGE.S", 4, False, True),
        (b"JS.STREAM.INFO.S", 6, False, True),
    ],
)
def test_a_request_through_service_imports_is_judged_by_its_destination(
    member: Member, subject: bytes, seconds: float, has_left: bool, passes: bool
) -> None:
    accounts = member.context.accounts
    accounts.replace_all(configure(text=_IMPORTING).options.accounts)
    accounts.outlines.put("C", "S", outline_of("S", {"subjects": ["in.stored"]}))
    reader, sender = (member.connect_as(Identity(name, account=name)) for name in "CA")
    reader.send(b"PING\r\nSUB > 1\r\n")
    sender.send(b"PING\r\nSUB answers 1\r\n")
    member.closed += [sender.transport] * has_left
    member.freeze(seconds)
    answer = sender.send(b"PUB %b answers 0\r\n\r\n" % subject)
    assert (b"MSG" in reader.received(), b"10167" in answer) == (passes, not (passes or has_left))


def test_a_client_that_leaves_after_the_freeze_loses_nothing(member: Member) -> None:
    member.freeze()
    member.closed.append(member.client.transport)
    assert member.send(_PUT) == [b"stored"]


def test_the_hook_ends_with_the_last_pong(member: Member) -> None:
    member.freeze()
    for each in member.client, member.reader:
        assert member.router.hook is not None
        each.send(b"PONG\r\n")
        member.turn(0.25)
    assert member.router.hook is None


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_silent_client_is_awaited_as_long_again_unless_its_input_is_not_read(
    member: Member, is_paused: bool
) -> None:
    member.client.protocol.throttle(is_paused)
    member.freeze(10)
    member.turn(9.5)
    assert member.refuses()
    member.turn(1)
    assert member.refuses() == (member.router.hook is not None) == is_paused


def test_a_freeze_keeps_the_hook_of_a_plugin(member: Member) -> None:
    hook = SimpleNamespace(publishing=lambda link, subject, *_: subject != b"secret")
    member.router.set_hook(hook)
    member.freeze()
    assert member.refuses(b"PUB secret 0\r\n\r\n")
    member.turn(7)
    assert member.router.hook is hook


def test_a_login_and_an_mqtt_client_get_no_ping(member: Member) -> None:
    new = member.accept()
    new.received()
    member.reader.protocol.connection_type = ConnectionType.MQTT
    member.freeze()
    member.turn(0.25)
    assert (new.received(), member.reader.received()) == (b"", b"")
    assert member.client.received() == b"PING\r\n"
