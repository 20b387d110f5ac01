"""What the server of a restricted client does, with both routers."""

from __future__ import annotations

import json
import random
from dataclasses import replace
from itertools import product

import pytest
from zope.interface.verify import verifyObject

from pubsub.auth.permissions import predicates
from pubsub.client.restriction import Restriction
from pubsub.grants.labels import LABELLED, read_label
from pubsub.interfaces import (
    Identity,
    ILink,
    IRestriction,
    Permissions,
    ResponsePermission,
    ServiceRoute,
)
from pubsub.router.python.backend import PythonBackend
from pubsub.wire.headers import get_header
from tests.client.restricted import ACK, Site, pub, site, user
from tests.router.importing import Prefix, Streams
from tests.router.tracing import Tracer
from tests.support.needs.router import native_backend

__all__ = ["site"]


def test_interfaces(site):
    client = site.login(user()).protocol
    assert verifyObject(IRestriction, client.restriction)
    assert verifyObject(ILink, client.link)


@pytest.mark.parametrize("pattern", [b"_INBOX.x.y", b"_INBOX.x.*", b"_INBOX.>", b"_INBOX.*.y q"])
def test_equal_inboxes_of_two_users_are_separate(site, pattern):
    seen, ann, bob = site.watch(b"$KV.>"), site.login(user()), site.login(user("b"))
    inbox = ann.protocol.restriction.inbox
    bob.send(b"SUB %b 2\r\nSUB %b> 3\r\n" % (pattern, inbox))
    ann.send(b"SUB %b 2\r\n" % pattern + pub(b"$KV.b.a.1", b"_INBOX.x.y"))
    assert seen == [(b"$KV.b.a.1", inbox + b"_INBOX.x.y", b"")]
    site.login(Identity("admin")).send(pub(b"_INBOX.x.y") + pub(seen[0][1]) * 3)
    site.publish(seen[0][1], ACK + b"@$KV.b.a.1")
    assert (
        ann.received() == b"MSG _INBOX.x.y 2 0\r\n\r\n" * 3 + b"MSG $KV.b.a.1 2 %b 0\r\n\r\n" % ACK
    )
    assert bob.received() == b""


@pytest.mark.parametrize("account", ["$G", "exporter"])
@pytest.mark.parametrize("pattern", [b">", b"*.*", b"*.x"])
def test_wildcards_show_neither_inboxes_nor_jetstream(site, pattern, account):
    site.router.set_stream_imports("$G", Streams({pattern: [("exporter", pattern)]}))
    ann, admin = site.login(user(subscribe_allow=">")), site.login(Identity("admin"))
    for each in ann, admin:
        each.send(b"SUB %b 2\r\n" % pattern)
    for first in b"_INBOX _INBOX_eu _R_ $JS $JSC $KV $O".split():
        assert site.publish(first + b".x", b"", account) == 1
        assert admin.send(pub(first + b".x") * 3).count(b"MSG") == 4
    for reply in ACK + b"@secret", b"_GR_.cccccc.ssssss.%b@secret" % ACK, b"$JS.FC.S.c.1":
        assert site.publish(b"push.x", reply, account) == 1
    site.publish(b"news.x", b"", account)
    assert ann.received() == b"MSG news.x 2 0\r\n\r\n"


@pytest.mark.parametrize(
    ("lists", "subject"),
    [
        ({}, b"news"),
        ({"subscribe_allow": ">"}, b"$JS.API.>"),
        ({"subscribe_deny": "_INBOX.x"}, b"_INBOX.x"),
    ],
)
def test_denied_subscriptions(site, lists, subject):
    assert b"Violation" in site.login(user(**lists)).send(b"SUB %b 2\r\n" % subject)


@pytest.mark.parametrize(("subject", "count"), [(">", 1), ("*.a", 1), ("a.>", 0)])
def test_a_wide_subscribe_permission_gets_one_warning(site, log, subject, count):
    for name in "ab":
        site.login(user(name, subscribe_allow=(subject,)))
    assert sum("not limited by grants" in line for line in log) == count


_GET = b"Nats-Time-Stamp: t\r\n"
_REPUBLISHED = _GET + b"Nats-Last-Sequence: 1\r\n"


