"""Two servers differ only in what a user may not read. Whatever it sends, it gets the same from
both, and changes nothing of others."""

from __future__ import annotations

import json
import struct
from contextlib import ExitStack
from random import Random
from typing import Any

import pytest

from pubsub.admin.main import main
from pubsub.grants import publishing
from pubsub.grants.requests import REQUESTS, Rule
from pubsub.grants.rights import Grants
from pubsub.jetstream.api.restriction import RequestRestriction, _NarrowedGet
from pubsub.jetstream.consumers.pull import PullRequests
from pubsub.jetstream.consumers.removed import RemovedMessages
from pubsub.jetstream.streams.direct import GetRequest
from tests.grants.carts import CONFIG, Shop
from tests.grants.shop import User, shop
from tests.http_gateway.conftest import Lab
from tests.jetstream.world import World, file_store
from tests.mqtt.device import LastWill, expiry, text
from tests.support.needs.router import native_backend
from tests.support.patience import wait_for
from tests.support.thorough import rounds

_ENDS = ("a.1", "a.2", "a.>", "b.1", "c.1", "b.>", "*.1", "*.*", ">", "*.open", "a..1", ">.a")
_CAPACITY = 20
_QUOTA = {"pubsub.max_msgs_per_prefix": "6", "pubsub.prefix_tokens": "2"}
_ROWS = [row for row, rule in REQUESTS.items() for _ in range(1 if rule is Rule.NEVER else 4)]
_ROWS += ["API.DIRECT.GET.S", "API.STREAM.MSG.GET.S", "API.STREAM.INFO.S"] * 8


def _message(chance: Random) -> tuple[Any, ...]:
    pick = chance.choice
    stream = pick(("S", "S", "S", "S", "KV_B", "KV_B", "Q", "H", "*"))
    name = pick(("mine", "more", "theirs", "audit", "workers"))
    prefix = stream.replace("KV_", "$KV.")
    one, two = (pick((f"{prefix}.{pick(_ENDS)}",) * 8 + (">", "")) for _ in range(2))
    seq = chance.randrange(1, 8)
    if chance.random() < 0.2:
        return _publication(chance, stream, prefix, one)
    row = pick(_ROWS)
    tokens = {"S": stream, "C": name, "*": pick("12"), ">": one or "x"}
    config = {
        **pick(({}, {"filter_subject": one}, {"filter_subjects": [one, two]})),
        **pick(({}, {"deliver_subject": "_INBOX.in.push"}, {"deliver_subject": "H.pushed"})),
        **pick(({}, {}, {"durable_name": name}, {"name": name}, {"direct": True})),
        **pick(({}, {}, {"deliver_policy": "last_per_subject"}, {"FILTER_SUBJECT": two})),
        "ack_policy": pick(("none", "explicit", "explicit")),
    }
    gets: list[Any] = [b"", {"seq": seq}, {"last_by_subj": one}, {"next_by_subj": one, "seq": seq}]
    gets += [{"seq": seq, "batch": pick((-1, 9))}, {"multi_last": [one, two]}]
    gets += [{"start_time": "2020-01-01T00:00:00Z", "batch": pick((0, 9))}]
    bodies: dict[Rule, list[Any]] = {
        Rule.GET: gets,
        Rule.DIRECT_GET: gets,
        Rule.CREATE: [{"stream_name": stream, "config": config}],
        Rule.STREAM: [{"subjects_filter": one, "deleted_details": True}],
        Rule.STREAMS: [b"", {"subject": one}],
        Rule.PURGE: [b"", {"filter": one}, {"filter": one, "keep": 1}, {"seq": seq}],
        Rule.PULL: [b"", {"batch": 9, "no_wait": True}],
        Rule.ACK: [b"", b"+NXT 5", b"+TERM", b"-NAK"],
    }
    body = pick(bodies.get(REQUESTS[row], [b"", b"", {"seq": seq}]))
    if chance.random() < 0.1:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        body = pick((data[:-1], data.upper(), b"x" + data, b"null", data + b" " * 70_000))
    forged = ['Pubsub-Grants: ["z",["$GRANT.READ.S.>"],[]]'] * (chance.random() < 0.1)
    return "$JS." + ".".join(tokens.get(each, each) for each in row.split(".")), body, *forged


