"""Reports what the permissions of a leaf node's user keep from crossing its link."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.errors import go_quote
from pubsub.router.reserved import COPIES

if TYPE_CHECKING:
    from pubsub.cluster.leafnodes.protocol import LeafProtocol

__all__ = ["refuse_input", "reporting_deliver"]

#: Seconds between two lines about unsent messages of a link: permissions may serve as a filter.
_PAUSE = 60.0
#: the bytes of a subject that a line shows
_SHOWN = 256
#: The last ones are for the local JetStream, though a nats-server may announce interest in them.
_UNREPORTED = (*COPIES, b"$JS.API.", b"$KV.", b"$OBJ.")


def refuse_input(leaf: LeafProtocol, action: str, subject: bytes) -> None:
    """Report a dropped message or subscription at both ends. The link stays: others share it."""
    leaf.table.forbidden += 1
    quoted = go_quote(subject[:_SHOWN])
    leaf.log(LogLevel.error, f"{action} Violation on {quoted} - Check other side configuration")
    text = f"-ERR 'Permissions Violation for {action} to {quoted}'\r\n"
    leaf.send(text.encode("utf-8", "surrogateescape"))


def reporting_deliver(leaf: LeafProtocol) -> Callable[[bytes, bytes], bool] | None:
    """Return the predicate for messages to the other end. The router caches its results, so it
    does not see each message of a repeated subject."""
    allows, user_allows = leaf.permissions.deliver, leaf.permissions.user_may_send
    if allows is None or user_allows is None:
        return allows
    quiet_until = -inf

    def deliver(subject: bytes, queue: bytes) -> bool:
        nonlocal quiet_until
        if allows(subject, queue):
            return True
        if not (user_allows(subject, b"") or subject.startswith(_UNREPORTED)):
            leaf.table.forbidden += 1
            if (now := leaf.context.monotonic()) >= quiet_until:
                quiet_until = now + _PAUSE
                leaf.log(
                    LogLevel.warn,
                    f"Not sending messages on {go_quote(subject[:_SHOWN])} to {leaf.remote_server}:"
                    " the permissions of the leaf node's user forbid that",
                )
        return False

    return deliver