@pytest.mark.parametrize(
    ("headers", "body", "is_shown"),
    [
        (b"", b'{"type":"io.nats.jetstream.api.v1.stream_msg_get_response"}', False),
        (b"", b'{"type":"order"}', True),
        (_GET, b"", False),
        (_REPUBLISHED * 200 + _GET, b"", False),
        (_GET + b"Nats-Num-Pending: 1\r\nNats-Last-Sequence: 1\r\n", b"", False),
        (_GET + _REPUBLISHED, b"\n" + _GET, True),
    ],
    ids=["api", "json", "get", "get of a republished one", "batch", "republished"],
)
def test_answers_of_jetstream_arrive_only_on_own_inboxes(site, headers, body, is_shown):
    ann, block = site.login(user(subscribe_allow=">")), headers and b"NATS/1.0\r\n%b\r\n" % headers
    ann.send(b"SUB custom 2\r\n")
    inboxes = b"custom", ann.protocol.restriction.inbox + b"_INBOX.r"
    assert [site.router.publish("$G", each, b"", block, body) for each in inboxes] == [is_shown, 1]


def test_no_responders_arrives_on_the_inbox(site):
    answer = site.login(user()).send(pub(b"$JS.API.INFO", b"_INBOX.r"))
    assert answer.startswith(b"HMSG _INBOX.r 1 ")
    assert b"NATS/1.0 503" in answer


def test_a_request_gets_the_label_of_the_server_and_hooks_see_the_original(site):
    class Hook(list):
        def publishing(self, link, subject, reply, headers, payload):
            self.append((subject, reply))
            return True

    site.router.set_hook(hook := Hook())
    seen, ann = site.watch(b">"), site.login(user())
    ann.send(pub(b"$JS.API.STREAM.INFO.S", b"_INBOX.r", b"Pubsub-Grants: forged"))
    ((subject, reply, headers),) = seen
    assert subject == LABELLED + b"API.STREAM.INFO.S"
    assert b"forged" not in headers
    assert reply == read_label(headers).inbox + b"_INBOX.r"
    assert hook == [(b"$JS.API.STREAM.INFO.S", b"_INBOX.r")]


@pytest.mark.parametrize(
    ("subject", "header", "missing"),
    [
        (b"$KV.b.b.1", b"", "$GRANT.WRITE.KV_b.$KV.b.b.1"),
        (b"$KV.b.a.1", b"Nats-Rollup: all", "$GRANT.WRITE.KV_b.$KV.b.>"),
        (b"$KV.b.a.1", b"Nats-Trace-Dest: there", "publish to there"),
        (b"$JS.API.STREAM.INFO.T", b"", "$GRANT.READ.T"),
        (b"$JS.API.STREAM.INFO.S", b"Nats-Trace-Dest: $KV.b.a.2", "trace"),
        (b"orders", b"", "publish to orders"),
    ],
)
def test_denials_are_answered_counted_and_logged_at_a_limited_rate(
    site, log, subject, header, missing
):
    site.router.set_message_tracer(Tracer([]))
    seen, ann = site.watch(subject), site.login(user())
    for _ in range(15):
        answer = ann.send(pub(subject, b"_INBOX.r", header)).splitlines()
        assert missing in json.loads(answer[-1])["error"]["description"]
    assert missing.encode() in ann.send(pub(subject, b"", header)).partition(b"-ERR")[2]
    assert not seen
    assert site.context.registry.totals.grant_denials == 16
    assert sum(missing in line for line in log) == 10


def test_a_reply_subject_must_be_an_inbox_also_on_a_repeated_line(site):
    seen, ann = site.watch(b"x"), site.login(user(allow=">"))
    assert ann.send(pub(b"x") * 3 + pub(b"x", b"orders") * 4).count(b"-ERR") == 4
    assert len(seen) == 3


def test_allow_responses_opens_neither_jetstream_nor_side_effects(site):
    ann = site.login(user(subscribe_allow="help", responses=ResponsePermission(2)))
    ann.send(b"SUB help 2\r\n")
    site.publish(b"help", b"back")
    site.publish(b"help", b"$KV.b.b.1")
    seen = site.watch(b">")
    ann.send(pub(b"$KV.b.b.1") + pub(b"back", b"", b"Nats-Rollup: all") + pub(b"back") * 2)
    assert seen == [(b"back", b"", b"")]


@pytest.mark.parametrize("identity", [Identity("admin"), user(allow=">")])
def test_no_client_names_the_subject_of_labels(site, identity):
    seen, peer, forged = site.watch(b">"), site.login(identity), LABELLED + b"API.INFO"
    for subject in forged, forged.replace(b"$JS.", b"$JS.hub."), b"$MQTT.pub." + forged:
        assert peer.send((pub(subject) + pub(b"x", subject)) * 3).count(b"-ERR") == 6
    assert not seen


