"""The messages of remote origins that have arrived while their stream is full.

Keeping them is cheaper than having them sent again. Flow control stops each origin after one
window, and a budget bounds the sum.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, TypeAlias

from pubsub.health.conditions import COPYING_BLOCKED

if TYPE_CHECKING:
    from pubsub.health.conditions import HealthProblem

__all__ = ["Arrived", "BlockedOrigins", "HeldMessages"]

#: subject, reply subject, headers and payload
Arrived: TypeAlias = tuple[bytes, bytes, bytes, bytes]

#: Bytes for one account: two of the largest windows, or 32 of the first ones.
_BUDGET = 64 * 1024 * 1024
#: The memory for a message besides its bytes.
_OVERHEAD = 200


class BlockedOrigins:
    """The origins of one account's streams that wait for room, or for an operator.

    :ivar held: the bytes of their held messages.
    :ivar reasons: by reader, its stream and why it does not copy.
    """

    def __init__(self) -> None:
        self.held = 0
        self.reasons: dict[object, tuple[str, str]] = {}

    def problems(self, account: str) -> list[HealthProblem]:
        """One warning for each stream, which may have a thousand sources."""
        texts = dict(self.reasons.values())
        return [COPYING_BLOCKED.problem(text, account, stream) for stream, text in texts.items()]


class HeldMessages:
    """Those of one origin, in order."""

    def __init__(self, blocked: BlockedOrigins) -> None:
        self._blocked = blocked
        self._messages: deque[Arrived] = deque()
        self._size = 0

    def __len__(self) -> int:
        return len(self._messages)

    def add(self, message: Arrived) -> bool:
        """Append a message; return whether the budget allows that."""
        if self._blocked.held >= _BUDGET:
            return False
        self._messages.append(message)
        self._count(_size_of(message))
        return True

    def put_back(self, message: Arrived) -> None:
        """Keep the message that was refused, even beyond the budget: it shows when there is room
        again, without any traffic."""
        self._messages.appendleft(message)
        self._count(_size_of(message))

    def take(self) -> Arrived:
        """Remove and return the first message."""
        self._count(-_size_of(self._messages[0]))
        return self._messages.popleft()

    def clear(self) -> None:
        """Drop all messages."""
        self._messages.clear()
        self._count(-self._size)

    def _count(self, size: int) -> None:
        self._size += size
        self._blocked.held += size


def _size_of(message: Arrived) -> int:
    return _OVERHEAD + sum(map(len, message))
