"""The JetStream requests of a user with subject permissions, and no grants."""

from __future__ import annotations

import json
from itertools import combinations

import pytest
from twisted.internet.task import Clock

from pubsub.auth.permissions import AUTH_SUBJECT, hidden_from_streams, predicates
from pubsub.grants.consumers import DEAD_LETTERS
from pubsub.grants.guarded import RequestPolicy
from pubsub.grants.rights import NotGranted
from pubsub.interfaces import Permissions
from pubsub.router.stream_outlines import StreamOutlines, outline_of
from tests.jetstream.world import World

DENIED = Permissions(publish_deny=("S.>",), subscribe_deny=("S.secret.>", "$KV.B.secret"))
STREAMS = {
    "S": {"subjects": ["S.>"]},
    "OPEN": {"subjects": ["open.>"]},
    "MIRROR": {"mirror": {"name": "S"}},
    "PART": {"sources": [{"name": "S", "filter_subject": "S.open"}, {"name": "PART"}]},
    "RENAMED": {"subjects": ["in.*"], "subject_transform": {"dest": "S.{{wildcard(1)}}.x"}},
}


def consumer(stream="S", **config):
    return f"CONSUMER.CREATE.{stream}.c", {"stream_name": stream, "config": config}


REFUSED = [
    consumer("OPEN", deliver_subject="S.a"),
    consumer("OPEN", Deliver_Subject="$KV.B.key", metadata={"a": "b"}),
    consumer("OPEN", metadata={DEAD_LETTERS: "S.dead"}),
    ("CONSUMER.DURABLE.CREATE.OPEN.c", {"config": {"deliver_subject": "S.a"}}),
    ("CONSUMER.CREATE.OPEN", b'{"config":{"deliver_subject":"S.a"},"config":{}}'),
    ("STREAM.SNAPSHOT.OPEN", {"deliver_subject": "S.a"}),
    consumer(),
    consumer(filter_subject="S.*.a"),
    consumer(filter_subjects=["S.open", "S.secret.a"]),
    consumer(filter_subjects=7),
    consumer("MIRROR"),
    consumer("RENAMED"),
    consumer("KV_B", filter_subject="$KV.B.>"),
    consumer("ELSEWHERE", filter_subject="S.secret.a"),
    ("STREAM.MSG.GET.S", {"seq": 1}),
    ("STREAM.MSG.GET.S", {"last_by_subj": "S.secret.a"}),
    ("DIRECT.GET.S", {"multi_last": ["S.>"]}),
    ("DIRECT.GET.S.S.secret.a", b""),
    ("STREAM.SNAPSHOT.S", {"deliver_subject": "_INBOX.a"}),
    ("STREAM.CREATE.N", {"subjects": ["S.secret.a"]}),
    ("STREAM.CREATE.N", {"mirror": {"name": "S"}}),
    ("STREAM.CREATE.N", {"sources": [{"name": "MIRROR", "subject_transforms": [{"dest": "a.>"}]}]}),
    ("STREAM.RESTORE.N", {"config": {"sources": [{"name": "S"}]}}),
    ("STREAM.UPDATE.OPEN", {"subjects": ["open.>"], "sources": [{"name": "S"}]}),
    ("STREAM.UPDATE.S", {"subjects": ["S.>"], "republish": {"src": ">", "dest": "out.>"}}),
    ("STREAM.UPDATE.S", {"subjects": ["S.open"]}),
]
ALLOWED = [
    consumer("OPEN", deliver_subject="push", metadata={DEAD_LETTERS: "open.dead"}),
    consumer(filter_subject="S.open", deliver_subject="_INBOX.a"),
    consumer(filter_subjects=["S.open", "S.*"]),
    consumer("PART"),
    consumer("ELSEWHERE"),
    consumer("KV_B", filter_subject="$KV.B.open.>"),
    ("CONSUMER.MSG.NEXT.S.c", b"1"),
    ("STREAM.INFO.S", b""),
    ("STREAM.MSG.GET.OPEN", {"seq": 1}),
    ("STREAM.MSG.GET.S", {"seq": 1, "next_by_subj": "S.open"}),
    ("DIRECT.GET.KV_B.$KV.B.open", b""),
    ("STREAM.SNAPSHOT.OPEN", {"deliver_subject": "_INBOX.a"}),
    ("STREAM.CREATE.N", {"subjects": ["n.>"], "mirror": None}),
    ("STREAM.CREATE.N", {"mirror": {"name": "S", "filter_subject": "S.open"}}),
    ("STREAM.CREATE.S", STREAMS["S"]),
    ("STREAM.UPDATE.S", {**STREAMS["S"], "max_msgs": 5}),
]


