"""Schedules: messages that a stream publishes later, or again and again (ADR-51).

A message with the header ``Nats-Schedule`` is a schedule. At its times, the stream stores a copy on
the subject ``Nats-Schedule-Target``. This module has the rules for the headers;
:mod:`pubsub.jetstream.streams.scheduler` has the times.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, tzinfo
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from pubsub.config.durations import parse_duration
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, Problem
from pubsub.jetstream.fields import InvalidField, parse_moment
from pubsub.jetstream.streams import cron
from pubsub.jetstream.streams import headers as h
from pubsub.router.subjects import is_publishable

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = [
    "Firing",
    "check_schedule",
    "first_firing",
    "is_target",
    "make_message",
    "next_firing",
    "with_sender_of",
]

_TIME_ZONE = b"Nats-Schedule-Time-Zone"
_TTL = b"Nats-Schedule-TTL"
_ROLLUP = b"Nats-Schedule-Rollup"
TARGET = b"Nats-Schedule-Target"
SOURCE = b"Nats-Schedule-Source"

#: headers of a schedule that its messages do not have: they concern the schedule, or would prevent
#: that the messages are stored
_REMOVED = (b"Nats-Schedule", b"Nats-Expected-", b"Nats-Msg-Id:", b"Nats-TTL:", b"Nats-Rollup:")
#: the headers of ``stamp_sender``, as servers write them
_STAMPS = (b"Pubsub-User:", b"Pubsub-Account:", b"Pubsub-Client-Id:")

_SECOND = 1_000_000_000
#: the last time that the store can contain, in the year 2262
_LATEST = 2**63 - 1
_PATTERNS = {
    "@yearly": "0 0 0 1 1 *",
    "@annually": "0 0 0 1 1 *",
    "@monthly": "0 0 0 1 * *",
    "@weekly": "0 0 0 * * 0",
    "@daily": "0 0 0 * * *",
    "@midnight": "0 0 0 * * *",
    "@hourly": "0 0 * * * *",
}
#: A time is parsed for the check of a schedule, and again when that is stored.
_parse_moment = lru_cache(16)(parse_moment)


class Firing(NamedTuple):
    """When a schedule publishes its next message."""

    #: nanoseconds since 1970
    time: int
    #: whether it continues after that
    repeats: bool
    #: ``None`` for the time zone of this machine
    zone: tzinfo | None

    def render(self) -> bytes:
        """The time as RFC 3339, in the time zone of the schedule."""
        seconds, rest = divmod(self.time, _SECOND)
        text = datetime.fromtimestamp(seconds, UTC).astimezone(self.zone).isoformat()
        fraction = f".{rest:09d}".rstrip("0") if rest else ""
        return (text[:19] + fraction + text[19:].replace("+00:00", "Z")).encode()


def _rounded(nanos: int) -> int:
    """Round to a second."""
    return (nanos + _SECOND // 2) // _SECOND * _SECOND


def next_firing(given: Mapping[bytes, bytes], after: int, now: int) -> Firing | None:
    """Return when a schedule publishes its next message; ``None`` if the message is no schedule.

    Missed times are skipped: a schedule continues after ``now``.

    :param given: the headers of the message.
    :param after: the time of the previous message, or that of the schedule itself.
    :raises ApiError: the schedule is invalid.
    """
    zone = _read_zone(given[_TIME_ZONE]) if _TIME_ZONE in given else UTC
    pattern = given.get(h.SCHEDULE, b"").decode(errors="replace")
    if not pattern:
        return None
    kind, _, value = pattern.partition(" ")
    try:
        if kind in ("@at", "@every") and _TIME_ZONE in given:
            raise ValueError("the time zone has no effect")
        if kind == "@at":
            time = min(max(_parse_moment(value), 0), _LATEST)
            return Firing(time, False, UTC)
        if kind == "@every":
            interval = round(parse_duration(value) * _SECOND)
            if interval < _SECOND:
                raise ValueError("the interval is too short")
            time = _rounded(after) + interval
            time = time if time >= now else _rounded(now) + interval
            return Firing(time, True, UTC)
        pattern = _PATTERNS.get(pattern, pattern)
        time = cron.next_time(pattern, zone, after // _SECOND) * _SECOND
        if time < now:
            time = cron.next_time(pattern, zone, _rounded(now) // _SECOND) * _SECOND
        return Firing(time, True, zone)
    except ValueError, OverflowError, InvalidField:
        raise ApiError(errors.MESSAGE_SCHEDULES_PATTERN_INVALID) from None


def first_firing(pattern: bytes, now: int) -> int | None:
    """The time of the first message of a schedule without a time zone; ``None`` if invalid."""
    try:
        firing = next_firing({h.SCHEDULE: pattern}, now, now)
    except ApiError:
        return None
    return None if firing is None else firing.time


def is_target(subject: bytes, stream: StreamContext) -> bool:
    """Whether the schedules of other subjects may publish on a subject."""
    return is_publishable(subject) and _is_stored(subject, stream)


def _is_stored(subject: bytes, stream: StreamContext) -> bool:
    return stream.config.name in stream.account.selecting(subject.decode(errors="surrogateescape"))


def _read_zone(name: bytes) -> tzinfo | None:
    """The zone of a name. For ``None``, ``datetime`` applies this machine's rules to each date."""
    from zoneinfo import ZoneInfo  # reads files

    if name == b"Local":
        return None
    try:
        return ZoneInfo(name.decode())
    except KeyError, ValueError, OSError:
        raise ApiError(errors.MESSAGE_SCHEDULES_TIME_ZONE_INVALID) from None


