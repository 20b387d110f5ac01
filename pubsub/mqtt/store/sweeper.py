"""Removes expired messages from a stream. They are never sent, so this only frees their space."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from pubsub.mqtt.store.reading import load_all, parts

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["Sweeper"]

#: The least seconds between two looks at all messages, and more for each message. Reading one takes
#: some microseconds, so this takes less than a hundredth of the time.
_PAUSE, _PAUSE_EACH = 10.0, 0.001


class Sweeper:
    """Reads each message once, and all of them again when one has expired. That needs no memory
    for each message.

    :param expiry: returns when a message expires, in epoch seconds; 0 for never.
    """

    def __init__(self, stream: StreamContext, expiry: Callable[[StoredMessage], float]) -> None:
        self._stream = stream
        self._expiry = expiry
        self._next_seq = 1
        self._earliest = inf
        self._rested = stream.clock.seconds() + _PAUSE
        self._is_busy = False

    def sweep(self) -> Steps[None]:
        """Do what is due, in steps. Call this once a second."""
        store, now = self._stream.store, self._stream.now() / 1e9
        began = self._stream.clock.seconds()
        if self._is_busy or began < self._rested:
            return
        first, last = self._next_seq, store.last_seq
        if self._earliest <= now:
            first, self._earliest = 1, inf
        self._is_busy, read = True, 0
        try:
            for part in parts(store, seq=first):
                # an unreadable message is reported when a client needs it
                yield from load_all(store, part, partial(self._check, now), lambda *_: None)
                read += len(part)
                if part and part[-1] >= last:
                    break
        finally:
            self._is_busy = False
        self._next_seq, self._rested = last + 1, began + _PAUSE + read * _PAUSE_EACH

    def _check(self, now: float, messages: list[StoredMessage]) -> None:
        for message in messages:
            if 0 < (expires := self._expiry(message)) < now:
                self._stream.remove(message.seq)
            elif expires:
                self._earliest = min(self._earliest, expires)
        self._stream.count()
