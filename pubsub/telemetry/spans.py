"""Converts reports about traced messages to spans.

Theory of operation. Each server publishes one report about a traced message. The report becomes a
span for the receipt of the message, which has a child for each delivery::

    publisher's span  (traceparent)
    └─ receive        server 1
       ├─ store       in a stream
       ├─ deliver     to a client
       └─ send        to server 2, hop 1
          └─ receive  server 2
             └─ deliver

Reports of different servers can be converted by different processes. So the id of a ``send`` span
is computed from ``traceparent`` and the hop, which both servers report.
"""

from __future__ import annotations

import json
import re
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, NamedTuple

from pubsub.jetstream.fields import parse_moment
from pubsub.wire.traces import HOP

__all__ = ["MOST_CHILDREN", "SpanEvent", "SpanFields", "convert_report"]

#: Maximum number of deliveries with a span of their own; ``nats.deliveries`` is the number of all.
MOST_CHILDREN = 100
#: Maximum size of a report that was compressed.
_LARGEST = 1 << 20
#: zlib's number for gzip files
_GZIP = 31

_PARENT = re.compile(r"[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}", re.IGNORECASE)
#: nats-server's names of connections, by the numbers in reports
_KINDS = {0: "client", 1: "route", 2: "gateway", 4: "leafnode"}

#: what JSON of another shape raises
_NO_REPORT = (
    ValueError,
    TypeError,
    LookupError,
    AttributeError,
    ArithmeticError,
    RecursionError,
    zlib.error,
)

Attributes = Mapping[str, "str | int"]


class SpanEvent(NamedTuple):
    """Something that happened during a span, at a time in nanoseconds since the epoch."""

    name: str
    time: int
    attributes: Attributes


@dataclass(frozen=True)
class SpanFields:
    """A span, independent of any library."""

    name: str
    #: nanoseconds since the epoch
    start: int
    end: int
    #: ``server``, ``client``, ``producer`` or ``internal``
    kind: str = "internal"
    #: 0: a new trace
    trace: int = 0
    #: the id of the parent span, 0 without one
    parent: int = 0
    #: its own id, 0 for a random one
    span: int = 0
    attributes: Attributes = field(default_factory=dict)
    events: Sequence[SpanEvent] = ()
    #: why the operation has failed, ``""`` if it has not
    error: str = ""


def convert_report(
    payload: bytes, encoding: bytes, new_id: Callable[[], int]
) -> Sequence[SpanFields]:
    """Convert a report; return no spans if it is none, or if the message has no ``traceparent``.

    Any client may publish on the subject of reports.

    :param encoding: the header ``Content-Encoding``.
    :param new_id: returns a random id for a span.
    """
    try:
        if encoding == b"gzip":
            payload = zlib.decompressobj(_GZIP).decompress(payload, _LARGEST)
        return _Report(json.loads(payload), new_id()).spans()
    except _NO_REPORT:
        return ()


class _Report:
    """A report of one server.

    :param span: the id of the span for the receipt of the message.
    """

    def __init__(self, fields: Any, span: int) -> None:
        self._events: list[dict[str, Any]] = fields["events"]
        self._headers: dict[str, list[str]] = fields["request"]["header"]
        self._size = int(fields["request"].get("msgsize", 0))
        self._server = {"nats.server": str(fields["server"]["name"])}
        self._span = span
        parents = [v[0] for k, v in self._headers.items() if k.lower() == "traceparent"]
        match = _PARENT.fullmatch(parents[0]) if parents else None
        self._trace, self._parent = (int(match[1], 16), int(match[2], 16)) if match else (0, 0)

    def spans(self) -> Sequence[SpanFields]:
        """Return the span for the receipt, followed by its children."""
        if not (self._trace and self._parent):
            return ()
        first, *others = self._events
        start = before = _nanoseconds(first["ts"])
        inner, children, deliveries = [], [], 0
        for event in others:
            now = _nanoseconds(event["ts"])
            if event["type"] in ("eg", "js"):
                deliveries += 1
                if deliveries <= MOST_CHILDREN:
                    children.append(self._child(event, min(before, now), now))
            else:
                inner.append(_event(event, now))
            before = now
        received = SpanFields(
            "receive",
            start,
            max(before, start),
            "server",
            self._trace,
            self._parent_of(first),
            self._span,
            {
                **self._server,
                "messaging.system": "nats",
                "messaging.destination.name": str(first["subj"]),
                "messaging.message.envelope.size": self._size,
                "nats.account": str(first["acc"]),
                "nats.deliveries": deliveries,
                **_connection(first),
            },
            inner,
            str(first.get("error", "")),
        )
        return [received, *children]

    def _parent_of(self, first: Mapping[str, Any]) -> int:
        hops = self._headers.get(HOP)
        # a client may have copied the header from another message
        return self._hop(hops[0]) if hops and first["kind"] else self._parent

    def _hop(self, hop: str) -> int:
        text = f"{self._trace:x}-{self._parent:x}-{hop}"
        return int.from_bytes(sha256(text.encode()).digest()[:8], "big") or 1

    def _child(self, event: Mapping[str, Any], start: int, end: int) -> SpanFields:
        attributes: dict[str, str | int] = {**self._server, "messaging.system": "nats"}
        hop = str(event.get("hop", ""))
        if event["type"] == "js":
            name, kind = "store", "internal"
            attributes["nats.stream"] = str(event["stream"])
        else:
            name, kind = ("send", "client") if hop else ("deliver", "producer")
            attributes |= _connection(event)
            names = {"sub": "nats.subscription", "queue": "messaging.consumer.group.name"}
            attributes |= {names[key]: str(event[key]) for key in names if key in event}
        return SpanFields(
            name,
            start,
            end,
            kind,
            self._trace,
            self._span,
            self._hop(hop) if hop else 0,
            attributes,
            error=str(event.get("error", "")),
        )


def _connection(event: Mapping[str, Any]) -> Attributes:
    kind = event["kind"]
    return {
        "nats.connection.kind": _KINDS.get(kind, str(kind)),
        "nats.connection.id": int(event["cid"]),
        "nats.connection.name": str(event.get("name", "")),
    }


def _event(event: Mapping[str, Any], time: int) -> SpanEvent:
    """Convert a mapping of the subject, or the import of a stream or service."""
    name = {"sm": "mapped", "se": "stream import", "si": "service import"}[event["type"]]
    keys = {"to": "messaging.destination.name", "acc": "nats.account"}
    return SpanEvent(name, time, {keys[key]: str(event[key]) for key in keys if key in event})


def _nanoseconds(text: str) -> int:
    """Parse a time of Go's JSON; a datetime has no nanoseconds."""
    time = parse_moment(text)
    if not 0 <= time < 2**64:
        raise ValueError(f"not a time of OpenTelemetry: {text!r}")
    return time
