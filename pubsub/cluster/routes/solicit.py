"""Connects to other servers of the cluster.

Attempts for servers of ``routes`` never end. A server that another one has announced is tried once
and then ``connect_retries`` times.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.cluster.attempts import Attempts, reconnect_delay

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.routes.context import ClusterContext
    from pubsub.cluster.routes.protocol import RouteProtocol, Target
    from pubsub.cluster.routes.table import RouteTable
    from pubsub.config.options import RouteUrl

__all__ = ["RouteSolicitor"]

#: More than the servers of any cluster. The limit is needed because another server may announce any
#: number of servers that do not exist.
MOST_ATTEMPTS = 1024


class RouteSolicitor:
    """Connects to servers.

    :param members: the table of routes.
    :param connect: makes one attempt.
    """

    _log = Logger()

    def __init__(
        self, members: RouteTable, connect: Callable[[Target], Deferred[RouteProtocol]]
    ) -> None:
        self.connect = connect
        self._members = members
        self._context = members.context
        self._attempts: dict[_ServerAttempts, None] = {}

    def solicit(self, target: Target) -> None:
        """Connect now, and repeat until an attempt succeeds."""
        self._start(target, 0.0)

    def reconnect(self, target: Target, *, soon: bool = False) -> None:
        """Connect to a server again after a short delay.

        :param soon: the server is known to run.
        """
        delay = reconnect_delay(self._context.random, configured=target.explicit and not soon)
        self._start(replace(target, again=True, gossip_mode=0), delay)

    def _start(self, target: Target, delay: float) -> None:
        if self._members.closing:
            return
        same = sum(attempts.target == target for attempts in self._attempts)
        if same:
            # Several routes of one pool may end together, and each is replaced.
            self._log.debug("Already connecting to {url}", url=target.url)
            if same >= self._members.pool_size:
                return
        if not target.explicit and len(self._attempts) >= MOST_ATTEMPTS:
            if self._context.faults.admits(self):
                self._log.error("Too many servers to connect to: ignored {url}", url=target.url)
            return
        attempts = _ServerAttempts(self, self._context, target)
        self._attempts[attempts] = None
        attempts.wait(delay)

    def forget(self, attempts: _ServerAttempts) -> None:
        """Remove attempts that succeeded or were given up."""
        self._attempts.pop(attempts, None)

    def is_needed(self, target: Target) -> bool:
        """Whether a server is still one of ``routes``, and its account still has dedicated
        connections."""
        if self._members.closing or (
            target.account and target.account not in self._members.dedicated
        ):
            return False
        return not target.explicit or target.url in self._members.configured()

    def hurry(self) -> None:
        """Try the servers of ``routes`` that are not reached again now."""
        for attempts in self._attempts:
            if attempts.target.explicit and attempts.count:
                attempts.hurry()

    def urls(self) -> set[RouteUrl]:
        """The servers to which attempts are under way or planned."""
        return {attempts.target.url for attempts in self._attempts}

    def has_failed(self, url: RouteUrl) -> bool:
        """Whether the last attempt to connect to one of ``routes`` has failed."""
        return any(each.count for each in self._attempts if each.target.url == url)

    def reconsider(self) -> None:
        """Give up servers that a reload or a lookup has removed from ``routes``."""
        for attempts in list(self._attempts):
            if not self.is_needed(attempts.target):
                attempts.stop()
                self.forget(attempts)

    def stop(self) -> None:
        """Make no more attempts."""
        for attempts in list(self._attempts):
            attempts.stop()
        self._attempts.clear()


class _ServerAttempts(Attempts):
    """The attempts to connect to one server."""

    context: ClusterContext
    _log = Logger()

    def __init__(self, solicitor: RouteSolicitor, context: ClusterContext, target: Target) -> None:
        super().__init__(context, again=target.again)
        self.target = target
        self._solicitor = solicitor

    def attempt(self) -> None:
        """Connect, unless the configuration has changed."""
        if not self._solicitor.is_needed(self.target):
            self._solicitor.forget(self)
            return
        self._log.debug("Trying to connect to route on {url}", url=self.target.url)
        self.connect(self._solicitor.connect, self.target)

    def succeeded(self) -> None:
        """End the attempts after a connection was made."""
        self._solicitor.forget(self)

    def failed(self, reason: str) -> None:
        """Try again later, or give up a server that is not configured."""
        self.count += 1
        configured, url = self.target.explicit, self.target.url
        reported = self.is_reported(url, configured=configured)
        (self._log.error if reported else self._log.debug)(
            "Error trying to connect to route (attempt {count}): {url}: {reason}",
            count=self.count,
            url=url,
            reason=reason,
        )
        options = self.context.options.cluster
        if not configured and self.count > options.connect_retries:
            self._solicitor.forget(self)
        else:
            self.wait_longer(backoff=options.connect_backoff)
