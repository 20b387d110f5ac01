"""Cron patterns of six fields: second, minute, hour, day of the month, month, day of the week.

The grammar is that of nats-server. Libraries for cron differ from it: in the order of the fields,
in ``5/10`` (from 5 on), and in whether both days have to match.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta, tzinfo
from typing import NamedTuple

__all__ = ["next_time"]

_MINUTE, _HOUR = 60, 3600
#: How many years a pattern may have no match: February 30 never comes.
_YEARS = 5


class _Field(NamedTuple):
    """A field of a pattern: its range of values, and their names."""

    least: int
    most: int
    names: Mapping[str, int] = {}


_MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
_DAYS = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]
_FIELDS = (
    _Field(0, 59),
    _Field(0, 59),
    _Field(0, 23),
    _Field(1, 31),
    _Field(1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    _Field(0, 6, {name: number for number, name in enumerate(_DAYS)}),
)
#: a value for fields without a restriction
_ANY = -1
_NUMBER = re.compile(r"\+?[0-9]{1,18}")


def _read_field(text: str, field: _Field) -> set[int]:
    """The values that a field allows.

    :raises ValueError: the field is invalid.
    """
    found: set[int] = set()
    for part in filter(None, text.split(",")):
        found |= _read_range(part, field)
    return found


def _read_range(text: str, field: _Field) -> set[int]:
    span, *steps = text.split("/")
    first, *last = span.split("-")
    step = _read_number(steps[0]) if steps else 1
    if len(steps) > 1 or not step:
        raise ValueError(text)
    if first in ("*", "?"):
        values = range(field.least, field.most + 1, step)
        return {*values, _ANY} if step == 1 else {*values}
    least = _read_value(first, field)
    # "5/10" begins with 5, and has no end
    most = _read_value("-".join(last), field) if last else field.most if steps else least
    if not field.least <= least <= most <= field.most:
        raise ValueError(text)
    return {*range(least, most + 1, step)}


def _read_value(text: str, field: _Field) -> int:
    known = field.names.get(text.lower())
    return _read_number(text) if known is None else known


def _read_number(text: str) -> int:
    if not _NUMBER.fullmatch(text):
        raise ValueError(f"not a number: {text!r}")
    return int(text)


def _matches_day(local: datetime, days: set[int], weekdays: set[int]) -> bool:
    """Whether a pattern selects a day: with two restrictions, one of them is enough."""
    day, weekday = local.day in days, local.isoweekday() % 7 in weekdays
    return (day and weekday) if _ANY in days or _ANY in weekdays else (day or weekday)


def _skip(now: int, zone: tzinfo | None, values: Sequence[set[int]]) -> int:
    """Return ``now`` if it matches, otherwise a later time before which nothing matches."""
    seconds, minutes, hours, days, months, weekdays = values
    local = datetime.fromtimestamp(now, zone)
    start = datetime(local.year, local.month, local.day)
    if local.month not in months:
        # the next month begins within 31 days
        start = (start.replace(day=1) + timedelta(31)).replace(day=1)
    elif not _matches_day(local, days, weekdays):
        start += timedelta(1)
    elif local.hour not in hours:
        return now + _HOUR - local.minute * _MINUTE - local.second
    elif local.minute not in minutes:
        return now + _MINUTE - local.second
    else:
        return now if local.second in seconds else now + 1
    # if the clocks skip midnight, this is the first time after it
    return int(start.replace(tzinfo=zone).timestamp())


def next_time(pattern: str, zone: tzinfo | None, after: int) -> int:
    """The first time that matches a pattern, after another one; both are seconds since 1970.

    :param zone: ``None`` for the time zone of this machine.
    :raises ValueError: the pattern is invalid, or matches nothing in the next years.
    """
    texts = pattern.split()
    if len(texts) != len(_FIELDS):
        raise ValueError(f"a pattern has {len(_FIELDS)} fields, not {len(texts)}")
    values = [_read_field(*each) for each in zip(texts, _FIELDS, strict=True)]
    if not all(values[:3]) or not values[4]:
        # the search would take seconds
        raise ValueError("a field selects nothing")
    now, later = after, after + 1
    latest = datetime.fromtimestamp(later, zone).year + _YEARS
    while now != later:
        now = later
        if datetime.fromtimestamp(now, zone).year > latest:
            raise ValueError("the pattern matches nothing in the next years")
        later = _skip(now, zone, values)
    return now
