"""What each rule allows, and the reason that it gives for a denial."""

from __future__ import annotations

from functools import partial
from itertools import product

import pytest

from pubsub.grants.consumers import OWNER, shown
from pubsub.grants.labels import LABELLED
from pubsub.grants.publishing import needs_label, own_headers
from pubsub.grants.requests import FIELDS, REQUESTS, Rule
from pubsub.grants.rights import Grants, NotGranted, grants_of
from pubsub.router.subjects import is_valid, matches
from pubsub.values.identity import Permissions
from tests.grants.shop import ALLOW, User, shop

DEAD = "pubsub.dead_letter_subject"


@pytest.fixture
def user():
    return User(shop(), deny=["$KV.B.a.locked", "$JS.API.CONSUMER.NAMES.Q"])


def test_narrowing_is_the_intersection():
    def every(tokens):
        return [".".join(each) for size in (1, 2, 3) for each in product(tokens, repeat=size)]

    patterns = [each for each in every("ab*>") if is_valid(each.encode())]
    matched = {p: {s for s in every("abc") if matches(s.encode(), p.encode())} for p in patterns}
    for granted in patterns:
        grants = Grants("a", [f"$GRANT.READ.S.{granted}", "$GRANT.READ.S.b.*"], ())
        for wanted in patterns:
            try:
                parts = grants.narrow(b"S", [wanted])
            except NotGranted:
                parts = ()
            expected = matched[wanted] & (matched[granted] | matched["b.*"])
            assert {each for part in parts for each in matched[part]} == expected


@pytest.mark.parametrize(
    "entry",
    [">", "READ.*.>", "READ.S.a b", "CONSUME.S.*", "CONSUME.S.a.b", "WRITE.S.>", "ALL.S.a"],
)
def test_invalid_grant_restricts_and_allows_nothing(entry):
    assert grants_of(Permissions(publish_allow=(f"$GRANT.{entry}",)), ["a"]).entries == []


def test_deny_list_revokes_a_grant_and_changes_the_inbox():
    denials = ([], ["$GRANT.WRITE.>"], ["$GRANT.READ.KV_B.$KV.B.x"])
    found = [Grants("a", ["$GRANT.WRITE.KV_B.>"], deny) for deny in denials]
    assert [len(each.entries) for each in found] == [2, 1, 0]
    assert len({each.inbox for each in found}) == 3
    assert not found[0].may_publish(b"other")


def test_publishing_for_mqtt_needs_both_permissions():
    allow = ["$GRANT.NONE", "$MQTT.>", "a.*", "_INBOX.>", "$JS.>"]
    grants = Grants("a", allow, ["a.2", "$MQTT.pub.a.3"])
    assert not needs_label(grants, b"$MQTT.pub.a.1")
    rests = b"b", b"a.2", b"a.3", b"a.*", b"_INBOX.x", b"$JS.API.INFO", b"$MQTT.pub.a.1", b""
    for subject in (b"$MQTT.msgs.a.1", b"$MQTT.rmsgs.a.1", *map(b"$MQTT.pub.".__add__, rests)):
        with pytest.raises(NotGranted):
            needs_label(grants, subject)
    # The server's copies of the message would carry the header, too.
    with pytest.raises(NotGranted):
        own_headers(grants, b"$MQTT.pub.a.1", b"", b"NATS/1.0\r\nNats-Batch-Id: 1\r\n\r\n")


def test_no_permission_opens_what_no_grant_allows():
    grants = Grants("a", [">", "$GRANT.READ.S.>", "$GRANT.CONSUME.S.C"], ())
    never = [f"$JS.{row}" for row, rule in REQUESTS.items() if rule is Rule.NEVER]
    more = ["$JS.hub.API.INFO", "$JS.API.NEW", "$MQTT.pub.a", f"{LABELLED.decode()}API.INFO"]
    for subject in (*never, *more, "$JS.API.DIRECT.GET.S.a..b", "a.*"):
        with pytest.raises(NotGranted):
            needs_label(grants, subject.encode())
    with pytest.raises(NotGranted):
        grants.require_target(b"_INBOX.other")
    assert needs_label(grants, b"$JS.ACK.hub.hash.S.C.1.1.1.1.0")
    for subject in (b"ACK.S.C.1.1.1.1.0", b"API.CONSUMER.MSG.NEXT.S.C", b"API.DIRECT.GET.S.a"):
        assert not needs_label(grants, b"$JS." + subject)


