"""The actions of a hostile client that uses streams.

Most of the streams have a million messages on 100,000 subjects.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from bench.bystanders.action import Action, Client, Prepare, Server
from bench.bystanders.api import CONFIG, call_api, consumer_request, publish

__all__ = ["STREAMS"]

MESSAGES, SUBJECTS = 1_000_000, 100_000
#: Seconds; the deliveries of 300,000 messages take less.
_ACK_WAIT = 5

#: A message of an archive: its reply subject, and the sizes of its headers and of everything.
_CHUNK = re.compile(rb"H?MSG archive 4 (?:(\$JS\S+) )?(?:(\d+) )?(\d+)\r\n")

#: Requests to the API: the subject after ``$JS.API.``, and the fields. A float is a part of the
#: number of messages.
Requests = Sequence[tuple[str, dict[str, Any]]]


def _get(client: Client, **fields: Any) -> None:
    """Get several messages with a request to the stream itself."""
    body = json.dumps(fields).encode()
    client.send(b"SUB got 2\r\nPUB $JS.API.DIRECT.GET.S got %d\r\n%b\r\n" % (len(body), body))
    tail = b""
    while b"NATS/1.0 204 EOB" not in tail:
        tail = tail[-100:] + client.sock.recv(1 << 20)
        assert b"NATS/1.0 4" not in tail, tail
    client.send(b"UNSUB 2\r\n")


def _publish_ids(client: Client, first: int, end: int) -> None:
    """Store messages on the subject ``s``, whose ids are the numbers of a range."""
    head = b"HPUB s %d %d\r\nNATS/1.0\r\nNats-Msg-Id: %07d\r\n\r\n\r\n"
    size = len(b"NATS/1.0\r\nNats-Msg-Id: 1234567\r\n\r\n")
    for start in range(first, end, 10_000):
        numbers = range(start, min(start + 10_000, end))
        client.send(b"".join(head % (size, size, number) for number in numbers))
        client.ping()


def _filled(server: Server, scale: int, **config: Any) -> Client:
    """Create the stream S with one half of the messages on ``s.*``, the other half on ``t.*``."""
    client, subjects = server.client(headers=True), SUBJECTS // scale
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>", "t.>"], **config)
    publish(
        client,
        MESSAGES // scale,
        lambda number: b"%c.%d" % (b"st"[number % 2], number % subjects),
    )
    call_api(client, "STREAM.INFO.S")
    return client


def _asking(requests: Requests, **config: Any) -> Prepare:
    """Send requests about a large stream."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = _filled(server, scale, **config)

        def ask() -> None:
            for subject, fields in requests:
                scaled = {
                    name: int(value * MESSAGES / scale) if isinstance(value, float) else value
                    for name, value in fields.items()
                }
                (_get if subject == GET else partial(call_api, subject=subject))(client, **scaled)

        return ask

    return prepare


def _limits(**limits: Any) -> tuple[str, dict[str, Any]]:
    """The request to change the limits of the stream."""
    return "STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>", "t.>"], **limits}


def _pulling_rare_messages(server: Server, scale: int) -> Callable[[], None]:
    """Pull messages with a consumer that selects almost none."""
    client = _filled(server, scale)
    for subject, fields in (
        consumer_request("c", filter_subject="*.0.rare"),
        consumer_request("d", filter_subject="s.0"),
    ):
        call_api(client, subject, **fields)

    def pull() -> None:
        for name in ("c", "d"):
            subject = b"$JS.API.CONSUMER.MSG.NEXT.S.%b" % name.encode()
            body = b'{"batch":100,"expires":500000000}'
            client.send(b"PUB %b pulled %d\r\n%b\r\n" % (subject, len(body), body))
        client.ping()

    return pull


