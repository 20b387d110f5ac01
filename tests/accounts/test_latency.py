"""Service latency: the published metrics."""

from __future__ import annotations

import json
from typing import Any

import pytest
from zope.interface.verify import verifyObject

from pubsub.accounts.latency import METRIC_TYPE, LatencyObserver, tracing_headers
from pubsub.interfaces import IServiceObserver
from pubsub.values.accounts import LatencyOptions

NOW = 1_700_000_000.0
#: identifies the link of the responder
SERVICE: Any = "service"


class Client:
    """A client whose round trip takes two milliseconds."""

    def __init__(self, name: str, rtt: int = 2_000_000) -> None:
        self.name = name
        self.rtt = rtt

    def request_info(self, detailed: bool) -> bytes:
        info: dict[str, Any] = {"acc": self.name}
        if self.rtt:
            info["rtt"] = self.rtt
        if detailed:
            info["host"] = "1.2.3.4"
        return json.dumps(info).encode()


class World:
    """One observer; links are called by the names of their clients."""

    def __init__(self, sampling: int = 100, share: bool = False, draw: int = 0) -> None:
        self.now = 0.0
        self.clients = {"asker": Client("ASKER"), "service": Client("SERVICE", 1_000_000)}
        self.published: list[tuple[bytes, dict[str, Any]]] = []
        self.observer = LatencyObserver(
            LatencyOptions("lat", sampling),
            share,
            self.clients.get,  # type: ignore[arg-type]
            lambda subject, payload: self.published.append((subject, json.loads(payload))),
            lambda: NOW + self.now,
            lambda: self.now,
            lambda below: draw,
        )
        verifyObject(IServiceObserver, self.observer)

    def request(self, reply: bytes = b"_R_.x", headers: bytes = b"", link: Any = "asker") -> Any:
        return self.observer.requested(link, reply, headers)

    def metric(self) -> dict[str, Any]:
        ((subject, metric),) = self.published
        assert subject == b"lat"
        assert len(metric.pop("id")) == 22
        assert metric.pop("type") == METRIC_TYPE == "io.nats.server.metric.v1.service_latency"
        return metric


def test_answered_request_is_measured() -> None:
    """The service time does not include the round trip to the service; the fields have Go's
    order."""
    world = World()
    token = world.request()
    assert token is not None
    world.now = 0.010
    world.observer.answered(token, SERVICE, b"_R_.x")
    assert list(world.published[0][1]) == [
        "type", "id", "timestamp", "status", "requestor", "responder",
        "start", "service", "system", "total",
    ]  # fmt: skip
    assert world.metric() == {
        "timestamp": "2023-11-14T22:13:20.01Z",
        "status": 200,
        "requestor": {"acc": "ASKER", "rtt": 2_000_000},
        "responder": {"acc": "SERVICE", "rtt": 1_000_000, "host": "1.2.3.4"},
        "start": "2023-11-14T22:13:19.998Z",
        "service": 9_000_000,
        "system": 0,
        "total": 12_000_000,
    }


def test_shared_identity_is_shown_in_full() -> None:
    world = World(share=True)
    world.observer.answered(world.request(), SERVICE, b"_R_.x")
    assert world.metric()["requestor"]["host"] == "1.2.3.4"


def test_times_are_never_negative() -> None:
    """Round trips are estimates, and may exceed the whole."""
    world = World()
    world.observer.answered(world.request(), SERVICE, b"_R_.x")
    metric = world.metric()
    assert (metric["service"], metric["system"], metric["total"]) == (0, 0, 2_000_000)


def test_service_inside_the_server_has_no_responder() -> None:
    world = World()
    token = world.request()
    world.now = 0.5
    world.observer.answered(token, None, b"_R_.x")
    metric = world.metric()
    assert "responder" not in metric
    assert metric["service"] == 500_000_000


@pytest.mark.parametrize(
    ("reason", "status", "description"),
    [
        ("no responders", 503, "Service Unavailable"),
        ("timeout", 504, "Service Timeout"),
        ("interest lost", 408, "Request Timeout"),
    ],
)
def test_unanswered_request_has_a_status_and_no_times(
    reason: str, status: int, description: str
) -> None:
    world = World()
    token = world.request()
    world.now = 5.0
    world.observer.unanswered(token, reason)
    assert world.metric() == {
        "timestamp": "2023-11-14T22:13:25Z",
        "status": status,
        "description": description,
        "requestor": {"acc": "ASKER", "rtt": 2_000_000},
        "start": "2023-11-14T22:13:19.998Z",
        "service": 0,
        "system": 0,
        "total": 0,
    }


def test_request_without_a_reply_subject_is_a_bad_request() -> None:
    world = World()
    assert world.request(reply=b"") is None
    metric = world.metric()
    assert (metric["status"], metric["description"]) == (400, "Bad Request")


def test_requests_without_a_client_are_not_measured() -> None:
    """Those of the server itself, and of clients that have disconnected."""
    world = World()
    assert world.request(link=None) is None
    assert world.request(link="gone") is None
    assert world.request(link=None, reply=b"") is None
    assert world.published == []


def test_sampling_selects_a_percentage_of_requests() -> None:
    assert World(40, draw=39).request() is not None
    assert World(40, draw=40).request() is None


