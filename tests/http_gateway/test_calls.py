"""The calls of the HTTP gateway, as users who may make them, and as users who may not."""

from __future__ import annotations

from itertools import islice

import pytest

from pubsub.wire.headers import parse_headers
from tests.http_gateway.caller import GATEWAY, basic
from tests.support.patience import wait_for

CONFIG = """
max_payload: 1MB, stamp_sender: "stamped"
authorization { users: [
  { user: ann, password: secret }
  { user: eve, password: secret, permissions { publish: "public", subscribe: "_INBOX.>" } }
  { user: mute, password: secret, permissions { subscribe: "_MINE.>" } }
  { user: kim, password: secret
    permissions { publish: ["$KV.b.kim", "$JS.API.DIRECT.GET.KV_b.$KV.b.kim"] } }
  { user: sam, password: secret, permissions { subscribe { deny: "H.secret" } } }
  { user: api, password: secret
    permissions { publish: "$JS.API.>", subscribe { deny: "H.secret" } } }
  { user: web, password: secret, allowed_connection_types: [WEBSOCKET] }
] }
streams {
  S { subjects: ["S.*"], max_msg_size: 1000 }, E { subjects: ["E.*"] }, H { subjects: ["H.*"] }
  G { subjects: [G], max_msgs: 2 }, L { subjects: [L] }, D { subjects: [D] }
  N { subjects: ["*.N.N.N.N.N.N.N.N"], no_ack: true }
}
buckets { b { history: 5 }, q { max_keys_per_prefix: 1 } }
"""


class Hook:
    def publishing(self, link, subject, reply, headers, payload):
        return subject != b"dropped"

    def storing(self, account, stream, subject, headers, payload):
        if subject == b"S.broken":
            raise ConnectionError


@pytest.fixture(scope="module")
def lab(shared_lab):
    return shared_lab.start(GATEWAY + CONFIG, jetstream=True, hooks=[Hook()])


