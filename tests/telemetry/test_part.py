"""The server part that exports spans."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.logger import globalLogPublisher

from pubsub.config.build import configure
from pubsub.errors import InvalidOption, PubSubError
from pubsub.launch.configured import make_server
from pubsub.steps import report_operation
from pubsub.telemetry.part import TelemetryOptions, read_telemetry
from pubsub.testing.child import ChildServer
from tests.support.patience import until, wait_for
from tests.telemetry.collector import attributes, collecting
from tests.telemetry.publishing import _publish
from tests.telemetry.tree import CONFIG, TRACE, check_tree


@pytest.mark.parametrize(
    ("written", "options"),
    [
        ({}, TelemetryOptions("", "", 0.1)),
        ({"endpoint": "http://c:4318"}, TelemetryOptions("http://c:4318/v1/traces")),
        ({"endpoint": "https://c/otlp/"}, TelemetryOptions("https://c/otlp/")),
        ({"slow": "1s", "service_name": "a"}, TelemetryOptions("", "a", 1.0)),
    ],
)
def test_options_are_read(written: dict[str, Any], options: TelemetryOptions) -> None:
    assert read_telemetry(written) == options


@pytest.mark.parametrize(
    ("written", "complaint"),
    [
        ({"endpiont": "x"}, "opentelemetry: unknown option 'endpiont'; try endpoint"),
        ({"endpoint": "collector:4318"}, "it must be an http or https URL"),
        ({"endpoint": 5}, "opentelemetry: endpoint must be a string, not 5"),
        ({"slow": "1ms"}, "opentelemetry: slow is '1ms'; it must be a duration of at least 20ms"),
        ({"slow": "soon"}, "it must be a duration of at least 20ms"),
    ],
)
def test_invalid_options_are_refused(written: dict[str, Any], complaint: str) -> None:
    with pytest.raises(InvalidOption) as caught:
        read_telemetry(written)
    assert complaint in str(caught.value)


def test_missing_library_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pubsub.telemetry.exporter", None)
    options = configure(text=CONFIG % ("http://localhost", "")).options
    with pytest.raises(PubSubError, match=r"pip install .*'opentelemetry-sdk>="):
        make_server(options, reactor)


@pytest.fixture(autouse=True)
def _without_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    """Export spans at once, also in other processes."""
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "20")


def test_traced_messages_become_spans(tmp_path: Path) -> None:
    with collecting() as collector:
        config = CONFIG % (collector.url, "msg_trace: traces")
        with ChildServer(tmp_path, config.replace('listen: "127.0.0.1:-1"', "")) as server:
            asyncio.run(_publish(server.url))
            wait_for(lambda: len(collector.spans) == 2, "the export of both spans")
    assert collector.paths == {"/v1/traces"}
    (received,), (delivered,) = collector.named("receive"), collector.named("deliver")
    assert received.trace_id.hex() == delivered.trace_id.hex() == TRACE
    assert received.parent_span_id.hex() == "00f067aa0ba902b7"
    assert delivered.parent_span_id == received.span_id
    assert attributes(received)["messaging.destination.name"] == "orders.new"
    assert collector.resources[0]["service.name"] == "here"


@pytest_twisted.ensureDeferred
async def test_slow_operations_become_spans() -> None:
    with collecting() as collector:
        server = make_server(configure(text=CONFIG % (collector.url, "")).options, reactor)
        await server.open()
        report_operation("sync", 0.05)
        report_operation("sync", 1.5, streams=3)
        report_operation("reload", 0.2)
        await until(lambda: collector.named("sync") and collector.named("reload"), "the export")
        await server.close()
    # the machine may be slow, so that there are others
    spans = {span.name: span for span in collector.spans}
    assert len(collector.named("sync")) == 1
    assert attributes(spans["sync"]) == {"nats.streams": 3}
    length = spans["sync"].end_time_unix_nano - spans["sync"].start_time_unix_nano
    assert length == 1_500_000_000


@pytest_twisted.ensureDeferred
async def test_dropped_reports_are_logged_once_in_a_while() -> None:
    events: list[dict[str, Any]] = []
    observe: Any = events.append
    with collecting() as collector:
        server = make_server(configure(text=CONFIG % (collector.url, "")).options, reactor)
        await server.open()
        part: Any = server.part("opentelemetry")
        globalLogPublisher.addObserver(observe)
        for dropped in (0, 5, 7):
            part.dropped = dropped
            part.tick()
        globalLogPublisher.removeObserver(observe)
        await server.close()
    assert [event["dropped"] for event in events if "dropped" in event] == [5]
    assert part.dropped == 7


@pytest_twisted.ensureDeferred
async def test_part_follows_the_accounts() -> None:
    with collecting() as collector:
        options = configure(text=CONFIG % (collector.url, "msg_trace: traces")).options
        server = make_server(options, reactor)
        await server.open()

        def subscribed(subject: bytes) -> bool:
            found = server.router.matching("A", subject)
            return [info.queue for info in found] == [b"opentelemetry"]

        assert subscribed(b"traces")
        changed = configure(text=CONFIG % (collector.url, "msg_trace: other")).options
        server.apply_reload(server.prepare_reload(changed))
        assert (subscribed(b"traces"), subscribed(b"other")) == (False, True)
        await server.close()


def test_spans_of_several_servers_are_one_tree(tmp_path: Path) -> None:
    check_tree(tmp_path)
