"""The cached results of matching, by subject. Outdated results are removed.

A literal subscription affects one subject, so adding or removing it drops one result. A wildcard
affects many; results are therefore also listed by their first token and by their first two, and
``a.b.*`` drops only those below ``a.b``, ``a.*`` those below ``a``. So the inboxes that each
requester creates and removes do not affect other results. Dropping costs no more than storing did:
each result is dropped once.

Every result is stored until the cache is full. After that, a subject replaces the oldest only when
it is used for the second time, so that subjects used once, such as replies, do not displace those
in steady use.
"""

from __future__ import annotations

from typing import Generic, TypeVar

from pubsub.values.links import LONGEST_CACHED

__all__ = ["MAX_RESULTS", "ResultCache"]

#: nats-server keeps 1024 per account and 512 more per connection; here one table serves
#: all connections of an account, and an entry takes some 300 bytes.
MAX_RESULTS = 4096

Result = TypeVar("Result")


class ResultCache(Generic[Result]):
    """Results by subject.

    :ivar results: read it directly on hot paths.
    """

    __slots__ = ("_limit", "_places", "_seen", "results")

    def __init__(self, limit: int = MAX_RESULTS) -> None:
        self.results: dict[bytes, Result] = {}
        self._limit = limit
        #: subjects by first token, then by the first two
        self._places: dict[bytes, dict[bytes, dict[bytes, None]]] = {}
        #: subjects used once since the cache was full
        self._seen: set[bytes] = set()

    def keep(self, subject: bytes, result: Result) -> None:
        """Store ``result`` if there is room, or if ``subject`` was used before."""
        if len(subject) > LONGEST_CACHED:
            return
        if len(self.results) >= self._limit:
            if subject not in self._seen:
                if len(self._seen) >= self._limit:
                    self._seen.clear()
                self._seen.add(subject)
                return
            self._seen.discard(subject)
            self.drop(next(iter(self.results)))
        self.results[subject] = result
        first, both = _place(subject)
        self._places.setdefault(first, {}).setdefault(both, {})[subject] = None

    def drop(self, subject: bytes) -> None:
        """Drop one subject, after a change to its literal subscriptions."""
        if self.results.pop(subject, None) is None:
            return
        first, both = _place(subject)
        seconds = self._places[first]
        del seconds[both][subject]
        if not seconds[both]:
            del seconds[both]
            if not seconds:
                del self._places[first]

    def drop_pattern(self, pattern: bytes) -> None:
        """Drop at least every subject that a pattern with a wildcard matches."""
        row = pattern.split(b".", 2)
        if row[0] in (b"*", b">"):
            self.clear()
        elif row[1] in (b"*", b">"):
            for subjects in self._places.pop(row[0], {}).values():
                self._forget(subjects)
        else:
            seconds = self._places.get(row[0], {})
            self._forget(seconds.pop(row[0] + b"." + row[1], {}))
            if row[0] in self._places and not seconds:
                del self._places[row[0]]

    def clear(self) -> None:
        """Drop all results."""
        self.results.clear()
        self._places.clear()
        self._seen.clear()

    def _forget(self, subjects: dict[bytes, None]) -> None:
        for subject in subjects:
            del self.results[subject]


def _place(subject: bytes) -> tuple[bytes, bytes]:
    """The first token of a subject, and its first two."""
    dot = subject.find(b".")
    if dot < 0:
        return subject, subject
    second = subject.find(b".", dot + 1)
    return subject[:dot], subject if second < 0 else subject[:second]
