"""Applies an :class:`~pubsub.interfaces.IPublishGuard` to the messages of a link."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.guards import RESPONSE_TOPICS, SCHEDULE_SOURCE, api_request, response_subject

if TYPE_CHECKING:
    from pubsub.interfaces import IPublishGuard
    from pubsub.router.python.state import Link

__all__ = ["forbidden_destination", "needs_admission"]

_SCHEDULE_SOURCE = b"\n%b:" % SCHEDULE_SOURCE


def forbidden_destination(link: Link, guard: IPublishGuard, reply: bytes, headers: bytes) -> bytes:
    """Return the reply subject or Response Topic that the link may not name; ``b""`` if none."""
    for subject in (reply, *map(response_subject, RESPONSE_TOPICS.findall(headers))):
        check, replies = link.publish_check, link.allowed_replies
        is_stored = subject and guard.stored.includes(subject)
        # A service may let another one give the answer that ``allow_responses`` permits.
        if is_stored and check and not (check(subject) or (replies and replies.allow(subject))):
            return subject
    return b""


def needs_admission(guard: IPublishGuard, subject: bytes, headers: bytes) -> bool:
    """Whether the guard has to read a message."""
    return api_request(subject).startswith(guard.requests) or _SCHEDULE_SOURCE in headers
