"""Advisories that consumers publish about their messages."""

from __future__ import annotations

from typing import Any

from pubsub.jetstream.consumers.acks import Delivery
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.events import ConsumerEvents


class _Advisories:
    def __init__(self) -> None:
        self.published: list[tuple[str, str, Any]] = []

    def is_wanted(self, subject: str) -> bool:
        return True

    def publish(self, kind: str, subject: str, fields: Any) -> None:
        self.published.append((kind, subject, fields))


def test_events_name_stream_and_consumer() -> None:
    advisories = _Advisories()
    events = ConsumerEvents(advisories, "S", "c")  # type: ignore[arg-type]
    events.refused([Delivery(5, 6, 2)])
    events.terminated(Delivery(5, 6, 2), "why")
    assert advisories.published == [
        (
            "nak",
            "CONSUMER.MSG_NAKED.S.c",
            {"stream": "S", "consumer": "c", "consumer_seq": 6, "stream_seq": 5, "deliveries": 2},
        ),
        (
            "terminated",
            "CONSUMER.MSG_TERMINATED.S.c",
            {
                "stream": "S",
                "consumer": "c",
                "consumer_seq": 6,
                "stream_seq": 5,
                "deliveries": 2,
                "reason": "why",
            },
        ),
    ]


def test_only_a_sample_is_measured() -> None:
    advisories = _Advisories()
    events = ConsumerEvents(advisories, "S", "c")  # type: ignore[arg-type]
    for _ in range(10):
        events.acknowledged(Delivery(1, 1, 1), ConsumerConfig(sample_freq="30%"), 5)
    assert len(advisories.published) == 3
    events.acknowledged(Delivery(1, 1, 1), ConsumerConfig(), 5)
    assert len(advisories.published) == 3