def _publication(chance: Random, stream: str, prefix: str, other: str) -> tuple[Any, ...]:
    schedule, last = "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Expected-Last-"
    headers = chance.choice(
        (
            [],
            ["Nats-Incr: 0"],
            ["Nats-Msg-Id: order-1"],
            [f"Nats-Rollup:{chance.choice(('all', ' ALL', ' sub'))}", "Nats-Rollup: sub"],
            [f"{last}Msg-Id: x"],
            [f"Nats-Msg-Id: secret-{chance.choice('bc')}1"],
            [f"{last}Subject-Sequence: 99", f"{last}Subject-Sequence-Subject: {other}"],
            [schedule, f"Nats-Schedule-Target: {other}"],
            [schedule, "Nats-Schedule-Target: S.a.2", f"Nats-Schedule-Source: {other}"],
        )
    )
    if headers == ["Nats-Incr: 0"]:
        return "N.1", b"", *headers
    subject = chance.choice((f"{prefix}.a.1", f"{prefix}.a.1", other or "x"))
    if schedule in headers:
        subject, headers = f"{prefix}.a.plan", [*headers, f"{last}Subject-Sequence: 0"]
    return subject, b"new", *headers, f"Nats-Expected-Stream: {stream}"


def _dead_letter(user: User, target: str) -> None:
    """Take the steps to a dead letter, which random requests would hardly ever find."""
    if "error" not in user.create("dying", metadata={"pubsub.dead_letter_subject": target}):
        user.send(user.send("$JS.API.CONSUMER.MSG.NEXT.S.dying")[0].reply, b"+TERM")
        user.request("CONSUMER.DELETE.S.dying")


def _change_roles(user: User, other: str) -> None:
    """Use a consumer with a role that reads everything, while a pull without that role waits. Then
    pull without it, when the messages are due again."""
    pull = "$JS.API.CONSUMER.MSG.NEXT.S.more"
    user.create("more", deliver_policy="new")
    user.send(pull)
    user.world.publish(f"S.{other}.3", b"secret")
    User(user.world, allow=["$GRANT.READ.S.>"]).send(pull, {"no_wait": True})
    user.world.advance(31)
    user.send(pull, {"no_wait": True})


def _of_others(world: World) -> object:
    """The messages that the user may not remove or write, and the consumers of others."""
    streams = world.jetstream.accounts["A"].streams
    messages = [
        (name, seq, subject)
        for name, hosted in streams.items()
        for seq in range(1, hosted.stream.store.last_seq + 1)
        if (subject := hosted.stream.store.subject_of(seq))
        and not subject.startswith((b"S.a.", b"$KV.B.a.", b"Q.jobs", b"N."))
    ]
    infos = [world.request(f"CONSUMER.INFO.S.{name}") for name in ("audit", "theirs")]
    # The second delivery is pending. The first is a message of the user, which it may roll up.
    return messages, [
        (info["config"], info["delivered"]["consumer_seq"], info["ack_floor"]["consumer_seq"] < 2)
        for info in infos
        if "error" not in info
    ]


def _flood(user: User) -> None:
    """Publish more than the stream can hold, on ever new subjects."""
    for number in range(_CAPACITY):
        user.send(f"S.a.flood.{number}")


def _play(seed: int, other: str) -> list[Any]:
    with pytest.MonkeyPatch.context() as patch:
        names = Random(0)
        patch.setattr("secrets.token_hex", lambda size: names.randbytes(size).hex())
        limits = {"max_msgs": _CAPACITY, "metadata": _QUOTA, "allow_msg_schedules": False}
        limits = ({}, {**limits, "discard": "old"}, {**limits, "discard": "new"})[seed % 3]
        chance, world = Random(seed), shop(other, **limits)
        _change_roles(user := User(world), other)
        before = _of_others(world)
        _dead_letter(user, ("dead.a", "H.dead")[seed % 2])
        seen = [(sent, user.send(*sent)) for sent in (_message(chance) for _ in range(80))]
        if limits:
            _flood(user)
        world.advance(2)
        user.send("$JS.API.DIRECT.GET.S", {"seq": 1, "batch": 99})
        assert _of_others(world) == before, "interference"
        # The user may have sent this id, and has tried to fill the stream.
        ack = world.publish("S.y.1", b"", "Nats-Msg-Id: order-1")
        assert ack.keys() == {"stream", "seq"}, "interference"
        world.close()
        return [*seen, user.got]


