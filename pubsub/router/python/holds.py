"""Reports the consumers that fill the output of a link: see :mod:`pubsub.connection.congestion`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.python.prefixes import without_prefix
from pubsub.values.jetstream import CONGESTED, REPORTED_BYTES

if TYPE_CHECKING:
    from pubsub.router.python.state import Link

__all__ = ["report_congestion"]


def report_congestion(link: Link, before: int, account: str, inbox: bytes, reply: bytes) -> None:
    """Tell the handler of a congested link about some of the deliveries of consumers.

    :param before: the pending bytes without this message.
    """
    if (
        link.pending_bytes > link.router.settings.max_pending // CONGESTED
        and before // REPORTED_BYTES != link.pending_bytes // REPORTED_BYTES
        and without_prefix(reply).startswith(b"$JS.ACK.")
        and hasattr(link.handler, "delivery_congested")
    ):
        link.handler.delivery_congested(account, inbox, reply)
