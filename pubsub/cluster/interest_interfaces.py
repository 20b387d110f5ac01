"""The contract between the counter of local interest and connections to other servers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pubsub.cluster.local_interest import Interest, Source

__all__ = ["InterestView"]


class InterestView(Protocol):
    """The part of the interest that is sent to certain other servers."""

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        """Return the origin under which the view counts a source, ``None`` to exclude the source.

        Subscriptions of sources with the same origin are counted together. Every view includes
        those of :data:`LOCAL`, with the origin ``b""``. Any other origin is that of the source,
        or ``NO_CLUSTER`` for a leaf node without one.
        """

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        """Handle a first subscription, the end of the last one, or a new size of a queue group."""