def _check(seeds: int) -> None:
    for seed in range(seeds):
        for one, other in zip(_play(seed, "b"), _play(seed, "c"), strict=True):
            assert one == other, f"interference with seed {seed}"


@pytest.mark.parametrize("is_compiled", [False, True])
def test_user_learns_and_changes_nothing_of_others(is_compiled, monkeypatch):
    if is_compiled:
        monkeypatch.setattr(World, "backend", native_backend())
        monkeypatch.setattr(World, "files", staticmethod(file_store))
    _check(rounds(15, 300))


def _unchanged(*arguments: Any) -> Any:
    return arguments[-1]


_CHECKS = [
    *((RequestRestriction, name, _unchanged) for name in ("check_message", "check_consumer")),
    *((RequestRestriction, name, _unchanged) for name in ("purge", "config")),
    *((Grants, name, _unchanged) for name in ("covers", "may_publish", "require_target")),
    (RequestRestriction, "narrow", lambda self, *filters: filters),
    (_NarrowedGet, "selection", GetRequest.selection),
    (publishing, "with_scoped_id", _unchanged),
    (RemovedMessages, "_drop_unselected", _unchanged),
    (PullRequests, "end_all", lambda *_, **__: None),
]


@pytest.mark.parametrize(("owner", "name", "stub"), _CHECKS, ids=[each[1] for each in _CHECKS])
def test_property_fails_without_a_check(owner, name, stub, monkeypatch):
    monkeypatch.setattr(owner, name, stub)
    with pytest.raises(AssertionError, match="interference"):
        _check(40)


@pytest.mark.parametrize(
    "name",
    [
        "rollup",
        "incr",
        "schedule schedule-target",
        "expected-last-msg-id",
        "expected-last-subject-sequence-subject",
    ],
)
def test_property_fails_without_the_rule_for_a_header(name, monkeypatch):
    for each in name.split():
        monkeypatch.setitem(publishing.HEADERS, f"nats-{each}".encode(), publishing.Need.NOTHING)
    with pytest.raises(AssertionError, match="interference"):
        _check(40)


@pytest.mark.parametrize("seed", [1, 2], ids=["discard old", "discard new"])
def test_property_fails_without_the_quota(seed, monkeypatch):
    monkeypatch.setitem(_QUOTA, "pubsub.max_msgs_per_prefix", "1000")
    with pytest.raises(AssertionError, match="interference"):
        _play(seed, "b")


# each way in which a user can have a message published, on a whole server

_SENDERS = """users: [
    { user: eve, password: secret, permissions: $SENDER }
    { user: bob, password: secret, permissions: $SENDER }
"""
_SENDER = """SENDER: {
  publish: ["T.>", "via.>", "$MQTT.pub.T.>"]
  streams { T { read: ">" }, via { read: ">" } }
}
"""


@pytest.fixture(scope="module", params=["auto", "python"])
def site(request, tmp_path_factory):
    """All ways lead to the stream ``T``, some of them through the stream ``via``."""
    directory = tmp_path_factory.mktemp("ways")
    config = f"router: {request.param}\n{_SENDER}{CONFIG.replace('users: [', _SENDERS)}"
    with ExitStack() as stack:
        site = Shop(Lab(stack, directory))
        site.start(config)
        site.admin.stream("via", republish={"src": "via.republish", "dest": "T.republish"})
        source = {"name": "via", "filter_subject": "via.source"}
        site.admin.stream(
            "T",
            sources=[source],
            duplicate_window=10**12,
            allow_atomic=True,
        )
        yield site


def _properties(headers):
    return b"".join(b"\x26" + text(name) + text(value) for name, value in headers.items())


def _lines(headers):
    return "\r\n".join(map(": ".join, headers.items()))