@pytest.mark.parametrize(
    ("api", "body", "reason"),
    [
        ("STREAM.INFO.H", b"", "$GRANT.READ.H.>"),
        ("STREAM.INFO.KV_B", {"subjects_filter": "$KV.B.b.*"}, "$GRANT.READ.KV_B.$KV.B.b.*"),
        ("STREAM.MSG.GET.S", {"seq": 3}, "$GRANT.READ.S.<subject"),
        ("DIRECT.GET.S", {"seq": 3}, "$GRANT.READ.S.<subject"),
        ("DIRECT.GET.S.S.b.1", b"", "$GRANT.READ.S.S.b.1"),
        ("DIRECT.GET.S", {"multi_last": ["S.a.1"] * 3000}, "too many filters"),
        (
            "DIRECT.GET.S",
            {"multi_last": ["S.a" + ".*" * n for n in range(200)]},
            "too many filters",
        ),
        ("STREAM.PURGE.KV_B", b"", "$GRANT.WRITE.KV_B.$KV.B.>"),
        ("STREAM.PURGE.KV_B", {"filter": "$KV.B.a.*"}, "deny list"),
        ("CONSUMER.NAMES.Q", b"", "deny list"),
        ("CONSUMER.INFO.H.none", b"", "$GRANT.CONSUME.H.none"),
        ("CONSUMER.INFO.S.audit", b"", "$GRANT.CONSUME.S.audit"),
        ("CONSUMER.MSG.NEXT.S.theirs", b"", "another user"),
        ("CONSUMER.DELETE.Q.workers", b"", "shared consumer"),
        ("CONSUMER.RESET.Q.workers", b"", "shared consumer"),
    ],
)
def test_denied_request_gets_the_reason(user, api, body, reason):
    (answer,) = user.send(f"$JS.API.{api}", body)
    assert reason in (answer.json["error"]["description"] if answer.payload else answer.headers[0])
    assert user.world.jetstream._dispatchers["A"].is_idle


@pytest.mark.parametrize(
    ("header", "reason"),
    [
        ("Nats-New: 1", "no grant allows the header"),
        ("nats-trace-dest: other", "publish to other"),
        ("Nats-Trace-Dest: S.b.1", "publish to S.b.1"),
        ("Nats-Schedule: @at 2020-01-01T00:00:00Z", "header Nats-Schedule"),
        ("Nats-Expected-Last-Msg-Id: 1", "Nats-Expected-Stream"),
        ("Nats-Expected-Last-Msg-Id: 1\r\nNats-Expected-Stream: S", "READ.S.>"),
        ("Nats-Batch-Id:\n1", "malformed"),
        ("Nats-Incr: 1\r\nNats-Batch-Id: 1", "in a batch"),
        pytest.param("Nats-TTL: 1\r\n" * 40, "too many", id="many"),
    ],
)
def test_denied_header_gets_the_reason(header, reason):
    with pytest.raises(NotGranted, match=reason):
        own_headers(Grants("a", ALLOW, ()), b"S.a.1", b"", f"NATS/1.0\r\n{header}\r\n\r\n".encode())


def test_side_effects_within_the_grants_work(user):
    assert "permission to publish to S.b.1" in str(user.send("S.b.1"))
    assert "WRITE.KV_B.$KV.B.b" in str(user.send("$KV.B.b"))
    assert "WRITE.KV_B.$KV.B.>" in str(user.send("$KV.B.a.1", b"", "Nats-Rollup: all"))
    assert user.request("STREAM.PURGE.KV_B", {"filter": "$KV.B.a.1"})["purged"] == 1
    letters = user.world.listen("dead.a")
    user.create(metadata={DEAD: "dead.a", "pubsub.dead_letter_move": "true"})
    user.send(user.send("$JS.API.CONSUMER.MSG.NEXT.S.mine")[0].reply, b"+TERM")
    assert [each.payload for each in letters] == [b"own"]
    info = {"config": {}, "dead_letters": {"error": "secret"}}
    assert "secret" not in str(shown(user.grants, info))


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        ({"sourcing": True}, "field sourcing"),
        ({"ack_policy": "flow_control"}, "ack policy"),
        ({"deliver_subject": "S.b.1"}, "_INBOX"),
        ({"filter_subject": "S.b.1"}, "READ.S.S.b.1"),
        ({"metadata": {DEAD: "dead.b"}}, "publish to dead.b"),
        ({"metadata": {"pubsub-config.entries": "x"}}, "metadata"),
        ({"name": "theirs"}, "another user"),
        ({"name": "audit"}, "CONSUME.S.audit"),
        ({"stream": "Q"}, "CONSUME.Q.mine"),
        ({"stream": "Q", "name": "workers"}, "READ.Q.Q.jobs"),
    ],
)
def test_denied_consumer_gets_the_reason(user, config, reason):
    error = user.create(**config)["error"]
    assert (error["code"], user.world.jetstream.accounts["A"].denied) == (403, 1)
    assert reason in error["description"]


