"""Tells other JetStream domains which messages the sessions of a store need.

The store answers each message of its own servers, so it subscribes to all: ``ALL_MESSAGES``. A
server with another store ignores that interest on its leaf node links. It sends only what the
subscriptions here attract, which follow the filters of the sessions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pubsub.interfaces import PeerKind
from pubsub.mqtt.names import MESSAGES
from pubsub.router.internal import InternalClient
from pubsub.wire.mqtt.topics import Filter

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IRouter

__all__ = ["MOST_PATTERNS", "SessionInterest"]

#: Each pattern is sent to each site at each connection. Beyond this number, a common prefix
#: replaces at least an eighth of them.
MOST_PATTERNS = 256
#: Longer filters are announced by a prefix.
_TOKENS, _BYTES = 8, 256


def _prefixes(pattern: bytes) -> list[bytes]:
    """The patterns that cover one, the widest first: ``>`` and ``a.>`` for ``a.b``."""
    found, start = [b">"], b""
    for token in pattern[:_BYTES].split(b".", _TOKENS)[:-1]:
        start += token + b"."
        found.append(start + b">")
    return found


class SessionInterest(InternalClient):
    """Subscriptions that cover a set of filters, from :meth:`start` on."""

    _kind = PeerKind.SINK

    def __init__(self, router: IRouter, account: str, clock: IReactorTime) -> None:
        super().__init__(router, account, clock)
        #: The number of filters for each pattern. A filter counts for its widest prefix in
        #: ``_merged``, or else for itself.
        self._counts: Counter[bytes] = Counter()
        self._merged: set[bytes] = set()
        self._sids: dict[bytes, list[bytes]] = {}
        self._is_started = False

    def start(self) -> None:
        """Subscribe. Before the store does, a publisher would take its message for delivered."""
        self._is_started = True
        for pattern in self._counts:
            self._count_as(pattern, 0)

    def count(self, subject: bytes, change: int) -> None:
        """Add (1) or remove (-1) a filter."""
        prefixes = _prefixes(subject)
        if len(subject) > _BYTES or len(prefixes) > _TOKENS:
            subject = prefixes[-1]
        self._count_as(next(filter(self._merged.__contains__, prefixes), subject), change)
        if len(self._counts) > MOST_PATTERNS:
            self._merge()

    def _merge(self) -> None:
        below: dict[bytes, list[bytes]] = {}
        for pattern in self._counts:
            for prefix in _prefixes(pattern):
                below.setdefault(prefix, []).append(pattern)
        prefix = max((each for each in below if len(below[each]) >= MOST_PATTERNS // 8), key=len)
        self._merged.add(prefix)
        for pattern in below[prefix]:
            count = self._counts[pattern]
            self._count_as(prefix, count)
            self._count_as(pattern, -count)

    def _count_as(self, pattern: bytes, change: int) -> None:
        self._counts[pattern] += change
        if not self._counts[pattern]:
            del self._counts[pattern]
            self._merged.discard(pattern)
            for sid in self._sids.pop(pattern, ()):
                self.unsubscribe(sid)
        elif self._is_started and pattern not in self._sids and not self.link.closed:
            # these two would be taken for ``ALL_MESSAGES``
            subjects = (b">",) if pattern in (b"*", b"*.>") else Filter(pattern).subjects
            self._sids[pattern] = [self.subscribe(MESSAGES + it, lambda _: None) for it in subjects]

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Discard messages: the store has them from its own subscriptions."""
