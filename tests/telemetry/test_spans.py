"""Reports about messages as spans."""

from __future__ import annotations

import gzip
import json
from itertools import count
from typing import Any

import pytest

from pubsub.telemetry.spans import MOST_CHILDREN, SpanEvent, SpanFields, convert_report

TRACE, PARENT = 0x4BF92F3577B34DA6A3CE929D0E0E4736, 0x00F067AA0BA902B7
HEADER = {"traceparent": [f"00-{TRACE:032x}-{PARENT:016x}-01"]}
#: 1970-01-01, in nanoseconds
SECOND = 1_000_000_000


def report(*events: dict[str, Any], header: Any = HEADER, kind: int = 0) -> bytes:
    first = {"type": "in", "kind": kind, "cid": 5, "name": "me", "acc": "A", "subj": "x"}
    rows = [
        {"ts": f"1970-01-01T00:00:0{number}.5Z", **event}
        for number, event in enumerate((first, *events))
    ]
    request = {"header": header, "msgsize": 40}
    return json.dumps({"server": {"name": "one"}, "request": request, "events": rows}).encode()


def spans(payload: bytes, encoding: bytes = b"") -> Any:
    return convert_report(payload, encoding, count(1).__next__)


def test_receipt_has_a_child_for_each_delivery() -> None:
    found = spans(
        report(
            {"type": "sm", "to": "y"},
            {"type": "si", "acc": "B", "from": "y", "to": "z"},
            {"type": "js", "stream": "S", "subject": "z"},
            {"type": "eg", "kind": 0, "cid": 6, "sub": "z", "queue": "q", "error": "slow"},
            {"type": "eg", "kind": 1, "cid": 7, "name": "two", "hop": "1"},
        )
    )
    server: dict[str, str | int] = {"nats.server": "one", "messaging.system": "nats"}
    hop = found[-1].span
    assert found == [
        SpanFields(
            "receive", SECOND // 2, 5 * SECOND + SECOND // 2, "server", TRACE, PARENT, 1,
            {
                **server,
                "messaging.destination.name": "x",
                "messaging.message.envelope.size": 40,
                "nats.account": "A",
                "nats.deliveries": 3,
                "nats.connection.kind": "client",
                "nats.connection.id": 5,
                "nats.connection.name": "me",
            },
            [
                SpanEvent("mapped", 1_500_000_000, {"messaging.destination.name": "y"}),
                SpanEvent(
                    "service import",
                    2_500_000_000,
                    {"messaging.destination.name": "z", "nats.account": "B"},
                ),
            ],
        ),
        SpanFields(
            "store", 2_500_000_000, 3_500_000_000, "internal", TRACE, 1, 0,
            {**server, "nats.stream": "S"},
        ),
        SpanFields(
            "deliver", 3_500_000_000, 4_500_000_000, "producer", TRACE, 1, 0,
            {
                **server,
                "nats.connection.kind": "client",
                "nats.connection.id": 6,
                "nats.connection.name": "",
                "nats.subscription": "z",
                "messaging.consumer.group.name": "q",
            },
            error="slow",
        ),
        SpanFields(
            "send", 4_500_000_000, 5_500_000_000, "client", TRACE, 1, hop,
            {
                **server,
                "nats.connection.kind": "route",
                "nats.connection.id": 7,
                "nats.connection.name": "two",
            },
        ),
    ]  # fmt: skip
    assert hop


def test_receipt_at_the_next_server_is_a_child_of_the_hop() -> None:
    *_, hop = spans(report({"type": "eg", "kind": 1, "cid": 7, "hop": "1"}))
    header = {**HEADER, "Nats-Trace-Hop": ["1"]}
    (received,) = spans(report(header=header, kind=1))
    assert (received.trace, received.parent) == (TRACE, hop.span)
    # a client cannot choose its hop
    (received,) = spans(report(header=header))
    assert received.parent == PARENT


def test_number_of_children_is_limited() -> None:
    events = [{"type": "eg", "kind": 0, "cid": 1, "ts": "1970-01-01T00:00:09Z"}] * 200
    received, *children = spans(report(*events))
    assert len(children) == MOST_CHILDREN
    assert received.attributes["nats.deliveries"] == 200


def test_times_have_any_zone_and_precision() -> None:
    event = {"type": "eg", "kind": 0, "cid": 1, "ts": "2026-12-24T09:35:44.123456789+01:00"}
    _, child = spans(report(event))
    assert child.end == 1_798_101_344_123_456_789


def test_reports_may_be_compressed() -> None:
    assert spans(gzip.compress(report()), b"gzip") == spans(report())


@pytest.mark.parametrize(
    "payload",
    [
        b"", b"{}", b"[]", b"5", b"[" * 100_000, b"\xff",
        report(header={"A": ["b"]}),
        report(header={"traceparent": ["00-1-2-01"]}),
        report(header={"traceparent": [f"00-{0:032x}-{PARENT:016x}-01"]}),
        report({"type": "eg", "kind": 0, "cid": 1, "ts": "yesterday"}),
        report({"type": "other"}),
    ],
)  # fmt: skip
def test_other_messages_have_no_spans(payload: bytes) -> None:
    assert not spans(payload)
    assert not spans(payload, b"gzip")


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        (b": 40", b": 1e999"),
        (b": 40", b": NaN"),
        (b'"cid": 5', b'"cid": -Infinity'),
        (b"1970-", b"1969-"),
        (b"1970-", b"9999-"),
    ],
)
def test_report_with_a_number_or_time_out_of_range_has_no_spans(right, wrong) -> None:
    assert spans(report())
    assert spans(report().replace(right, wrong)) == ()