@pytest.mark.parametrize(
    ("user", "call", "headers", "status"),
    [
        ("", "POST publish/a", {}, 401),
        ("", "POST publish/a", {"Authorization": basic("ann", "wrong")}, 401),
        ("", "POST publish/a", {"Authorization": "Basic !"}, 401),
        ("", "POST publish/a", {"Authorization": "Bearer " + "x" * 9000}, 431),
        ("", "GET streams/S/events?access_token=x", {}, 401),
        ("web", "POST publish/a", {}, 401),
        ("eve", "POST publish/authentication", {}, 403),
        ("eve", "POST store/S.a", {}, 403),
        ("eve", "POST request/a", {}, 403),
        ("eve", "GET kv/b/k", {}, 403),
        ("eve", "PUT kv/b/k", {}, 403),
        ("eve", "DELETE kv/b/k", {}, 403),
        ("eve", "GET streams/S/events", {}, 403),
        ("eve", "GET streams/S/events", {"Last_Event_ID": "1"}, 403),
        ("kim", "GET kv/b/k", {}, 403),
        ("mute", "POST store/S.a", {}, 403),
        ("ann", "POST publish/dropped", {}, 403),
        ("ann", "POST store/dropped", {}, 403),
        ("ann", "POST publish/$NRG.x", {}, 403),
        ("ann", "POST publish/a", {"Origin": "https://b.test"}, 403),
        ("ann", "POST publish/a", {"Origin": "null"}, 403),
        ("ann", "OPTIONS publish/a", {"Origin": "http://a.test"}, 403),
        ("ann", "GET kv/b/k", {"Sec_Fetch_Site": "cross-site"}, 403),
        ("ann", "POST publish/a%200%0D%0A%0D%0APUB%20b", {}, 400),
        ("ann", "POST publish/a.*", {}, 400),
        ("ann", "POST publish/%FF", {}, 400),
        ("ann", "POST publish/", {}, 400),
        ("ann", "POST request/a?inbox_prefix=a%0Ab", {}, 400),
        ("ann", "POST request/a?timeout=nan", {}, 400),
        ("ann", "POST request/a?timeuot=1", {}, 400),
        ("ann", "PUT kv/b/a..b", {}, 400),
        ("ann", "PUT kv/b.x/k", {}, 400),
        ("ann", "PUT kv/b/k", {"If_Match": "7"}, 400),
        ("ann", "GET streams/S.x/events", {}, 400),
        ("ann", "GET streams/S/events?subject=a%20b", {}, 400),
        ("ann", "GET streams/S/events?deliver=some", {}, 400),
        ("ann", "GET streams/S/events", {"Last_Event_ID": "-1"}, 400),
        ("ann", "POST publish/" + "a" * 5000, {}, 414),
        ("ann", "POST publish/" + "a" * 17_000, {}, 414),
        ("ann", "POST publish/a", {"A": "x" * 17_000}, 431),
        ("ann", "POST publish/a", {"A" * 300: "x"}, 431),
        ("ann", "POST publish/a?timeout=1&timeout=2", {}, 400),
        ("ann", "POST publish/a", {"Nats_Header_": "x"}, 400),
        ("ann", "POST store/S.a", {"If_Match": '"1"'}, 400),
        ("ann", "POST store/S.a", {"Idempotency_Key": "1", "Nats_Header_Nats_Msg_Id": "2"}, 400),
        ("ann", "POST store/S.a", {"Content_Encoding": "gzip"}, 415),
        ("ann", "POST request/$JS.API.CONSUMER.MSG.NEXT.S.c", {}, 400),
        ("ann", "PUT kv/b/k", {"Content_Encoding": "gzip"}, 415),
        ("ann", "PUT kv/b/k", {"Content_Range": "bytes 6-8/9"}, 400),
        ("ann", "PUT kv/b/k", {"nats_header_kv_operation": "DEL"}, 400),
        # the bucket allows none
        ("ann", "PUT kv/b/k", {"nats_header_nats_ttl": "1h"}, 400),
        ("ann", "GET publish/a", {}, 405),
        ("ann", "GET nothing", {}, 404),
        ("ann", "GET kv/b/missing", {}, 404),
        ("ann", "GET kv/missing/k", {}, 404),
        ("ann", "PUT kv/missing/k", {}, 404),
        ("ann", "GET streams/MISSING/events", {}, 404),
        ("ann", "POST store/S.a", {"Nats_Header_Nats_Expected_Last_Sequence": "999"}, 412),
        ("ann", "POST store/S.a", {"Nats_Header_A": "x" * 1000}, 413),
        ("ann", "POST store/$JS.API.INFO", {}, 502),
        ("ann", "POST store/nowhere", {}, 503),
        ("ann", "POST request/nobody", {}, 503),
    ],
)
def test_a_refusal_is_json_and_leaves_the_connection_usable(lab, user, call, headers, status):
    caller = lab.caller(user)
    for _ in range(2):
        reply = caller(call, **headers)
        assert (reply.status, reply.json()["error"]["code"]) == (status, status), reply.body
    assert ("WWW-Authenticate" in reply.headers) == (status == 401)
    assert "Access-Control-Allow-Origin" not in reply.headers
    assert caller("POST publish/public", Authorization=basic("eve")).status == 204


def test_a_message_has_the_body_and_only_the_headers_that_are_meant_for_it(lab):
    reader, caller = lab.nats("ann", "stamped"), lab.caller("mute")
    body = b"\r\nPUB stamped 0\r\n\r\n\xff"
    headers = {"Nats_Header_Size": "L", "Nats_Header_Pubsub_User": "ann", "traceparent": "00"}
    assert caller("POST publish/stamped", body, Cookie="a=b", **headers).status == 204
    _, reply, block, payload, _ = reader.receive()
    assert (reply, payload) == ("", body)
    assert dict(parse_headers(block).fields) == {
        b"Size": b"L", b"traceparent": b"00", b"Pubsub-User": b"mute", b"Pubsub-Account": b"$G",
    }  # fmt: skip
    assert (
        caller("POST publish/stamped", iter([b"a", b"b"]), Authorization=basic("ann")).status == 204
    )
    assert reader.receive()[2:4] == (
        b"NATS/1.0\r\nPubsub-User: ann\r\nPubsub-Account: $G\r\n\r\n",
        b"ab",
    )


