"""A burst of API requests that overflows the queue of admission control."""

from __future__ import annotations

import json

from tests.mqtt.device import Nats

#: The ``request_queue_limit`` of the servers. Releases without admission control ignore it.
QUEUE_LIMIT = 20
#: More than those in the queue and those in flight.
_COUNT = 120


def create_consumers(port: int, stream: str, prefix: str) -> tuple[set[str], set[str]]:
    """Request many consumers at once; return the names of the created and the refused ones."""
    names, requests = {f"{prefix}-{number}" for number in range(_COUNT)}, ""
    for name in sorted(names):
        config = {"durable_name": name, "ack_policy": "explicit"}
        body = json.dumps({"stream_name": stream, "config": config})
        subject = f"$JS.API.CONSUMER.CREATE.{stream}.{name}"
        requests += f"PUB {subject} surge.{name} {len(body)}\r\n{body}\r\n"
    created, refused = set(), set()
    with Nats(port) as client:
        client.subscribe("surge.*")
        client.socket.sendall(requests.encode())
        for _ in names:
            subject, _, _, payload, _ = client.receive()
            error = json.loads(payload).get("error")
            assert error is None or error["err_code"] == 10167, error
            (refused if error else created).add(subject.removeprefix("surge."))
    assert created | refused == names
    return created, refused