def test_lists_and_gets_are_narrowed(user):
    user.create()
    assert user.request("STREAM.NAMES")["streams"] == ["KV_B", "Q", "S"]
    assert user.request("INFO")["streams"] == 0
    assert user.request("CONSUMER.NAMES.S")["consumers"] == ["mine"]
    assert user.request("CONSUMER.LIST.Q")["consumers"][0]["name"] == "workers"
    state = user.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert state["subjects"] == {"S.a.1": 1, "S.a.2": 1, "S.z.open": 2}
    assert user.request("STREAM.MSG.GET.S", {"last_by_subj": ">"})["message"]["seq"] == 5
    for body, count in (({"seq": 1, "batch": 9}, 4), ({"multi_last": [">"]}, 3)):
        *found, _ = user.send("$JS.API.DIRECT.GET.S", body)
        assert (len(found), {each.payload for each in found}) == (count, {b"own", b"open"})


def test_own_consumers_have_an_owner_a_threshold_and_a_limit(user):
    config = user.create(metadata={OWNER: "z"}, deliver_subject="_INBOX.x")["config"]
    assert (config["metadata"][OWNER], config["deliver_subject"]) == ("a", "_INBOX.x")
    assert ["error" in user.create(name) for name in "123"] == [False, False, True]
    assert user.create(**config)["config"] == config
    user.world.advance(31 * 86_400)
    assert user.request("CONSUMER.NAMES.S")["consumers"] == []
    assert "error" not in user.create("3")


def test_shared_consumer_is_created_within_the_read_grant(user):
    user.world.request("CONSUMER.DELETE.Q.workers")
    config = user.create("workers", "Q", metadata={OWNER: "z"})["config"]
    assert (config["filter_subject"], OWNER in config["metadata"]) == ("Q.a.>", False)


@pytest.mark.parametrize("change", ["grants", "retention"])
def test_own_consumer_can_only_be_deleted_after_a_change(user, change):
    create = partial(User.create, stream="KV_B", filter_subject="$KV.B.a.2")
    create(user)
    if change == "grants":
        user = User(user.world, allow=["$GRANT.READ.KV_B.$KV.B.a.1"])
    else:
        config = user.request("STREAM.INFO.KV_B")["config"] | {"retention": "interest"}
        assert "error" not in user.world.request("STREAM.UPDATE.KV_B", config)
    assert "missing grant" in user.send("$JS.API.CONSUMER.MSG.NEXT.KV_B.mine")[0].headers[0]
    assert create(user)["error"]["code"] == 403
    assert user.request("CONSUMER.LIST.KV_B")["consumers"] == []
    assert user.request("CONSUMER.DELETE.KV_B.mine")["success"]


@pytest.mark.parametrize("change", [{"metadata": {}}, {"filter_subjects": ["S.>"]}])
def test_administrator_does_not_take_over_an_own_consumer(user, change):
    body = {"stream_name": "S", "config": user.create()["config"] | change}
    assert user.world.refused("CONSUMER.CREATE.S.mine", body) == 10012


def test_what_nothing_serves_has_no_responders(user):
    user.create()
    for subject in ("API.DIRECT.GET.Q", "API.CONSUMER.MSG.NEXT.S.no", "ACK.d.h.S.mine.1.1.1.1.0"):
        assert [each.headers for each in user.send(f"$JS.{subject}")] == [["NATS/1.0 503"]]


@pytest.mark.parametrize("text", ["", "[", '["a",[1],[]]', '["a",["$GRANT.READ.S.>"],[],"new"]'])
def test_label_that_is_not_understood_allows_nothing(user, text):
    subject = f"{LABELLED.decode()}API.STREAM.INFO.S"
    assert user.world.publish(subject, b"", f"Pubsub-Grants: {text}")["error"]["code"] == 403


@pytest.mark.parametrize("api", ["STREAM.MSG.GET.S", "DIRECT.GET.S"])
def test_field_without_a_row_is_denied(user, api, monkeypatch):
    for rule in (Rule.GET, Rule.DIRECT_GET):
        monkeypatch.setitem(FIELDS, rule, ())
    assert "the field seq" in str(user.send(f"$JS.API.{api}", {"seq": 1}))