def test_header_names_keep_their_case_unless_it_is_known_or_lost(lab):
    names = {
        "Nats-Header-Nats-Ttl": b"Nats-TTL",
        "nats-header-nats-schedule-ttl": b"Nats-Schedule-TTL",
        "Nats-Header-orderID": b"orderID",
        "nats-header-shoe-size": b"Shoe-Size",
    }
    reader = lab.nats("ann", "names")
    assert lab.caller("ann")("POST publish/names", **dict.fromkeys(names, "1")).status == 204
    assert [*dict(parse_headers(reader.receive()[2]).fields)] == [*names.values()]


def test_a_message_can_be_retried_when_a_hook_of_its_stream_fails(lab, logged_failures):
    assert lab.caller("ann")("POST store/S.broken").status == 503
    logged_failures.flush(ConnectionError)


def test_a_message_is_stored_once(lab):
    caller = lab.caller("mute")
    first, second = (
        caller("POST store/S.a?inbox_prefix=_MINE", b"x", Idempotency_Key="k").json() for _ in "12"
    )
    assert first["stream"] == "S"
    assert second == {**first, "duplicate": True}


def test_a_reply_is_never_rendered_and_a_late_one_answers_no_other_call(lab):
    service, caller = lab.nats("ann", "echo"), lab.caller("ann")
    assert caller("POST request/echo?timeout=0.2").status == 504
    late = service.receive()[1]
    for headers, status in ("Content-Type: text/html\r\nSet-Cookie: a", 200), ("A: \0", 502):
        caller.begin("POST request/echo", b"?", Origin="https://a.test")
        service.publish(late, b"late")
        service.publish(service.receive()[1], b"<script>", headers=headers)
        reply = caller.answer()
        assert (reply.status, reply.headers["Access-Control-Allow-Origin"]) == (
            status,
            "https://a.test",
        )
        if status == 200:
            assert (reply.body, reply.headers["Nats-Header-Set-Cookie"]) == (b"<script>", "a")
            assert reply.headers.get_all("Content-Type") == ["application/octet-stream"]
            assert (reply.headers["X-Content-Type-Options"], reply.headers["Set-Cookie"]) == (
                "nosniff",
                None,
            )


@pytest.mark.parametrize(("user", "key"), [("ann", "a/b.c"), ("kim", "kim")])
def test_the_revision_of_a_key_is_its_tag(lab, user, key):
    caller = lab.caller(user)

    def call(method, body=None, **headers):
        return caller(f"{method} kv/b/{key}", body, **headers)

    assert call("PUT", b"0", If_Match="*").status == call("PUT", b"0", If_Match='"0"').status == 412
    first = call("PUT", b"1", If_None_Match="*").headers["ETag"]
    assert call("PUT", b"2", If_None_Match="*").status == 412
    read = call("GET")
    assert (read.body, read.headers["ETag"], call("HEAD").headers["ETag"]) == (b"1", first, first)
    assert call("GET", If_None_Match=f'"0", W/{first}').status == 304
    assert call("PUT", b"2", If_Match=f"W/{first}").status == 412
    second = call("PUT", b"", If_Match=f'"0", {first}')
    assert second.headers["ETag"] == f'"{second.json()["revision"]}"' != first
    for method in ("GET", "PUT", "DELETE"):
        assert call(method, If_Match=first).status == 412
    assert call("GET", If_None_Match=first)[::2] == (200, b"")
    assert call("DELETE", If_Match=second.headers["ETag"]).status == 204
    assert (call("GET").status, call("PUT", b"3", If_Match="*").status) == (404, 412)
    assert call("PUT", b"3", If_None_Match="*").status == 200


