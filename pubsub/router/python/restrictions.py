"""Applies an :class:`~pubsub.interfaces.IRestriction` to the messages of a link.

Unlike the compiled twin, this asks the restriction about every published message.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.python.prefixes import without_prefix
from pubsub.router.restrictions import HIDDEN, is_jetstream_answer, is_labelled
from pubsub.router.subjects import literal_prefix, matches

if TYPE_CHECKING:
    from pubsub.interfaces import IRestriction
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Link
    from pubsub.router.python.subscription import Subscription

__all__ = ["confine", "is_visible", "judge"]

_Verdict = bool | tuple[bytes, bytes]


def judge(
    link: Link, restriction: IRestriction, written: bytes, message: Message, payload: bytes
) -> _Verdict:
    """Return the result of ``IRestriction.admit``."""
    subject, replies = message.subject, link.allowed_replies
    is_response = replies is not None and subject[:1] != b"$" and replies.allow(subject)
    # The reply subject of an MQTT client does not show other servers that it is restricted.
    message.on_behalf = is_response or link.mqtt is not None
    headers = payload[: message.header_size]
    return restriction.admit(link.handler, written, subject, message.reply, headers, is_response)


def confine(
    link: Link, restriction: IRestriction, verdict: _Verdict, message: Message, payload: bytes
) -> bytes:
    """Give an admitted message its reply subject and its label; return its headers and payload."""
    # The reply subjects of MQTT clients are inboxes of the server.
    if message.reply and link.mqtt is None:
        message.reply = restriction.inbox + message.reply
    if isinstance(verdict, bool):
        return payload
    message.subject, headers = verdict
    mapping = link.home.mapping if is_labelled(message.subject) else None
    if mapping is not None and is_labelled(mapped := mapping(message.subject)):
        message.subject = mapped
    payload = headers + payload[message.header_size :]
    message.size, message.size_digits = len(payload), b"%d" % len(payload)
    message.header_size, message.header_digits = len(headers), b"%d" % len(headers)
    return payload


def is_visible(
    restriction: IRestriction, sub: Subscription, message: Message, payload: bytes
) -> bool:
    """Whether a subscription of a restricted link may receive a message. If its permissions
    allow the message, but grants do not, the handler learns of that."""
    if (sub.primary or sub).subject.startswith(restriction.inbox):
        return True
    # A consumer's delivery shows the stored subject, so only its reply subject identifies it.
    reply, cut = without_prefix(message.reply), message.header_size
    if reply.startswith(b"$JS."):
        # A leading wildcard matches the inboxes of others, whose own consumers can have any name.
        # So can the consumers of an exporting account.
        is_direct = sub.primary is None and literal_prefix(sub.subject)
        if is_direct and any(matches(reply, p) for p in restriction.deliveries):
            return True
    elif message.subject.startswith(HIDDEN):
        return False
    elif not is_jetstream_answer(payload[:cut], payload[cut:]):
        return True
    if sub.active and hasattr(sub.link.handler, "message_withheld"):
        sub.link.handler.message_withheld(sub.subject, reply)
    return False
