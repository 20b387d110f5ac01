"""Durations as Go writes and reads them: ``"1h30m"``, ``"100ms"``, ``"2m0s"``."""

from __future__ import annotations

import re
from functools import lru_cache

__all__ = ["format_duration", "format_nanoseconds", "parse_duration", "parse_with_days"]

_NANOSECONDS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,  # U+00B5, the micro sign
    "μs": 1_000,  # U+03BC, the Greek letter
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
}
_SECOND = _NANOSECONDS["s"]
#: Go counts nanoseconds in 64 bits: about 292 years.
_LONGEST = 2**63 - 1
#: Longer than any sensible duration; the limit keeps int() fast.
_MAX_LENGTH = 100

_PART = re.compile(r"([0-9]*)(?:\.([0-9]*))?([^0-9.]*)")


def parse_duration(text: str) -> float:
    """Return a duration in seconds.

    :raises ValueError: with the text of Go's ``time.ParseDuration``.
    """
    unsigned = text[1:] if text[:1] in ("-", "+") else text
    if unsigned == "0":
        return 0.0
    if not unsigned or len(text) > _MAX_LENGTH:
        raise ValueError(f'time: invalid duration "{text[:_MAX_LENGTH]}"')
    total = at = 0
    while at < len(unsigned):
        match = _PART.match(unsigned, at)
        assert match is not None, "every group may be empty"
        at = match.end()
        whole, fraction, unit = match[1], match[2] or "", match[3]
        if not whole and not fraction:
            raise ValueError(f'time: invalid duration "{text}"')
        if not unit:
            raise ValueError(f'time: missing unit in duration "{text}"')
        if unit not in _NANOSECONDS:
            raise ValueError(f'time: unknown unit "{unit}" in duration "{text}"')
        total += int(whole or "0") * _NANOSECONDS[unit]
        total += int(fraction or "0") * _NANOSECONDS[unit] // 10 ** len(fraction)
        if total > _LONGEST:
            raise ValueError(f'time: invalid duration "{text}"')
    return (-total if text.startswith("-") else total) / _SECOND


def parse_with_days(text: str) -> float:
    """Return the seconds of a duration that may begin with days, such as ``7d`` or ``1d12h``.

    Go has no such unit, so this is only for values that nats-server does not read.

    :raises ValueError: as :func:`parse_duration`.
    """
    days = re.fullmatch(r"([0-9]{1,5})d(.*)", text)
    return parse_duration(f"{24 * int(days[1])}h{days[2]}" if days else text)


def format_duration(seconds: float) -> str:
    """Format seconds as Go does: ``"2m0s"``, ``"1.5s"``, ``"50ms"``, ``"0s"``."""
    return format_nanoseconds(round(seconds * _SECOND))


@lru_cache(maxsize=1024)
def format_nanoseconds(nanos: int) -> str:
    """Go's ``time.Duration.String``: ``1.5µs``, ``1.2ms``, ``1h0m0.5s``, ``0s``."""
    if nanos < 0:
        return "-" + format_nanoseconds(-nanos)
    if nanos == 0:
        return "0s"
    if nanos < 1_000:
        return f"{nanos}ns"
    if nanos < 1_000_000:
        return f"{_decimal(nanos, 3)}µs"
    if nanos < _SECOND:
        return f"{_decimal(nanos, 6)}ms"
    minutes, rest = divmod(nanos, 60 * _SECOND)
    text = f"{_decimal(rest, 9)}s"
    if not minutes:
        return text
    hours, minutes = divmod(minutes, 60)
    return f"{hours}h{minutes}m{text}" if hours else f"{minutes}m{text}"


def _decimal(value: int, places: int) -> str:
    """``value / 10**places`` without needless zeros."""
    whole, fraction = divmod(value, 10**places)
    if not fraction:
        return str(whole)
    if whole:
        # exact for up to 15 digits
        return repr(value / 10**places)
    return f"0.{fraction:0{places}d}".rstrip("0")
