"""Requests to JetStream's API, for the actions that use streams."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from bench.bystanders.action import STORE, Client

__all__ = ["CONFIG", "call_api", "consumer_request", "publish"]

CONFIG = f'jetstream {{ store_dir: "{STORE}" }}\n'


def call_api(client: Client, subject: str, **fields: Any) -> bytes:
    """Send a request to JetStream's API, and return the answer, which must not be an error."""
    body = json.dumps(fields).encode() if fields else b""
    request = b"PUB $JS.API.%b answer %d\r\n%b\r\n" % (subject.encode(), len(body), body)
    client.send(b"SUB answer 1\r\nUNSUB 1 1\r\n" + request)
    data = b""
    while not (head := re.search(rb"H?MSG answer 1 (?:\d+ )?(\d+)\r\n", data)):
        data += client.sock.recv(1 << 20)
    end = head.end() + int(head[1]) + 2
    size = len(data)
    parts = [data]
    while size < end:
        parts.append(client.sock.recv(1 << 20))
        size += len(parts[-1])
    answer = b"".join(parts)[head.end() : end]
    assert b'"error":' not in answer[:200], answer[:1000]
    return answer


def consumer_request(name: str, **config: Any) -> tuple[str, dict[str, Any]]:
    """The request to create a consumer."""
    fields = {"name": name, "ack_policy": "explicit", **config}
    return f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": fields}


def publish(client: Client, count: int, subject: Callable[[int], bytes]) -> None:
    """Store messages in a stream."""
    for start in range(0, count, 10_000):
        numbers = range(start, min(start + 10_000, count))
        client.send(b"".join(b"PUB %b 5\r\nhello\r\n" % subject(number) for number in numbers))
        client.ping()