def test_a_quota_is_no_error_of_the_server(lab):
    answers = [lab.caller("ann")(f"PUT kv/q/{key}", b"x") for key in ("a.1", "a.2", "b.1")]
    assert [each.status for each in answers] == [200, 429, 200]
    assert "max_keys_per_prefix" in answers[1].json()["error"]["description"]


def ids(events, count):
    return [int(each["id"]) for each in islice(events, count)]


def test_events_begin_where_they_are_asked_to(lab):
    writer = lab.caller("ann")
    for subject, body in (
        ("a", b"\n\nevent: x\ndata: y\n\n"),
        ("b", b"\xff"),
        ("a", b""),
        ("b", b""),
    ):
        writer(f"POST store/E.{subject}", body, Nats_Header_K="v")
    first, second = (each["data"] for each in islice(lab.caller("ann").follow("E/events"), 2))
    assert first == {
        "subject": "E.a", "seq": 1, "time": first["time"], "headers": {"K": ["v"]},
        "data": "\n\nevent: x\ndata: y\n\n",
    }  # fmt: skip
    assert second["data_base64"] == "/w=="
    followers = [
        (lab.caller("ann").follow(f"E/events?{query}", Last_Event_ID=last), expected)
        for query, last, expected in [
            ("subject=E.a", "", [1, 3, 5]),
            ("subject=E.a", "1", [3, 5]),
            ("deliver=new", "", [5]),
            ("deliver=last", "", [4, 5]),
            ("deliver=last_per_subject", "", [3, 4, 5]),
            ("last_event_id=2", "", [3, 4, 5]),
            ("last_event_id=1&deliver=new", "4", [5]),
        ]
    ]
    writer("POST store/E.a")
    for events, expected in followers:
        assert ids(events, len(expected)) == expected


def test_events_name_what_is_gone_and_what_is_forbidden(lab, monkeypatch):
    writer = lab.caller("ann")
    for subject in ["G"] * 5 + ["H.a", "H.secret", "H.a"]:
        writer(f"POST store/{subject}")
    events = lab.caller("ann").follow("G/events", Last_Event_ID="1")
    assert next(events) == {"event": "gap", "data": {"from": 2, "to": 3}}
    assert ids(events, 2) == [4, 5]
    assert ids(lab.caller("sam").follow("H/events?subject=H.a"), 2) == [1, 3]
    monkeypatch.setattr("pubsub.http_gateway.events._SILENCE", 0.2)
    monkeypatch.setattr("pubsub.http_gateway.events._PAUSE", 0)
    assert lab.caller("sam")("GET streams/H/events").status == 403
    (only,) = lab.caller("api").follow("H/events", Last_Event_ID="1")
    assert (only["event"], only["data"]["error"]["code"]) == ("failure", 403)


def test_events_cross_batches_and_the_loss_of_their_consumer(lab):
    client, caller = lab.nats("ann"), lab.caller("ann")
    for size in [1] * 300 + [600_000, 100_000, 200_000]:
        client.publish("L", b"x" * size)
    events = caller.follow("L/events")
    assert ids(events, 303) == [*range(1, 304)]
    (name,) = client.request("$JS.API.CONSUMER.NAMES.L")["consumers"]
    assert client.request(f"$JS.API.CONSUMER.DELETE.L.{name}")["success"]
    client.publish("L", b"x")
    assert ids(events, 1) == [304]
    caller.close()
    wait_for(lambda: not client.request("$JS.API.CONSUMER.NAMES.L")["total"], "the removal")


def test_a_subject_with_line_breaks_is_text_in_its_event(lab):
    client, subject = lab.nats("ann"), "\va\u2028b" + ".N" * 8
    client.publish(subject, b"x")
    assert next(lab.caller("ann").follow("N/events"))["data"]["subject"] == subject


def test_events_end_with_the_reason(lab):
    events = lab.caller("ann").follow("D/events")
    assert lab.nats("ann").request("$JS.API.STREAM.DELETE.D")["success"]
    (last,) = events
    assert (last["event"], last["data"]["error"]["code"]) == ("failure", 404)
