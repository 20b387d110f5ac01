"""Actions in which an import, or the server itself, publishes to very many subscriptions."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from typing import Any

from bench.bystanders.action import Action, Client, Prepare, Server
from bench.bystanders.api import CONFIG, call_api, consumer_request, publish
from bench.bystanders.subscribers import drained, subscribe, subscribe_to_maze

__all__ = ["FANOUTS"]

_MANY = 300_000
#: The account A imports the service of B.
_ACCOUNTS = """
accounts {
  A { users: [{user: a, password: p}], imports: [{service: {account: B, subject: help}}] }
  B { users: [{user: b, password: p}], exports: [{service: help, response_threshold: 4s}] }
}
"""
_A, _B = {"user": "a", "pass": "p"}, {"user": "b", "pass": "p"}


def _crowd(server: Server, subject: bytes, count: int, **connect: Any) -> Client:
    """Connect a client with so many subscriptions to one subject, which reads."""
    reader = server.client(**connect)
    subscribe(reader, b"SUB %b %%d\r\n" % subject, count)
    return drained(reader)


def _sender(client: Client, data: bytes, *others: Client) -> Callable[[], None]:
    """Return the function that sends the data; the other clients stay connected until then."""

    def send() -> None:
        client.send(data)
        client.ping()
        assert others  # keeps them connected until now

    return send


def _requesting(server: Server, scale: int) -> Callable[[], None]:
    """Send requests to an imported service with many subscriptions."""
    service = _crowd(server, b"help", _MANY // scale, **_B)
    return _sender(server.client(**_A), b"PUB help 2\r\nhi\r\n" * 3, service)


def _answering(server: Server, scale: int) -> Callable[[], None]:
    """Answer requests of another account, whose inbox has many subscriptions."""
    service = server.client(**_B)
    subscribe(service, b"SUB help %d\r\n", 1)
    inbox = _crowd(server, b"inbox", _MANY // scale, **_A)
    inbox.send(b"PUB help inbox 0\r\n\r\n" * 3)
    data = b""
    while len(replies := re.findall(rb"MSG help 0 (\S+) ", data)) < 3:
        data += service.sock.recv(1 << 16)
    return _sender(service, b"".join(b"PUB %b 2\r\nhi\r\n" % reply for reply in replies), inbox)


def _leaving_unanswered(server: Server, scale: int) -> Callable[[], None]:
    """Send requests to an imported service that never answers; then end one of two inboxes."""
    service = _crowd(server, b"help", 1, **_B)
    client = server.client(**_A)
    client.send(b"SUB inbox.* 1\r\nSUB shared 2\r\n")
    line = b"PUB help inbox.%d 0\r\n\r\nPUB help shared 0\r\n\r\n"
    requests = b"".join(line % number for number in range(500_000 // scale))
    send = _sender(client, requests + b"UNSUB 2\r\n", service)

    def send_and_wait() -> None:
        send()
        # until they have expired
        time.sleep(6)

    return send_and_wait


def _asking_the_server(subject: bytes) -> Prepare:
    """Send requests to the server, with a reply subject that has many subscriptions."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        inbox = _crowd(server, b"inbox", _MANY // scale)
        return _sender(server.client(), b"PUB %b inbox 0\r\n\r\n" % subject * 2, inbox)

    return prepare


def _tracing(server: Server, scale: int) -> Callable[[], None]:
    """Let many subscriptions get a traced message, and its report."""
    reader = _crowd(server, b"a", _MANY // scale // 10, headers=True)
    headers = b"NATS/1.0\r\nNats-Trace-Dest: %b\r\n\r\n"
    message = b"HPUB %b %d %d\r\n%b\r\n"
    data = b"".join(
        message % (subject, len(headers % report), len(headers % report), headers % report)
        for subject, report in ((b"b", b"a"), (b"b", b"a"), (b"a", b"b"))
    )
    return _sender(server.client(headers=True), data, reader)


def _with_stream(server: Server, **config: Any) -> Client:
    client = server.client(headers=True)
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s"], **config)
    return client


def _storing(reply: bytes, **config: Any) -> Prepare:
    """Store a burst of messages, each of which makes the stream publish to 1,000 subscriptions."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client, reader = _with_stream(server, **config), _crowd(server, b"a", 1_000)
        return _sender(client, b"PUB s %b0\r\n\r\n" % reply * (3_000 // scale), reader)

    return prepare


def _storing_with_a_maze(server: Server, scale: int) -> Callable[[], None]:
    """Store messages whose acknowledgements lead through a maze of wildcards, to no subscriber."""
    client, reader = _with_stream(server), server.client()
    path = b"a." * subscribe_to_maze(reader, scale)
    data = b"".join(b"PUB s %bwall%d 0\r\n\r\n" % (path, number) for number in range(200))
    return _sender(client, data, reader)


def _consuming(*, push: bool) -> Prepare:
    """Let a consumer deliver to a subject with many subscriptions."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client, reader = _with_stream(server), _crowd(server, b"a", _MANY // scale)
        publish(client, 5, lambda _: b"s")
        subject, fields = consumer_request("c", **({"deliver_subject": "a"} if push else {}))
        body = json.dumps({"batch": 10, "expires": 2_000_000_000}).encode()
        pull = b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c a %d\r\n%b\r\n" % (len(body), body)

        def consume() -> None:
            call_api(client, subject, **fields)
            _sender(client, b"" if push else pull, reader)()
            call_api(client, "CONSUMER.INFO.S.c")

        return consume

    return prepare


def _advising(server: Server, scale: int) -> Callable[[], None]:
    """Cause advisories, which have many subscriptions."""
    reader = _crowd(server, b"$JS.EVENT.ADVISORY.STREAM.>", _MANY // scale // 3)

    def create() -> None:
        _with_stream(server)
        assert reader  # keeps it connected until now

    return create


FANOUTS = (
    Action("300,000 subscriptions get a request through an import", _requesting, _ACCOUNTS, _A),
    Action("300,000 subscriptions get an answer through an import", _answering, _ACCOUNTS, _A),
    Action(
        "a million requests through an import get no answer", _leaving_unanswered, _ACCOUNTS, _A
    ),
    Action(
        "300,000 subscriptions get an answer of the system account",
        _asking_the_server(b"$SYS.REQ.USER.INFO"),
    ),
    Action(
        "300,000 subscriptions get an answer of JetStream",
        _asking_the_server(b"$JS.API.INFO"),
        CONFIG,
    ),
    Action("30,000 subscriptions get a traced message and reports", _tracing),
    Action("1,000 subscriptions get a burst of acknowledgements", _storing(b"a "), CONFIG),
    Action(
        "1,000 subscriptions get a burst of republished messages",
        _storing(b"", republish={"src": "s", "dest": "a"}),
        CONFIG,
    ),
    Action("acknowledgements lead through a maze of wildcards", _storing_with_a_maze, CONFIG),
    Action("300,000 subscriptions get messages of a push consumer", _consuming(push=True), CONFIG),
    Action("300,000 subscriptions get messages of a pull consumer", _consuming(push=False), CONFIG),
    Action("100,000 subscriptions get an advisory", _advising, CONFIG),
)