SAMPLED = b"NATS/1.0\r\nX-B3-Sampled: 1\r\nOther: x\r\n\r\n"


def test_tracing_headers_select_requests_beyond_the_sample() -> None:
    assert World(0).request() is None
    assert World(40, draw=99).request(headers=SAMPLED) is not None
    world = World(0)
    world.observer.answered(world.request(headers=SAMPLED), SERVICE, b"_R_.x")
    assert world.metric()["header"] == {"X-B3-Sampled": ["1"]}


def test_sampled_request_shows_no_headers() -> None:
    world = World()
    world.observer.answered(world.request(headers=SAMPLED), SERVICE, b"_R_.x")
    assert "header" not in world.metric()


TRACE = "80f198ee56343ba864fe8b2a57d3eff7"
CONTEXT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"


@pytest.mark.parametrize(
    ("headers", "shown"),
    [
        # Jaeger
        ({"Uber-Trace-Id": "4:5:4:1"}, {"Uber-Trace-Id": ["4:5:4:1"]}),
        (
            {"uber-trace-id": "4:5:4:03", "Uberctx-Team": "x", "Other": "y"},
            {"Uber-Trace-Id": ["4:5:4:03"], "Uberctx-Team": ["x"]},
        ),
        ({"Uber-Trace-Id": "4:5:4:0"}, None),
        ({"Uber-Trace-Id": "4:5:4:2"}, None),
        ({"Uber-Trace-Id": "4:5:4:xy"}, None),
        ({"Uber-Trace-Id": "4:5:4:"}, None),
        ({"Uber-Trace-Id": "4:5:4:001"}, None),
        ({"Uber-Trace-Id": "4:5"}, None),
        ({"Uber-Trace-Id": "no", "X-B3-Sampled": "1"}, None),
        # Zipkin, several headers
        ({"X-B3-Sampled": "1"}, {"X-B3-Sampled": ["1"]}),
        ({"X-B3-Sampled": "0", "X-B3-TraceId": TRACE}, None),
        ({"X-B3-TraceId": TRACE}, {"X-B3-Traceid": [TRACE]}),
        (
            {"x-b3-traceid": TRACE, "X-B3-SpanId": "1", "X-B3-ParentSpanId": "2"},
            {"X-B3-Traceid": [TRACE], "X-B3-Parentspanid": ["2"], "X-B3-Spanid": ["1"]},
        ),
        ({"X-B3-Sampled": "maybe"}, None),
        # Zipkin, one header
        ({"b3": f"{TRACE}-e457b5a2e4d86bd1-1"}, {"B3": [f"{TRACE}-e457b5a2e4d86bd1-1"]}),
        ({"B3": f"{TRACE}-e457b5a2e4d86bd1"}, {"B3": [f"{TRACE}-e457b5a2e4d86bd1"]}),
        ({"B3": f"{TRACE}-e457b5a2e4d86bd1-0-05e3ac9a4f6e3b90"}, None),
        ({"B3": "0"}, None),
        ({"B3": "1"}, {"B3": ["1"]}),
        # W3C
        ({"traceparent": f"{CONTEXT}-01"}, {"Traceparent": [f"{CONTEXT}-01"]}),
        (
            {"Traceparent": f"{CONTEXT}-03", "Tracestate": "a=b"},
            {"Traceparent": [f"{CONTEXT}-03"], "Tracestate": ["a=b"]},
        ),
        ({"Traceparent": f"{CONTEXT}-00"}, None),
        ({"Traceparent": f"{CONTEXT}-ff"}, None),
        ({"Traceparent": f"{CONTEXT}-1"}, None),
        ({"Traceparent": "nonsense"}, None),
        ({"Tracestate": "a=b"}, None),
        ({"Other": "x"}, None),
    ],
)
def test_tracing_headers_are_recognized_as_in_nats_server(
    headers: dict[str, str], shown: dict[str, list[str]] | None
) -> None:
    """The metric contains only the matching headers, with Go's capitalization."""
    lines = "".join(f"{key}: {value}\r\n" for key, value in headers.items())
    assert tracing_headers(f"NATS/1.0\r\n{lines}\r\n".encode()) == shown


@pytest.mark.parametrize(
    "block", [b"", b"NATS/1.0\r\n\r\n", b"nonsense", b"NATS/1.0\r\nX-B3-Sampled 1\r\n\r\n",
              b"NATS/1.0\r\nUber-Trace-Id: \xff:\xff:\xff:\xff\r\n\r\n"],
)  # fmt: skip
def test_other_header_blocks_select_no_request(block: bytes) -> None:
    assert tracing_headers(block) is None


@pytest.mark.parametrize("subject", ["lat", "$JS.API.STREAM.PURGE.S", "$SYS.REQ.SERVER.N1.RELOAD"])
def test_result_is_never_a_request_to_the_server(subject: str) -> None:
    published: list[bytes] = []
    observer = LatencyObserver(
        LatencyOptions(subject, 100),
        False,
        lambda link: Client("ASKER"),  # type: ignore[arg-type,return-value]
        lambda to, payload: published.append(to),
    )
    observer.requested(SERVICE, b"", b"")
    assert published == ([b"lat"] if subject == "lat" else [])
