"""Slows down the JetStream consumers that send more than a connection carries.

A consumer cannot see the output of a connection on another server, and that server must not stop
reading from a link that others share. So it asks the consumer to *hold* the deliveries to one inbox
while the output is long; :mod:`pubsub.jetstream.consumers.holds` is the other end. The request
takes the path of an acknowledgement::

    $JS.ACK.<stream>.<consumer>.hold    + <holder> <inbox>      begins or renews a hold
                                        - <holder> <inbox>      ends it

Either may be lost, so a hold expires, and further deliveries repeat the request. This needs no
cluster level: the consumers of earlier releases and of nats-server do not subscribe to the subject.
"""

from __future__ import annotations

import secrets
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from pubsub.router.python.prefixes import ack_end, without_prefix
from pubsub.router.subjects import is_valid_literal
from pubsub.values.jetstream import CONGESTED, HOLD, HOLD_SECONDS, MOST_HOLDS

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadline
    from pubsub.connection.interfaces import ServerContext
    from pubsub.interfaces import ILink

__all__ = ["Congestion"]

#: Seconds between two checks of the output: a fast reader must not run dry, and thousands of slow
#: ones must cost little. Each interval is longer than the last by this factor.
_SHORTEST, _LONGEST, _BACKOFF = 0.002, 0.1, 1.25
#: Seconds after which a hold is renewed. Several renewals may be late before it expires.
_RENEWAL = HOLD_SECONDS / 5
#: One check ends one of so many holds, since each consumer then sends a burst.
_RELEASED = 16
#: The number of tokens in the short form of an ack subject.
_SHORT = 9


class _Hold(NamedTuple):
    account: str
    subject: bytes
    inbox: bytes


class Congestion:
    """The holds of one connection."""

    def __init__(self, context: ServerContext, link: ILink) -> None:
        self._context, self._link = context, link
        self._holder = secrets.token_hex(8).encode()
        #: the holds to request at the next check, and those in force, the oldest first
        self._wanted: dict[_Hold, None] = {}
        self._held: dict[_Hold, None] = {}
        self._renewed = context.monotonic()
        self._interval = _SHORTEST
        self._deadline: Deadline | None = None

    def add(self, account: str, inbox: bytes, reply: bytes) -> None:
        """Note a delivery. The router is calling, so nothing may be published yet."""
        tokens = without_prefix(reply[: ack_end(reply) or None]).split(b".")
        subject = b".".join([*tokens[: 4 if len(tokens) == _SHORT else 6], HOLD])
        has_room = len(self._wanted) + len(self._held) < MOST_HOLDS
        if has_room and len(tokens) >= _SHORT and is_valid_literal(subject):
            if not self._wanted:
                self._plan(0.0)
            self._wanted[_Hold(account, subject, without_prefix(inbox))] = None

    def _plan(self, seconds: float) -> None:
        self._interval = seconds
        self._context.deadlines.cancel(self._deadline)
        self._deadline = self._context.deadlines.add(seconds, Congestion._check, self)

    def _check(self) -> None:
        link, router, now = self._link, self._context.router, self._context.monotonic()
        wanted, self._wanted = self._wanted, {}
        if link.closed or link.pending_bytes <= router.settings.max_pending // CONGESTED:
            sign, holds = b"-", [*islice(self._held, 1 + len(self._held) // _RELEASED)]
            for each in holds:
                del self._held[each]
            self._interval = 0.0
        else:
            self._held |= wanted
            if now >= self._renewed + _RENEWAL:
                self._renewed, wanted = now, self._held
            sign, holds = b"+", [*wanted]
        if self._held:
            self._plan(min(max(self._interval * _BACKOFF, _SHORTEST), _LONGEST))
        for account, subject, inbox in holds:
            router.publish(account, subject, b"", b"", b" ".join([sign, self._holder, inbox]))
        if holds:
            router.flush()
