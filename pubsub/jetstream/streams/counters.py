"""Counters: each message adds a number to the total of its subject (ADR-49).

A message with the header ``Nats-Incr`` is stored with the new total as its payload. So the last
message of a subject has the present total, and no other state exists that a crash could lose.

Streams with sources copy the counters of other streams. Such a message contains a total of its
origin, and the header ``Nats-Counter-Sources`` has the last total of each origin: the difference is
added.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from pubsub.store_interfaces import StoredMessage, StoreFailed
from pubsub.wire.gojson import InvalidJson, decode, go_json

if TYPE_CHECKING:
    from pubsub.jetstream.streams.config import StreamConfig

__all__ = ["SOURCES", "Total", "add_copied", "add_increment", "check_increment", "read_total"]

SOURCES = b"Nats-Counter-Sources"
#: Python converts up to 4,300 digits. Sums of shorter numbers do not become that long.
_INCREMENT = re.compile(rb"[+-]?[0-9]{1,4000}")
_TOTAL = re.compile(r"[+-]?[0-9]{1,4300}")

#: conditions that make no sense for a counter: its messages can be added in any order
_INCOMPATIBLE = (
    h.ROLLUP,
    h.EXPECTED_STREAM,
    h.EXPECTED_LAST_MSG_ID,
    h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT,
    h.EXPECTED_LAST_SEQ,
    h.EXPECTED_LAST_SUBJECT_SEQ,
)
#: returns the last message of a subject
_LastOf = Callable[[bytes], StoredMessage | None]


class Total(NamedTuple):
    """The total of a subject."""

    value: int
    #: the last total of each origin: by its stream, and by the subject there
    origins: Mapping[str, Mapping[str, str]]


def check_increment(given: Mapping[bytes, bytes], payload: bytes, config: StreamConfig) -> None:
    """Check the increment in the headers of a message, if there is one.

    :raises ApiError: it is invalid, or the message cannot have one.
    """
    value = given.get(h.INCREMENT)
    if not value:
        return
    if not _INCREMENT.fullmatch(value):
        raise ApiError(errors.MESSAGE_INCR_INVALID)
    if not config.allow_msg_counter:
        raise ApiError(errors.MESSAGE_INCR_DISABLED)
    if payload:
        raise ApiError(errors.MESSAGE_INCR_PAYLOAD)
    if any(given.get(name) for name in _INCOMPATIBLE):
        raise ApiError(errors.MESSAGE_INCR_INVALID)


def read_total(last_of: _LastOf, subject: bytes) -> Total:
    """Read the total of a subject from its last message.

    :raises ApiError: the message contains no total.
    """
    try:
        last = last_of(subject)
        if last is None:
            return Total(0, {})
        value = _read_value(last.payload)
        sources = h.read_headers(last.headers).get(SOURCES)
        origins: Any = decode(sources) if sources else {}
    except InvalidJson, StoreFailed:
        raise ApiError(errors.MESSAGE_COUNTER_BROKEN) from None
    if not isinstance(origins, dict) or not all(isinstance(e, dict) for e in origins.values()):
        raise ApiError(errors.MESSAGE_COUNTER_BROKEN)
    return Total(value, origins)


def _read_value(payload: bytes) -> int:
    """The total in a payload.

    :raises ApiError: it contains none.
    :raises InvalidJson: it is no JSON.
    """
    content = decode(payload)
    value = content.get("val") if isinstance(content, dict) else None
    if not isinstance(value, str) or not _TOTAL.fullmatch(value):
        raise ApiError(errors.MESSAGE_COUNTER_BROKEN)
    return int(value)


def add_increment(
    last_of: _LastOf,
    subject: bytes,
    headers: bytes,
    given: Mapping[bytes, bytes],
    total: Total | None = None,
) -> tuple[bytes, bytes, Total]:
    """Add the increment of a message; return its headers, its payload, and the new total.

    :param total: the total before; ``None`` for that of the last stored message.
    :raises ApiError: the message has no increment, or the last message no total.
    """
    if not given.get(h.INCREMENT):
        raise ApiError(errors.MESSAGE_INCR_MISSING)
    return _add(total or read_total(last_of, subject), int(given[h.INCREMENT]), headers)


def add_copied(
    last_of: _LastOf,
    subject: bytes,
    headers: bytes,
    payload: bytes,
    given: Mapping[bytes, bytes],
) -> tuple[bytes, bytes]:
    """Add what a counter in another stream has gained since its last copy; return the headers and
    the payload to store.

    :param payload: the total of that counter.
    :raises ApiError: the message is no counter, or the last message has no total.
    """
    if not given.get(h.INCREMENT):
        raise ApiError(errors.MESSAGE_INCR_MISSING)
    total = read_total(last_of, subject)
    try:
        value = _read_value(payload)
    except InvalidJson:
        raise ApiError(errors.MESSAGE_COUNTER_BROKEN) from None
    place = given[h.SOURCE].decode(errors="replace").split(" ")
    stream, name = place[0], place[4] if len(place) > 4 else subject.decode(errors="replace")
    known = total.origins.get(stream, {})
    before = known.get(name, "")
    added = value - (int(before) if _TOTAL.fullmatch(before) else 0)
    origins = {**total.origins, stream: {**known, name: str(value)}}
    headers = h.set_header(headers, h.INCREMENT, b"%d" % added)
    headers, payload, _ = _add(Total(total.value, origins), added, headers)
    return headers, payload


def _add(total: Total, added: int, headers: bytes) -> tuple[bytes, bytes, Total]:
    total = Total(total.value + added, total.origins)
    if total.origins:
        # in the order of nats-server
        ordered = {name: dict(sorted(each.items())) for name, each in sorted(total.origins.items())}
        headers = h.set_header(headers, SOURCES, go_json(ordered))
    return headers, b'{"val":"%d"}' % total.value, total
