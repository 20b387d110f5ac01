"""The actions of the hostile client. Each one is the most expensive known action of its kind.

``tests/hostile/test_bystanders.py`` uses them, too.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from bench.bystanders.action import Action, Prepare, Server
from bench.bystanders.consumers import CROWDS
from bench.bystanders.fanouts import FANOUTS
from bench.bystanders.streams import STREAMS
from bench.bystanders.subscribers import drained, subscribe, subscribe_to_maze
from bench.bystanders.timers import TIMERS

__all__ = ["ACTIONS", "IDENTITY", "NOTHING"]

CLUSTER = 'server_name: s\ncluster { name: c, listen: "127.0.0.1:-1" }\n'
GATEWAY = 'server_name: s\ngateway { name: c, listen: "127.0.0.1:-1" }\n'
PUBLISH, SUBSCRIBE = 'publish: ["ok.>"]', 'subscribe: ["t.>"]'
USER = f"authorization {{ users: [ {{user: u, password: p, permissions: {{{PUBLISH}}}}} ] }}\n"
IDENTITY = {"user": "u", "pass": "p"}


def _nothing(server: Server, scale: int) -> Callable[[], None]:
    return lambda: None


def _leaving(line: bytes, count: int) -> Prepare:
    """Disconnect a client with many subscriptions."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = server.client()
        subscribe(client, line, count // scale)
        return client.hang_up

    return prepare


def _subscribing(line: bytes, count: int) -> Prepare:
    """Let the tables of subscriptions grow."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        return partial(subscribe, server.client(), line, count // scale)

    return prepare


def _unsubscribing(server: Server, scale: int) -> Callable[[], None]:
    """End many subscriptions on one subject."""
    client = server.client()
    subscribe(client, b"SUB a %d\r\n", 30_000 // scale)
    lines = b"".join(b"UNSUB %d\r\n" % number for number in range(30_000 // scale))
    return lambda: client.send(lines)


def _connecting_again(server: Server, scale: int) -> Callable[[], None]:
    """Send CONNECT again, which ends all subscriptions."""
    client = server.client()
    subscribe(client, b"SUB s.%d %d\r\n", 300_000 // scale)
    return lambda: client.send(b'CONNECT {"verbose":false}\r\n')


def _sending(line: bytes, count: int, identity: Mapping[str, str] = {}) -> Prepare:
    """Send many operations at once from one client."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = drained(server.client(**identity))
        lines = b"".join(line.replace(b"%d", b"%d" % number) for number in range(count // scale))

        def send() -> None:
            with suppress(OSError):  # the server closes some clients because of this
                client.send(lines)

        return send

    return prepare


def _publishing_to_idle_readers(server: Server, scale: int) -> Callable[[], None]:
    """Publish large messages to thousands of subscribers that do not read."""
    readers = [server.client() for _ in range(5_000 // scale)]
    for reader in readers:
        reader.send(b"SUB big 1\r\n")
        reader.ping()
    client = server.client()
    message = b"PUB big 65536\r\n" + b"x" * 65536 + b"\r\n"

    def publish() -> None:
        client.send(message * 8)
        client.ping()
        assert readers  # keeps them connected until now

    return publish


def _idle_readers_hanging_up(server: Server, scale: int) -> Callable[[], None]:
    """Thousands of subscribers that have not read their messages hang up."""
    readers = [server.client() for _ in range(5_000 // scale)]
    for reader in readers:
        reader.send(b"SUB big 1\r\n")
        reader.ping()
    client = server.client()
    client.send((b"PUB big 65536\r\n" + b"x" * 65536 + b"\r\n") * 8)
    client.ping()

    def hang_up() -> None:
        for reader in readers:
            reader.hang_up()

    return hang_up


def _publishing(line: bytes, count: int, subject: bytes) -> Prepare:
    """One client publishes to many subscriptions of another, which reads."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        reader = server.client()
        subscribe(reader, line, count // scale)
        drained(reader)
        publisher = server.client()

        def publish() -> None:
            for _ in range(3):
                publisher.send(b"PUB %b 2\r\nhi\r\n" % subject)
                publisher.ping()

        return publish

    return prepare


def _tracing(server: Server, scale: int) -> Callable[[], None]:
    """Publish traced messages: many to nobody, and one to many subscriptions."""
    reader = server.client()
    subscribe(reader, b"SUB a %d\r\n", 300_000 // scale)
    publisher = drained(server.client(headers=True))
    headers = b"NATS/1.0\r\nNats-Trace-Dest: t\r\nNats-Trace-Only: true\r\n\r\n"
    message = b"HPUB %b %d %d\r\n%b\r\n"
    messages = [message % (b"b", len(headers), len(headers), headers)] * (20_000 // scale)

    def publish() -> None:
        publisher.send(b"SUB t 1\r\n" + b"".join(messages))
        publisher.send(message % (b"a", len(headers), len(headers), headers))

    return publish


def _publishing_into_a_maze(last: bytes) -> Prepare:
    """Wildcard subscriptions lead a subject through 100,000 nodes of a trie.

    :param last: the last token of the subject; ``end`` matches all subscriptions.
    """

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        reader = server.client()
        depth = subscribe_to_maze(reader, scale)
        drained(reader)
        publisher = server.client()

        def publish() -> None:
            for number in range(5):
                subject = b"a." * depth + last.replace(b"%d", b"%d" % number)
                publisher.send(b"PUB %b 0\r\n\r\n" % subject)
            publisher.ping()

        return publish

    return prepare


def _hanging_up(server: Server, scale: int) -> Callable[[], None]:
    """Disconnect thousands of clients at the same time."""
    clients = [server.client() for _ in range(5_000 // scale)]

    def hang_up() -> None:
        for client in clients:
            client.hang_up()

    return hang_up


def _publishing_together(server: Server, scale: int) -> Callable[[], None]:
    """Publish a megabyte from each of a hundred clients."""
    clients = [server.client() for _ in range(100)]
    data = b"PUB a.b 0\r\n\r\n" * (70_000 // scale)

    def publish() -> None:
        threads = [threading.Thread(target=client.send, args=(data,)) for client in clients]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    return publish


def _losing_permissions(server: Server, scale: int) -> Callable[[], None]:
    """Remove the permission for all subscriptions of a client by a reload."""
    client = server.client(**IDENTITY)
    subscribe(client, b"SUB s.%d %d\r\n", 100_000 // scale)
    drained(client)
    return lambda: server.reload(PUBLISH, SUBSCRIBE)


def _listing(server: Server, scale: int) -> Callable[[], None]:
    """Request monitoring pages that list many subscriptions."""
    client = server.client()
    subscribe(client, b"SUB s.%d %d\r\n", 300_000 // scale)

    def download() -> None:
        assert client  # keeps it connected until now
        for path in ("connz?subs=1", "connz?subs=detail", "subsz?subs=1&limit=1000000"):
            server.download(path)

    return download


#: For comparison.
NOTHING = Action("nothing", _nothing)

ACTIONS = (
    Action("a million subscriptions begin", _subscribing(b"SUB s.%d %d\r\n", 1_000_000)),
    Action(
        "a million queue groups begin in a cluster",
        _subscribing(b"SUB s.%d q %d\r\n", 1_000_000),
        CLUSTER,
    ),
    Action("a million subscriptions end", _leaving(b"SUB s.%d %d\r\n", 1_000_000)),
    Action(
        "300,000 subscriptions end in a cluster", _leaving(b"SUB s.%d %d\r\n", 300_000), CLUSTER
    ),
    Action("300,000 wildcards end", _leaving(b"SUB s.*.%d %d\r\n", 300_000)),
    Action("30,000 equal subscriptions end", _leaving(b"SUB a %d\r\n", 30_000), CLUSTER),
    Action("30,000 members of a queue group end", _leaving(b"SUB a q %d\r\n", 30_000), CLUSTER),
    Action("30,000 UNSUBs of one subject", _unsubscribing, CLUSTER),
    Action("CONNECT again with 300,000 subscriptions", _connecting_again),
    Action("CONNECT 20,000 times", _sending(b'CONNECT {"verbose":false}\r\n', 20_000)),
    Action("refused PUBs", _sending(b"PUB denied.%d 0\r\n\r\n", 50_000, IDENTITY), USER, IDENTITY),
    Action("SUBs to an invalid subject", _sending(b"SUB a..b 1\r\n", 85_000)),
    Action("PINGs", _sending(b"PING\r\n", 170_000)),
    Action("PONGs", _sending(b"PONG\r\n", 170_000)),
    Action("SUB and UNSUB", _sending(b"SUB x.%d 1\r\nUNSUB 1\r\n", 100_000), CLUSTER),
    Action("subjects that are published to once", _sending(b"PUB y.%d 0\r\n\r\n" * 2, 300_000)),
    Action("publishing to subscribers that do not read", _publishing_to_idle_readers),
    Action("5,000 subscribers that do not read hang up", _idle_readers_hanging_up),
    Action("300,000 subscriptions get a message", _publishing(b"SUB a %d\r\n", 300_000, b"a")),
    Action(
        "200,000 queue groups get a message",
        _publishing(b"SUB a group%d %d\r\n", 200_000, b"a"),
        CLUSTER,
    ),
    Action("traced messages", _tracing),
    Action("a maze of wildcards without an exit", _publishing_into_a_maze(b"wall%d")),
    Action("a maze of wildcards", _publishing_into_a_maze(b"end")),
    Action("a maze of wildcards in a supercluster", _publishing_into_a_maze(b"end"), GATEWAY),
    Action(
        "200,000 queue groups in a supercluster",
        _publishing(b"SUB a group%d %d\r\n", 200_000, b"a"),
        GATEWAY,
    ),
    Action("5,000 hang up", _hanging_up),
    Action("a hundred publish at once", _publishing_together),
    Action("a reload takes away permissions", _losing_permissions, USER, IDENTITY),
    Action("pages with 300,000 subscriptions", _listing),
    *FANOUTS,
    *STREAMS,
    *TIMERS,
    *CROWDS,
)