@pytest.mark.parametrize("way", ["mapping", "service", "stream"])
@pytest.mark.parametrize(
    ("identity", "prefix", "arrives"),
    [
        (Identity("admin"), b"$JS.", True),
        (Identity("admin"), LABELLED, False),
        (user(allow=">"), b"$JS.", False),
        (user(allow=">"), b"other.", True),
    ],
)
def test_renaming_neither_forges_nor_avoids_a_label(site, way, identity, prefix, arrives):
    subject, mapper = b"API.CONSUMER.MSG.NEXT.S.c", Prefix(prefix)
    if way == "mapping":
        site.router.set_mapper("$G", mapper)
    elif way == "service":
        site.router.set_service_imports("$G", [ServiceRoute(subject, "B", mapper=mapper)])
    else:
        site.router.set_stream_imports("B", Streams({b">": [("$G", subject, mapper)]}))
    seen = site.watch(b">", "$G" if way == "mapping" else "B")
    site.login(identity).send(pub(subject) * 3)
    assert len(seen) == 3 * arrives


def test_the_deny_list_of_a_link_covers_labelled_requests():
    denied = "$JS.API.STREAM.PURGE.*", "$JS.hub.API.INFO"
    allows = predicates(Permissions(publish_deny=denied)).publish
    assert allows(LABELLED + b"API.INFO")
    assert not allows(LABELLED + b"API.STREAM.PURGE.S")
    assert not allows(b"$JS.hub.API.STREAM.GRANTED.API.INFO")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (user(), user(allow=["$GRANT.READ.S.>"])),
        (user(), user("b")),
        (user(), Identity("a")),
        (Identity("a"), user()),
    ],
)
def test_other_grants_close_the_connection_without_an_error(site, old, new):
    peer = site.login(old)
    peer.protocol.reapply_identity(new)
    assert peer.protocol.closed_state is not None
    assert peer.received() == b""


def test_other_lists_apply_to_the_open_connection(site):
    ann = site.login(user())
    ann.send(b"SUB _INBOX.x 2\r\n")
    ann.protocol.reapply_identity(user(publish_deny="$KV.b.a.1", subscribe_deny="_INBOX.x"))
    assert b'Subscription to "_INBOX.x"' in ann.received()
    assert b"denied" in ann.send(pub(b"$KV.b.a.1", b"_INBOX.r"))


def test_a_second_connect_ends_the_restriction(site):
    seen, peer = site.watch(b"x"), site.login(user())
    peer.send(b"CONNECT {}\r\n" + pub(b"x", b"_INBOX.r"))
    assert seen == [(b"x", b"_INBOX.r", b"")]


def test_a_hold_names_the_inbox_as_the_consumer_knows_it(site):
    site.router.settings = replace(site.router.settings, max_pending=1 << 20)
    ann, consumer = site.login(user()), site.login(Identity("admin"))
    consumer.send(b"SUB $JS.ACK.S.c.hold 2\r\n")
    ann.protocol.link.pause_output()
    inbox = ann.protocol.restriction.inbox + b"_INBOX.r"
    site.router.publish("$G", inbox, ACK + b"@job", b"", bytes(200_000))
    site.clock.advance(0.1)
    assert consumer.received().endswith(b" %b\r\n" % inbox)


_DIRECT = (
    b"$KV.b.a.1",
    b"$JS.API.DIRECT.GET.KV_b.$KV.b.a.1",
    b"$JS.API.CONSUMER.MSG.NEXT.S.c",
    ACK,
    b"x.1",
)


_MANY = (*(f"x.{n}.>" for n in range(70)), "x.1", "*.a", "x.*.1")


def test_what_the_subject_decides_needs_no_python_call(monkeypatch):
    monkeypatch.delattr(Restriction, "admit")
    site = Site(native_backend())
    seen, ann = site.watch(b">"), site.login(user(allow=["x.*"]))
    for subject in _DIRECT:
        ann.send(pub(subject, b"_INBOX.r", b"Nats-Msg-Id: 1\r\nKV-Operation: DEL"))
    assert tuple(each[0] for each in seen) == _DIRECT


