"""``priority_policy: pinned_client``: one client gets all messages until it becomes inactive."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pubsub.jetstream.consumers.config import PINNED_CLIENT, ConsumerConfig
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.names import random_name

__all__ = ["PinnedClient"]

_SECOND = 1_000_000_000


class PinnedClient:
    """The pinned client, identified by an id that is in the headers of its messages.

    :param seconds: returns the time of the reactor's clock.
    :param pinned: called with the id of a new pinned client.
    :param unpinned: called with the reason when the client is unpinned.
    :ivar id: the id of the pinned client, ``""`` if there is none.
    :ivar since: when the client was pinned, nanoseconds since 1970.
    :ivar changed: called when ``id`` has changed.
    """

    def __init__(
        self,
        config: ConsumerConfig,
        seconds: Callable[[], float],
        now: Callable[[], int],
        pinned: Callable[[str], object],
        unpinned: Callable[[str], object],
    ) -> None:
        self.config = config
        self._seconds = seconds
        self._now = now
        self._pinned = pinned
        self._unpinned = unpinned
        self.id = ""
        self.since = 0
        self._seen = 0.0
        self.changed: Callable[[], object] = lambda: None

    def restore(self, given: str, since: int) -> None:
        """Keep the pin of an earlier leader. Its client has a whole timeout to find this one."""
        self.id, self.since, self._seen = given, since, self._seconds()

    def _set(self, given: str) -> None:
        self.restore(given, self._now() if given else 0)
        self.changed()

    def info(self) -> dict[str, Any]:
        """``PriorityGroupState``, as answers contain it."""
        group: dict[str, Any] = {"group": self.config.priority_groups[0]}
        if self.id:
            group["pinned_client_id"] = self.id
        group["pinned_ts"] = render_moment(self.since)
        return group

    def configure(self, config: ConsumerConfig) -> None:
        """Apply a new configuration."""
        is_kept = set(self.config.priority_groups) <= set(config.priority_groups)
        if not is_kept or config.priority_policy != PINNED_CLIENT:
            self.unpin("update")
        self.config = config

    @property
    def _on(self) -> bool:
        return self.config.priority_policy == PINNED_CLIENT

    def accepts(self, given: str) -> bool:
        """Whether a pull request with this id is accepted."""
        if not self._on or not self.id:
            return True
        if given == self.id:
            self._seen = self._seconds()
            return True
        return not given

    def wants_other(self, given: str) -> bool:
        """Whether a request has the id of a client that is no longer pinned."""
        return self._on and bool(given) and given != self.id

    def may_receive(self, given: str) -> bool:
        """Whether a request with this id may get the next message."""
        return not self._on or not self.id or given == self.id

    def take(self, given: str) -> str:
        """Pin the client that gets the next message, unless one is pinned; return the pinned id."""
        if self._on and not self.id:
            self._set(random_name() * 2)
            self._pinned(self.id)
        return self.id or given

    def release(self, given: str) -> None:
        """Unpin the client with this id, as it disconnected before it got any message."""
        if self.id and self.id == given:
            self._set("")

    def deadline(self) -> float | None:
        """When the pinned client will be unpinned unless it sends another request."""
        if not self.id:
            return None
        return self._seen + self.config.priority_timeout / _SECOND

    def tick(self) -> None:
        """Unpin the client if it has sent no request for ``priority_timeout``."""
        deadline = self.deadline()
        if deadline is not None and deadline <= self._seconds():
            self.unpin("timeout")

    def unpin(self, reason: str) -> None:
        """Unpin the client, so that the next one that sends a request can be pinned."""
        if self.id:
            self._set("")
            self._unpinned(reason)
