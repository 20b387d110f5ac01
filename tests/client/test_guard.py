"""Both routers keep a user from writing to a stream by naming its subject as a destination."""

from __future__ import annotations

import json
import random
from itertools import product

import pytest
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.grants.guarded import READING
from pubsub.interfaces import (
    Identity,
    ILink,
    IPublishGuard,
    Permissions,
    ResponsePermission,
)
from pubsub.router.stream_outlines import StreamOutlines, outline_of
from pubsub.router.subjects import matches
from tests.client.restricted import pub, site  # noqa: F401 (a fixture)

READER = Identity("reader", permissions=Permissions(("ask", "orders.mine", "$JS.API.>")))
#: by reply subject, whether ``READER`` may name it
REPLIES = {
    b"orders.new": False,
    b"eu.x.events": False,
    b"$KV.absent.key": False,
    b"$O.absent.M.a": False,
    b"orders.mine": True,
    b"orders": True,
    b"eu.x.other": True,
    b"answers.1": True,
    b"_INBOX.1": True,
    b"_INBOX_eu.1": True,
    b"audit.1": True,
    b"foreign.1": True,
}


def put(server, name, *subjects, account="$G", **config):
    outline = outline_of(name, {"subjects": subjects, **config}) if subjects else None
    server.context.accounts.outlines.put(account, name, outline)


@pytest.fixture
def shop(site):  # noqa: F811
    put(site, "ORDERS", "orders.>", "eu.*.events")
    put(site, "INBOXES", "_INBOX.>", "_INBOX_eu.>")
    put(site, "AUDIT", "audit.>", no_ack=True)
    put(site, "FOREIGN", "foreign.>", account="B")
    site.seen = site.watch(b">")
    return site


def passes(server, peer, data):
    before = len(server.seen)
    peer.send(data)
    return len(server.seen) - before


def test_interfaces(shop):
    client = shop.login(READER).protocol
    assert verifyObject(IPublishGuard, client.guard)
    assert verifyObject(ILink, client.link)
    assert shop.login(READER).protocol.guard is client.guard
    assert shop.login(Identity("admin")).protocol.guard is None


@pytest.mark.parametrize("header", [b"", b"A: b"])
@pytest.mark.parametrize("is_guarded", [True, False], ids=["guarded", "control"])
def test_stored_reply_subject_needs_the_permission(shop, header, is_guarded):
    peer = shop.login(READER)
    if not is_guarded:
        peer.protocol.link.set_guard(None)
    passed = {reply: passes(shop, peer, pub(b"ask", reply, header) * 4) for reply in REPLIES}
    assert passed == {reply: 4 * (may or not is_guarded) for reply, may in REPLIES.items()}


def test_client_learns_of_the_refusal(shop):
    error = b"-ERR 'Permissions Violation for Publish with Reply of \"orders.new\"'\r\n"
    assert shop.login(READER).send(pub(b"ask", b"orders.new") + b"PING\r\n") == error + b"PONG\r\n"


def test_deny_list_alone_counts(shop):
    peer = shop.login(Identity("a", permissions=Permissions(publish_deny=("orders.new",))))
    replies = b"orders.new", b"orders.old", b"$KV.b.k"
    assert [passes(shop, peer, pub(b"ask", each)) for each in replies] == [0, 1, 1]


def test_repeated_line_follows_the_streams(shop):
    peer, line = shop.login(READER), pub(b"ask", b"late.1") * 4
    assert passes(shop, peer, line) == 4
    assert passes(shop, peer, pub(b"ask", b"orders.a") * 4 + line) == 4
    put(shop, "LATE", "late.*")
    assert passes(shop, peer, pub(b"ask", b"free.a", b"A: b")) == 1
    assert passes(shop, peer, line) == 0
    put(shop, "LATE", "late.*", no_ack=True)
    assert passes(shop, peer, line) == 4
    put(shop, "LATE", "other", "late.1")
    assert passes(shop, peer, line) == 0
    put(shop, "LATE")
    assert passes(shop, peer, line) == 4


