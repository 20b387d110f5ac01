"""Remembers recent events, for the warnings of ``/healthz`` and for the log."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

__all__ = ["RecentEvents"]

_Key = TypeVar("_Key", bound=Hashable)
_Value = TypeVar("_Value")


class RecentEvents(Generic[_Key, _Value]):
    """A table whose entries expire.

    :param seconds: returns the time in seconds.
    :param duration: the seconds for which an entry lasts. A warning must outlast a scrape interval.
    :param most: the entries that are kept. More would not help the reader of ``/healthz``.
    """

    def __init__(
        self, seconds: Callable[[], float], duration: float = 60.0, most: float = 100
    ) -> None:
        self._seconds, self._duration, self._most = seconds, duration, most
        #: The values and when they expire, the earliest first.
        self._entries: dict[_Key, tuple[_Value, float]] = {}

    def put(self, key: _Key, value: _Value) -> None:
        """Set an entry, which lasts from now on."""
        entries, now = self._entries, self._seconds()
        entries.pop(key, None)
        entries[key] = value, now + self._duration
        first = next(iter(entries))
        if len(entries) > self._most or entries[first][1] <= now:
            del entries[first]

    def get(self, key: _Key) -> _Value | None:
        """The value of an entry that has not expired."""
        entry = self._entries.get(key)
        return entry[0] if entry is not None and self._seconds() < entry[1] else None

    def items(self) -> list[tuple[_Key, _Value]]:
        """The entries that have not expired, the oldest first."""
        now = self._seconds()
        return [(key, value) for key, (value, until) in self._entries.items() if now < until]

    def clear(self) -> None:
        """Remove all entries."""
        self._entries.clear()
