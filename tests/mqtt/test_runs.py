"""The compiled loops of the session store leave some messages to Python, in the same order."""

from __future__ import annotations

from itertools import product
from random import Random

import pytest

from tests.mqtt.conftest import Site, Start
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


def test_a_restart_queues_only_what_came_after_each_filter(site: Site) -> None:
    levels = [each for size in range(1, 7) for each in product("a+", repeat=size)]
    # more shapes than are looked up by their text
    site.offline("shapes", *("/".join((*each, "z")) for each in levels))
    site.offline("early", "a/#", "+/+/set", "$x/+")
    site.offline("late", "b")
    writer = site.device()
    writer.publish("a/before")
    site.offline("late", "a/#")
    for topic in [
        "b",
        "b",
        "a",
        "b/b/b/b/b/b/z",
        "$x/b/b/b/b/b/z",
        "$x/z",
        "$x/1/set",
        "a/1/set",
        "b//set",
    ]:
        writer.publish(topic)
    site.crash()
    for name, topics in {
        "shapes": ["b/b/b/b/b/b/z"],
        "early": ["a/before", "a", "$x/z", "a/1/set", "b//set"],
        "late": ["b", "b", "a", "a/1/set"],
    }.items():
        reader = site.session(name)
        assert [reader.receive().topic for _ in topics] == topics
        assert reader.unread() == 0
    assert site.figures()["messages"] == 0


@pytest.mark.parametrize("qos", [1, 2])
def test_members_of_a_group_take_turns_with_their_own_ids(site: Site, qos: int) -> None:
    members = [site.session("stays", 5), site.device("leaves", 5)]
    for number, member in enumerate(members, 1):
        member.subscribe("$share/g/a", options=qos, properties=bytes([0x0B, number]))
    writer = site.session("writer")
    for number in range(1, 301):
        writer.offer("a", b"%03d" % number, 4, number)
    payloads = []
    for number, member in enumerate(members, 1):
        messages = [member.receive(acknowledge=False) for _ in range(150)]
        assert {(each.qos, each.properties) for each in messages} == {(qos, bytes([0x0B, number]))}
        assert messages == sorted(messages)
        payloads += [int(each.payload) for each in messages]
    assert sorted(payloads) == [*range(1, 301)]