@pytest.mark.parametrize(
    ("topic", "count"), [(b"orders/new", 0), (b"%6Frders/new", 0), (b"orders/mine", 1), (b"a/b", 1)]
)
def test_response_topic_of_mqtt_is_a_reply_subject(shop, topic, count):
    line = pub(b"ask", header=b"A: b\r\nNmqtt-Response:" + topic)
    assert passes(shop, shop.login(READER), line * 3) == 3 * count


def test_service_answers_on_a_stored_subject_that_the_requester_may_name(shop):
    permissions = Permissions(responses=ResponsePermission(1, 60.0))
    service = shop.login(Identity("service", permissions=permissions))
    service.send(b"SUB ask 2\r\n")
    shop.login(READER).send(pub(b"ask", b"orders.mine"))
    assert passes(shop, service, pub(b"orders.mine", b"_INBOX.r") * 2) == 1


@pytest.mark.parametrize(
    "prefix", [b"$JS.API.", b"$JS.ACK.API.", b"$JS.hub.API.", b"$MQTT.pub.$JS.API."]
)
@pytest.mark.parametrize(("target", "count"), [("orders.new", 0), ("push", 1)])
def test_request_is_checked_in_any_domain(shop, prefix, target, count):
    peer = shop.login(Identity("a", permissions=Permissions(publish_deny=("orders.>",))))
    shop.seen = shop.watch(prefix + b">")
    body = json.dumps({"config": {"deliver_subject": target}}).encode()
    line = b"PUB %bCONSUMER.CREATE.S %d\r\n%b\r\n" % (prefix, len(body), body)
    assert passes(shop, peer, line * 3) == 3 * count


@pytest.mark.parametrize("kind", READING)
def test_router_passes_each_listed_request_to_the_guard(shop, kind):
    peer = shop.login(Identity("a", permissions=Permissions(subscribe_deny=("S",))))
    shop.seen = shop.watch(b"$JS.>")
    put(shop, "S", "S", "other")
    assert passes(shop, peer, pub(b"$JS.API.%bS" % kind) * 2) == 0
    assert passes(shop, peer, pub(b"$JS.API.%bORDERS2" % kind) * 2) == 2


@pytest.mark.parametrize("space", [b"", b" ", b" \t\x0b\n"])
@pytest.mark.parametrize(("target", "count"), [(b"orders.new", 0), (b"orders.mine", 1)])
def test_schedule_needs_the_permission_for_its_target(shop, space, target, count):
    line = pub(b"orders.mine", header=b"Nats-Schedule-Target:" + space + target + space)
    assert passes(shop, shop.login(READER), line * 3) == 3 * count


@pytest.mark.parametrize(("source", "count"), [(b"s.secret", 0), (b"s.open", 1)])
def test_schedule_does_not_copy_a_denied_subject(shop, source, count):
    peer = shop.login(Identity("a", permissions=Permissions(subscribe_deny=("s.secret",))))
    line = pub(b"s.timer", header=b"Nats-Schedule-Source: " + source)
    assert passes(shop, peer, line * 3) == 3 * count


def test_routers_agree_with_plain_matching(shop):
    chance, peer, streams = random.Random(1), shop.login(READER), {}
    replies = [
        ".".join(each).encode() for n in (1, 2, 3) for each in product(("a", "ab"), repeat=n)
    ]
    for _ in range(60):
        tokens = [*chance.choices(("a", "ab", "*"), k=chance.randint(1, 2))]
        pattern = ".".join(tokens + chance.choice(([], ["a"], [">"])))
        name = chance.choice("XYZ")
        streams[name] = chance.choice(([pattern], []))
        put(shop, name, *streams[name])
        for reply in chance.sample(replies, 8):
            is_stored = any(matches(reply, p.encode()) for each in streams.values() for p in each)
            assert passes(shop, peer, pub(b"ask", reply)) == (not is_stored), (reply, streams)


def test_many_subjects_are_counted_in_steps_and_leave_nothing():
    clock = Clock()
    outlines = StreamOutlines(clock)
    stored = outlines.stored("A")
    outlines.put("A", "S", outline_of("S", {"subjects": [f"s.{n}" for n in range(1000)]}))
    outlines.put("A", "S", None)
    while clock.getDelayedCalls():
        clock.advance(1)
    assert set(stored.root) == {b"$KV", b"$O"}
