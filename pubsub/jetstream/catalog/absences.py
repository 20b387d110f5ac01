"""Warns about members that stay offline, as after a scale-down without ``peer-remove``.

They still count for the quorum of the meta group. If no stream is on them, nothing else shows that
the next restart stops the JetStream API. No server is removed automatically, since it may return.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.catalog.info import quorum, voters

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup

__all__ = ["Absences"]

#: Seconds for which a member may be offline without a warning; a restart takes less.
_RESTART = 30

_WARNING = (
    "JetStream has members that have been offline for over {seconds} s: {names}. The meta group "
    "has {online} of {voters} voters online, and {margin}. Start them, or remove those that are "
    "gone for good, as a user of the system account: {commands}"
)


class Absences:
    """Knows for how long this server has been missing each member."""

    _log = Logger()

    def __init__(self, meta: MetaGroup) -> None:
        self._meta = meta
        #: by server, the ticks in a row that have found it offline
        self._ticks: dict[int, int] = {}
        self._logged: list[str] = []

    def tick(self) -> None:
        """Look at the members, and log a change; called every second."""
        meta = self._meta
        offline = (key for key in meta.catalog.servers if not meta.is_online(key))
        self._ticks = {key: self._ticks.get(key, 0) + 1 for key in offline}
        if (names := self._names()) != self._logged:
            if not names:
                self._log.info("JetStream: the offline members have returned, or were removed")
            elif warning := self.warning():
                self._log.warn("{warning}", warning=warning)
            else:
                return
            self._logged = names

    def _names(self) -> list[str]:
        meta = self._meta
        keys = (key for key, ticks in self._ticks.items() if ticks > _RESTART)
        return sorted(filter(None, (meta.name_of(key) for key in keys if not meta.is_online(key))))

    def warning(self) -> str:
        """Return ``""`` if no member has been offline for long. So does a server without a quorum:
        it has an error instead, may be the one that is cut off, and can remove nothing."""
        meta, names = self._meta, self._names()
        voting = voters(meta)
        online = sum(map(meta.is_online, voting))
        spare = online - quorum(meta)
        if not names or spare < 0:
            return ""
        margin = f"can take {spare} more failure{'s' * (spare != 1)}"
        return _WARNING.format(
            seconds=_RESTART,
            names=", ".join(names),
            online=online,
            voters=len(voting),
            margin=margin if spare else f"{margin}: the next restart interrupts the JetStream API",
            commands="; ".join(f"nats server cluster peer-remove {shlex.quote(n)}" for n in names),
        )
