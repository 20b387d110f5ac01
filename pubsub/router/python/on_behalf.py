"""Applies the rules of :mod:`pubsub.router.on_behalf` to messages."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.router.on_behalf import is_api_request, is_control, is_own_request, with_mark
from pubsub.router.python.message import Message
from pubsub.router.python.prefixes import gateway_prefix_of
from pubsub.router.restrictions import is_forbidden_rename, namespace_of
from pubsub.values.links import COUNTED

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link, Router

__all__ = ["drops_forged_reply", "drops_renamed", "is_from_restricted", "is_on_behalf", "marked"]


def _bare(subject: bytes) -> bytes:
    """The subject without any prefixes of gateways."""
    while (prefix := gateway_prefix_of(subject)) is not None:
        subject = prefix.subject
    return subject


def drops_forged_reply(router: Router, home: Account, message: Message) -> bool:
    """Whether another server's message is dropped, since its answer would be a request or an
    acknowledgement. No client may send such a message, but the user of a leaf node can."""
    reply = _bare(message.reply)
    if is_api_request(reply) or (reply.startswith(b"$JS.") and is_control(_bare(message.subject))):
        router.long_lines.report_request(
            home.name, message.subject, message.reply, router.monotonic()
        )
        return True
    return False


def is_on_behalf(publisher: Link | None, message: Message, payload: bytes) -> bool:
    """Whether a message must not get a control subject in place of its present one."""
    if not (message.answer or message.on_behalf) and (
        message.via
        or (publisher is not None and publisher.capabilities & COUNTED)
        or is_own_request(_bare(message.reply), payload[: message.header_size])
    ):
        return False
    return not is_control(message.subject)


def is_from_restricted(publisher: Link | None, message: Message) -> bool:
    """Whether a message is from a restricted user of this server, or a request of one elsewhere."""
    return bool((publisher is not None and publisher.restriction) or namespace_of(message.reply))


def marked(message: Message, payload: bytes) -> tuple[Message, bytes]:
    """A message for another server, with the mark if that server would take it for a request.

    Users cannot choose control subjects or those of imports' answers, so these need none.
    """
    if not (message.reply and (message.answer or message.on_behalf)):
        return message, payload
    subject, headers = _bare(message.subject), payload[: message.header_size]
    if (
        not is_own_request(_bare(message.reply), headers)
        or is_control(subject)
        or subject.startswith(b"_R_.")
    ):
        return message, payload
    headers, body = with_mark(headers), payload[message.header_size :]
    changed = Message.of(message.subject, message.reply, headers, body)
    changed.copy_path_of(message)
    return changed, headers + body


def drops_renamed(
    router: Router,
    home: Account,
    publisher: Link | None,
    message: Message,
    payload: bytes,
    subject: bytes,
) -> bool:
    """Whether a message is dropped instead of getting ``subject`` from an import or a mapping."""
    if not is_control(subject) or not (
        is_on_behalf(publisher, message, payload)
        or is_forbidden_rename(message.subject, subject, is_from_restricted(publisher, message))
    ):
        return False
    router.long_lines.report_request(home.name, message.subject, subject, router.monotonic())
    return True
