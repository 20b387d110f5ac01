"""Asks the workers of a server what they know and deliver."""

from __future__ import annotations

import itertools
import json
from typing import Any

from tests.launch.workers.server import WorkerServer
from tests.support.client import Client

#: the numbers of the messages of :func:`arrives`
_PROBES = itertools.count()


def arrives(publisher: Client, subscriber: Client, subject: str) -> bool:
    """Whether the subscriber receives a message that is published now. If it does, it has also
    received those of earlier calls."""
    text = f"probe {next(_PROBES)}"
    publisher.run(f"PUB {subject} {len(text)}", text)
    return text in subscriber.run()


def ask(server: WorkerServer, worker: int, subject: str, body: object = None) -> list[Any]:
    """Send a request in the system account by way of this worker, and return all answers."""
    client = server.client(worker, user="s", **{"pass": "s"})
    text = "" if body is None else json.dumps(body)
    client.run("SUB answers 1")
    client.send(f"PUB {subject} answers {len(text)}", text)
    found = []
    while not found:
        lines = client.run()
        found = [json.loads(line) for line in lines if line.startswith("{")]
    # another server would have answered by now, too
    found += [json.loads(line) for line in client.run() if line.startswith("{")]
    client.close()
    return found
