"""The faults of a replica, and their rows in the table of :mod:`pubsub.health.conditions`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.logger import Logger, LogLevel

from pubsub.health import conditions as health
from pubsub.jetstream.replicas import info

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.lag_watch import LagWatch
    from pubsub.jetstream.replicas.replica import Replica

__all__ = ["NO_QUORUM", "ReplicaHealth"]

#: Seconds without a leader after which a group has lost its quorum, as in nats-server.
NO_QUORUM = 10.0
#: Seconds without a leader after which waiting is no remedy. Replicas whose account is unknown
#: begin their election only after ``NO_QUORUM``.
_STUCK = 3 * NO_QUORUM


class ReplicaHealth:
    """The faults of one replica. Each is a text for the operator, or ``""``.

    :ivar diverged: why the store has to be rebuilt.
    :ivar unstartable: why the stream cannot start.
    :ivar ended: why the group has ended.
    :ivar violation: the invariant that the replica has broken.
    """

    _log = Logger()

    def __init__(self, replica: Replica) -> None:
        self._replica, self._clock = replica, replica.site.clock
        self.diverged = self.unstartable = self.ended = self.violation = ""
        #: since when the group has no leader; ``None`` if it has one
        self._leaderless: float | None = None
        self._leader_since = (-1.0, 0)

    @property
    def leader_since(self) -> int:
        """When the leader has changed, in nanoseconds since 1970; the same in all answers."""
        group = self._replica.group
        changed = group.leader_changed if group is not None else 0.0
        if self._leader_since[0] != changed:
            age = round((self._clock.seconds() - changed) * 1e9)
            self._leader_since = changed, self._replica.site.now() - age
        return self._leader_since[1]

    @property
    def leaderless(self) -> float:
        """The seconds for which the group has had no leader; 0.0 if it has one."""
        return 0.0 if self._leaderless is None else self._clock.seconds() - self._leaderless

    @property
    def problem(self) -> str:
        """What is wrong with the replica; ``""`` if nothing."""
        if self.violation:
            return self.violation
        replica = self._replica
        text = replica.recovery.problem or self.diverged or self._write_error or self.unstartable
        # without their account, the replicas begin to elect a leader only after that time
        if not text and self.leaderless >= NO_QUORUM * (1 if replica.account is not None else 2):
            return self.ended or "its group has no leader: most of its replicas are unavailable"
        return text or self.ended

    @property
    def _write_error(self) -> str:
        store = self._replica.store
        return store.write_error if store is not None else ""

    @property
    def error(self) -> str:
        """Why the replica could not lead at once, in nats-server's words; ``""`` if it could."""
        group, problem = self._replica.group, self.problem
        if self._replica.recovery.busy:
            return f"stream catching up: {problem}"
        if self._write_error:
            return f"stream write error: {problem}"
        if group is None:
            return f"group node missing{problem and ': '}{problem}"
        if problem or not group.leader:
            return f"group node unhealthy: {problem or 'its group has no leader'}"
        if group.replica not in group.members.voters:
            return "stream catching up: the replica does not vote yet"
        return "" if group.is_current else "group node unhealthy: the replica is behind its leader"

    def check(self, lag: LagWatch, is_late: bool) -> health.HealthProblem | None:
        """Return the first row of the health table that applies."""
        replica, store = self._replica, self._replica.store
        row, text = health.REPLICA_FAILED, ""
        if self._write_error:
            row = health.WRITE_FAILED
        elif self.violation or self.unstartable or self.ended:
            row = health.REPLICA_FAILED
        elif is_late or self.diverged or replica.recovery.is_rebuilding:
            if min(self.leaderless, lag.in_contact) < _STUCK:
                row = health.CATCHING_UP
        # not after a restart: /healthz would fail on all servers, and for ever
        elif store is not None and replica.recovery.has_lost and (lost := store.lost):
            text = f"no replica has {len(lost)} of its messages; stream info lists them as lost. "
            text += "Republish them from a backup, and restart this server to clear this error"
        elif self.leaderless >= NO_QUORUM and (missing := lag.missing_servers(replica)):
            row, names = health.STREAM_UNAVAILABLE, ", ".join(missing)
            text = f"group node unhealthy: its group has no leader, and waits for {names}"
        else:
            return None
        return row.problem(text or self.error, replica.account_name, replica.name)

    def note_leader(self) -> bool:
        """Note whether the group has a leader; return whether it has just lost it."""
        if self._replica.leader:
            self._leaderless = None
        elif self._leaderless is None:
            self._leaderless = self._clock.seconds()
            return True
        return False

    def lost_quorum(self) -> None:
        """Report that the group has had no leader for :data:`NO_QUORUM` seconds."""
        replica = self._replica
        if replica.account is not None and replica.store is not None and not replica.is_removed:
            self.log(
                f"no quorum, and no leader for {NO_QUORUM:g} s; the stream is unavailable. Start "
                "or reconnect a majority of its replicas"
            )
            replica.site.slices.run(info.advise_all(replica, "QUORUM_LOST"))

    def not_started(self, reason: str) -> None:
        """Report that the stream cannot start."""
        self.unstartable = f"it cannot start on this server: {reason}"
        self.log(self.unstartable)

    def group_ended(self, reason: str) -> None:
        """Report that the group has ended with an error."""
        self.ended = f"its replica stopped and will rejoin the group: {reason}"
        self.log(self.ended)

    def violated(self, reason: str) -> None:
        """Report a broken invariant."""
        self.violation = (
            "an internal error stopped its replica; restart this server and report the bug: "
            f"{reason}"
        )
        self.log(self.violation, LogLevel.error)
        # it knows nothing about the group any more, and must not try to replace that
        self._leaderless = None

    def log(self, text: str, level: Any = LogLevel.warn) -> None:
        """Log a line about the stream."""
        self._log.emit(
            level,
            "Stream {account} > {stream}: {text}",
            account=self._replica.account_name,
            stream=self._replica.name,
            text=text,
        )
