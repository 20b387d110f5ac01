"""A change runs once if it comes through real servers: this one, or nats-server."""

import json
from collections import Counter

from tests.jetstream.clustered.remote_changes import life, once
from tests.jetstream.processes.clients import code
from tests.jetstream.processes.edge import WAYS, Edge
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.servers import command_of

pytestmark = needs_engine


def test_each_way_also_beside_a_frozen_member(tmp_path, kind):
    with Edge(tmp_path) as edge:
        edge.begin(command_of(kind)[0])
        runs = Counter()
        clients = {way: edge.client(user, name) for way, (name, user, _) in WAYS.items()}

        def ask(way, api, body=None):
            payload = "" if body is None else json.dumps(body)
            return clients[way].request(f"{WAYS[way][2]}.{api}", payload)

        def changes():
            runs.update(edge.runs())
            return {api: count for api, count in runs.items() if "INFO" not in api}

        for way, client in clients.items():
            client.insist("INFO", prefix=WAYS[way][2])
            client.messages.clear()
            runs.clear()
            assert [[code(ask(way, api, body))] for api, body, _ in life(3)] == once(3)[0], way
            wait_for(lambda: changes() == once(3)[1], f"one run of each change: {way}")

        near = edge.client("a", "n1")
        assert near.create(num_replicas=3) == 0
        # The leaf node and the gateway end at any member that is not frozen.
        (inbound,) = [
            each
            for each in ("n1", "n2", "n3", "plain")
            if edge.page(each, "gatewayz")["inbound_gateways"]
        ]
        frozen = "n2" if inbound == "n3" else "n3"
        body = {"placement": {"preferred": "n1"}}
        wait_for(
            lambda: (
                near.api("STREAM.LEADER.STEPDOWN.S", body)
                and near.api("STREAM.INFO.S")["cluster"].get("leader") == "n1"
            )
        )
        edge.servers[frozen].pause()
        runs.clear()
        for way in WAYS:
            assert ask(way, "STREAM.PURGE.S")["success"], way
        assert near.request("S")["seq"] == 1
        edge.servers[frozen].resume()
        edge.settle()
        for way, client in clients.items():
            # A read goes the way of the purge's copies, or to the frozen member itself.
            assert ask(way, "STREAM.INFO.S")["state"]["messages"] == 1
            assert [each for each in client.messages if b"account_info" not in each.payload] == []
        assert changes()["STREAM.PURGE.S"] == len(WAYS)
