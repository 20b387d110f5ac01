"""The actions of a hostile client that gives one stream as many consumers as it may have."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from bench.bystanders.action import Action, Client, Prepare, Server
from bench.bystanders.api import CONFIG, call_api, consumer_request, publish

__all__ = ["CROWDS"]

#: The default of ``default_max_consumers``.
CONSUMERS = 1_000
MESSAGES = 1_000
#: The number of messages that are removed one by one, and the least at any scale: they have to be
#: more than the backlog of a stream holds.
FLOOD, _LEAST = 10_000, 3_000
_HOUR = 3600 * 10**9


def _crowded(
    server: Server, scale: int, consumer: Callable[[int], dict[str, Any]], **stream: Any
) -> Client:
    """Create the stream S with messages on ``s.0.*``, and its consumers.

    :param consumer: returns the configuration of each, given its number.
    """
    client = server.client(headers=True)
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"], **stream)
    is_kept = "retention" not in stream
    if is_kept:
        _publish(client, MESSAGES)
    for number in range(CONSUMERS // scale):
        own = consumer(number)
        subject, fields = consumer_request(f"c{number}", durable_name=f"c{number}", **own)
        call_api(client, subject, **fields)
    if not is_kept:
        _publish(client, MESSAGES)
    return client


def _publish(client: Client, count: int) -> None:
    publish(client, count, lambda number: b"s.0.%d" % (number % MESSAGES))


def _changing_a_bucket(server: Server, scale: int) -> Callable[[], None]:
    """Replace and purge values that no watcher has received, and delete the bucket."""
    watcher = {"deliver_policy": "last_per_subject", "filter_subject": "s.>"}
    client = _crowded(server, scale, lambda _: watcher, max_msgs_per_subject=1)

    def change() -> None:
        call_api(client, "STREAM.PURGE.S", keep=MESSAGES * 9 // 10)
        _publish(client, 5 * MESSAGES)
        call_api(client, "STREAM.PURGE.S", filter="s.0.*", keep=MESSAGES // 2)
        for subject in ("STREAM.PURGE.S", "CONSUMER.LIST.S", "STREAM.DELETE.S"):
            call_api(client, subject)

    return change


def _replacing_values(watchers: int) -> Prepare:
    """Replace each value of a bucket several times in each write."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = server.client(headers=True)
        call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"], max_msgs_per_subject=1)
        _publish(client, MESSAGES)
        for name in (f"c{number}" for number in range(max(watchers // scale, 30))):
            subject, fields = consumer_request(name, durable_name=name, filter_subject="s.0.*")
            call_api(client, subject, **fields)
        data = b"".join(b"PUB s.0.%d 0\r\n\r\n" % number for number in range(MESSAGES))

        def replace() -> None:
            for _ in range(3):
                client.send(data * 4)
                _publish(client, 1)

        return replace

    return prepare


def _beginning_files(server: Server, scale: int) -> Callable[[], None]:
    """Let a stream begin new files, which repeat the state of all consumers."""
    client = _crowded(server, scale, lambda _: {"filter_subject": "s.x"})
    return partial(_publish, client, 300_000 // scale)


def _beginning_large_files(busy: int) -> Prepare:
    """The same with a million unacknowledged messages. They are not consecutive, so each one takes
    space in the files.

    :param busy: the number of consumers that have them.
    """

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = server.client(headers=True)
        call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"])
        count = CONSUMERS * MESSAGES // scale // busy
        publish(client, 2 * count, lambda number: b"s.%d" % (number % 2))
        client.send(b"SUB pulled 3\r\n")
        config = {"filter_subject": "s.1", "max_ack_pending": count, "ack_wait": 10**12}
        for name in (f"c{number}" for number in range(busy)):
            subject, fields = consumer_request(name, durable_name=name, **config)
            call_api(client, subject, **fields)
            for start in range(0, count, MESSAGES):
                _pull(client, name.encode(), min(count - start, MESSAGES))
        return partial(_publish, client, 3_000_000 // scale)

    return prepare


def _request(subject: bytes, reply: bytes, body: bytes) -> bytes:
    return b"PUB $JS.API.%b %b %d\r\n%b\r\n" % (subject, reply, len(body), body)


def _pull(client: Client, name: bytes, count: int) -> list[bytes]:
    """Pull messages of a consumer to the subscription 3, and return their reply subjects."""
    client.send(_request(b"CONSUMER.MSG.NEXT.S." + name, b"pulled", b"%d" % count))
    data = b""
    while len(replies := re.findall(rb"MSG \S+ 3 (\$JS\.ACK\.\S+) ", data)) < count:
        data += client.sock.recv(1 << 20)
    return replies


def _acknowledge(client: Client, name: bytes) -> None:
    """Pull all messages of a consumer, and acknowledge them together."""
    replies = _pull(client, name, MESSAGES)
    client.send(b"".join(b"PUB %b 0\r\n\r\n" % reply for reply in replies))
    client.ping()


def _acknowledging(retention: str, filters: int) -> Prepare:
    """Acknowledge the messages of one consumer, which none of the others needs."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        def config(number: int) -> dict[str, Any]:
            rest = (f"s.{number}.x.{each}" for each in range(1, filters))
            return {"filter_subjects": [f"s.{number}.*", *rest]}

        client = _crowded(server, scale, config, retention=retention)
        client.send(b"SUB pulled 3\r\n")

        def acknowledge() -> None:
            _acknowledge(client, b"c0")
            assert b'"messages":0,' in call_api(client, "STREAM.INFO.S")

        return acknowledge

    return prepare


def _pending(server: Server, scale: int, others: str, **stream: Any) -> tuple[Client, list[bytes]]:
    """Create a stream whose messages the consumer c0 has delivered; return their reply subjects.

    The stream has all its consumers at any scale, since it needs no backlog for a few.

    :param others: the filter of the other consumers.
    """
    count = max(FLOOD // scale, _LEAST)
    own = {"filter_subject": "s.>", "max_ack_pending": count, "ack_wait": _HOUR}
    client = _crowded(server, 1, lambda n: {"filter_subject": others} if n else own, **stream)
    _publish(client, count - MESSAGES)
    client.send(b"SUB pulled 3\r\n")
    return client, _pull(client, b"c0", count)


def _deleting(server: Server, scale: int) -> Callable[[], None]:
    """Delete each message with a request, while one consumer waits for its acknowledgement."""
    client, replies = _pending(server, scale, "s.>")
    bodies = (b'{"seq":%d,"no_erase":true}' % seq for seq in range(1, len(replies) + 1))
    requests = b"".join(_request(b"STREAM.MSG.DELETE.S", b"deleted", body) for body in bodies)

    def delete() -> None:
        client.send(b"SUB deleted 4\r\n" + requests)
        # the answers arrive all the time, so that a slow server causes no timeout
        data = b""
        while data.count(b"MSG deleted 4 ") < len(replies):
            data += client.sock.recv(1 << 20)
        assert b'"messages":0,' in call_api(client, "STREAM.INFO.S")

    return delete


def _terminating(server: Server, scale: int) -> Callable[[], None]:
    """Terminate messages that no other consumer needs. Unlike plain acknowledgements, these are not
    handled together."""
    client, replies = _pending(server, scale, "s.*.x", retention="interest")

    def terminate() -> None:
        client.send(b"".join(b"PUB %b 5\r\n+TERM\r\n" % reply for reply in replies))
        while b'"messages":0,' not in call_api(client, "STREAM.INFO.S"):
            time.sleep(0.2)

    return terminate


def _confirming(server: Server, scale: int) -> Callable[[], None]:
    """Let many confirmations wait for the same commit. Each has many subscribers, and so takes much
    longer than its request."""
    client = server.client(headers=True)
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"])
    _publish(client, MESSAGES)
    subject, fields = consumer_request("c0", durable_name="c0", ack_wait=_HOUR)
    call_api(client, subject, **fields)
    client.send(b"SUB pulled 3\r\n")
    replies = _pull(client, b"c0", MESSAGES // 2)
    sids = range(10_000, 10_000 + 5_000 // scale)
    client.send(b"".join(b"SUB c %d\r\n" % sid for sid in sids))
    client.ping()

    def confirm() -> None:
        client.send(b"".join(b"PUB %b c 5\r\n+TERM\r\n" % reply for reply in replies))
        left = len(replies) * len(sids)
        while left > 0:
            data = client.sock.recv(1 << 20)
            assert data, "the server has closed the connection"
            left -= data.count(b"M")

    return confirm


CROWDS = (
    Action("a bucket with 1,000 watchers changes", _changing_a_bucket, CONFIG),
    Action("values are replaced next to 30 watchers", _replacing_values(30), CONFIG),
    Action("values are replaced next to 1,000 watchers", _replacing_values(CONSUMERS), CONFIG),
    Action("new files next to 1,000 consumers", _beginning_files, CONFIG),
    Action("new files next to 1,000 busy consumers", _beginning_large_files(CONSUMERS), CONFIG),
    Action("new files next to scattered pending messages", _beginning_large_files(1), CONFIG),
    Action(
        "acknowledgements next to 1,000 queues",
        _acknowledging("workqueue", 1),
        CONFIG,
    ),
    # the server has no index of long lists of filters, and asks each consumer
    Action(
        "acknowledgements next to 1,000 lists of filters",
        _acknowledging("interest", 5),
        CONFIG,
    ),
    Action("10,000 deletions next to 1,000 consumers", _deleting, CONFIG),
    Action("10,000 terminations next to 1,000 consumers", _terminating, CONFIG),
    Action("500 confirmations wait for one commit", _confirming, CONFIG),
)
