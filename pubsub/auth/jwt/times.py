"""The times of day at which, and the networks from which, a user may connect (nats-server:
``jwt.go``)."""

from __future__ import annotations

import datetime as dt
import ipaddress
import re
from collections.abc import Iterable

from pubsub.credentials.claims import TimeRange
from pubsub.errors import CredentialsError

__all__ = ["is_source_allowed", "is_time", "remaining_seconds", "zone"]

#: Go's ``15:04:05``: the hour may have one digit, a fraction may follow
_TIME = re.compile(r"(\d{1,2}):(\d\d):(\d\d)(?:[.,]\d{1,9})?", re.ASCII)


def is_source_allowed(sources: Iterable[str], host: str) -> bool:
    """Whether a client at the address ``host`` may connect, given the allowed networks.

    Without networks, all addresses are allowed. Otherwise, unknown addresses (Unix sockets) are
    not.
    """
    networks = tuple(sources)
    if not networks:
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    mapped = getattr(address, "ipv4_mapped", None)
    try:
        return any(
            (mapped or address) in ipaddress.ip_network(network, strict=False)
            for network in networks
        )
    except ValueError:
        return False


def is_time(text: str) -> bool:
    """Whether the text is a time of day, ``"15:04:05"``."""
    return _time(text) is not None


def _time(text: str) -> dt.time | None:
    found = _TIME.fullmatch(text)
    if found is None:
        return None
    try:
        return dt.time(int(found[1]), int(found[2]), int(found[3]))
    except ValueError:
        return None


def zone(name: str) -> dt.tzinfo | None:
    """Return the IANA time zone ``name``, ``None`` (this machine's) for ``""`` and ``"Local"``.

    :raises pubsub.errors.CredentialsError: there is no such time zone.
    """
    from zoneinfo import ZoneInfo  # reads files

    if name in ("", "Local"):
        return None
    try:
        return ZoneInfo(name)
    except ValueError, OSError, KeyError:  # ZoneInfoNotFoundError is a KeyError
        raise CredentialsError(f"unknown time zone {name[:64]!r}") from None


def remaining_seconds(ranges: Iterable[TimeRange], location: str, now: float) -> float | None:
    """Return how long a user that connects at ``now`` (epoch seconds) may stay connected.

    :return: seconds until the end of the last matching range; 0.0 for no limit; ``None`` if the
        user may not connect now.
    """
    spans = tuple(ranges)
    if not spans:
        return 0.0
    try:
        place = zone(location)
    except CredentialsError:
        return None
    here = dt.datetime.fromtimestamp(now, place)
    best: float | None = None
    for span in spans:
        start, end = _time(span.start), _time(span.end)
        if start is None or end is None:
            return None
        remaining = _remaining(here, start, end)
        if remaining is not None and (best is None or remaining > best):
            best = remaining
    return best


def _remaining(now: dt.datetime, start: dt.time, end: dt.time) -> float | None:
    """Return the seconds until ``end`` if ``now`` is in the range; an end before the start is on
    the next day."""
    begins = dt.datetime.combine(now.date(), start, now.tzinfo)
    ends = dt.datetime.combine(now.date(), end, now.tzinfo)
    if begins < now < ends or (ends < begins and now < ends):
        return _seconds(now, ends)
    if ends < begins < now:
        return _seconds(now, ends + dt.timedelta(days=1))
    return None


def _seconds(now: dt.datetime, then: dt.datetime) -> float:
    # computed with epoch seconds, since the difference of local times can be wrong by an hour of
    # daylight saving time
    return max(0.0, then.timestamp() - now.timestamp())
