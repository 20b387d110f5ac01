"""Which streams make retained messages wait."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from zope.interface import alsoProvides

from pubsub.config.options import Options
from pubsub.connection.deadlines import Deadlines
from pubsub.mqtt.clients.limited import LimitedStreams
from pubsub.mqtt.publisher import StreamSubjects
from pubsub.router.mqtt_interfaces import IQuotaTickets


@pytest.mark.parametrize(
    ("config", "waits"),
    [
        ({"discard": "old"}, False),
        ({"discard": "new"}, True),
        ({"discard": "old", "metadata": {"pubsub.max_keys_per_prefix": "1"}}, True),
    ],
)
def test_a_stream_counts_as_limited_until_it_has_answered(config: Any, waits: bool) -> None:
    clock, tests, answers = Clock(), list[Any](), [b"", json.dumps({"config": config}).encode()]
    context: Any = SimpleNamespace(deadlines=Deadlines(clock), options=Options())
    tickets: Any = SimpleNamespace(set_limited=tests.append)
    publisher: Any = SimpleNamespace(
        link=SimpleNamespace(closed=False, account="$G"),
        streams=StreamSubjects(),
        subscribe=lambda *_: None,
        call=lambda *_: succeed(answers.pop(0)),
    )
    alsoProvides(tickets, IQuotaTickets)
    publisher.streams.update("S", ["s.*"])
    LimitedStreams(context, tickets, publisher)
    for _ in range(2):
        assert tests[-1](b"s.1")
        clock.pump([0, 5])
    assert (tests[-1](b"s.1"), tests[-1](b"other"), answers) == (waits, False, [])
