"""The addresses behind the host names in ``routes``.

Theory of operation. A name may stand for all members. So each of its addresses counts as an entry
of ``routes``, with its own attempts and its own pool, as long as the name has the address or the
server there is connected. DNS thus never closes a route, nor keeps a pool from being filled.

A name is *reached* when the servers at all its IPv4 addresses, or at all its IPv6 addresses, are
connected: members often listen on one kind only. A name that leads only to this server may not list
the others yet. It is reached if it is this server's own name, or another server is connected.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.cluster.attempts import ATTEMPT_DELAY, Attempts
from pubsub.cluster.routes.protocol import Target
from pubsub.config.options import RouteUrl
from pubsub.values.addresses import host_port, is_address

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.routes.context import ClusterContext
    from pubsub.cluster.routes.solicit import RouteSolicitor
    from pubsub.cluster.routes.table import RouteTable

__all__ = ["ResolvedUrl", "RouteAddresses", "as_configured"]

#: Seconds between two lookups of a name that is reached. New members usually dial first; this finds
#: those that do not.
_REFRESH = 5.0


@dataclass(frozen=True)
class ResolvedUrl(RouteUrl):
    """An entry of ``routes`` at one address. ``host`` remains the name, which TLS verifies."""

    ip: str = ""

    @property
    def address(self) -> str:
        """``host:port (ip)``."""
        return f"{host_port(self.host, self.port)} ({self.ip})"


def as_configured(url: RouteUrl) -> RouteUrl:
    """Return a URL without the address of its name."""
    return RouteUrl(url.host, url.port, url.user, url.password)


class RouteAddresses:
    """Keeps ``resolved`` of the table current, and connects to the servers of ``routes``."""

    def __init__(self, members: RouteTable, solicitor: RouteSolicitor) -> None:
        self._members = members
        self._solicitor = solicitor
        self._context = members.context
        self._names: dict[RouteUrl, _Lookups] = {}

    def add(self, entry: RouteUrl) -> None:
        """Connect to the servers of an entry of ``routes``."""
        if self._context.resolve is None or is_address(entry.host):
            self._dial(entry)
        elif entry not in self._names:
            self._members.resolved[entry] = []
            self._names[entry] = _Lookups(self, self._context, entry)
            self._names[entry].wait(0.0)

    def keep(self, entries: Sequence[RouteUrl]) -> None:
        """Forget all other names."""
        for entry in [each for each in self._names if each not in entries]:
            self._names.pop(entry).stop()
            for url in self._members.resolved.pop(entry):
                self._members.reached.pop(url, None)

    def hurry(self) -> None:
        """Look up the names now, since a member has joined or left."""
        for lookups in self._names.values():
            lookups.hurry()

    def found(self, entry: RouteUrl, ips: Sequence[str]) -> None:
        """Use the current addresses of a name."""
        members = self._members
        urls = [ResolvedUrl(entry.host, entry.port, entry.user, entry.password, ip) for ip in ips]
        current: dict[RouteUrl, None] = dict.fromkeys(urls)
        in_use = {route.url for route in members.open.values()}
        for url in members.resolved[entry]:
            if self._is_connected(url) or url in in_use:
                current[url] = None
            elif url not in current:
                members.reached.pop(url, None)
        # DNS rotates its answers, but a problem is logged only if its text stays the same
        members.resolved[entry] = sorted(current, key=str)
        self._solicitor.reconsider()
        in_use |= self._solicitor.urls()
        for url in current:
            # Also a known address: its connection may have ended as a duplicate, which no server
            # opens again, and another server may have the address by now.
            if url not in in_use and not self._is_connected(url):
                self._dial(url)

    def _dial(self, url: RouteUrl) -> None:
        for account in ("", *self._members.dedicated):
            self._solicitor.solicit(Target(url, True, account))

    def _is_connected(self, url: RouteUrl) -> bool:
        server_id = self._members.reached.get(url)
        return server_id == self._context.server_id or server_id in self._members.remotes

    def unreached(self, entry: RouteUrl, *, yet: bool = False) -> list[str]:
        """Describe the servers of an entry of ``routes`` that are not connected.

        :param yet: only those whose first attempt is under way.
        """
        lookups, urls = self._names.get(entry), self._members.resolved.get(entry, [entry])
        if lookups is not None and not urls:
            return [] if yet and lookups.count else [entry.address]
        missing = [url for url in urls if not self._is_connected(url)]
        untried = [url for url in missing if not self._solicitor.has_failed(url)]
        if yet or {*map(_is_ipv6, urls)} != {*map(_is_ipv6, missing)}:
            missing = untried
        if lookups is None or missing or yet or self._members.remotes or self._is_own(entry.host):
            return [url.address for url in missing]
        return [f"{entry.address} (which leads only to this server so far)"]

    def _is_own(self, name: str) -> bool:
        """Whether a name that leads to this server is not meant for others, too."""
        cluster = self._context.options.cluster
        hosts = cluster.host, cluster.advertise.partition(":")[0], socket.gethostname()
        own = ("localhost", self._context.server_name(), *hosts)
        return any(f"{name}.".startswith(f"{each.lower()}.") for each in own)


def _is_ipv6(url: RouteUrl) -> bool:
    return isinstance(url, ResolvedUrl) and ":" in url.ip


class _Lookups(Attempts):
    """The lookups of one name, which never end; ``count`` is that of the failures in a row."""

    context: ClusterContext
    _log = Logger()

    def __init__(self, addresses: RouteAddresses, context: ClusterContext, entry: RouteUrl) -> None:
        super().__init__(context, again=False)
        self._addresses = addresses
        self._entry = entry

    def attempt(self) -> None:
        """Look the name up."""
        self.connect(self._look_up)

    def _look_up(self) -> Deferred[None]:
        assert self.context.resolve is not None
        return self.context.resolve(self._entry.host).addCallback(self._use)

    def _use(self, ips: Sequence[str]) -> None:
        self._addresses.found(self._entry, ips)

    def succeeded(self) -> None:
        """Plan the next lookup."""
        self.count = 0
        self._plan()

    def failed(self, reason: str) -> None:
        """Keep only the addresses that are in use, since the others may get new owners."""
        self.count += 1
        is_reported = self.is_reported(self._entry, configured=True)
        (self._log.error if is_reported else self._log.debug)(
            "Error trying to resolve route (attempt {count}): {url}: {reason}",
            count=self.count,
            url=self._entry,
            reason=reason,
        )
        self._use(())
        self._plan()

    def _plan(self) -> None:
        self.wait(ATTEMPT_DELAY if self._addresses.unreached(self._entry) else _REFRESH)
