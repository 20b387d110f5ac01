"""Answers the requests of restricted users if a server without grants has their streams.

Such a server ignores a labelled request, and may be several links away, so that no INFO reveals it.
A probe recognizes it: it answers a request for the account's info only without a label. No request
waits for a probe, and no check depends on one.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.connection.request_info import brief_info
from pubsub.grants.labels import label
from pubsub.grants.publishing import unsupported
from pubsub.grants.rights import Grants
from pubsub.router.internal import InternalClient
from pubsub.router.requester_info import with_requester_info

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext

__all__ = ["GrantProbe"]

_INFO = b"$JS.API.INFO"
_NOBODY = Grants("probe", ["$GRANT."], ())
#: Seconds between the steps of a probe. Clients usually wait for two seconds or more.
_STEP = 0.5
#: After so many steps without any answer, JetStream is unavailable to all users.
_MOST_STEPS = 10
#: Seconds for which an answer with a label saves further probes.
_CONFIRMED = 10.0
#: Seconds for which a failed probe shows in ``/healthz``.
_REPORTED = 60.0
_MOST_WAITING = 4096
#: Further labelled requests in the last step. Each enters a cluster at a random server, which may
#: have stalled.
_COPIES = 24


class GrantProbe:
    """Finds out whether the JetStream of one account serves labelled requests."""

    _log = Logger()

    def __init__(self, context: ClientContext, account: str) -> None:
        self._context, self._account = context, account
        #: the subject and the reply subject of each request since the probe began
        self._waiting: deque[tuple[bytes, bytes]] = deque(maxlen=_MOST_WAITING)
        self._confirmed_until = self._reported_until = 0.0

    @property
    def problem(self) -> str:
        """The text for a recent failure, or ``""``."""
        if self._context.clock.seconds() >= self._reported_until:
            return ""
        return f"the JetStream server of account {self._account} does not serve users with grants"

    def watch(self, subject: bytes, reply: bytes) -> None:
        """Answer a labelled request with an error if it turns out that nobody else will."""
        if self._context.clock.seconds() >= self._confirmed_until:
            if not self._waiting:
                self._context.deadlines.add(0.0, self._advance, self._steps())
            elif len(self._waiting) == _MOST_WAITING and self.problem:
                self._context.deadlines.add(0.0, self._refuse, self._waiting.popleft())
            self._waiting.append((subject, reply))

    def _advance(self, steps: Iterator[bool]) -> None:
        if next(steps, False):
            self._context.deadlines.add(_STEP, self._advance, steps)

    def _steps(self) -> Iterator[bool]:
        context, answered = self._context, set[bytes]()
        client = InternalClient(context.router, self._account, context.clock)
        inbox = b"_INBOX.%b." % os.urandom(8).hex().encode()
        labelled, plain = inbox + b"labelled", inbox + b"plain"
        client.subscribe(inbox + b"*", lambda message: answered.add(message.subject))
        subject, headers = label(_NOBODY, _INFO, labelled, b"")
        # In the system account, only this names the account. Imports add it for clients alone.
        exporter = context.accounts.serving(self._account, _INFO)
        described = partial(with_requester_info, info=brief_info(exporter, 0.0))
        mapped = partial(context.accounts.mapped, self._account)
        for step in range(_MOST_STEPS):
            # Only a request that follows the plain answer cannot have been lost in an outage.
            is_last = plain in answered
            if not client.publish(mapped(subject), b"", labelled, described(headers)):
                # The users have got "no responders".
                break
            for _ in range(_COPIES if is_last else 0):
                client.publish(mapped(subject), b"", labelled, described(headers))
            client.publish(mapped(_INFO), b"", plain, described(b""))
            # A stalled member also delays the answers of the others, as the plain one has shown.
            yield from [True] * (2 * step - 1 if is_last else 1)
            if labelled in answered:
                self._confirmed_until = context.clock.seconds() + _CONFIRMED
                self._reported_until = 0.0
                break
            if is_last:
                self._fail()
                break
        self._waiting.clear()
        client.close()

    def _fail(self) -> None:
        if not self.problem:
            self._reported_until = self._context.clock.seconds() + _REPORTED
            self._log.warn("Requests fail: {problem}", problem=self.problem)
        self._context.deadlines.spread(self._refuse, [*self._waiting])

    def _refuse(self, request: tuple[bytes, bytes]) -> None:
        subject, reply = request
        self._context.router.publish(self._account, reply, b"", *unsupported(subject))
        self._context.router.flush()
