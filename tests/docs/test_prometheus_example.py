"""The dashboard and the alert rules use metrics that exist, and their reference is complete."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest

from pubsub.monitor.metrics.page import GROUPS
from pubsub.monitor.metrics.replicas import FOLLOWERS, REPLICAS, REPLICATION
from pubsub.monitor.metrics.streams import RETRIES
from tests.docs.pages import EXAMPLES
from tests.monitor.metrics.everything import linked_server, page_of
from tests.support.paths import ROOT
from tests.support.terminal import need

EXAMPLE = EXAMPLES / "prometheus"
#: Labels that Prometheus adds.
ADDED = {"instance", "job"}


def _expressions() -> dict[str, str]:
    """All expressions, by the title of their panel or the name of their alert."""
    dashboard = json.loads((EXAMPLE / "dashboard.json").read_text(encoding="utf-8"))
    found = {
        f"{panel['title']} {target['refId']}": f"{target['expr']} {target['legendFormat']}"
        for panel in dashboard["panels"]
        for target in panel.get("targets", ())
    }
    variables = dashboard["templating"]["list"]
    found |= {each["name"]: each["query"]["query"] for each in variables if "definition" in each}
    rules = (EXAMPLE / "alerts.yml").read_text(encoding="utf-8")
    for rule in rules.split("- alert: ")[1:]:
        name, _, rest = rule.partition("\n")
        found[name] = rest.partition("expr:")[2].partition("labels:")[0]
    return found


EXPRESSIONS = _expressions()
_METRIC = re.compile(r"\b(?:gnatsd|jetstream|process|pubsub|python)_\w+")


@pytest.fixture(scope="module")
def labels() -> dict[str, set[str]]:
    """The labels of each series on the page of a server that has everything."""
    found: dict[str, set[str]] = {}
    for line in page_of(linked_server()).splitlines():
        if not line.startswith("#"):
            name = re.split(r"[{ ]", line, maxsplit=1)[0]
            found.setdefault(name, set()).update(re.findall(r'(\w+)="', line))
    # tests/monitor/clustered/ checks that a member of a cluster has all of these, and
    # tests/monitor/test_work_queues.py the last group
    for group in (REPLICATION, REPLICAS, FOLLOWERS, RETRIES):
        found.update({metric.name: {*group.labels} for metric in group.metrics})
    return found


@pytest.mark.parametrize("name", EXPRESSIONS)
def test_metrics_and_labels_of_the_example_exist(name: str, labels: dict[str, set[str]]) -> None:
    expression = EXPRESSIONS[name]
    metrics = set(_METRIC.findall(expression))
    assert metrics or "up{" in expression
    assert metrics <= labels.keys()
    used = set(re.findall(r"(\w+)=~?\"", expression))
    used |= set(re.findall(r"\{\{(\w+)\}\}", expression))
    used |= {each for by in re.findall(r"by \(([^)]+)\)", expression) for each in by.split(", ")}
    for metric in metrics:
        # an expression of several metrics would need a closer look
        assert used <= labels[metric] | ADDED, metric


def test_example_has_many_expressions() -> None:
    """A pattern that finds nothing would make the test above pass."""
    assert len(EXPRESSIONS) > 40


#: the metrics of the dashboards that prometheus-nats-exporter has in its directory walkthrough
THEIRS = """
gnatsd_varz_connections gnatsd_varz_cpu gnatsd_varz_in_bytes gnatsd_varz_in_msgs gnatsd_varz_mem
gnatsd_varz_out_bytes gnatsd_varz_out_msgs gnatsd_varz_slow_consumers gnatsd_varz_subscriptions
gnatsd_varz_jetstream_config_max_memory gnatsd_varz_jetstream_config_max_storage
gnatsd_varz_jetstream_stats_memory gnatsd_varz_jetstream_stats_storage
jetstream_server_total_streams jetstream_server_total_consumers jetstream_stream_total_bytes
jetstream_stream_total_messages jetstream_stream_last_seq jetstream_consumer_num_pending
jetstream_consumer_num_ack_pending jetstream_consumer_delivered_consumer_seq
"""


def test_dashboards_for_the_exporter_work(labels: dict[str, set[str]]) -> None:
    """They select series by these labels."""
    for name in THEIRS.split():
        assert "server_id" in labels[name]
        assert ("stream_name" in labels[name]) == name.startswith(
            ("jetstream_stream", "jetstream_consumer")
        )
        assert ("consumer_name" in labels[name]) == name.startswith("jetstream_consumer")


def _promtool(*arguments: str, text: str = "", place: Path = EXAMPLE) -> tuple[int, str]:
    """Exit code and output of Prometheus' own tool."""
    need("promtool", "apt-get install prometheus")
    result = subprocess.run(
        ["promtool", *arguments],
        cwd=place,
        input=text,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    return result.returncode, result.stdout


def test_prometheus_accepts_the_configuration_and_the_rules() -> None:
    code, output = _promtool("check", "config", "prometheus.yml")
    assert code == 0, output
    rules = (EXAMPLE / "alerts.yml").read_text(encoding="utf-8")
    assert f"SUCCESS: {rules.count('- alert: ')} rules found" in output


def test_prometheus_accepts_the_page() -> None:
    """It also has opinions about names, but those are the exporter's."""
    _, output = _promtool("check", "metrics", text=page_of(linked_server()))
    lines = output.splitlines()
    assert [line for line in lines if not line.startswith(("gnatsd_", "jetstream_"))] == []


#: The values of each metric for an hour, in Prometheus' notation: for a server in trouble, and for
#: a healthy one.
SERIES = {
    'up{job="pubsub"}': ("0x60", "1x60"),
    "gnatsd_healthz_status": ("1x60", "0x60"),
    'pubsub_health_conditions{level="warning"}': ("1x60", "0x60"),
    "gnatsd_varz_slow_consumers": ("0+1x60", "7x60"),
    "gnatsd_varz_connections": ("90x60", "10x60"),
    "gnatsd_varz_max_connections": ("100x60", "100x60"),
    'process_open_fds{job="pubsub"}': ("90x60", "10x60"),
    'process_max_fds{job="pubsub"}': ("100x60", "100x60"),
    "gnatsd_varz_remotes": ("2x29 1x30", "2x60"),
    'pubsub_event_loop_lag_seconds_bucket{le="0.1"}': ("0x60", "0+9x60"),
    'pubsub_event_loop_lag_seconds_bucket{le="0.25"}': ("0+9x60", "0+9x60"),
    'pubsub_event_loop_lag_seconds_bucket{le="+Inf"}': ("0+9x60", "0+9x60"),
    'pubsub_store_sync_seconds_bucket{le="0.1"}': ("0x60", "0+9x60"),
    'pubsub_store_sync_seconds_bucket{le="0.25"}': ("0+9x60", "0+9x60"),
    'pubsub_store_sync_seconds_bucket{le="+Inf"}': ("0+9x60", "0+9x60"),
    "gnatsd_varz_jetstream_stats_storage": ("90x60", "10x60"),
    "gnatsd_varz_jetstream_config_max_storage": ("100x60", "100x60"),
    "jetstream_consumer_num_pending": ("5x60", "5x60"),
    "jetstream_consumer_delivered_consumer_seq": ("7x60", "0+1x60"),
    "jetstream_consumer_num_redelivered": ("200x60", "0x60"),
    "pubsub_consumer_oldest_unfinished_age_seconds": ("0+60x60", "700x60"),
    # all have failed before the first scrape of a new leader
    "pubsub_consumer_dead_letters_total": ("_x50 7x10", "0x20 7x40"),
    "pubsub_meta_has_leader": ("0x60", "1x50 0 1x9"),
    "pubsub_replicas_without_leader": ("2x60", "0x50 2 0x9"),
    "pubsub_streams_degraded": ("2x60", "0x50 2x9"),
    "pubsub_replica_term": ("2+1x60", "2x50 1e12x9"),
    "pubsub_api_refused_requests_total": ("0+1x60", "7x60"),
    "pubsub_queue_refusals_total": ("0+1x60", "7x60"),
    "pubsub_api_admitted_requests_total": ("0+100x60", "0+100x60"),
    "pubsub_api_wait_seconds_total": ("0+50x60", "0+1x60"),
    "pubsub_publisher_pause_seconds_total": ("0+50x60", "0+1x60"),
    "pubsub_raft_log_lost": ("1x60", "0x60"),
    "pubsub_store_disk_slow": ("1x60", "0x60"),
    "pubsub_uptime_seconds": ("0+60x60", "0+60x60"),
    "pubsub_raft_log_bytes": ("1e9x60", "2e8x60"),
    "pubsub_metrics_left_out": ("8x60", "0x60"),
}


def test_expressions_of_the_dashboard_are_valid(tmp_path: Path) -> None:
    """Without any series, the result of each is empty."""
    dashboard = json.loads((EXAMPLE / "dashboard.json").read_text(encoding="utf-8"))
    expressions = [
        re.sub(r"\$\w+", "5m", target["expr"].replace('"$', '"'))
        for panel in dashboard["panels"]
        for target in panel.get("targets", ())
    ]
    tests = [{"expr": each, "eval_time": "1m", "exp_samples": []} for each in expressions]
    test = {"tests": [{"interval": "1m", "promql_expr_test": tests}]}
    (tmp_path / "test.yml").write_text(json.dumps(test), encoding="utf-8")
    code, output = _promtool("test", "rules", "test.yml", place=tmp_path)
    assert code == 0, output


@pytest.mark.parametrize("healthy", [False, True])
def test_each_alert_fires_for_a_server_in_trouble_only(healthy: bool, tmp_path: Path) -> None:
    alerts = re.findall("alert: (.*)", (EXAMPLE / "alerts.yml").read_text(encoding="utf-8"))
    firing = (
        [] if healthy else [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts]
    )
    test = {
        "rule_files": [str(EXAMPLE / "alerts.yml")],
        "tests": [
            {
                "interval": "1m",
                "input_series": [
                    {"series": name, "values": values[healthy]} for name, values in SERIES.items()
                ],
                "promql_expr_test": [
                    {
                        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                        "eval_time": "55m",
                        "exp_samples": firing,
                    }
                ],
            }
        ],
    }
    # JSON is YAML, too
    (tmp_path / "test.yml").write_text(json.dumps(test), encoding="utf-8")
    code, output = _promtool("test", "rules", "test.yml", place=tmp_path)
    assert code == 0, output


def test_reference_has_every_metric() -> None:
    text = (ROOT / "docs" / "reference" / "metrics.rst").read_text(encoding="utf-8")
    for group in GROUPS:
        assert f"\n{group.title}\n---" in text
        for metric in group.metrics:
            assert (
                f"   * - ``{metric.name}``\n     - {metric.kind}\n     - {metric.description}"
                in text
            )
