"""The metrics of MQTT, on the server that stores an account's sessions or retained messages."""

from __future__ import annotations

from pubsub.monitor.metrics.table import (
    COUNTER,
    GAUGE,
    SERVER,
    Labelled,
    Metric,
    MetricGroup,
    field_of,
)
from pubsub.monitor.mqtt import account_figures

__all__ = ["MQTT"]


def _metric(name: str, description: str, kind: str = GAUGE) -> Metric:
    return Metric(f"pubsub_mqtt_{name}", description, field_of(name.removesuffix("_total")), kind)


MQTT = MetricGroup(
    "mqtt",
    "MQTT",
    (SERVER, "account"),
    (
        _metric("clients", "Connected MQTT clients, on all servers."),
        _metric("sessions", "Persistent sessions."),
        _metric("shared_subscriptions", "Shared subscriptions."),
        _metric("messages", "Messages that a session has not acknowledged yet."),
        _metric(
            "dropped_total", "Messages that sessions have lost because of max_queued.", COUNTER
        ),
        _metric("retained", "Retained messages."),
    ),
    lambda scrape: (Labelled((each["account"],), each) for each in account_figures(scrape.state)),
    lambda state: sum(1 for _ in account_figures(state)),
)
