"""Applies an :class:`~pubsub.interfaces.IRestriction` to the messages of a link.

Unlike the compiled twin, this asks the restriction about every published message.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.python.prefixes import without_prefix
from pubsub.router.restrictions import HIDDEN, is_jetstream_answer, is_labelled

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
    if link.home.mapping is not None and is_labelled(mapped := link.home.mapping(message.subject)):
        message.subject = mapped
    payload = headers + payload[message.header_size :]
    message.size, message.size_digits = len(payload), b"%d" % len(payload)
    message.header_size, message.header_digits = len(headers), b"%d" % len(headers)
    return payload


def is_visible(
    restriction: IRestriction, sub: Subscription, message: Message, payload: bytes
) -> bool:
    """Whether a subscription of a restricted link may receive a message."""
    if (sub.primary or sub).subject.startswith(restriction.inbox):
        return True
    # A consumer's delivery shows the stored subject, so only its reply subject identifies it.
    if message.subject.startswith(HIDDEN) or without_prefix(message.reply).startswith(b"$JS."):
        return False
    cut = message.header_size
    return not is_jetstream_answer(payload[:cut], payload[cut:])
