"""The compiled loops of the session store leave some messages to Python, in the same order."""

from __future__ import annotations

from random import Random

import pytest

from tests.mqtt.conftest import Start
from tests.mqtt.device import PUBACK, PUBREC

NO_LOCAL, AS_PUBLISHED = 4, 8
#: the last one is too long for the compiled intake
TOPICS = ["a/1", "a/2", "b/1", "unwanted", "a/" + "x" * 1100]


@pytest.mark.parametrize("crash", [False, True], ids=["from the cache", "from the disk"])
def test_a_burst_of_mixed_messages_keeps_its_order_and_flags(start: Start, crash: bool) -> None:
    site, pick = start(mqtt="max_ack_pending: 50"), Random(1).choice
    site.offline("all", "a/#", "+/1", options=2 | AS_PUBLISHED, version=5)
    site.offline("some", "b/1")
    writer = site.session("writer", 5)
    writer.subscribe("a/#", options=1 | NO_LOCAL)
    sent = [
        (pick(TOPICS), b"%d" % n * pick([1, 1, 9000]), pick([1] * 9 + [2]), n % 25 == 0)
        for n in range(300)
    ]
    for packet_id, (topic, payload, qos, retain) in enumerate(sent, 1):
        writer.offer(topic, payload, qos << 1 | retain, packet_id)
    for packet_id, (_, _, qos, _) in enumerate(sent, 1):
        assert writer.expect(PUBACK if qos == 1 else PUBREC)[:2] == packet_id.to_bytes(2, "big")
    assert writer.unread() == 0
    if crash:
        site.crash()
    for name, expected in {
        "all": [each for each in sent if each[0] != "unwanted"],
        "some": [(*each[:2], 1, False) for each in sent if each[0] == "b/1"],
        "writer": [],
    }.items():
        reader = site.session(name, 5)
        assert [reader.receive()[:4] for _ in expected] == expected
        assert reader.unread() == 0
    assert site.figures()["messages"] == 0
