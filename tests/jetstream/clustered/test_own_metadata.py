"""A key in metadata that looks like an option of this server, but is none, gets a warning."""

from __future__ import annotations

import pytest

from tests.simulation.cluster import Cluster


@pytest.mark.parametrize("size", [1, 3])
def test_unknown_keys_are_kept_and_logged_once_for_each_request(size: int) -> None:
    with Cluster(size) as cluster:

        def warning() -> str:
            lines = [line for line in cluster.log if "metadata without effect" in line]
            cluster.log.clear()
            assert len(lines) <= 1
            return "".join(lines)

        client, limit = cluster.client(), {"pubsub.max_ack_pending_per_key": "1"}
        config = client.stream(num_replicas=size, metadata=limit)["config"]
        assert "Stream A > S has metadata without effect: 'pubsub.max_ack_" in warning()
        many = {f"pubsub.{number}\n{'x' * 1000}": "" for number in range(50)}
        client.request("STREAM.UPDATE.S", config | {"metadata": many})
        (line,) = warning().splitlines()
        assert "and 45 more" in line
        assert len(line) < 700

        client.consumer(metadata=limit | {"pubsub.key_tokens": "2", "pubsubs": "", "a.pubsub.": ""})
        assert not warning()
        for name in "cd":
            info = client.consumer(name, metadata=limit | {"pubsub.key_token": "2"})
            assert info["config"]["metadata"]["pubsub.key_token"] == "2"
            assert f"A > S > {name} has metadata without effect: 'pubsub.key_token'." in warning()
