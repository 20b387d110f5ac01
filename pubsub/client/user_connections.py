"""Counts the connections of each user, for ``max_connections_per_user``."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.values.identity import Identity

__all__ = ["UserConnections", "UserKey"]

#: The account and the ``Identity.owner``; to count one MQTT session, also its client id.
UserKey: TypeAlias = tuple[str, ...]


class UserConnections:
    """The connections of one process. Without a limit, none is counted."""

    def __init__(self) -> None:
        self._counts: Counter[UserKey] = Counter()
        #: the keys under which each connection is counted, by its id
        self._keys: dict[int, tuple[UserKey, ...]] = {}
        #: by user and id, the oldest first: the functions that close its idle connections
        self._idle: dict[UserKey, dict[int, Callable[[], object]]] = {}
        self._idle_users: dict[int, UserKey] = {}

    def admit(self, cid: int, identity: Identity, client_id: str, limit: int) -> bool:
        """Count a new or known connection, unless that exceeds the limit.

        An unverified name is not counted, or anybody could use up the connections of another.

        :param client_id: that of an MQTT client, or ``""``.
        """
        self._uncount(cid)
        if limit <= 0 or identity.owner is None:
            return True
        user = identity.account, *identity.owner
        session = *user, client_id
        # Counting comes first, so that two workers do not both give away the last place.
        self._keys[cid] = (user, session) if client_id else (user,)
        for key in self._keys[cid]:
            self._add(key, 1)
        # A device that has lost its network replaces its own stale connection.
        if self._total(user) <= limit or self._total(session) == 2:
            return True
        self._uncount(cid)
        return False

    def mark_idle(self, cid: int, identity: Identity, close: Callable[[], object]) -> None:
        """Let a connection give way to a new one of its user, until :meth:`mark_busy`."""
        if identity.owner is not None and cid not in self._idle_users:
            user = self._idle_users[cid] = identity.account, *identity.owner
            self._idle.setdefault(user, {})[cid] = close

    def mark_busy(self, cid: int) -> None:
        """Let a connection keep its place."""
        if (user := self._idle_users.pop(cid, None)) is not None:
            del self._idle[user][cid]
            if not self._idle[user]:
                del self._idle[user]

    def close_idle(self, identity: Identity) -> bool:
        """Close the connection of a user that has been idle longest; return whether it has one."""
        idle = self._idle.get((identity.account, *(identity.owner or ())))
        if not idle:
            return False
        cid, close = next(iter(idle.items()))
        self.mark_busy(cid)
        close()
        return True

    def release(self, cid: int) -> None:
        """Forget a connection that has ended."""
        self.mark_busy(cid)
        self._uncount(cid)

    def _uncount(self, cid: int) -> None:
        for key in self._keys.pop(cid, ()):
            self._add(key, -1)

    def _add(self, key: UserKey, change: int) -> None:
        self._counts[key] += change
        if not self._counts[key]:
            del self._counts[key]

    def _total(self, key: UserKey) -> int:
        return self._counts[key]
