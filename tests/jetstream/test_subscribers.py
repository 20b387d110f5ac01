"""A subscription that watches all traffic changes nothing for consumers, mirrors and sources."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.accounts.registry import Accounts
from pubsub.interfaces import PeerKind
from pubsub.jetstream.subscribers import is_catch_all
from pubsub.values.accounts import AccountOptions, StreamExport, StreamImport
from tests.jetstream.origins.worlds import add, fill, messages, wait
from tests.jetstream.world import World
from tests.router.recording import Recorder
from tests.router.serving import NAMES

_SECOND = 10**9
#: A deliver subject, a catch-all subscription that matches it, and an application's.
_SUBJECTS = [
    ("d.x", ">", "d.*"),
    ("d.x", "*.x", "d.x"),
    ("_INBOX.a", "_INBOX.*", "_INBOX.a"),
    ("_INBOX.a.b", "_INBOX.>", "_INBOX.a.*"),
    ("_INBOX.id._INBOX.a.b", "_INBOX.id._INBOX.>", "_INBOX.id._INBOX.a.*"),
    ("$D.a.b", "$D.a.*", "$D.a.b"),
]
Subscribe = Callable[[str, int], None]


@pytest.fixture
def filled(world: World) -> World:
    world.stream()
    world.publish("S.a", b"1")
    return world


def _peer(world: World, kind: PeerKind, queue: str = "", account: str = "A") -> Subscribe:
    """Return a function that adds (1) or removes (-1) a subscription of a new link."""
    link = world.router.attach(Recorder("peer", []), kind, 90 + len(account + queue), account)
    if kind == PeerKind.GATEWAY:
        world.router.use_gateways(NAMES, [link])

    def subscribe(subject: str, change: int) -> None:
        owner, _, pattern = subject.rpartition(" ")
        key = owner or account, pattern.encode(), queue.encode()
        if kind == PeerKind.CLIENT and change > 0:
            link.subscribe(key[1], key[2], key[1])
        elif kind == PeerKind.CLIENT:
            link.unsubscribe(key[1])
        elif change > 0:
            link.add_interest(*key, 1, b"")
        else:
            link.remove_interest(*key, b"")
        world.advance()

    return subscribe


def _state(world: World) -> tuple[bool, int]:
    info = world.request("CONSUMER.INFO.S.c")
    return "push_bound" in info, info["num_pending"]


def test_catch_all_subscriptions() -> None:
    for pattern in b"> * *.a _INBOX.> _INBOX.* _INBOX.*.* _INBOX_a.> _R_.> $JS.> $KV.b.*".split():
        assert is_catch_all(pattern), pattern
    for pattern in b"a a.> a.*.b *a.b _INBOX _INBOX.a.* _INBOX_a.b.* $JS.M.a $JS.a*".split():
        assert not is_catch_all(pattern), pattern


@pytest.mark.parametrize("group", ["", "workers"])
@pytest.mark.parametrize("kind", ["CLIENT", "ROUTE", "LEAF", "GATEWAY"])
def test_a_catch_all_neither_starts_nor_holds_a_push_consumer(
    filled: World, kind: str, group: str
) -> None:
    subscribe = _peer(filled, PeerKind[kind], group)
    for subject, watcher, own in _SUBJECTS:
        subscribe(watcher, 1)
        filled.consumer(
            deliver_subject=subject, deliver_group=group, inactive_threshold=60 * _SECOND
        )
        assert _state(filled) == (False, 1), watcher
        subscribe(own, 1)
        assert _state(filled) == (True, 0), own
        subscribe(own, -1)
        assert _state(filled) == (False, 0), watcher
        filled.advance(61)
        assert filled.request("STREAM.INFO.S")["state"]["consumer_count"] == 0
        subscribe(watcher, -1)


def test_many_catch_alls_start_no_consumer(filled: World) -> None:
    for number in range(200):
        filled.listen("*.x" if number % 2 else "*.*")
    filled.consumer(deliver_subject="d.x")
    assert _state(filled) == (False, 1)


@pytest.fixture
def importing(filled: World) -> World:
    """The account B imports ``d.*`` as ``in.d.*``."""
    accounts = Accounts(filled.router, filled.clock, system_account="")
    exporter = AccountOptions("A", exports=(StreamExport("d.*"),))
    importer = AccountOptions("B", imports=(StreamImport("A", "d.*", "in.d.*"),))
    accounts.replace_all([exporter, importer])
    filled.jetstream.subscribers.follow_imports(accounts, filled.jetstream._notify_observers)
    filled.consumer(deliver_subject="d.x")
    return filled


@pytest.mark.parametrize("kind", ["CLIENT", "LEAF"])
def test_a_catch_all_of_an_importing_account_is_no_subscriber(importing: World, kind: str) -> None:
    subscribe = _peer(importing, PeerKind[kind], account="B")
    subscribe(">", 1)
    assert _state(importing) == (False, 1)
    subscribe("in.d.*", 1)
    assert _state(importing) == (True, 0)
    subscribe("in.d.*", -1)
    assert _state(importing) == (False, 0)


@pytest.mark.parametrize("kind", ["ROUTE", "GATEWAY"])
def test_an_imported_catch_all_of_another_server_is_no_subscriber(
    importing: World, kind: str
) -> None:
    subscribe = _peer(importing, PeerKind[kind])
    # each account may have a route of its own
    for each in ("A d.*", "B >") if kind == "ROUTE" else ("B >", "A d.*"):
        subscribe(each, 1)
    importing.advance(1)
    assert _state(importing) == (False, 1)
    # the other server has announced the shadow of this one already
    subscribe("B in.d.*", 1)
    assert _state(importing) == (True, 0)
    subscribe("B in.d.*", -1)
    assert _state(importing) == (False, 0)
    importing.publish("S.a", b"2")
    subscribe("B >", -1)
    assert _state(importing) == (False, 1)
    # a subscription that outlasts the catch-all is the exporting account's own
    importing.advance(1)
    assert _state(importing) == (True, 0)


@pytest.mark.parametrize("kind", ["ROUTE", "GATEWAY"])
@pytest.mark.parametrize("watcher", [("B >", "A d.*"), ("A >",)])
@pytest.mark.parametrize("own", [("A d.x", "B in.d.x"), ("B in.d.x", "A d.x")])
def test_a_subscription_and_its_shadow_may_end_in_any_order(
    importing: World, kind: str, watcher: tuple[str, ...], own: tuple[str, ...]
) -> None:
    subscribe = _peer(importing, PeerKind[kind])
    for each in (*watcher, *own):
        subscribe(each, 1)
    importing.advance(1)
    assert _state(importing) == (True, 0)
    for each in own:
        subscribe(each, -1)
    assert _state(importing) == (False, 0)


@pytest.mark.parametrize("order", ["watcher first", "watcher last", "same server", "here"])
def test_an_importer_that_watches_does_not_stop_the_exporters_own_wildcard(
    importing: World, order: str
) -> None:
    own = _peer(importing, PeerKind.ROUTE)
    other = own if order == "same server" else _peer(importing, PeerKind.ROUTE, account="BB")
    steps = [(own, "A d.*"), (other, "B >"), (other, "A d.*")]
    if order == "here":
        steps[1:] = [(_peer(importing, PeerKind.CLIENT, account="B"), ">")]
    for subscribe, subject in steps[::-1] if order == "watcher first" else steps:
        if subscribe is not own or subject != "A d.*" or not _state(importing)[0]:
            subscribe(subject, 1)
        importing.advance(0.1 if subscribe is not own else 1)
    importing.advance(1)
    assert _state(importing) == (True, 0)
    own("A d.*", -1)
    assert _state(importing) == (False, 0)


@pytest.mark.parametrize("kind", ["CLIENT", "ROUTE"])
def test_a_wildcard_counts_although_its_shadow_is_a_catch_all(filled: World, kind: str) -> None:
    accounts = Accounts(filled.router, filled.clock, system_account="")
    importer = AccountOptions("B", imports=(StreamImport("A", "*.x", "d.$1"),))
    accounts.replace_all([AccountOptions("A", exports=(StreamExport("*.x"),)), importer])
    filled.jetstream.subscribers.follow_imports(accounts, filled.jetstream._notify_observers)
    filled.consumer(deliver_subject="a.x")
    subscribe = _peer(filled, PeerKind[kind], account="B")
    for subject in ("A *.x", "B d.*") if kind == "ROUTE" else ("d.*",):
        subscribe(subject, 1)
    assert _state(filled) == (True, 0)


def test_a_catch_all_does_not_prevent_a_new_deliver_subject(filled: World) -> None:
    filled.listen(">")
    filled.consumer(deliver_subject="d.x")
    assert filled.consumer(deliver_subject="d.y")["config"]["deliver_subject"] == "d.y"


@pytest.mark.parametrize("is_watched_first", [True, False])
@pytest.mark.parametrize("max_bytes", [0, 1000])
def test_a_catch_all_keeps_no_request_of_a_client_that_has_left(
    world: World, is_watched_first: bool, max_bytes: int
) -> None:
    world.stream()
    world.consumer()
    if is_watched_first:
        world.listen("_INBOX.>")
    client = world.client()
    sid = client.subscribe(b"_INBOX.gone", lambda message: None)
    body = b'{"batch": 5, "max_bytes": %d}' % max_bytes
    client.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", body, b"_INBOX.gone")
    world.advance()
    if not is_watched_first:
        world.listen("_INBOX.>")
    client.unsubscribe(sid)
    world.publish("S.a", b"1")
    assert [message.payload for message in world.pull()] == [b"1"]


def test_a_client_may_pull_with_only_a_catch_all(world: World) -> None:
    world.stream()
    world.consumer()
    got = world.listen("*.mine")
    world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"", b"a.mine")
    world.publish("S.a", b"1")
    assert [message.payload for message in got] == [b"1"]


def test_a_client_of_another_cluster_may_pull_with_only_a_catch_all(world: World) -> None:
    world.stream()
    world.consumer()
    subscribe = _peer(world, PeerKind.GATEWAY)
    subscribe("other.*", 1)
    # the request overtakes the subscription
    world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"", b"_INBOX.a")
    world.advance()
    subscribe("_INBOX.*", 1)
    world.publish("S.a", b"1")
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1


def test_a_dead_letter_that_only_a_catch_all_receives_is_logged_as_lost(world: World) -> None:
    world.stream()
    world.publish("S.a", b"1")
    world.listen(">")
    world.consumer(metadata={"pubsub.dead_letter_subject": "dead"})
    with capturedLogs() as logged:
        world.client().publish(world.pull()[0].reply.encode(), b"+TERM")
        wait(world, 10)
    assert any("is lost" in formatEvent(each) for each in logged)


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_a_source_reads_while_catch_alls_come_and_go(world: World, retention: str) -> None:
    world.stream("O", retention=retention)
    fill(world, 3)
    seen = world.listen(">")
    add(world, sources=[{"name": "O"}])
    for _ in range(3):
        wait(world, 3)
        world.client().unsubscribe(world.client().subscribe(b">", lambda message: None))
    assert len(messages(world)) == 3
    assert sum(each.subject.startswith("$JS.API.CONSUMER.CREATE") for each in seen) == 1
