"""Notifies a requester that no subscriber has received its request: status 503."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.python.index import LongMatching
from pubsub.router.python.subscription import Subscription

if TYPE_CHECKING:
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Link

__all__ = ["notify_no_responders"]

#: The work to find the inbox of a requester, a millisecond. A reply subject that takes more to
#: match is no inbox: it would hold up all connections.
_INBOX = 1024


def notify_no_responders(link: Link, message: Message) -> None:
    """Send the status to the requester's inbox, if the requester itself subscribes to that."""
    try:
        result = link.home.match(message.reply, _INBOX)
    except LongMatching:
        return
    inbox = b"" if link.restriction is None else link.restriction.inbox
    # a cached result can have any size
    for sub in result.plain[: 8 * _INBOX]:
        if isinstance(sub, Subscription) and sub.link is link and sub.subject.startswith(inbox):
            size = 32 + len(message.subject)
            link.write(
                b"HMSG %b %b %d %d\r\nNATS/1.0 503\r\nNats-Subject: %b\r\n\r\n\r\n"
                % (message.reply.removeprefix(inbox), sub.sid, size, size, message.subject)
            )
            return