@pytest.mark.parametrize(
    "allow", [(), (">",), _MANY, ("*.*", "$JS.>", "$KV.>", "x.", "x..1", ">.1", "")]
)
@pytest.mark.parametrize("deny", [(), ("*.b.*.1 queue", "$JS.ACK.*.c.1.>", "x.>")])
def test_the_compiled_router_allows_exactly_what_the_policy_does(allow, deny):
    sites = Site(PythonBackend()), Site(native_backend())
    seen = [each.watch(b">") for each in sites]
    peers = [each.login(user(allow=allow, publish_deny=deny)) for each in sites]
    tokens = (b"*", b">", b"", b"1.1", b"a", b"aa", b"hold", b"$JS", b"$MQTT", b"\0", b"\f")
    parts = (b"Nats-Msg-Id", b"nATS-", b"Nats-Rollup: all", b"Pubsub-", b":", b"\n", b"\r\n", b"\0")
    parts += (b"\r",)
    chance = random.Random(1)
    for _ in range(600):
        row = chance.choice(_DIRECT).split(b".")
        if chance.random() < 0.6:
            at = chance.randrange(len(row))
            row[at : at + 1] = chance.sample(tokens, chance.randrange(2))
        header = b"".join(chance.choices(parts, k=chance.choice((0, 0, 2, 4))))
        line = pub(b".".join(row), chance.choice((b"", b"_INBOX.r", b"_INBOX")), header)
        assert (peers[0].send(line), seen[0][-1:]) == (peers[1].send(line), seen[1][-1:]), line
    assert seen[0] == seen[1]
    assert 100 < sites[1].context.registry.totals.grant_denials < 590


def test_the_routers_agree_on_scoped_ids():
    sites = Site(PythonBackend()), Site(native_backend())
    seen = [each.watch(b">") for each in sites]
    peers = [each.login(user()) for each in sites]
    lines = (b"Nats-Msg-Id: 1", b"Nats-Msg-Id:\t2 ", b"Nats-Msg-Id: ", b"nats-msg-id: 3", b"A: b")
    lines += (b"Pubsub-Scoped-Id: forged", b"", b"A: \r", b": b", b"\xc3\xa4: b")
    for chosen in product(lines, repeat=3):
        line = pub(b"$KV.b.a.1", b"_INBOX.r", b"\r\n".join(chosen))
        assert (peers[0].send(line), seen[0][-1:]) == (peers[1].send(line), seen[1][-1:]), line
    scope, names = peers[0].protocol.restriction.id_scope, (b"Nats-Msg-Id", b"Pubsub-Scoped-Id")
    found = {tuple(get_header(each[2], name) for name in names) for each in seen[1]}
    assert found == {(None, None), (b"", None), (b"1", scope + b"1"), (b"2", scope + b"2")}


@pytest.mark.parametrize(
    ("pattern", "reply", "account", "reason"),
    [
        (b"push.x", ACK + b"@$KV.b.z", "$G", ""),
        (b"push.* group", b"_GR_.cccccc.ssssss.%b@job" % ACK, "$G", ""),
        (b"push.>", b"$JS.ACK._.hash.S.c.1.1.1.1.0@job", "$G", ""),
        (b"push.x", b"$JS.FC.S.c.1", "$G", ""),
        (b"push.x", b"$JS.FC._.hash.S.c.1", "$G", ""),
        (b"push.x", b"$JS.ACK.S.d.1.1.1.1.0@secret", "$G", "missing grant $GRANT.CONSUME.S.d"),
        (b"push.x", b"$JS.ACK.S.c.T.d.1.1.1.1.0@secret", "$G", "missing grant $GRANT.CONSUME.T.d"),
        (b"*.x", ACK + b"@secret", "$G", "leading wildcard"),
        (b"push.x", ACK + b"@secret", "exporter", "imports"),
        (b"push.x", b"", "$G", "answer of JetStream"),
    ],
)
def test_a_pushed_message_arrives_or_is_reported(site, log, pattern, reply, account, reason):
    site.router.set_stream_imports("$G", Streams({b"push.x": [("exporter", b"push.x")]}))
    ann = site.login(user(subscribe_allow=">"))
    ann.send(b"SUB %b 2\r\n" % pattern)
    for _ in range(3):
        site.router.publish(account, b"push.x", reply, b"NATS/1.0\r\n%b\r\n" % _GET, b"")
    site.router.flush()
    counts = ann.received().count(b"MSG"), site.context.registry.totals.grant_withheld_msgs
    assert counts == ((0, 3) if reason else (3, 0))
    assert [reason in line for line in log if "Withheld" in line] == [True] * bool(reason)


def test_a_denied_request_to_a_service_has_its_error_headers(site):
    answer = site.login(user()).send(pub(b"prices", b"_INBOX.r"))
    assert get_header(answer, b"Nats-Service-Error-Code") == b"403"
    assert get_header(answer, b"Nats-Service-Error").endswith(b"publish to prices")
