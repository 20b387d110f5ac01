"""More subscribers than the server can send retained messages to within ``js_api_timeout``."""

from unittest.mock import Mock

import pytest
from twisted.logger import capturedLogs

from pubsub.interfaces import InternalMessage
from pubsub.mqtt.encoding import encode
from pubsub.mqtt.pieces import Pieces, cut
from pubsub.mqtt.store import retained
from tests.jetstream.test_queues import Hanging


@pytest.mark.parametrize(("timeout", "answered"), [(5, 2), (30, 10)])
def test_no_work_is_begun_for_a_request_that_has_timed_out(monkeypatch, timeout, answered):
    monkeypatch.setattr(retained, "_MAX_RUNNING", 2)
    world, client = Hanging(), Mock(pieces=Pieces())
    service = retained.RetainedService(world.jetstream.accounts["A"].streams["S"], client, timeout)
    (request,) = cut(encode(([b"t"], 0, 0)), 1_000_000)
    for _ in range(10):
        service._requested(InternalMessage(service.address, b"reply", b"", request))
    world.advance(5)
    with capturedLogs() as events:
        world.recover()
    assert client.publish_long.call_count == answered
    assert sum("retained" in each.get("text", "") for each in events) == (answered < 10)
