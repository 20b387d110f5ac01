"""Generates messages for streams: plain ones, those with instructions, and batches."""

from __future__ import annotations

from collections.abc import Iterator

from tests.oracle.choices import Choices, Values
from tests.oracle.steps import FUTURE, PAST, Message, Step, Until, send


def _last(c: Choices) -> int | str:
    return c.stream["state"].get("last_seq", 0) if c.maybe(0.6) else c.one(c.seq(), 0, "x", "")


def _id(c: Choices) -> str:
    return f"id{c.chance.randint(1, 6)}"


HEADERS: Values = {
    "Nats-Msg-Id": _id,
    "Nats-Expected-Stream": lambda c: c.one(c.name, c.name, "other"),
    "Nats-Expected-Last-Sequence": _last,
    "Nats-Expected-Last-Subject-Sequence": _last,
    "Nats-Expected-Last-Subject-Sequence-Subject": Choices.filter,
    "Nats-Expected-Last-Msg-Id": _id,
    "Nats-Rollup": ["sub", "sub", "all", "SUB", "x"],
    "Nats-TTL": ["1h", "7200", "never", "NEVER", "0", "1ms", "x"],
    "Nats-Incr": ["+1", "x"],
    "Nats-Required-Api-Level": [1, 99],
    "Nats-Marker-Reason": ["MaxAge"],
    "Nats-Stream-Source": ["S 1 > > s.a"],
    "Nats-Counter-Sources": ['{"S":{"s.a":"1"}}'],
    "Nats-Request-Info": ['{"acc":"A"}'],
    "KV-Operation": ["DEL", "PURGE"],
    "Colour": ["red", ""],
}

_SCHEDULE_HEADERS: Values = {
    "Nats-Schedule-TTL": ["1h", "never", "x"],
    "Nats-Schedule-Source": Choices.subject,
    "Nats-Schedule-Rollup": ["sub", "all"],
    "Nats-Schedule-Time-Zone": ["UTC", "Europe/Berlin", "Nowhere"],
    "Nats-Rollup": ["sub", "all"],
    "Nats-Msg-Id": _id,
    "Colour": ["red"],
}


def _lines(headers: dict[str, object]) -> tuple[str, ...]:
    return tuple(f"{name}: {value}" for name, value in headers.items())


def _message(c: Choices, most_headers: int) -> Message:
    """A message whose answer is awaited if the stream sends one."""
    config = c.stream["config"]
    headers = c.fields(HEADERS, most_headers)
    body = c.one(f"m{c.number}", f"m{c.number}", f"m{c.number}", "", "x" * 50, "y" * 200)
    if c.maybe(0.02):
        body = "z" * 70_000
    if config.get("allow_msg_counter") and c.maybe(0.9):
        headers["Nats-Incr"], body = c.one("+1", "5", "-3", "0", "+" + "9" * 25), ""
    if "Nats-Expected-Last-Subject-Sequence-Subject" in headers and c.maybe(0.8):
        headers["Nats-Expected-Last-Subject-Sequence"] = _last(c)
    return Message(c.subject(), body, _lines(headers))


def publish(c: Choices) -> Iterator[Step]:
    for _ in range(c.one(1, 1, 2, 4)):
        yield send(_message(c, 0))


def publish_with_headers(c: Choices) -> Iterator[Step]:
    yield send(_message(c, 3))


def burst(c: Choices) -> Iterator[Step]:
    """Send several messages without waiting, some without a reply subject."""
    messages = [_message(c, c.one(0, 0, 2)) for _ in range(c.one(2, 5, 12))]
    yield send(*(m._replace(reply=c.one("", None)) for m in messages[1:]), messages[0])


def change_key(c: Choices) -> Iterator[Step]:
    """Create, update, delete or purge a key, as clients of buckets do."""
    headers = c.one(
        ("Nats-Expected-Last-Subject-Sequence: 0",),
        (f"Nats-Expected-Last-Subject-Sequence: {_last(c)}",),
        ("KV-Operation: DEL",),
        ("KV-Operation: PURGE", "Nats-Rollup: sub"),
    )
    yield send(Message(c.subject(), "" if "KV-" in headers[0] else f"v{c.number}", headers))


def atomic_batch(c: Choices) -> Iterator[Step]:
    name, count = c.one(f"b{c.number}", f"b{c.number}", "b"), c.one(1, 2, 3, 5)
    for place in range(1, count + 1):
        message = _message(c, c.one(0, 0, 0, 2))
        headers = {"Nats-Batch-Id": name, "Nats-Batch-Sequence": place + c.maybe(0.04)}
        if place == count and c.maybe(0.9):
            headers["Nats-Batch-Commit"] = c.one("1", "1", "1", "1", "eob", "eob", "x")
        yield send(message._replace(headers=message.headers + _lines(headers)))
        if c.maybe(0.1):
            yield send(_message(c, 0))


def fast_batch(c: Choices) -> Iterator[Step]:
    start = f".f{c.number}.{c.one(1, 2, 10)}.{c.one('ok', 'fail')}"
    count, place = c.one(1, 3, 5), 0
    for index in range(count):
        place += 1 + c.maybe(0.1)
        operation = c.one(2, 2, 3) if index == count - 1 else c.one(1, 1, 1, 1, 4) if index else 0
        place -= operation == 4
        reply = f"{start}.{place}.{operation}.$FI"
        yield send(_message(c, c.one(0, 0, 2))._replace(reply=reply, answered=False))


def schedule(c: Choices) -> Iterator[Step]:
    """Store a schedule that is far away, or end one."""
    subject = c.subject()
    if c.maybe(0.25):
        headers = {
            "Nats-Schedule-Next": c.one("purge", "purge", "x"),
            "Nats-Scheduler": c.subject(),
        }
    else:
        when = c.one(f"@at {FUTURE}", f"@at {FUTURE}", "@every 10h", "0 0 0 29 2 *", "x")
        headers = {"Nats-Schedule": when, "Nats-Schedule-Target": c.subject()}
    yield send(Message(subject, "later", _lines(headers | c.fields(_SCHEDULE_HEADERS, 2))))


def due_schedule(c: Choices) -> Iterator[Step]:
    """Store a schedule that is due, and wait until it has produced its message."""
    if c.stream["config"].get("allow_msg_schedules"):
        subject = f"{c.prefix}.due"
        headers = {"Nats-Schedule": f"@at {PAST}", "Nats-Schedule-Target": c.subject()}
        message = Message(subject, "due", _lines(headers | c.fields(_SCHEDULE_HEADERS, 2)))
        yield send(message, until=Until((c.name, "state", "subjects", subject), None))


def short_life(c: Choices) -> Iterator[Step]:
    """Store a message with the shortest TTL, and wait for its end or its marker."""
    config = c.stream["config"]
    message = Message(f"{c.prefix}.short", "short", ("Nats-TTL: 1s",))
    if not config.get("allow_msg_ttl") or f"{c.prefix}.>" not in config.get("subjects", ()):
        return
    if not config.get("subject_delete_marker_ttl"):
        yield send(message, until=Until((c.name, "state", "subjects", message.subject), None))
    elif config["max_msgs_per_subject"] == 1 and config["retention"] == "limits":
        # with more messages for each subject, the TTL is raised to that of the markers
        marked = Until((c.name, "state", "last_seq"), c.stream["state"]["last_seq"] + 2)
        yield send(message, until=marked)
