"""The actions of a hostile client that makes the server wait for many times: those of pull
requests, of messages with a TTL, and of schedules."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from bench.bystanders.action import Action, Client, Prepare, Server
from bench.bystanders.api import CONFIG, call_api, consumer_request

__all__ = ["TIMERS"]

_SECOND = 10**9
#: The number of messages that are sent before a PING.
_TOGETHER = 1_000


def _send(client: Client, count: int, line: Callable[[int], bytes]) -> None:
    """Send messages, and drop what the client receives meanwhile."""
    for start in range(0, count, _TOGETHER):
        lines = map(line, range(start, min(start + _TOGETHER, count)))
        client.send(b"".join(lines) + b"PING\r\n")
        data = b""
        while b"PONG\r\n" not in data:
            data = data[-5:] + client.sock.recv(1 << 20)


def _pulling(body: dict[str, Any], **config: Any) -> Prepare:
    """Let 100,000 pull requests wait, publish some messages, and delete the consumer."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client, count = server.client(headers=True), 100_000 // scale
        call_api(client, "STREAM.CREATE.S", name="S", subjects=["s"])
        subject, fields = consumer_request("c", durable_name="c", max_waiting=count, **config)
        call_api(client, subject, **fields)
        client.send(b"SUB pulled 3\r\n")
        text = json.dumps(body).encode()
        request = b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c pulled %d\r\n%b\r\n" % (len(text), text)

        def pull() -> None:
            _send(client, count, lambda _: request)
            _send(client, 100, lambda _: b"PUB s 0\r\n\r\n")
            for each in ("CONSUMER.INFO.S.c", "CONSUMER.DELETE.S.c"):
                call_api(client, each)

        return pull

    return prepare


def _storing(count: int, subjects: int, *fields: bytes, **config: Any) -> Prepare:
    """Store messages that have these header fields in turn, and delete the stream."""
    headers = [b"NATS/1.0\r\n%b\r\n\r\n" % each for each in fields]

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = server.client(headers=True)
        call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"], **config)

        def message(number: int) -> bytes:
            block, token = headers[number % len(headers)], number % (subjects // scale)
            return b"HPUB s.%d %d %d\r\n%b\r\n" % (token, len(block), len(block), block)

        def store() -> None:
            _send(client, count // scale, message)
            call_api(client, "STREAM.DELETE.S")

        return store

    return prepare


TIMERS = (
    Action(
        "100,000 pull requests expire",
        _pulling({"batch": 2, "expires": 3 * _SECOND, "idle_heartbeat": _SECOND}),
        CONFIG,
    ),
    Action(
        "100,000 pull requests wait for an overflow",
        _pulling(
            {"group": "g", "min_pending": 1000, "expires": 3600 * _SECOND},
            priority_policy="overflow",
            priority_groups=["g"],
        ),
        CONFIG,
    ),
    Action(
        "500,000 messages have a TTL",
        _storing(500_000, 1_000, b"Nats-TTL: 1h", b"Nats-TTL: never", allow_msg_ttl=True),
        CONFIG,
    ),
    Action(
        "100,000 schedules are replaced",
        _storing(
            220_000,
            100_000,
            b"Nats-Schedule: @every 1h\r\nNats-Schedule-Target: s.target",
            allow_msg_schedules=True,
        ),
        CONFIG,
    ),
)
