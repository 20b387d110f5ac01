"""Keeps the acknowledgements for this server's consumers off its leaf node links.

All sites of a fleet subscribe to the same acknowledgements, so each would receive those of all
others. A nats-server would also apply them (:mod:`pubsub.jetstream.consumers.namesakes`).
"""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakValueDictionary

__all__ = ["LocalAcks"]

Deliver = Callable[[bytes, bytes], bool]


class LocalAcks:
    """:ivar is_own: whether an acknowledgement in an account is for a consumer of this server."""

    def __init__(self) -> None:
        self.is_own: Callable[[str, bytes], bool] = lambda account, subject: False
        # routers cache results by predicate, so links with equal permissions share one
        self._made: WeakValueDictionary[tuple[str, Deliver], Deliver] = WeakValueDictionary()

    def excluded_from(self, deliver: Deliver | None, account: str) -> Deliver | None:
        """Narrow the predicate for the messages to a link. A link without one is within one
        JetStream."""
        if deliver is None:
            return None

        def may_send(subject: bytes, queue: bytes) -> bool:
            is_own = subject.startswith(b"$JS.ACK.") and self.is_own(account, subject)
            return not is_own and deliver(subject, queue)

        return self._made.setdefault((account, deliver), may_send)