def check_schedule(
    given: Mapping[bytes, bytes],
    subject: bytes,
    stream: StreamContext,
    now: int,
    is_schedule: Callable[[bytes], bool],
) -> None:
    """Check the headers for schedules.

    :param given: the headers of the message.
    :param subject: the subject under which it will be stored.
    :param is_schedule: whether the last message of a subject is a schedule, or there is none.
    :raises ApiError: a header is invalid, or the stream does not allow schedules.
    """
    allowed = stream.config.allow_msg_schedules
    try:
        found = next_firing(given, now, now) is not None
        if found and allowed:
            _check_message(given, subject, stream)
    except ApiError:
        if allowed:
            raise
        raise ApiError(errors.MESSAGE_SCHEDULES_DISABLED) from None
    if found and not allowed:
        raise ApiError(errors.MESSAGE_SCHEDULES_DISABLED)
    scheduler, then = given.get(h.SCHEDULER, b""), given.get(h.SCHEDULE_NEXT)
    if not then:
        if scheduler:
            raise ApiError(errors.MESSAGE_SCHEDULES_SCHEDULER_INVALID)
        return
    if then != h.PURGE or scheduler == subject or not is_publishable(scheduler):
        raise ApiError(errors.MESSAGE_SCHEDULES_SCHEDULER_INVALID)
    if not allowed:
        raise ApiError(errors.MESSAGE_SCHEDULES_DISABLED)
    if not is_schedule(scheduler):
        raise ApiError(errors.MESSAGE_SCHEDULES_SCHEDULER_INVALID)


def _check_message(given: Mapping[bytes, bytes], subject: bytes, stream: StreamContext) -> None:
    """Check the headers that describe the messages of a schedule."""
    ttl, rollup = given.get(_TTL), given.get(h.ROLLUP, b"sub")
    if ttl:
        try:
            h.read_ttl(ttl)
        except ApiError:
            raise ApiError(errors.MESSAGE_SCHEDULES_TTL_INVALID) from None
    if given.get(_ROLLUP, b"") not in (b"", b"sub"):
        raise ApiError(errors.MESSAGE_SCHEDULES_ROLLUP_INVALID)
    if ttl and not stream.config.allow_msg_ttl:
        raise ApiError(errors.MESSAGE_TTL_DISABLED)
    target, source = given.get(TARGET, b""), given.get(SOURCE, b"")
    wrong_target = errors.MESSAGE_SCHEDULES_TARGET_INVALID
    wrong_source = errors.MESSAGE_SCHEDULES_SOURCE_INVALID
    _check_subject(target, (b"", subject), wrong_target)
    if source:
        _check_subject(source, (target, subject), wrong_source)
    for each, problem in ((target, wrong_target), (source, wrong_source)):
        if each and not _is_stored(each, stream):
            raise ApiError(problem)
    if (rollup or b"sub").lower() != b"sub":
        raise ApiError(errors.MESSAGE_SCHEDULES_ROLLUP_INVALID)


def _check_subject(subject: bytes, others: tuple[bytes, ...], problem: Problem) -> None:
    if subject in others or not is_publishable(subject):
        raise ApiError(problem)


def make_message(
    given: Mapping[bytes, bytes], subject: bytes, headers: bytes, then: Firing
) -> bytes:
    """Return the headers of a message that a schedule publishes.

    :param given: the headers of the schedule, and its subject.
    :param headers: the headers of the message to copy.
    :param then: when the schedule continues.
    """
    fields = [
        (h.SCHEDULER, subject),
        (h.SCHEDULE_NEXT, then.render() if then.repeats else h.PURGE),
    ]
    fields += [(name, given[own]) for own, name in _COPIED if given.get(own)]
    return h.add_headers(h.without_prefixes(headers, _REMOVED), fields)


def with_sender_of(schedule: bytes, copied: bytes) -> bytes:
    """Return the headers of a copied message with the sender stamps of the schedule, whose
    publisher has caused the copy."""
    lines = [line for line in schedule.split(b"\r\n") if line.startswith(_STAMPS)]
    stamps = [(name, value.strip()) for name, value in (line.split(b":", 1) for line in lines)]
    return h.add_headers(h.without_prefixes(copied, _STAMPS), stamps)


#: headers of a schedule that become headers of its messages
_COPIED = ((_TTL, h.TTL), (_ROLLUP, h.ROLLUP))
