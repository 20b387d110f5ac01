"""Refuses the creation of ephemeral consumers whose clients would give up before the answer.

When a fleet comes back and each client creates a watch, the requests about a stream queue up. In
their order, each would be served just as its client times out, and none would succeed. Nothing is
refused until a client has gone while its request waited: that shows how patient clients are.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError

if TYPE_CHECKING:
    from pubsub.jetstream.api.requests import ApiRequest

__all__ = ["Shedding"]

#: Seconds that a request may always wait, and for which a client that has gone counts.
_ALWAYS, _LASTING = 1.0, 10.0


class Shedding:
    """Watches the requests of one account."""

    _log = Logger()

    def __init__(self) -> None:
        self._longest, self._until = inf, -inf

    def check(self, request: ApiRequest, reply: bytes, payload: bytes) -> None:
        """Check a request for a consumer whose turn has come.

        :raises ApiError: it is refused.
        """
        now = request.account.clock.seconds()
        waited = now - request.began
        if waited < _ALWAYS or not reply or b'"durable_name"' in payload:
            return
        subscribers = request.account.subscribers
        is_watched = request.outlet is request.account.client and (
            request.account.name in subscribers.catch_alls
        )
        if not request.outlet.has_interest(reply) or (
            is_watched and not subscribers.exist(request.account.name, reply)
        ):
            if now > self._until:
                self._log.warn(
                    "Stream {account} > {stream}: more new consumers than the server can create"
                    " in time; it refuses ephemeral ones that have waited long",
                    account=request.account.name,
                    stream=request.names[0],
                )
            self._longest = waited / 3
        elif now > self._until or waited < self._longest:
            return
        self._until = now + _LASTING
        raise ApiError(errors.CLUSTER_NOT_AVAIL)