def allows(permissions, api, body):
    outlines = StreamOutlines(Clock())
    for name, config in STREAMS.items():
        outlines.put("A", name, outline_of(name, config))
    policy = RequestPolicy(
        predicates(permissions).publish,
        hidden_from_streams(permissions),
        outlines.stored("A"),
        lambda name: outlines.find("A", name),
    )
    payload = body if isinstance(body, bytes) else json.dumps(body).encode()
    try:
        policy.check(f"$JS.API.{api}".encode(), b"", payload)
    except NotGranted:
        return False
    return True


@pytest.mark.parametrize(("api", "body"), REFUSED)
def test_request_that_passes_a_deny_list_is_refused(api, body):
    denied = Permissions(publish_deny=("S.>", "$KV.>"), subscribe_deny=DENIED.subscribe_deny)
    assert not allows(denied, api, body)


@pytest.mark.parametrize(("api", "body"), REFUSED)
def test_unrelated_deny_lists_refuse_only_what_cannot_be_checked(api, body):
    is_malformed = b'"config":{}' in body if isinstance(body, bytes) else "7" in str(body)
    unrelated = Permissions(publish_deny=("other",), subscribe_deny=("other",))
    assert allows(unrelated, api, body) != is_malformed


@pytest.mark.parametrize(("api", "body"), ALLOWED)
def test_other_requests_pass(api, body):
    assert allows(DENIED, api, body)


@pytest.mark.parametrize(("entry", "may_read"), [("$JS.API.>", True), (">", False)])
def test_allow_list_that_names_the_api_opens_all_but_passwords(entry, may_read):
    permissions = Permissions((entry,), subscribe_deny=("S.secret.>", AUTH_SUBJECT))
    assert allows(permissions, *consumer()) == may_read
    assert not allows(permissions, "STREAM.CREATE.N", {"subjects": [AUTH_SUBJECT]})


@pytest.mark.parametrize(
    "body",
    [
        b'{"config":{"metadata":{"%b":"S.a","%b":null}}}' % ((DEAD_LETTERS.encode(),) * 2),
        b'{"sources":[%b]}' % b",".join([b"{}"] * 4000),
        b'{"config":[1]}',
        b"\xff",
    ],
    ids=["repeated", "huge", "type", "bytes"],
)
def test_request_that_cannot_be_checked_is_refused(body):
    assert not allows(DENIED, "CONSUMER.CREATE.OPEN", body)
    assert allows(DENIED, "CONSUMER.CREATE.OPEN", b"{}")


def test_no_combination_of_fields_gets_a_denied_message():
    world = World()
    world.stream("S", allow_direct=True)
    for subject in ("S.secret.a", "S.open", "S.secret.b"):
        world.publish(subject, b"x")
    fields = {
        "seq": 1,
        "batch": 5,
        "up_to_seq": 3,
        "start_time": "1970-01-02T00:00:00Z",
        "last_by_subj": "S.open",
        "next_by_subj": "S.open",
        "multi_last": ["S.open"],
    }
    got = {True: "", False: ""}
    for api in ("STREAM.MSG.GET.S", "DIRECT.GET.S", "DIRECT.GET.S.S.open"):
        for body in (dict(each) for n in range(4) for each in combinations(fields.items(), n)):
            answers = world.send(f"$JS.API.{api}", json.dumps(body).encode())
            got[allows(DENIED, api, body)] += repr(answers)
    assert ("S.open" in got[True], "secret" in got[True]) == (True, False)
    assert "secret" in got[False]
