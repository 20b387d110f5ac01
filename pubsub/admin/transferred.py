"""The result of the import or export of a stream."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ["Transferred"]


@dataclass(frozen=True)
class Transferred:
    """A stream that was imported or exported.

    :ivar error: why it was not; ``""`` if it was.
    :ivar faults: damage, because of which messages are missing.
    :ivar notes: changes to the configuration.
    """

    account: str
    name: str
    messages: int = 0
    consumers: int = 0
    error: str = ""
    faults: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
