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

#: The least seconds between two sweeps, and more for each message that one has read in vain.
#: Reading takes some microseconds, so that wastes less than a hundredth of the time.
_PAUSE, _PAUSE_EACH = 10.0, 0.001


class Sweeper:
    """Reads each message once. When one has expired, it reads them again from the first one with
    an expiry. That needs no memory for each message.

    A long rest ends when the stream has doubled, so that expired messages never pile up.

    :param expiry: returns when a message expires, in epoch seconds; 0 for never.
    """

    def __init__(self, stream: StreamContext, expiry: Callable[[StoredMessage], float]) -> None:
        self._stream = stream
        self._expiry = expiry
        self._next_seq = 1
        #: of the messages that were read: the earliest expiry, and the first that has one
        self._earliest, self._first_expiring = inf, 0
        #: when the last sweep began, the messages that it read in vain, and all that it left
        self._began, self._in_vain, self._left = stream.clock.seconds(), 0, 0
        self._is_busy = False

    def sweep(self) -> Steps[None]:
        """Do what is due, in steps. Call this once a second."""
        store, now = self._stream.store, self._stream.now() / 1e9
        began = self._stream.clock.seconds()
        rest = 0 if store.messages > 2 * self._left else self._in_vain * _PAUSE_EACH
        if self._is_busy or began < self._began + _PAUSE + rest:
            return
        if self._earliest <= now:
            self._next_seq = min(self._next_seq, self._first_expiring)
            self._earliest, self._first_expiring = inf, 0
        first, last = self._next_seq, store.last_seq
        self._is_busy, self._in_vain = True, 0
        try:
            for part in parts(store, seq=first):
                # an unreadable message is reported when a client needs it
                yield from load_all(store, part, partial(self._check, now), lambda *_: None)
                if part and part[-1] >= last:
                    break
        finally:
            self._is_busy = False
        self._next_seq, self._began, self._left = last + 1, began, store.messages

    def _check(self, now: float, messages: list[StoredMessage]) -> None:
        for message in messages:
            if 0 < (expires := self._expiry(message)) < now:
                self._stream.remove(message.seq)
                continue
            if expires:
                self._earliest = min(self._earliest, expires)
                self._first_expiring = self._first_expiring or message.seq
            # the next sweep removes a tombstone that is still too young
            self._in_vain += not 0 < expires < now + _PAUSE
        self._stream.count()
