"""``max_connections_per_user`` applies to all workers together."""

from __future__ import annotations

import random
import re
from contextlib import ExitStack, closing

import pytest

from pubsub.interfaces import Identity
from pubsub.launch.workers import user_connections
from pubsub.launch.workers.user_connections import SharedUserCounts, WorkerUserConnections
from pubsub.testing.child import ChildServer
from tests.auth.oidc.clients import Visitor
from tests.mqtt.device import Device
from tests.support.pages import page_text


def test_counts_stay_exact_with_full_rows_and_replaced_workers(monkeypatch):
    monkeypatch.setattr(user_connections, "_BUCKETS", 2)
    shared, chance, connected = SharedUserCounts(3), random.Random(1), {}
    workers = [WorkerUserConnections(index, shared) for index in range(3)]
    for cid in range(2000):
        index, name = cid % 3, str(chance.randrange(20))
        has_room = [*connected.values()].count(name) < 3
        assert workers[index].admit(cid, Identity(name), "", 3) == has_room
        if has_room:
            connected[cid] = name
        if chance.random() < 0.5:
            del connected[gone := chance.choice([*connected])]
            workers[gone % 3].release(gone)
        if cid % 100 == 0:
            workers[index] = WorkerUserConnections(index, shared)
            connected = {each: user for each, user in connected.items() if each % 3 != index}


@pytest.mark.slow
def test_processes_share_the_limit_and_a_device_can_replace_itself(tmp_path):
    config = """workers: 2, max_connections_per_user: 2, http: "127.0.0.1:-1"
        authorization { timeout: 60, users: [{ user: ann, password: p }] }"""
    with ChildServer(tmp_path, config, mqtt=True) as server, ExitStack() as stack:

        def connack(client_id):
            device = stack.enter_context(closing(Device(server.mqtt_port, 5)))
            return device.connect(client_id, user="ann", password="p").code

        assert connack("phone") == 0
        refusals = [stack.enter_context(Visitor(server, user="ann")).refusal for _ in range(12)]
        assert ["for this user" in each for each in refusals] == [False] + [True] * 11
        assert [connack(each) for each in ("tablet", "phone", "tablet")] == [0x97, 0, 0x97]
        assert re.search(r'limit="max_connections_per_user".*} 13\n', page_text(server, "metrics"))
