"""Warns before the queues fill JetStream, and names the session that takes the most.

One forgotten session is enough for that, and then every message that it matches is refused.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.errors import quoted
from pubsub.steps import for_each

if TYPE_CHECKING:
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.mqtt.store.state import StoredSession
    from pubsub.steps import Steps

__all__ = ["SpaceWatch"]

#: The share of its possible size at which the stream gets a warning, and below which it has to fall
#: before the next one.
_HIGH, _LOW = 0.75, 0.5


class SpaceWatch:
    """Watches the space of one account's session store.

    :ivar problem: for ``/healthz``, while the last refused message would still be refused.
    """

    _log = Logger()

    def __init__(self) -> None:
        self.problem = ""
        self._has_warned = False

    def look(self, state: SessionStore, run: Callable[[Steps[None]], object]) -> None:
        """Do the work of each second."""
        size, free = state.stream.store.size, max(state.free_space(), 0)
        share, account = size / max(size + free, 1), state.stream.account.name
        memory = state.stream.memory
        lacks_memory = memory.budget.is_active and memory.free_bytes() <= free
        if state.refused_size <= free:
            state.refused_size, self.problem = 0, ""
        elif not self.problem:
            cause = "has used up its memory budget" if lacks_memory else "is full"
            self.problem = f"JetStream {cause}: MQTT sessions of account {account} get no messages"
            self._log.error("{text}", text=self.problem)
            self._has_warned = False
        if lacks_memory and 2 * memory.size < memory.budget.used:
            # Other streams have taken the memory, so deleting a session would not help.
            return
        if share < _LOW and not self.problem:
            self._has_warned = False
        elif (share >= _HIGH or self.problem) and not self._has_warned:
            self._has_warned = True
            run(self._warn(state, share))

    def _warn(self, state: SessionStore, share: float) -> Steps[None]:
        longest = 0, b""

        def compare(session: StoredSession) -> None:
            nonlocal longest
            longest = max(longest, (len(session.waiting or ()), session.client_id))

        yield from for_each([*state.named.values()], compare)
        self._log.warn(
            "Account {account}: MQTT sessions take {share:.0%} of their space. The longest queue"
            " has {count} messages, for the client id {name}. Delete that session, or set"
            " max_queued or session_expiry",
            account=state.stream.account.name,
            share=share,
            count=longest[0],
            name=quoted(longest[1][:256].decode(errors="replace")),
        )
