"""Tells a replica that is briefly behind from one that has not caught up.

Followers fall behind under load, and a group has no leader for a moment whenever that changes.
So the catalog or a stream is *late* only after :data:`GRACE` seconds in which no look has found it
current. There is no grace after a start, or after the server was cut off: a rolling restart must
not take a second replica away while the first one is behind.
"""

from __future__ import annotations

from itertools import islice
from math import inf
from typing import TYPE_CHECKING, Final

from pubsub.consensus.interfaces import server_of
from pubsub.jetstream.replicas.health import NO_QUORUM

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.assignments import Assignments
    from pubsub.jetstream.replicas.replica import Replica

__all__ = ["GRACE", "LagWatch"]

#: Seconds; an election that takes longer has failed.
GRACE: Final = NO_QUORUM
#: The streams that a tick looks at, of all and of those that are behind. A look takes microseconds.
_ANY, _BEHIND = 100, 1000


class LagWatch:
    """Knows since when the catalog and the streams of one server have been behind."""

    def __init__(self, homes: Assignments) -> None:
        self._homes, self._meta, self._clock = homes, homes.meta, homes.clock
        #: ``inf`` while the catalog is current, ``-inf`` while it is late
        self._meta_since = -inf
        self._started = self._caught_up = self._clock.seconds()
        #: by account and name, the least recent look first; without the current streams
        self._since: dict[tuple[str, str], float] = {}
        #: the streams that the next ticks look at
        self._round: list[tuple[str, str]] = []

    @property
    def in_contact(self) -> float:
        """The seconds since the catalog was last late."""
        return 0.0 if self._meta_since == -inf else self._clock.seconds() - self._caught_up

    @property
    def has_had_time(self) -> bool:
        """Whether the server has been running for long enough to find its leaders."""
        return self._clock.seconds() - self._started >= GRACE

    def tick(self) -> None:
        """Look at some streams, so that the verdicts do not depend on how often a probe comes."""
        if self.is_meta_late():
            return
        keys = self._round or [(home.account, home.name) for home in self._homes]
        self._round = keys[_ANY:]
        for key in [*keys[:_ANY], *islice(self._since, _BEHIND)]:
            self.is_late(*key)

    def is_meta_late(self) -> bool:
        """Look at the catalog."""
        meta, now = self._meta, self._clock.seconds()
        if meta.is_current and meta.group and meta.group.is_current and self._homes.is_open:
            if self._meta_since == -inf:
                self._caught_up = now
                self._since = {
                    (account, name): -inf
                    for account in meta.catalog.accounts
                    for name, record in meta.catalog.account(account).records.items()
                    if meta.server in record.wanted
                }
            self._meta_since = inf
        elif now - self._meta_since >= GRACE or self._is_cut_off():
            self._meta_since = -inf
        else:
            self._meta_since = min(self._meta_since, now)
        return self._meta_since == -inf

    def _is_cut_off(self) -> bool:
        group, host = self._meta.group, self._meta.host
        if group is None or host is None:
            return True
        reached = [host.silence(server_of(each)) is not None for each in group.members.voters]
        return not group.leader and 2 * sum(reached) <= len(reached)

    def is_late(self, account: str, name: str) -> bool:
        """Look at a stream, after a look at the catalog."""
        now = self._clock.seconds()
        since = self._since.pop((account, name), now)
        if self._is_current(account, name):
            return False
        replica = self._homes.replica(account, name)
        # the time for which other servers are missing does not count against this one
        if replica is not None and self.missing_servers(replica):
            has_waited = min(replica.health.leaderless, self.in_contact) >= NO_QUORUM
            since = now if since > -inf or has_waited else since
        self._since[account, name] = since
        return now - since >= GRACE or self._meta_since == -inf

    def missing_servers(self, replica: Replica) -> list[str]:
        """The names of the servers because of which a replica has no leader."""
        meta = self._meta
        record = meta.catalog.find(replica.account_name, replica.name)
        if replica.leader or record is None or self._meta_since == -inf:
            return []
        others = (key for key in record.servers if key != meta.server)
        return sorted(replica.server_name(key) for key in others if meta.is_impaired(key))

    def _is_current(self, account: str, name: str) -> bool:
        home, record = self._homes.find(account, name), self._meta.catalog.find(account, name)
        me = self._meta.server
        if record is None or record.founding or me not in record.wanted:
            return True
        if home is None:
            return False
        if (replica := home.replica) is None:
            return not record.group and (home.is_released or me not in record.present)
        return bool(replica.group and replica.group.is_current and not replica.recovery.busy)
