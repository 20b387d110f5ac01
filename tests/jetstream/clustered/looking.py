"""Looks into simulated servers."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.records import StreamRecord
    from pubsub.jetstream.clustered import ClusteredJetStream
    from tests.jetstream.world import Received
    from tests.simulation.client import Client
    from tests.simulation.cluster import Cluster
    from tests.simulation.machine import Machine


def clustered(machine: Machine) -> ClusteredJetStream:
    service = machine.server.jetstream
    assert service is not None
    assert service.cluster is not None
    return service.cluster


def record(machine: Machine, name: str = "S") -> StreamRecord | None:
    return clustered(machine).meta.catalog.find("A", name)


def problems(machine: Machine) -> list[str]:
    assert machine.server.jetstream is not None
    return [problem.text for problem in machine.server.jetstream.problems()]


def _listed(machine: Machine, path: str) -> list[str]:
    return sorted(machine.disk.list(path)) if machine.disk.is_directory(path) else []


def directories(machine: Machine) -> list[str]:
    """The names of the streams on its disk."""
    return [each.partition(".")[0] for each in _listed(machine, "/store/pubsub/streams/A")]


def kept_aside(machine: Machine) -> list[str]:
    return _listed(machine, "/store/pubsub/lost+found")


def holders(cluster: Cluster, name: str = "S") -> list[Machine]:
    """The servers with a stream on their disks."""
    return [machine for machine in cluster if name in directories(machine)]


def ask(client: Client, api: str, body: Any = None) -> list[Received]:
    """Send a request; return the list that will contain its answers."""
    return client.begin(f"$JS.API.{api}", b"" if body is None else json.dumps(body).encode())


def code(answers: list[Received]) -> int:
    """The error code of the only answer; 0 for a success."""
    (answer,) = answers
    return int(answer.json.get("error", {}).get("err_code", 0))


def config(name: str = "S", **fields: Any) -> dict[str, Any]:
    return {"name": name, "subjects": [f"{name}.>"], "num_replicas": 3, **fields}


def messages(client: Client, name: str = "S") -> int:
    return int(client.request(f"STREAM.INFO.{name}")["state"]["messages"])