def _creating_streams(server: Server, scale: int) -> Callable[[], None]:
    """Create a stream next to thousands of others, and one with many subjects."""
    client, count = server.client(), 3_000 // scale
    for number in range(count):
        name = f"S{number}"
        call_api(client, f"STREAM.CREATE.{name}", name=name, subjects=[f"KV.{number}.>"])

    def create() -> None:
        subjects = [f"KV.x.{number}" for number in range(10_000 // scale)]
        call_api(client, "STREAM.CREATE.T", name="T", subjects=subjects)
        call_api(client, "STREAM.LIST")

    return create


def _copying_from_sources(server: Server, scale: int) -> Callable[[], None]:
    """Create a stream with 900 sources, wait until it has copied from each, and delete it."""
    client, count = server.client(headers=True), 900 // scale
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"])
    publish(client, count, lambda number: b"s.%d" % number)

    def wait_for_copies(each: int) -> None:
        """Wait until a message of each source was copied ``each`` times."""
        while b'"messages":%d,' % (count * each) not in call_api(client, "STREAM.INFO.T"):
            time.sleep(0.2)

    def copy() -> None:
        sources = [{"name": "S", "filter_subject": f"s.{number}"} for number in range(count)]
        call_api(client, "STREAM.CREATE.T", name="T", sources=sources)
        wait_for_copies(1)
        publish(client, count, lambda number: b"s.%d" % number)
        wait_for_copies(2)
        call_api(client, "STREAM.DELETE.T")

    return copy


def _flooding(line: bytes, count: int) -> Prepare:
    """Send many requests about a stream at once."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = _filled(server, scale * 10)
        lines = line * (count // scale)

        def flood() -> None:
            client.send(lines)
            client.ping()

        return flood

    return prepare


def _hearing_of_subscriptions(server: Server, scale: int) -> Callable[[], None]:
    """Subscribe and unsubscribe next to a thousand push consumers."""
    client = _filled(server, scale * 10)
    for number in range(1_000 // scale):
        subject, fields = consumer_request(f"c{number}", deliver_subject=f"to.{number}")
        call_api(client, subject, **fields)
    lines = b"".join(b"SUB to.x%d 5\r\nUNSUB 5\r\n" % number for number in range(20_000 // scale))

    def subscribe() -> None:
        client.send(lines)
        client.ping()

    return subscribe


def _publishing_to_a_full_stream(server: Server, scale: int) -> Callable[[], None]:
    """Publish large messages to a stream that is full of small ones."""
    client = _filled(server, scale, max_bytes=40_000_000 // scale)
    message = b"PUB s.big 1000000\r\n" + b"x" * 1_000_000 + b"\r\n"

    def send() -> None:
        client.send(message * 8)
        client.ping()

    return send


def _publishing_tiny_messages(**limits: Any) -> Prepare:
    """Publish many empty messages to a full stream."""

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = _filled(server, scale * 10, **limits)
        lines = b"PUB s.1 0\r\n\r\n" * (MESSAGES // scale)

        def send() -> None:
            client.send(lines)
            client.ping()

        return send

    return prepare


def _pull(client: Client, count: int) -> bytes:
    """Pull messages from the consumer c, and return the reply subject of the last one."""
    body = b"%d" % count
    request = b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c pulled %d\r\n%b\r\n" % (len(body), body)
    client.send(b"SUB pulled 3\r\n" + request)
    data, last = b"", b""
    while count:
        data += client.sock.recv(1 << 20)
        end = data.rfind(b"\r\n") + 2
        for reply in re.findall(rb"MSG \S+ 3 (\$JS\.ACK\.\S+) ", data[:end]):
            count, last = count - 1, reply
        data = data[end:]
    return last


def _after_deliveries(act: Callable[[Client, bytes], None], **config: Any) -> Prepare:
    """Act on a consumer with 300,000 unacknowledged messages.

    :param act: its second argument is the reply subject of the last message.
    """

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client, count = _filled(server, scale), 300_000 // scale
        subject, fields = consumer_request("c", max_ack_pending=count, **config)
        call_api(client, subject, **fields)
        return partial(act, client, _pull(client, count))

    return prepare


def _delivering(count: int, times: int, **config: Any) -> Prepare:
    """Pull messages without acknowledging them, and delete the consumer.

    :param times: how often each message is delivered.
    """

    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = _filled(server, scale)
        subject, fields = consumer_request("c", max_ack_pending=count // scale, **config)
        call_api(client, subject, **fields)

        def deliver() -> None:
            for number in range(times):
                if number:
                    _wait_for_deadline(client, b"")
                _pull(client, count // scale)
            call_api(client, "CONSUMER.DELETE.S.c")

        return deliver

    return prepare


def _storing_subjects(server: Server, scale: int) -> Callable[[], None]:
    """Store messages on a million subjects, and delete the stream."""
    client = server.client()
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"])

    def store() -> None:
        # each subject is used again after 5,000 messages
        count = 2 * MESSAGES // scale
        publish(client, count, lambda number: b"s.%d.%d" % (number // 10_000, number % 5_000))
        call_api(client, "STREAM.DELETE.S")

    return store


def _watching_subjects(server: Server, scale: int) -> Callable[[], None]:
    """Delete a consumer of the last messages of a million subjects, and purge those of another."""
    client = server.client()
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"])
    publish(client, MESSAGES // scale, lambda number: b"s.%d" % number)
    for name in "cd":
        last = {"deliver_policy": "last_per_subject", "filter_subject": "s.>"}
        subject, fields = consumer_request(name, durable_name=name, **last)
        call_api(client, subject, **fields)
    return lambda: [call_api(client, each) for each in ("CONSUMER.DELETE.S.c", "STREAM.PURGE.S")]


def _beginning_files(server: Server, scale: int) -> Callable[[], None]:
    """Let a stream begin new files, which repeat the state of a million pending messages."""
    client, count = _filled(server, scale), MESSAGES // scale
    subject, fields = consumer_request(
        "c", durable_name="c", max_ack_pending=count, ack_wait=10**12
    )
    call_api(client, subject, **fields)
    _pull(client, count)
    return partial(publish, client, 2 * count, lambda number: b"s.0")


def _storing_ids(server: Server, scale: int) -> Callable[[], None]:
    """Store a million messages with ids."""
    client = server.client(headers=True)
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s"])
    return partial(_publish_ids, client, 0, MESSAGES // scale)


def _forgetting_ids(server: Server, scale: int) -> Callable[[], None]:
    """Let the ids of a million messages expire, and delete the stream before all are removed."""
    client = server.client(headers=True)
    limits = {"name": "S", "subjects": ["s"]}
    call_api(client, "STREAM.CREATE.S", **limits)
    count = MESSAGES // scale
    _publish_ids(client, 0, count)

    def forget() -> None:
        call_api(client, "STREAM.UPDATE.S", duplicate_window=100_000_000, **limits)
        time.sleep(0.2)
        for start in range(count, count + 100):
            _publish_ids(client, start, start + 1)
        call_api(client, "STREAM.DELETE.S")

    return forget


def _acknowledge(client: Client, reply: bytes) -> None:
    """Acknowledge all messages up to the last one."""
    client.send(b"PUB %b 0\r\n\r\n" % reply)
    client.ping()


def _wait_for_deadline(client: Client, reply: bytes) -> None:
    """Let the time for the acknowledgements pass."""
    time.sleep(_ACK_WAIT + 1)


def _requesting(client: Client, reply: bytes) -> None:
    """Send requests about the consumer, and delete it."""
    for subject in ("CONSUMER.INFO.S.c", "CONSUMER.RESET.S.c", "CONSUMER.DELETE.S.c"):
        call_api(client, subject)


def _copying(client: Client, reply: bytes) -> None:
    """Back up the stream with its consumer and some large messages, delete it, and restore it."""
    large = b"x" * 1_000_000
    for _ in range(8):
        client.send(b"PUB s.1 %d\r\n%b\r\n" % (len(large), large))
    client.ping()
    described = json.loads(call_api(client, "STREAM.SNAPSHOT.S", deliver_subject="archive"))
    client.send(b"SUB archive 4\r\n")
    chunks, data = [], b""
    while not chunks or chunks[-1]:
        data += client.sock.recv(1 << 20)
        at = 0
        while head := _CHUNK.search(data, at):
            end = head.end() + int(head[3])
            if len(data) < end + 2:
                break
            # the last message has a status and no payload
            chunks.append(data[head.end() + int(head[2] or 0) : end])
            if head[1]:
                client.send(b"PUB %b 0\r\n\r\n" % head[1])
            at = end + 2
        data = data[at:]
    call_api(client, "STREAM.DELETE.S")
    restore = json.loads(
        call_api(client, "STREAM.RESTORE.S", config=described["config"], state=described["state"])
    )
    subject = restore["deliver_subject"].encode()
    client.send(b"SUB stored 5\r\n")
    for chunk in chunks:
        client.send(b"PUB %b stored %d\r\n%b\r\n" % (subject, len(chunk), chunk))
        answer = b""
        # in between, the server may send PING
        while not re.search(rb"MSG stored 5 +\d+\r\n.*\r\n", answer):
            answer += client.sock.recv(1 << 20)
        assert b'"error"' not in answer, answer


def _requesting_many_subjects(server: Server, scale: int) -> Callable[[], None]:
    """Create a stream with a megabyte of subjects, and a consumer with as many filters."""
    client = server.client()
    subjects = [f"many.{number}" for number in range(70_000 // scale)]
    _, fields = consumer_request("c", filter_subjects=subjects)

    def create() -> None:
        call_api(client, "STREAM.CREATE.M", name="M", subjects=subjects)
        call_api(client, "CONSUMER.CREATE.M.c", **{**fields, "stream_name": "M"})
        call_api(client, "STREAM.UPDATE.M", name="M", subjects=["other", *subjects])

    return create


def _requesting_with_megabytes(server: Server, scale: int) -> Callable[[], None]:
    """Send a megabyte of JSON, mostly invalid, with each kind of request, and then of headers."""
    client = server.client(headers=True)
    call_api(client, "STREAM.CREATE.S", name="S", subjects=["s"], allow_direct=True)
    subject, fields = consumer_request("c")
    call_api(client, subject, **fields)
    client.send(b"SUB pulled 3\r\nPUB s 0\r\n\r\n")
    client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c pulled 0\r\n\r\n")
    data = b""
    while not (delivery := re.search(rb"MSG s 3 (\S+) ", data)):
        data += client.sock.recv(1 << 20)
    acknowledgement = delivery[1]
    requests = [
        (b"$JS.API.STREAM.CREATE.T", b""),
        (b"$JS.API.DIRECT.GET.S", b""),
        (b"$JS.API.CONSUMER.MSG.NEXT.S.c", b""),
        (b"$SYS.REQ.ACCOUNT.PING.CONNZ", b""),
        (acknowledgement, b"-NAK "),
        (acknowledgement, b"+NXT "),
    ]

    def send() -> None:
        for text in MEGABYTES:
            for subject, word in requests:
                payload = word + text
                client.send(b"PUB %b answers %d\r\n%b\r\n" % (subject, len(payload), payload))
                client.ping()
        for header in (b"a:b", b"Nats-Request-Info:", b"Nats-Trace-Only:", b"Nats-Batch-Id:a"):
            line = header + b"\r\n"
            headers = b"NATS/1.0\r\n%b\r\n" % (line * (MEGABYTE // len(line)))
            for subject, _ in [*requests, (b"s", b"")]:
                head = b"HPUB %b answers %d %d\r\n" % (subject, len(headers), len(headers))
                client.send(b"%b%b\r\n" % (head, headers))
                client.ping()

    return send


#: Slightly less than the maximum payload.
MEGABYTE = 1_000_000
#: Texts that take long to decode or to explain.
MEGABYTES = [
    start + part * (MEGABYTE // len(part)) + end
    for start, part, end in (
        (b'{"name":"', b"\\n", b'"x'),
        (b'{"name":"', b"\\ud800", b'"}'),
        (b'{"name":"', b"\xff", b""),
        (b'{"name":', b"1", b"}"),
        (b'{"name"', b" ", b"x"),
        (b"[", b'{"a":1},', b"x"),
        (b"{", b'"a":1,', b'"a":1}'),
        (b'{"<', b"<", b'":1}'),
        (b'{"name":"T","subjects":["', b"a.", b'b"]}'),
        (b'{"name":"T","subjects":[', b"null,", b"null]}"),
        (b'{"name":"T","subjects":[', b'"",', b"1]}"),
        (b'{"name":"T","subjects":[', b'"",', b'"%b"]}' % (b"a" * 300)),
        (b'{"multi_last":[', b'"a",', b'"a"]}'),
        (b'{"next_by_subj":"', b"a.", b'*"}'),
        (b'{"start_time":"2006-01-02T15:04:05.', b"1", b'"}'),
    )
]
# metadata: too much to be decoded, too much to be accepted, and the most that is accepted
MEGABYTES += [
    b'{"name":"T","metadata":{%b"-":null}}' % b"".join(b'"%x":"",' % n for n in range(entries))
    for entries in (90_000, 19_999, 9_999)
]
#: Stands for requests to the stream itself, which are answered with messages.
GET = ""
PURGES: Requests = [
    ("STREAM.PURGE.S", {"filter": "s.1"}),
    ("STREAM.PURGE.S", {"filter": "s.*", "keep": 0.3}),
    ("STREAM.PURGE.S", {"filter": "s.*"}),
    ("STREAM.PURGE.S", {"keep": 0.25}),
    ("STREAM.PURGE.S", {"seq": 0.9}),
    ("STREAM.PURGE.S", {"filter": ">"}),
]
CONSUMERS: Requests = [
    consumer_request("all", filter_subject="s.*"),
    consumer_request("two", filter_subjects=["s.*", "t.1"]),
    consumer_request(
        "later", filter_subject="s.*", deliver_policy="by_start_sequence", opt_start_seq=9
    ),
    consumer_request("last", deliver_policy="last_per_subject", filter_subject="*.*"),
    consumer_request("end", deliver_policy="last", filter_subject="*.*"),
    consumer_request("all", filter_subject="t.*"),
]
GETS: Requests = [
    ("STREAM.MSG.GET.S", {"last_by_subj": "*.*"}),
    ("STREAM.MSG.GET.S", {"seq": 1, "next_by_subj": "*.777"}),
    (GET, {"multi_last": ["s.*"], "up_to_seq": 2_000}),
    (GET, {"next_by_subj": "s.*", "batch": 0.05}),
]
STREAMS = (
    Action("a million subjects are stored", _storing_subjects, CONFIG),
    Action("watchers of a million subjects", _watching_subjects, CONFIG),
    Action("new files next to a million pending messages", _beginning_files, CONFIG),
    Action("a million ids are stored", _storing_ids, CONFIG),
    Action("a million messages stay unacknowledged", _delivering(MESSAGES, 1), CONFIG),
    Action(
        "300,000 messages are delivered again",
        _delivering(300_000, 2, ack_wait=_ACK_WAIT * 10**9),
        CONFIG,
    ),
    Action("purges of a million messages", _asking(PURGES), CONFIG),
    Action("purges of messages in memory", _asking(PURGES, storage="memory"), CONFIG),
    Action(
        "details of a stream",
        _asking(
            [
                ("STREAM.INFO.S", {"subjects_filter": ">"}),
                ("STREAM.PURGE.S", {"filter": "s.*"}),
                ("STREAM.INFO.S", {"deleted_details": True}),
            ]
        ),
        CONFIG,
    ),
    Action("consumers of a million messages", _asking(CONSUMERS), CONFIG),
    Action("direct gets of many messages", _asking(GETS, allow_direct=True), CONFIG),
    Action(
        "lower limits of a stream",
        _asking(
            [
                _limits(max_msgs_per_subject=9),
                _limits(max_msgs=0.5),
                _limits(max_bytes=5.0),
                _limits(max_msgs=10),
            ]
        ),
        CONFIG,
    ),
    Action(
        "a stream in memory is deleted",
        _asking([("STREAM.DELETE.S", {})], storage="memory"),
        CONFIG,
    ),
    Action(
        "all messages expire",
        _asking([_limits(max_age=1_000_000_000, duplicate_window=1_000_000_000)]),
        CONFIG,
    ),
    Action("pulling rare messages", _pulling_rare_messages, CONFIG),
    Action("a stream next to 3,000 others", _creating_streams, CONFIG),
    Action("a stream with 900 sources", _copying_from_sources, CONFIG),
    Action(
        "20,000 requests for the state of a stream",
        _flooding(b"PUB $JS.API.STREAM.INFO.S answers 0\r\n\r\n", 20_000),
        CONFIG,
    ),
    Action("SUB and UNSUB next to 1,000 push consumers", _hearing_of_subscriptions, CONFIG),
    Action("large messages replace small ones", _publishing_to_a_full_stream, CONFIG),
    Action(
        "a million tiny messages at max_msgs", _publishing_tiny_messages(max_msgs=100_000), CONFIG
    ),
    Action(
        "a million tiny messages at max_bytes",
        _publishing_tiny_messages(max_bytes=4_000_000),
        CONFIG,
    ),
    Action(
        "300,000 messages are acknowledged together",
        _after_deliveries(_acknowledge, ack_policy="all"),
        CONFIG,
    ),
    Action(
        "300,000 acknowledgements are overdue",
        _after_deliveries(_wait_for_deadline, ack_wait=_ACK_WAIT * 10**9, max_deliver=1),
        CONFIG,
    ),
    Action("a consumer with 300,000 pending messages", _after_deliveries(_requesting), CONFIG),
    Action("backup and restore of a large stream", _after_deliveries(_copying), CONFIG),
    Action("the ids of a million messages expire", _forgetting_ids, CONFIG),
    Action("a megabyte of subjects and filters", _requesting_many_subjects, CONFIG),
    Action("a megabyte of JSON or headers in requests", _requesting_with_megabytes, CONFIG),
)
