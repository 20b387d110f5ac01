"""Messages of the session store that a client leaves unacknowledged."""

from __future__ import annotations

from unittest import mock

import pytest
from twisted.internet.task import Clock

from pubsub.connection.deadlines import Deadlines
from pubsub.mqtt.clients.deliveries import Deliveries
from pubsub.router.python.backend import PythonBackend
from tests.router.devices import Fleet, ack

_PUBACK, _QOS_1 = 0x40, 2


@pytest.mark.parametrize(("version", "warnings"), [(4, 1), (5, 0)])
def test_a_session_that_may_be_waiting_for_a_retransmission_is_logged_once(
    version: int, warnings: int
) -> None:
    """nats-server repeats its messages after 30 seconds by default."""
    device, clock = Fleet(PythonBackend()).device(version, window=1), Clock()
    session = mock.Mock(mqtt=device.mqtt, is_closed=False, withheld=(), has_identifiers=False)
    client = session.client
    client.version, client.permissions = version, lambda: None
    client.context.options.mqtt.ack_wait, client.context.deadlines = 0, Deadlines(clock)
    deliveries = Deliveries(session)
    for number in (1, 2, 3):
        deliveries.add([(number, _QOS_1, 0, b"a", b"", b"x")])
        clock.pump([1] * 29)
        device.say(ack(_PUBACK, number))
        deliveries.acknowledged([(_PUBACK >> 4, number, number)])
    assert client.log.call_count == 0
    for number in (4, 5):
        deliveries.add([(number, _QOS_1, 0, b"a", b"", b"x")])
        clock.pump([1] * 61)
        assert client.log.call_count == warnings
    assert clock.getDelayedCalls() == []
