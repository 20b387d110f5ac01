"""Turns and priorities need no change in nats-py, nats.go or the nats CLI."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from nats.js.api import ConsumerConfig

from pubsub.testing.child import ChildServer
from tests.interop.programs import go_program  # noqa: F401
from tests.monitor.dashboard.page import Application
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

JOBS = ["ann.bulk", "ann.bulk", "ann.bulk", "bob.bulk", "cy.urgent"]
TURNS = {"pubsub.key_order": "turns", "pubsub.key_tokens": "2"}
RANKS = {"pubsub.priorities": "urgent,normal,bulk", "pubsub.priority_token": "3"}
ORDERS = [
    ({}, "ann ann ann bob cy"),
    (TURNS, "ann bob cy ann ann"),
    (RANKS, "cy ann ann ann bob"),
    (TURNS | RANKS, "cy ann bob ann ann"),
]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ChildServer]:
    with ChildServer(tmp_path, jetstream=True) as server:
        yield server


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout


@pytest.mark.parametrize("client", ["nats-py", "nats.go", "cli"])
def test_client_gets_each_order(
    server: ChildServer, client: str, request: pytest.FixtureRequest
) -> None:
    def python(metadata: dict[str, str]) -> str:
        config = ConsumerConfig(metadata=metadata)
        worker = app(app.js.pull_subscribe("JOBS.>", "py", config=config))
        return " ".join(job.subject for job in app(worker.fetch(len(JOBS), PATIENCE)))

    def go(metadata: dict[str, str]) -> str:
        built = request.getfixturevalue("go_program")
        return _output(built, "turns", server.url, json.dumps(metadata))

    def cli(metadata: dict[str, str]) -> str:
        consumer = program("NATS_CLI", "nats"), "-s", server.url, "consumer"
        entries = [f"--metadata={name}={value}" for name, value in metadata.items()]
        _output(*consumer, "add", "JOBS", "cli", "--pull", "--defaults", *entries)
        return _output(*consumer, "next", "JOBS", "cli", f"--count={len(JOBS)}")

    work = {"nats-py": python, "nats.go": go, "cli": cli}[client]
    with closing(Application(server.url)) as app:
        for metadata, expected in ORDERS:
            app(app.js.add_stream(name="JOBS", subjects=["JOBS.>"], retention="workqueue"))
            for job in JOBS:
                app(app.js.publish(f"JOBS.{job}"))
            assert re.findall(r"JOBS\.(\w+)\.", work(metadata)) == expected.split()
            app(app.js.delete_stream("JOBS"))
