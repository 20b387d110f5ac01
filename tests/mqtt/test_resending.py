"""Equal messages with QoS 2 and few packet ids, over connections that end at any point."""

from __future__ import annotations

from random import Random

import pytest

from tests.mqtt.conftest import Start
from tests.mqtt.device import PUBCOMP, PUBREC, PUBREL


@pytest.mark.parametrize(
    ("topic", "config"), [("S", ""), ("t", "mappings { t: S }")], ids=["direct", "mapped"]
)
def test_each_message_is_stored_once_in_any_order(start: Start, topic: str, config: str) -> None:
    site, chance = start(config), Random(1)
    assert "error" not in site.nats().request("$JS.API.STREAM.CREATE.S", {"name": "S"})
    site.offline("reader", "S")
    awaited: dict[int, int] = {}
    published = 0
    for left in reversed(range(60)):
        device = site.session("meter", chance.choice((4, 5)))
        packet_ids = chance.sample(range(1, 7), 5) if left else [*awaited]
        for each in packet_ids:
            if awaited.get(each) == PUBCOMP:
                device.answer(PUBREL, each)
            else:
                device.offer(topic, b"1 kWh", 12 if each in awaited else 4, each)
                published += each not in awaited
                awaited[each] = PUBREC
        for _ in range(chance.randrange(4) if left else len(packet_ids)):
            first, (_, packet_id) = device.read()
            assert awaited.pop(packet_id) == first >> 4
            if first >> 4 == PUBREC:
                awaited[packet_id] = PUBCOMP
        if left == 30:
            site.crash()
    assert site.nats().request("$JS.API.STREAM.INFO.S")["state"]["messages"] == published
    reader = site.session("reader")
    assert (reader.payloads(published), reader.unread()) == ([b"1 kWh"] * published, 0)


def test_a_topic_that_is_too_long_for_sessions_leaves_no_gap_in_the_numbers(start: Start) -> None:
    site = start("max_control_line: 200000")
    site.offline("reader", "#")
    device = site.session("meter")
    assert [device.publish(topic, qos=2) for topic in ("x" * 0xFFFF, "t")] == [0, 0]
    assert site.session("reader").receive().topic == "t"
