"""Floods of subscriptions."""

import re
import sys
from unittest.mock import Mock

import pytest
from twisted.logger import capturedLogs

from pubsub.interfaces import InternalMessage
from pubsub.mqtt.encoding import encode
from pubsub.mqtt.pieces import Pieces, cut
from pubsub.mqtt.store import retained
from tests.jetstream.hanging import Hanging
from tests.mqtt.device import sized, text
from tests.support.patience import wait_for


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


@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
@pytest.mark.parametrize("parity", [0, 1])
def test_the_flood_of_any_worker_shows_with_its_client(start, parity):
    site = start("workers: 2")
    device = site.session("flooder")
    # Each of two workers has every second connection id.
    while [each["cid"] % 2 for each in site.page("connz")["connections"]] != [parity]:
        device.leave()
        device = site.session("flooder")
    device.socket.sendall((b"\x82" + sized(b"\0\1" + text("t") + b"\1")) * 6000)
    device.close()
    wait_for(lambda: "warnings" in site.page("healthz"))
    (warning,) = site.page("healthz")["warnings"]
    assert (warning["condition"], warning["account"]) == ("queue_overloaded", "$G")
    assert warning["warning"].endswith('"flooder"')
    assert site.page("varz")["queue_refusals"] == {"mqtt_packets": 1}
    wait_for(lambda: '"flooder" - MQTT is overloaded' in site.server.log)


def test_a_slow_device_pauses_another_device_and_is_named(start):
    site = start("max_pending: 8MB")
    slow, writer = site.session("slow"), site.session("writer")
    slow.subscribe("t", options=0)

    def is_named():
        for _ in range(5):
            writer.publish("t", bytes(50_000), qos=0)
        assert writer.publish("other") == 0
        warnings = site.page("healthz").get("warnings", ())
        return any(re.search('by the client [^;]* "slow"', each["warning"]) for each in warnings)

    wait_for(is_named)
    assert "AttributeError" not in site.server.log
