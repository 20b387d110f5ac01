"""The stores of a cluster of nats-server are imported, although its replicas differ."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.admin.main import main
from pubsub.testing.child import OWN_COMMAND
from pubsub.testing.cluster import ChildCluster
from tests.jetstream.processes.clients import NO_RESPONDERS, Client, code
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.servers import start_as

pytestmark = [needs_engine, pytest.mark.slow]

#: nats-server spreads these consumers over its servers
SINGLE = [f"single{number}" for number in range(9)]


def _consume(client: Client, name: str) -> None:
    """nats-server drops pulls until the other servers know of a consumer's new leader."""
    count, pull = len(client.replies), f"PUB $JS.API.CONSUMER.MSG.NEXT.S.{name} pulled 16"
    wait_for(lambda: client.sync(pull, '{"no_wait":true}') or len(client.replies) > count)
    client.request(client.replies[-1])


def test_no_message_and_no_consumer_is_lost(tmp_path: Path, followed_server: str) -> None:
    with ChildCluster(tmp_path, command=[followed_server]) as cluster:
        stale, *others = cluster.servers
        with Client(others[0].port) as client:
            client.sync("SUB pulled 1")
            client.insist("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
            cluster.wait_until_ready()
            client.request("S")
            for name in ("all", *SINGLE):
                assert client.consumer(name, num_replicas=int(name in SINGLE)) == 0
            cluster.wait_until_ready()
            for name in ("all", *SINGLE):
                _consume(client, name)
            cluster.wait_until_ready()
            stale.stop()
            cluster.leader("S")
            wait_for(lambda: not code(client.request("S")))
            _consume(client, "all")
        for server in cluster.servers:
            server.stop()
            assert main(["import", *[str(server.directory / "jetstream")] * 2]) == 0
        start_as(stale, OWN_COMMAND)
        with Client(stale.port) as client:
            assert code(client.request("S")) == NO_RESPONDERS
            for server in others:
                start_as(server, OWN_COMMAND)
            cluster.wait_until_ready()
            wait_for(lambda: client.api("STREAM.INFO.S").get("config", {}).get("num_replicas") == 3)
            cluster.wait_until_ready()
            assert client.stored() == 2
            found = client.api("CONSUMER.LIST.S")["consumers"]
        floors = {each["name"]: each["ack_floor"]["stream_seq"] for each in found}
        assert floors == {"all": 2, **dict.fromkeys(SINGLE, 1)}
