"""Spans reach a collector, and never hold up the thread that creates them."""

from __future__ import annotations

from threading import Event

import pytest

from pubsub.telemetry.exporter import MOST_WAITING, SpanThread
from pubsub.telemetry.spans import SpanEvent, SpanFields
from tests.support.patience import PATIENCE, wait_for
from tests.telemetry.collector import Collector, attributes, collecting

FIELDS = SpanFields(
    "receive", 1_000, 2_000, "server", 5, 6, 7, {"a": "b", "c": 3}, [SpanEvent("m", 1_500, {})]
)


def thread_for(collector: Collector, reports: list[bool]) -> SpanThread:
    thread = SpanThread(f"{collector.url}/v1/traces", {"service.name": "me"}, reports.append)
    thread.start()
    return thread


def stop(thread: SpanThread) -> None:
    stopped = Event()
    thread.stop(stopped.set)
    assert stopped.wait(PATIENCE)


def test_spans_reach_the_collector_with_their_ids_and_times() -> None:
    reports: list[bool] = []
    with collecting() as collector:
        thread = thread_for(collector, reports)
        slow = SpanFields("sync", 10, 30, error="no disk")
        assert thread.put(lambda: [FIELDS, slow])
        stop(thread)
    received, sync = collector.spans
    assert [int.from_bytes(each, "big") for each in (
        received.trace_id, received.parent_span_id, received.span_id
    )] == [5, 6, 7]  # fmt: skip
    assert (received.name, received.kind, attributes(received)) == (
        "receive", received.SPAN_KIND_SERVER, {"a": "b", "c": 3},
    )  # fmt: skip
    assert (received.start_time_unix_nano, received.end_time_unix_nano) == (1_000, 2_000)
    assert [(event.name, event.time_unix_nano) for event in received.events] == [("m", 1_500)]
    assert (sync.parent_span_id, sync.status.message) == (b"", "no disk")
    assert sync.trace_id != received.trace_id
    assert {resource["service.name"] for resource in collector.resources} == {"me"}
    assert reports == []


def test_failures_are_reported_once_and_so_is_their_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
    reports: list[bool] = []
    with collecting() as collector:
        # this status is not repeated by the library
        collector.status = 400
        thread = thread_for(collector, reports)
        thread.put(lambda: [FIELDS])
        wait_for(lambda: reports == [True], "the report")
        thread.put(lambda: [FIELDS])
        collector.status = 200
        thread.put(lambda: [FIELDS])
        wait_for(lambda: reports[1:] == [False], "the end of the failures")
        stop(thread)


def test_work_is_refused_when_too_much_is_waiting() -> None:
    with collecting() as collector:
        thread = thread_for(collector, [])
        busy, free = Event(), Event()

        def work() -> list[SpanFields]:
            busy.set()
            free.wait(PATIENCE)
            return []

        thread.put(work)
        assert busy.wait(PATIENCE)
        accepted = [thread.put(list) for _ in range(MOST_WAITING + 1)]
        assert accepted == [True] * MOST_WAITING + [False]
        free.set()
        stop(thread)


def test_neither_an_exception_nor_a_strange_value_costs_other_spans() -> None:
    strange = SpanFields(
        "strange", 1, 2, attributes={"large": 2**64, "half": "a\ud800"}, error="\udc80",
        events=[SpanEvent("m", 1, {"half": "\ud800"})],
    )  # fmt: skip
    with collecting() as collector:
        thread = thread_for(collector, [])
        thread.put(lambda: [1 / 0])
        thread.put(lambda: [strange, FIELDS])
        stop(thread)
    assert [span.name for span in collector.spans] == ["strange", "receive"]
    assert attributes(collector.spans[0]) == {"large": str(2**64), "half": "a?"}
    assert thread.failed == 1


@pytest.mark.parametrize(
    ("option", "environment", "name"),
    [
        ({}, {}, "nats"),
        ({}, {"OTEL_SERVICE_NAME": "outer"}, "outer"),
        ({}, {"OTEL_RESOURCE_ATTRIBUTES": "service.name=outer"}, "outer"),
        ({"service.name": "own"}, {"OTEL_SERVICE_NAME": "outer"}, "own"),
    ],
)
def test_environment_names_the_service_unless_the_option_does(
    option, environment, name, monkeypatch
) -> None:
    for variable in ("OTEL_SERVICE_NAME", "OTEL_RESOURCE_ATTRIBUTES"):
        monkeypatch.setenv(variable, environment.get(variable, ""))
    with collecting() as collector:
        thread = SpanThread(f"{collector.url}/v1/traces", option, [].append)
        thread.start()
        thread.put(lambda: [FIELDS])
        stop(thread)
    assert [resource["service.name"] for resource in collector.resources] == [name]