def _nats(subject, more=()):
    def send(site, headers):
        site.lab.nats("eve").publish(subject, b"x", headers=_lines(headers | dict(more)))

    return send


def _http(verb):
    def send(site, headers):
        named = {f"Nats_Header_{name}".replace("-", "_"): value for name, value in headers.items()}
        assert site.lab.caller("eve")(f"POST {verb}/T.x", **named).status < 300

    return send


def _mqtt(qos, retain=False, clean=True):
    def send(site, headers):
        device = site.device("eve", "device", clean=clean)
        assert not device.publish("T/x", qos=qos, retain=retain, properties=_properties(headers))

    return send


def _will(qos, retain=False, delay=0, is_taken_over=False):
    def send(site, headers):
        properties = _properties(headers) + struct.pack(">BI", 0x18, delay)
        will = LastWill("T/x", qos=qos, retain=retain, properties=properties)
        device = site.device("eve", "dying", will=will, properties=expiry(3600 * bool(delay)))
        if delay or not is_taken_over:
            device.leave(b"\x04")
        if is_taken_over:
            # A clean start ends the session, and so the delay of the will that it has stored.
            site.device("eve", "dying")

    return send


def _dead_letter_of(site, headers):
    eve = site.app(user="eve", password="secret")
    eve(eve.js.publish("via.dead", b"x", headers=headers))
    metadata = {"pubsub.dead_letter_subject": "T.x"}
    eve(eve.js.add_consumer("via", durable_name="c", filter_subject="via.dead", metadata=metadata))
    job = eve(eve.client.request("$JS.API.CONSUMER.MSG.NEXT.via.c", b"", 60, old_style=True))
    eve(job.term())
    eve(eve.client.flush())


def _replay(site, headers):
    letter = {"Dead-Letter-Stream": "T", "Dead-Letter-Subject": "T.x", **headers}
    eve = site.app(user="eve", password="secret")
    seq = eve(eve.js.publish("via.letter", b"x", headers=letter)).seq
    url = site.lab.server.url.replace("//", "//eve:secret@")
    assert not main(["replay", "--server", url, "via", "--seq", str(seq), "--keep", "--yes"])


_BATCH = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
#: Schedules are missing, since no grant allows them: see ``_publication``.
_WAYS = {
    "publish": _nats("T.x"),
    "batch": _nats("T.x", _BATCH),
    "republish": _nats("via.republish"),
    "source": _nats("via.source"),
    **{f"HTTP {verb}": _http(verb) for verb in ("publish", "store")},
    **{f"QoS {qos}": _mqtt(qos) for qos in range(3)},
    "QoS 2 of a session": _mqtt(2, clean=False),
    "retained": _mqtt(1, retain=True),
    "from NATS to MQTT": _nats("$MQTT.pub.T.x", {"Nmqtt-Retain": "1"}),
    **{f"will with QoS {qos}": _will(qos) for qos in range(3)},
    "retained will": _will(1, retain=True),
    "will at a takeover": _will(1, is_taken_over=True),
    "stored will": _will(1, delay=3600, is_taken_over=True),
    "dead letter": _dead_letter_of,
    "replay": _replay,
}


@pytest.mark.parametrize("way", _WAYS)
def test_no_way_of_publishing_suppresses_the_messages_of_others(site, way):
    admin, bob = site.admin, site.lab.nats("bob")
    probe = bob.request("T.probe", headers=f"Nats-Msg-Id: {way} probe")["seq"]
    scoped = admin(admin.js.get_msg("T", probe)).headers["Pubsub-Scoped-Id"].removesuffix(" probe")
    admin.api("STREAM.PURGE.T")
    # One message has only the id, and the other one also claims the scope of its victim.
    for number, claim in enumerate(({}, {"Pubsub-Scoped-Id": f"{scoped} 1"})):
        own, count = f"{way} {number}", admin.messages("T")
        _WAYS[way](site, {"Nats-Msg-Id": own, **claim})
        wait_for(lambda count=count: admin.messages("T") > count, "the message")
        for other in bob, site.lab.nats("admin"):
            assert "duplicate" not in other.request("T.other", headers=f"Nats-Msg-Id: {own}")
