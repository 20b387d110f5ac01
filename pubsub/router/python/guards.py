"""Applies an :class:`~pubsub.interfaces.IPublishGuard` to the messages of a link."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.guards import SCHEDULE_SOURCE, api_request, header_destinations

if TYPE_CHECKING:
    from pubsub.interfaces import IPublishGuard
    from pubsub.router.python.state import Link

__all__ = ["forbidden_destination", "needs_admission"]

_SCHEDULE_SOURCE = b"\n%b:" % SCHEDULE_SOURCE


def forbidden_destination(link: Link, guard: IPublishGuard, reply: bytes, headers: bytes) -> bytes:
    """Return the reply subject or other destination that the link may not name; ``b""`` if none."""
    for subject in (reply, *header_destinations(headers)):
        check, replies = link.publish_check, link.allowed_replies
        is_stored = subject and guard.stored.includes(subject)
        # A service may let another one give the answer that ``allow_responses`` permits.
        if is_stored and check and not (check(subject) or (replies and replies.allow(subject))):
            return subject
    return b""


def needs_admission(guard: IPublishGuard, subject: bytes, headers: bytes) -> bool:
    """Whether the guard has to read a message."""
    return api_request(subject).startswith(guard.requests) or _SCHEDULE_SOURCE in headers
