"""Connects to a hub, and reconnects until the server stops.

The time between the starts of two attempts is at most ``reconnect`` (a second), so that the server
reconnects soon after an interruption: half of this time, and a random part of the other half, so
that many devices do not connect at once. After an error from the hub, the delay grows, up to eight
times ``reconnect``. Some errors set the delay (a loop, the same cluster, a permission).
(nats-server waits for one to two seconds, whatever the reason: connectToRemoteLeafNode.)

The URLs are tried in turn, in random order unless ``no_randomize``; URLs that a hub announces in
its INFO precede those of the configuration (pickNextURL, doUpdateLNURLs).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, succeed
from twisted.logger import Logger, LogLevel
from twisted.python.failure import Failure

from pubsub.cluster.attempts import reason_of
from pubsub.cluster.leafnodes.factory import LeafFactory
from pubsub.cluster.urls import certificate_names
from pubsub.config.options import LeafRemoteOptions, LeafUrl
from pubsub.errors import HubNotReached

if TYPE_CHECKING:
    from collections.abc import Iterable

    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.cluster.leafnodes.interfaces import HubLink
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.connection.deadlines import Deadline

__all__ = ["LeafRemote"]

#: How often the delay doubles while a hub refuses: 2, 4, 8 times ``reconnect``.
_MOST_DOUBLINGS = 3
#: The largest factor for timeouts. With the defaults, it allows for a satellite link.
_MOST_PATIENCE = 4


class LeafRemote:
    """One entry of ``remotes``.

    :ivar url: the hub of the current attempt or link.
    :ivar leaf: the current link, or ``None``.
    :ivar delay: seconds to wait before the next attempt, 0.0 for the usual delay.
    """

    _log = Logger()

    def __init__(self, table: LeafTable, options: LeafRemoteOptions) -> None:
        self.options = options
        self.delay = 0.0
        #: the factor for the timeouts of an attempt: nothing shows progress within one round trip
        self.patience = 1
        self.leaf: HubLink | None = None
        self._table = table
        self._context = context = table.context
        self._urls = list(options.urls)
        if not options.no_randomize:
            context.random.shuffle(self._urls)
        self.url = self._urls[0]
        self._tried = False
        self._stopped = False
        #: number of failed attempts since the last link
        self._attempts = 0
        #: number of errors that hubs have sent since the last link
        self._refusals = 0
        #: the last error of TLS, WebSocket or the proxy for each address
        self._reasons: dict[str, str] = {}
        self._ever = False
        self._started = 0.0
        self._connecting: Deferred[Any] | None = None
        self._deadline: Deadline | None = None

    @property
    def urls(self) -> tuple[LeafUrl, ...]:
        """The addresses of the hub, in the order of the attempts."""
        return tuple(self._urls)

    def start(self) -> None:
        """Connect, unless the remote is disabled."""
        if not self.options.disabled:
            self._stopped = False
            self._attempts = self._refusals = 0
            self.delay = 0.0
            self._try()

    def stop(self) -> HubLink | None:
        """Make no more attempts until :meth:`start` is called again.

        :returns: the existing link, which the caller closes.
        """
        self._stopped = True
        leaf, self.leaf = self.leaf, None
        deadline, self._deadline = self._deadline, None
        self._context.deadlines.cancel(deadline)
        connecting, self._connecting = self._connecting, None
        if connecting is not None:
            connecting.cancel()
        return leaf

    def certificate_names(self) -> tuple[str, ...]:
        """Return the names that the hub's certificate may contain."""
        known = (*self.options.urls, *self._urls)
        return certificate_names(self.url.host, (url.host for url in known))

    def discovered(self, urls: Iterable[str]) -> None:
        """Add addresses that a hub has announced for itself or its cluster."""
        if self.options.ignore_discovered_servers:
            return
        found = []
        configured = {url.address for url in self.options.urls}
        for text in urls:
            try:
                url = LeafUrl.parse(text)
            except ValueError:
                if self._context.faults.admits(self):
                    self._log.error("Error parsing url {url}", url=text)
                continue
            if url.address not in configured and url not in found:
                found.append(url)
        if found or len(self._urls) != len(self.options.urls):
            self._urls = [*found, *self.options.urls]

    def connected(self, leaf: HubLink) -> None:
        """Store the link of a new connection."""
        self.leaf = leaf

    def linked(self) -> None:
        """Reset the delays after the hub has accepted the link."""
        self._ever = True
        self._reasons.clear()
        self._attempts = self._refusals = 0
        if self._context.client.clock.seconds() - self._started < self.options.first_info_timeout:
            self.patience = 1

    def timed_out(self) -> None:
        """Give the next attempts more time."""
        self.patience = min(2 * self.patience, _MOST_PATIENCE)

    def _dial_timeout(self) -> float:
        return self.patience * (self.options.dial_timeout or self._context.leafnodes.dial_timeout)

    def lost(self, leaf: HubLink) -> None:
        """Plan the next attempt after a connection was lost, whether or not the hub had accepted
        the link."""
        if self.leaf is not leaf or self._stopped:
            # the remote was stopped, and may have been started again since
            return
        self.leaf = None
        if leaf.refused_by_peer and not leaf.linked:
            self._refusals = min(self._refusals + 1, _MOST_DOUBLINGS)
        context = self._context
        reconnect = context.leafnodes.reconnect
        if self.delay:
            delay, self.delay = self.delay, 0.0
        elif self._refusals:
            delay = reconnect * 2**self._refusals
        else:
            delay = self._soon()
        self._wait(delay)

    def _soon(self) -> float:
        """Return the seconds until the next attempt, unless an error requires a longer delay."""
        client, reconnect = self._context.client, self._context.leafnodes.reconnect
        apart = reconnect * (1 + client.random.random()) / 2
        return max(0.0, self._started + apart - client.clock.seconds())

    def _wait(self, delay: float) -> None:
        deadlines = self._context.deadlines
        deadlines.cancel(self._deadline)
        self._deadline = deadlines.add(delay, LeafRemote._try, self)

    def _try(self) -> None:
        self._deadline = None
        if self._stopped:
            return
        context = self._context
        if self._tried and len(self._urls) > 1 and self._urls[0] == self.url:
            self._urls.append(self._urls.pop(0))
        self._tried = True
        self.url = self._urls[0]
        self._started = context.client.clock.seconds()
        if context.options.debug:
            self._log.debug(
                "Trying to connect as leafnode to remote server on {url}", url=self.url.address
            )
        connecting = self._fetch_account().addCallback(
            lambda _: self._connect(self._dial_timeout())
        )
        self._connecting = connecting
        connecting.addCallbacks(self._connected, self._failed)

    def _fetch_account(self) -> Deferred[Any]:
        """In operator mode, the server knows an account only after something has asked for it."""
        accounts, name = self._context.client.accounts, self.options.account

        def not_found(failure: Failure) -> Failure:
            if failure.check(CancelledError):
                return failure
            raise HubNotReached(f"Unable to lookup account {name}: {failure.getErrorMessage()}")

        if accounts.find(name) is None and accounts.missing and (fetch := accounts.missing(name)):
            return fetch.addErrback(not_found)
        return succeed(None)

    def _connect(self, timeout: float) -> Deferred[Any]:
        if not self.url.websocket:
            return self._dial(LeafFactory(self._table, self), timeout)
        # imported only if it is used: the library for frames is optional
        from pubsub.cluster.leafnodes.websocket_hub import connect_websocket

        return connect_websocket(
            self._table, self, lambda factory: self._dial(factory, timeout), timeout
        )

    def _dial(self, factory: IProtocolFactory, timeout: float) -> Deferred[Any]:
        context, url, proxy = self._context, self.url, self.options.proxy
        if proxy is None:
            return context.connect(url.host, url.port, factory, timeout)
        # imported only if there is a proxy
        from pubsub.cluster.leafnodes.tunnel import connect_through

        deadlines = context.deadlines
        return connect_through(proxy, url, factory, timeout, context.connect, deadlines)

    def _connected(self, protocol: object) -> None:
        self._connecting = None

    def _failed(self, failure: Failure) -> None:
        if self._stopped or (failure.check(CancelledError) and self._connecting is None):
            return
        self._connecting = None
        self._attempts += 1
        if self._context.client.clock.seconds() >= self._started + self._dial_timeout():
            self.timed_out()
        self._report(failure)
        self._wait(self._soon())

    def _report(self, failure: Failure) -> None:
        options = self._context.options
        every = options.reconnect_error_reports if self._ever else options.connect_error_reports
        loud = self._attempts == 1 or (every and self._attempts % every == 0)
        # A hub that was down at the first attempt may have a wrong certificate at the second.
        address, reason = self.url.address, reason_of(failure)
        if failure.check(HubNotReached) and self._reasons.get(address) != reason:
            loud, self._reasons[address] = True, reason
        self._log.emit(
            LogLevel.error if loud else LogLevel.debug,
            "Error trying to connect as leafnode to remote server {url} (attempt {attempt}):"
            " {reason}",
            url=address,
            attempt=self._attempts,
            reason=reason,
        )
