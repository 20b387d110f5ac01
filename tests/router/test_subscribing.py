"""SUB and UNSUB: checks, limits, message limits, interest."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from zope.interface import implementer

from pubsub.interfaces import (
    IInterestListener,
    IRouterBackend,
    PeerKind,
    RouterSettings,
    SubscriptionInfo,
)
from tests.router.recording import QUIET, World, play

VERBOSE = replace(QUIET, verbose=True)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (b"SUB foo 1\r\n", (b"foo", b"", b"1")),
        (b"sub foo.* workers abc\r\n", (b"foo.*", b"workers", b"abc")),
        (b"SUB \t>\t \tq  1 \r\n", (b">", b"q", b"1")),
        (b"SUB foo 1\r\r\n", (b"foo", b"", b"1")),
        (b"SUB foo* 1\n", (b"foo*", b"", b"1")),
    ],
)
def test_sub_lines_are_parsed(
    backend: IRouterBackend, line: bytes, expected: tuple[bytes, bytes, bytes]
) -> None:
    world = play(backend, line, options=VERBOSE)
    assert world.output("a") == b"+OK\r\n"
    subject, queue, sid = expected
    info = SubscriptionInfo("$G", 1, sid, subject, queue, 0, 0)
    assert list(world.peers["a"].link.subscriptions()) == [info]
    assert list(world.router.subscriptions()) == [info]


@pytest.mark.parametrize("subject", [b"foo..bar", b".foo", b"foo.", b"foo.>.bar", b".", b">.a"])
def test_invalid_subjects_are_refused(backend: IRouterBackend, subject: bytes) -> None:
    world = play(backend, b"SUB %b 1\r\nSUB ok 2\r\n" % subject, options=VERBOSE)
    assert world.output("a") == b"-ERR 'Invalid Subject'\r\n+OK\r\n"
    assert world.calls() == [("a", "fault", "InvalidSubject", "Invalid Subject")]


def test_second_subscription_with_the_same_sid_is_ignored(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\nSUB bar 1\r\nPUB bar 0\r\n\r\nPUB foo 0\r\n\r\n"
    world = play(backend, data)
    assert world.output("a") == b"MSG foo 1 0\r\n\r\n"
    assert world.router.stats()["num_inserts"] == 1


def test_subscribe_permissions_apply(backend: IRouterBackend) -> None:
    def setup(world: World) -> None:
        world.peers["a"].link.set_permissions(None, lambda s, q: s == b"ok" and q != b"bad", None)

    data = b"SUB ok 1\r\nSUB no 2\r\nSUB ok bad 3\r\nSUB ok good 4\r\n"
    world = play(backend, data, setup, VERBOSE)
    assert world.output("a") == (
        b"+OK\r\n"
        b"-ERR 'Permissions Violation for Subscription to \"no\"'\r\n"
        b'-ERR \'Permissions Violation for Subscription to "ok" using queue "bad"\'\r\n'
        b"+OK\r\n"
    )


def test_queue_group_of_servers_is_refused_for_clients(backend: IRouterBackend) -> None:
    world = play(backend, b"SUB foo _sys_ 1\r\n")
    assert world.output("a") == (
        b'-ERR \'Permissions Violation for Subscription to "foo" using queue "_sys_"\'\r\n'
    )


def test_max_sub_tokens_limits_the_subject(backend: IRouterBackend) -> None:
    settings = RouterSettings(seed=1, max_sub_tokens=2)
    world = play(backend, b"SUB a.b 1\r\nSUB a.b.c 2\r\n", options=VERBOSE, settings=settings)
    assert world.output("a") == (
        b"+OK\r\n-ERR 'Permissions Violation for Subscription to \"a.b.c\", too many tokens'\r\n"
    )


def test_max_subscriptions_limits_the_link(backend: IRouterBackend) -> None:
    options = replace(VERBOSE, max_subscriptions=2)
    data = b"SUB a 1\r\nSUB b 2\r\nSUB c 3\r\nUNSUB 1\r\nSUB d 4\r\n"
    world = play(backend, data, options=options)
    assert world.output("a") == (
        b"+OK\r\n+OK\r\n-ERR 'maximum subscriptions exceeded'\r\n+OK\r\n+OK\r\n"
    )
    assert [sub.sid for sub in world.peers["a"].link.subscriptions()] == [b"2", b"4"]


def test_checks_have_the_order_of_nats_server(backend: IRouterBackend) -> None:
    """The order is permission, number of tokens, number of subscriptions, and validity."""

    def setup(world: World) -> None:
        world.peers["a"].link.set_permissions(None, lambda s, q: not s.startswith(b"no"), None)

    data = b"SUB a 1\r\nSUB no.b.c 2\r\nSUB a..b 3\r\nSUB a. 4\r\nSUB a. 1\r\n"
    world = play(
        backend,
        data,
        setup,
        replace(QUIET, max_subscriptions=1),
        RouterSettings(seed=1, max_sub_tokens=2),
    )
    assert [call[2] for call in world.calls()] == [
        "SubscriptionPermissionViolation",
        "TooManyTokens",
        "MaximumSubscriptionsExceeded",
        "MaximumSubscriptionsExceeded",
    ]


# --- the end of a subscription ----------------------------------------------------------


def test_unsub_ends_the_subscription(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\nUNSUB 1\r\nUNSUB 1\r\nUNSUB nobody\r\nPUB foo 0\r\n\r\n"
    world = play(backend, data, options=VERBOSE)
    assert world.output("a") == b"+OK\r\n" * 5
    assert list(world.router.subscriptions()) == []


def test_unsub_with_a_number_ends_after_so_many_messages(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\nUNSUB 1 2\r\n" + b"PUB foo 0\r\n\r\n" * 4
    world = play(backend, data)
    assert world.output("a") == b"MSG foo 1 0\r\n\r\n" * 2
    assert world.peers["a"].link.counters().subscriptions == 0


def test_earlier_messages_count(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\n" + b"PUB foo 0\r\n\r\n" * 2 + b"UNSUB 1 3\r\n" + b"PUB foo 0\r\n\r\n" * 3
    assert play(backend, data).output("a") == b"MSG foo 1 0\r\n\r\n" * 3


@pytest.mark.parametrize("line", [b"UNSUB 1 2\r\n", b"UNSUB 1 1\r\n", b"UNSUB 1 0\r\n"])
def test_number_already_reached_ends_at_once(backend: IRouterBackend, line: bytes) -> None:
    data = b"SUB foo 1\r\n" + b"PUB foo 0\r\n\r\n" * 2 + line
    world = play(backend, data)
    assert list(world.router.subscriptions()) == []


@pytest.mark.parametrize("number", [b"x", b"-5", b"1234567890", b"1e3"])
def test_invalid_number_ends_at_once(backend: IRouterBackend, number: bytes) -> None:
    world = play(backend, b"SUB foo 1\r\nUNSUB 1 %b\r\n" % number)
    assert list(world.router.subscriptions()) == []


def test_number_may_be_changed(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\nUNSUB 1 5\r\nPUB foo 0\r\n\r\nUNSUB 1 2\r\n" + b"PUB foo 0\r\n\r\n" * 3
    assert play(backend, data).output("a") == b"MSG foo 1 0\r\n\r\n" * 2


def test_number_is_listed(world: World) -> None:
    world.attach("a")
    world.feed("a", b"SUB foo 1\r\nUNSUB 1 5\r\nPUB foo 0\r\n\r\n")
    assert list(world.router.subscriptions()) == [
        SubscriptionInfo("$G", 1, b"1", b"foo", b"", 1, 5)
    ]


def test_without_echo_own_messages_do_not_count(backend: IRouterBackend) -> None:
    data = b"SUB foo 1\r\nUNSUB 1 1\r\nPUB foo 0\r\n\r\n"
    world = play(backend, data, options=replace(QUIET, echo=False))
    assert [sub.delivered for sub in world.router.subscriptions()] == [0]


def test_queue_group_continues_without_ended_members(world: World) -> None:
    world.attach("a")
    world.feed("a", b"SUB foo q 1\r\nSUB foo q 2\r\nUNSUB 1 2\r\nUNSUB 2 2\r\n")
    world.feed("a", b"PUB foo 0\r\n\r\n" * 10)
    assert sorted(world.output("a").split(b"MSG foo ")) == [b"", *[b"1 0\r\n\r\n"] * 2,
                                                            *[b"2 0\r\n\r\n"] * 2]  # fmt: skip
    assert list(world.router.subscriptions()) == []


def test_subscribe_and_unsubscribe_by_calls(world: World) -> None:
    link = world.attach("i", kind=PeerKind.INTERNAL)
    assert link.subscribe(b"foo.>", b"", b"1")
    assert link.subscribe(b"foo", b"q", b"2")
    assert not link.subscribe(b"foo..", b"", b"3")
    assert world.calls() == [], "an invalid call returns False, without a fault"
    assert link.subscribe(b"bar", b"", b"1")
    assert [(s.sid, s.subject, s.queue) for s in link.subscriptions()] == [
        (b"1", b"foo.>", b""),
        (b"2", b"foo", b"q"),
    ]
    link.unsubscribe(b"1")
    link.unsubscribe(b"2", 1)
    link.unsubscribe(b"nobody")
    assert [(s.sid, s.max) for s in link.subscriptions()] == [(b"2", 1)]


def test_clear_removes_all_subscriptions(world: World) -> None:
    link = world.attach("a")
    world.feed("a", b"SUB foo 1\r\nSUB foo.* 2\r\nSUB > q 3\r\n")
    link.clear_subscriptions()
    assert world.feed("a", b"PUB foo 0\r\n\r\n") == b""
    assert list(link.subscriptions()) == []
    assert world.router.stats()["num_removes"] == 3


def test_close_removes_all_subscriptions(world: World) -> None:
    world.attach("a")
    b = world.attach("b")
    world.feed("b", b"SUB foo 1\r\nSUB foo.* 2\r\n")
    b.close()
    assert world.router.stats()["num_subscriptions"] == 0
    assert list(world.router.subscriptions()) == []
    world.feed("a", b"PUB foo 0\r\n\r\n")
    assert world.output("b") == b""


def test_link_may_change_its_account(world: World) -> None:
    a, b = world.attach("a"), world.attach("b")
    world.feed("b", b"SUB foo 1\r\n")
    world.feed("a", b"PUB foo 1\r\nx\r\n")
    b.clear_subscriptions()
    b.account = "other"
    world.feed("b", b"SUB foo 2\r\n")
    world.feed("a", b"PUB foo 1\r\ny\r\n")
    assert world.output("b") == b"MSG foo 1 1\r\nx\r\n"
    a.account = "other"
    world.feed("a", b"PUB foo 1\r\nz\r\n")
    assert world.output("b") == b"MSG foo 2 1\r\nz\r\n"
    assert tuple(world.router.account_counters("$G")) == (2, 2, 1, 1)
    assert tuple(world.router.account_counters("other")) == (1, 1, 1, 1)
    assert tuple(world.router.counters()) == (3, 3, 2, 2)


# --- interest ---------------------------------------------------------------------------


@implementer(IInterestListener)
class Listener:
    """Records changes of interest."""

    def __init__(self) -> None:
        self.changes: list[tuple[Any, ...]] = []

    def interest_changed(self, account: str, subject: bytes, queue: bytes, members: int) -> None:
        self.changes.append((account, subject, queue, members))


@pytest.mark.parametrize("subject", [b"foo", b"foo.*", b"foo.>", b">"])
def test_interest_listener_is_called_for_the_first_and_last_subscription(
    world: World, subject: bytes
) -> None:
    listener = Listener()
    world.router.add_interest_listener(listener)
    world.attach("a")
    world.attach("b")
    world.feed("a", b"SUB %b 1\r\n" % subject)
    world.feed("b", b"SUB %b 1\r\n" % subject)
    assert listener.changes == [("$G", subject, b"", 1)]
    world.feed("a", b"UNSUB 1\r\n")
    world.peers["b"].link.close()
    assert listener.changes[1:] == [("$G", subject, b"", 0)]


def test_interest_listener_is_called_for_each_change_of_a_queue_group(world: World) -> None:
    listener = Listener()
    world.attach("a", account="X")
    world.feed("a", b"SUB before 0\r\n")
    world.router.add_interest_listener(listener)
    world.feed("a", b"SUB foo q 1\r\nSUB foo q 2\r\nSUB foo p 3\r\nSUB foo 4\r\nUNSUB 1\r\n")
    world.feed("a", b"UNSUB 2 1\r\nPUB foo 0\r\n\r\n")
    assert listener.changes == [
        ("X", b"foo", b"q", 1),
        ("X", b"foo", b"q", 2),
        ("X", b"foo", b"p", 1),
        ("X", b"foo", b"", 1),
        ("X", b"foo", b"q", 1),
        ("X", b"foo", b"q", 0),
    ]


def test_removed_interest_listener_is_not_called(world: World) -> None:
    removed, other = Listener(), Listener()
    for listener in (removed, other):
        world.router.add_interest_listener(listener)
    world.attach("a")
    world.router.remove_interest_listener(removed)
    world.feed("a", b"SUB foo 1\r\n")
    world.router.remove_interest_listener(other)
    world.feed("a", b"UNSUB 1\r\nSUB bar 2\r\n")
    assert (removed.changes, other.changes) == ([], [("$G", b"foo", b"", 1)])


def test_internal_subscriptions_are_interest(world: World) -> None:
    listener = Listener()
    world.router.add_interest_listener(listener)
    link = world.attach("i", kind=PeerKind.INTERNAL)
    link.subscribe(b"foo", b"", b"1")
    link.clear_subscriptions()
    assert listener.changes == [("$G", b"foo", b"", 1), ("$G", b"foo", b"", 0)]


@pytest.mark.parametrize(("group", "is_refused"), [(b"_sys_.hub", True), (b"_sys_hub", False)])
def test_clients_cannot_join_the_group_of_a_domain(backend, group, is_refused):
    world = play(backend, b"SUB foo %b 1\r\n" % group)
    assert (world.router.subscription_count("$G") == 0) is is_refused
