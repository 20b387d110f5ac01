"""The interfaces of a stream in files to the group commit, and to the work on its segments."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.store_interfaces import StoreFailed

__all__ = ["Committed", "Maintained"]


class Committed(Protocol):
    """The methods of a stream that the group commit calls."""

    log: StreamLog

    def revert(self) -> StoreFailed:
        """Revert the changes that could not be written; return the reason."""

    def settle(self) -> None:
        """The stream has had no commits for a while."""

    def sync_failed(self, failure: StoreFailed) -> None:
        """A sync failed: everything written since the last one may be lost."""


class Maintained(Committed, Protocol):
    """What the work on its segments needs to know about a stream."""

    account: str
    name: str

    @property
    def is_written(self) -> bool:
        """Whether the log has all removals, and the beginning of the active segment."""
