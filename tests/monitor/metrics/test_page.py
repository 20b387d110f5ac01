"""/metrics: what Prometheus reads."""

from __future__ import annotations

from dataclasses import replace

from twisted.internet.task import Clock

from pubsub.monitor.metrics.mqtt import MQTT
from pubsub.monitor.metrics.page import GROUPS, MetricsPage, divide
from pubsub.monitor.metrics.replicas import FOLLOWERS, REPLICAS, REPLICATION
from tests.monitor.fakes import FakeServer
from tests.monitor.metrics.everything import Everything, linked_server, page_of, samples
from tests.support.finished import finished

#: tests/monitor/clustered/ and tests/mqtt/ have the others
SINGLE = [group for group in GROUPS if group not in (REPLICATION, REPLICAS, FOLLOWERS, MQTT)]


def test_page_has_every_metric_of_the_tables() -> None:
    found = samples(page_of(linked_server()))
    histograms = {name.removesuffix("_bucket") for name in found if name.endswith("_bucket")}
    names = {metric.name for group in SINGLE for metric in group.metrics}
    assert names <= {*found, *histograms}


def test_each_metric_has_one_head_and_its_series_follow() -> None:
    """Prometheus refuses a page on which the series of a metric are not together."""
    heads = [line for line in page_of(linked_server()).splitlines() if line.startswith("# TYPE")]
    assert len(heads) == len(set(heads)) == sum(len(group.metrics) for group in SINGLE)


def test_names_and_keys_are_unique() -> None:
    names = [metric.name for group in GROUPS for metric in group.metrics]
    assert len(names) == len(set(names))
    assert len({group.key for group in GROUPS}) == len(GROUPS)


def test_page_without_optional_parts_is_valid(server: FakeServer) -> None:
    found = samples(page_of(server))
    assert found["jetstream_server_jetstream_disabled"] == {(): 1}
    assert found["gnatsd_varz_connections"] == {(): 0}
    assert "gnatsd_varz_jetstream_stats_memory" not in found
    assert "jetstream_stream_total_messages" not in found


def _with_streams(count: int, most: int) -> Everything:
    server = Everything("A")
    for number in range(count):
        server.world.stream(f"S{number}")
    server.options = replace(server.options, max_metric_series=most)
    return server


def test_series_are_limited_and_the_others_are_counted() -> None:
    """An account has 9 series, its JetStream 4, and a stream 9."""
    found = samples(page_of(_with_streams(5, 9 + 4 + 2 * 9 + 8)))
    # the oldest ones, so that the same ones stay on the page
    streams = [labels[-1] for labels in found["jetstream_stream_total_messages"]]
    assert streams == ["S0", "S1"]
    left_out = {labels[0]: count for labels, count in found["pubsub_metrics_left_out"].items()}
    assert left_out.pop("streams") == 3 * 9
    assert set(left_out.values()) == {0}
    assert len(found["gnatsd_accstatz_current_connections"]) == 1
    assert found["jetstream_server_total_streams"] == {(): 5}


def test_no_series_of_objects_with_the_limit_0() -> None:
    server = _with_streams(1, 0)
    found = samples(page_of(server))
    assert "jetstream_stream_total_messages" not in found
    assert server.statz_asked == []
    assert found["pubsub_metrics_left_out"]["streams",] == 9


def test_small_groups_are_complete_and_large_ones_have_equal_parts() -> None:
    assert divide({"a": 5, "b": 100, "c": 1, "d": 60}, 70) == {"c": 1, "a": 5, "d": 32, "b": 32}
    assert divide({"a": 5, "b": 6}, 100) == {"a": 5, "b": 6}
    assert divide({"a": 5, "b": 6}, 0) == {"a": 0, "b": 0}


def test_streams_may_be_deleted_while_the_page_is_created() -> None:
    server = _with_streams(20, 1000)
    page = MetricsPage(server, Clock())
    steps = page.answer()
    for _ in steps:
        for name in list(server.world.jetstream.accounts["A"].streams)[:1]:
            server.world.request(f"STREAM.DELETE.{name}")
    page.stop()
    assert not server.world.jetstream.accounts["A"].streams
    assert samples(page_of(server))["jetstream_server_total_streams"] == {(): 0}


def test_long_pages_are_created_and_sent_in_pieces() -> None:
    page = MetricsPage(_with_streams(100, 1000), Clock())
    _, body, _ = finished(page.answer())
    page.stop()
    assert len(body) > 3
    assert max(map(len, body)) < 60_000


def test_delays_are_measured_only_while_metrics_are_read(server: FakeServer) -> None:
    clock = Clock()
    page = MetricsPage(server, clock)
    assert clock.getDelayedCalls() == []
    finished(page.answer())
    assert len(clock.getDelayedCalls()) == 1
    page.stop()
    assert clock.getDelayedCalls() == []
