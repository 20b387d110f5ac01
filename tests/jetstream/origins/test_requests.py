"""The requests for consumers of an origin, and their answers."""

from __future__ import annotations

import json

import pytest

from pubsub.interfaces import InternalMessage
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.origins.requests import (
    ConsumerAnswer,
    OriginRequests,
    OriginStart,
    api_subject,
)
from pubsub.jetstream.streams.config import StreamSource


def _requests(kind: str = "MIRROR", **fields: object) -> OriginRequests:
    source = StreamSource.from_json({"name": "O", **fields})
    return OriginRequests(kind, source, "hash", {"_nats.mirror.stream": "M"})


def test_the_request_is_that_of_nats_server() -> None:
    request = _requests().next(5, OriginStart(7), "")
    assert request.subject == b"$JS.API.CONSUMER.CREATE.O"
    # except that a mirror of nats-server does not request the identity
    level = b"NATS/1.0\r\nNats-Required-Api-Level: 5\r\n"
    assert request.headers == level + b"Nats-Stream-Identity: \r\n\r\n"
    body = json.loads(request.payload)
    subject = body["config"].pop("deliver_subject")
    assert subject.startswith("$JS.M.")
    assert len(subject) == 14
    assert body == {
        "stream_name": "O",
        "config": {
            "name": "JS_MIRROR_hash",
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": 7,
            "ack_policy": "none",
            "ack_wait": 79_200_000_000_000,
            "max_deliver": 1,
            "replay_policy": "instant",
            "flow_control": True,
            "idle_heartbeat": 1_000_000_000,
            "inactive_threshold": 10_000_000_000,
            "num_replicas": 0,
            "direct": True,
            "sourcing": True,
            "metadata": {"_nats.mirror.stream": "M"},
        },
    }


def test_a_source_sends_the_known_identity_of_its_origin() -> None:
    headers = _requests("SRC").next(5, OriginStart(), "abc").headers
    assert headers.endswith(b"Nats-Stream-Identity: abc\r\n\r\n")
    assert b"Identity" not in _requests("SRC").next(4, OriginStart(), "abc").headers


def test_an_old_server_gets_a_request_without_new_fields() -> None:
    request = _requests().next(0, OriginStart(time=5), "")
    config = json.loads(request.payload)["config"]
    assert request.headers == b""
    assert "sourcing" not in config
    assert len(config["name"]) == len("JS_MIRROR_hash_12345678")
    assert config["opt_start_time"] == "1970-01-01T00:00:00.000000005Z"


@pytest.mark.parametrize(
    ("fields", "end", "filters"),
    [
        ({"filter_subject": "a.*"}, ".JS_MIRROR_hash.a.*", ("a.*", None)),
        ({"subject_transforms": [{"src": "a", "dest": "b"}]}, ".JS_MIRROR_hash.a", ("a", None)),
        ({"subject_transforms": [{"src": "", "dest": "b"}]}, "", (None, None)),
        ({"subject_transforms": [{"src": "a"}, {"src": "b"}]}, "", (None, ["a", "b"])),
    ],
)
def test_a_single_filter_is_a_part_of_the_subject(
    fields: dict[str, object], end: str, filters: tuple[object, object]
) -> None:
    request = _requests(**fields).next(5, OriginStart(), "")
    assert request.subject.decode() == f"$JS.API.CONSUMER.CREATE.O{end}"
    config = json.loads(request.payload)["config"]
    assert (config.get("filter_subject"), config.get("filter_subjects")) == filters


def test_external_subjects_lead_to_another_account_or_domain() -> None:
    external = {"api": "$JS.hub.API", "deliver": "to.us"}
    request = _requests(external=external).next(5, OriginStart(), "")
    assert request.subject == b"$JS.hub.API.CONSUMER.CREATE.O"
    assert json.loads(request.payload)["config"]["deliver_subject"].startswith("to.us.M.")


def test_an_existing_consumer_is_reset() -> None:
    requests = _requests(consumer={"name": "c", "deliver_subject": "to"})
    request = requests.next(5, OriginStart(7), "")
    assert (request.subject, request.payload) == (b"$JS.API.CONSUMER.RESET.O.c", b"")
    assert requests.deliver_subject == "to"
    assert requests.is_given
    assert requests.deletion() is None


def test_an_own_consumer_can_be_deleted() -> None:
    request = _requests().deletion()
    assert request is not None
    assert request.subject == b"$JS.API.CONSUMER.DELETE.O.JS_MIRROR_hash"


def test_dots_at_the_end_of_prefixes_are_ignored() -> None:
    source = StreamSource.from_json({"name": "O", "external": {"api": "a.", "deliver": ""}})
    assert api_subject(source, "X") == b"a.X"


def test_an_answer_describes_the_consumer() -> None:
    config = {"deliver_subject": "$JS.M.x", "ack_policy": "none", "sourcing": True}
    config["idle_heartbeat"] = 2_000_000_000
    fields = {"name": "c", "config": config, "delivered": {"stream_seq": 5}, "num_pending": 3}
    headers = b"NATS/1.0\r\nNats-Stream-Identity: abc\r\n\r\n"
    answer = ConsumerAnswer.read(InternalMessage(b"", b"", headers, json.dumps(fields).encode()))
    assert answer == ConsumerAnswer(b"c", "$JS.M.x", 5, False, 3, "none", 2.0, True, "abc")


@pytest.mark.parametrize(
    ("payload", "number"),
    [
        (b"x", 10025),
        (b"{}", 10025),
        (b'{"config":{},"delivered":5}', 10025),
        (b'{"error":{"err_code":10059,"code":404,"description":"stream not found"}}', 10059),
        (b'{"error":{"err_code":"x"}}', 0),
    ],
)
def test_other_answers_are_errors(payload: bytes, number: int) -> None:
    with pytest.raises(ApiError) as raised:
        ConsumerAnswer.read(InternalMessage(b"", b"", b"", payload))
    assert raised.value.problem.number == number
