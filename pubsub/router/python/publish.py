"""The steps between parsing a message and matching it: checks, editors, hooks and mappings."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, cast

from pubsub.errors import ClientFault, PublishPermissionViolation, ReplyPermissionViolation
from pubsub.interfaces import ILink, IPublishGuard, PeerKind
from pubsub.plugin_support.objects import is_accepted
from pubsub.router.python.backlog import deliver_long, match_and_deliver
from pubsub.router.python.delivery import deliver_at_once, traced_payload
from pubsub.router.python.gateway_replies import (
    deliver_gateway_reply,
    find_mapped_reply,
    lacks_interest,
    send_gateway_reply,
)
from pubsub.router.python.guards import forbidden_destination, needs_admission
from pubsub.router.python.index import CONSENSUS, UNLIMITED, LongMatching
from pubsub.router.python.latency_tracking import is_tracked, track_answer
from pubsub.router.python.mapping import Mapping
from pubsub.router.python.message import Message
from pubsub.router.python.message_traces import names_trace, publish_traced, untraced
from pubsub.router.python.no_responders import notify_no_responders
from pubsub.router.python.on_behalf import drops_forged_reply, drops_renamed
from pubsub.router.python.prefixes import ack_end, without_prefix
from pubsub.router.python.restrictions import confine, judge
from pubsub.router.python.verbs import write_ok
from pubsub.router.reserved import is_for_mqtt
from pubsub.router.restrictions import is_labelled
from pubsub.values.links import COUNTED, LIMITED, SERVER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link

__all__ = [
    "RESERVED_REPLIES",
    "admit",
    "is_reserved",
    "publish_admitted",
    "publish_as",
    "publish_parsed",
]

#: Subjects of gateways' replies; the second is that of old servers.
_GATEWAY_REPLIES = (b"_GR_.", b"$GR.")

#: Reply subjects that only servers may use: those of service imports, of JetStream and the system
#: account (an answer must not be another request), of consensus groups, of MQTT and of gateways.
RESERVED_REPLIES = (b"_R_.", b"$JS.", b"$SYS.REQ.", CONSENSUS, b"$MQTT.", *_GATEWAY_REPLIES)

#: Answers of services: other servers may always publish them, since these subjects cannot be
#: guessed.
_ANSWERS = b"_R_."


def publish_parsed(link: Link, message: Message, payload: bytes) -> None:
    """Publish a message that the parser has read; answer ``+OK`` to a verbose client."""
    if link.router.trace is not None:
        # A handler feeds this link while a traced message of another one is delivered.
        with untraced(link.router):
            publish_parsed(link, message, payload)
    elif names_trace(link, message, payload):
        publish_traced(link, message, payload, partial(_publish_message, link))
    else:
        _publish_message(link, message, payload)


def _publish_message(link: Link, message: Message, payload: bytes) -> None:
    if link.capabilities & SERVER:
        _publish_routed(link, link.message_account or link.home, message, payload, True)
    else:
        _publish(link, message, payload, True)


def publish_as(link: Link, message: Message, payload: bytes) -> int:
    """Publish a message for :meth:`ILink.publish`; return the number of deliveries."""
    if link.router.trace is not None:
        # The router is delivering another message.
        with untraced(link.router):
            return publish_as(link, message, payload)
    if link.capabilities & SERVER:
        return _publish_routed(link, link.home, message, payload, False)
    return _publish(link, message, payload, False)


def _publish_routed(
    link: Link, home: Account, message: Message, payload: bytes, parsed: bool
) -> int:
    """Publish a message of another server in the account that it has named."""
    link.in_msgs += 1
    link.in_bytes += message.size
    traffic = home.server_traffic[link.kind]
    traffic[0] += 1
    traffic[1] += message.size
    link.last_activity = link.last_input = link.router.clock()
    written = message.subject
    if link.home.mapping is not None and link.kind == PeerKind.LEAF:
        _map_subject(link, link.home.mapping, message)
        if message.subject != written:
            # The other server has chosen queue groups for the old subject.
            message.any_queue = True
    if link.trace:
        traced_payload(link, "in", payload)
    mapped, message.subject = message.subject, written
    if not _server_may_publish(link, message) or home is link.router.empty_account:
        return 0
    if message.reply and drops_forged_reply(link.router, home, message):
        return 0
    if mapped != written and drops_renamed(link.router, home, link, message, payload, mapped):
        return 0
    message.subject = mapped
    if home.is_system and link.kind == PeerKind.LEAF and _is_for_servers(message):
        return 0
    if link.router.header_editors is not None and link.kind == PeerKind.LEAF:
        if (edited := _edit_headers(link, message, payload)) is None:
            return 0
        payload = edited
    if (hook := link.router.leaf_hook) is not None and link.kind == PeerKind.LEAF:
        cut = message.header_size
        fields = message.subject, message.reply, payload[:cut], payload[cut:]
        if not is_accepted(hook.publishing(cast(ILink, link), *fields)):
            return 0
    delivered = deliver_gateway_reply(link, home, message, payload)
    if delivered is not None:
        return delivered
    if (
        link.peer.optimistic
        and link.kind == PeerKind.GATEWAY
        and lacks_interest(home, message.subject)
    ):
        link.handler.interest_missing(home.name, message.subject)
    if link.closed:
        return 0
    return _deliver(link, home, message, payload, parsed)


def _is_for_servers(message: Message) -> bool:
    subjects = message.subject, message.reply
    return any(without_prefix(subject).startswith(CONSENSUS) for subject in subjects)


def _server_may_publish(link: Link, message: Message) -> bool:
    """Whether a server may publish a message; if not, report an error, except to a hub.

    Mapped replies need no permission if this server has chosen the hub: a leaf node that calls
    itself a hub was not chosen.
    """
    subject = message.subject
    named, peer = without_prefix(subject), link.peer
    if named.startswith(_ANSWERS) or (peer.spoke and peer.solicited and named != subject):
        return True
    if link.publish_check is None or link.publish_check(named) or _is_allowed_reply(link, message):
        return True
    if not link.peer.spoke:
        _refuse(link, PublishPermissionViolation(subject))
    return False


def _publish(link: Link, message: Message, payload: bytes, parsed: bool) -> int:
    admitted = admit(link, message, payload)
    if admitted is None:
        return 0
    if parsed and link.options.verbose:
        write_ok(link)
    return publish_admitted(link, message, admitted, parsed)


def admit(link: Link, message: Message, payload: bytes) -> bytes | None:
    """Count a client's message, map its subject and edit its headers.

    :returns: its headers and payload; ``None`` if an editor, a permission or the hook refuses it.
    """
    link.in_msgs += 1
    link.in_bytes += message.size
    link.last_activity = link.last_input = link.router.clock()
    written, restriction = message.subject, link.restriction
    if link.home.mapping is not None and link.capabilities & LIMITED:
        _map_subject(link, link.home.mapping, message)
    if link.trace:
        traced_payload(link, "in", payload)
    if link.router.header_editors is not None and link.capabilities & LIMITED:
        if (edited := _edit_headers(link, message, payload)) is None:
            return None
        payload = edited
    verdict = restriction is None or judge(link, restriction, written, message, payload)
    if not verdict or not _permitted(link, message):
        return None
    if link.guard is not None and not _passes_guard(link, link.guard, message, payload):
        return None
    hook = link.router.hook
    if hook is not None and link.capabilities & LIMITED:
        cut = message.header_size
        result = hook.publishing(
            cast(ILink, link), message.subject, message.reply, payload[:cut], payload[cut:]
        )
        if result is not True and not is_accepted(result):
            return None
    return payload if restriction is None else confine(link, restriction, verdict, message, payload)


def _edit_headers(link: Link, message: Message, payload: bytes) -> bytes | None:
    """Give a message the headers of the editors, and return its data; ``None`` if it is dropped."""
    editors, cut = link.router.header_editors, message.header_size
    assert editors is not None
    subject = message.subject
    at = ack_end(message.reply) if link.kind == PeerKind.LEAF else 0
    # A consumer sends to an inbox, but receivers see the subject under which it was stored.
    if at and not editors.concern(subject, b"") and editors.concern(message.reply[at + 1 :], b""):
        subject = message.reply[at + 1 :]
    if not editors.concern(subject, payload[:cut]):
        return payload
    size = message.size - cut
    headers = editors.edit(cast(ILink, link), link.handler, subject, payload[:cut], size, at > 0)
    if headers is None or link.closed:
        return None
    message.size = len(headers) + size
    message.size_digits = b"%d" % message.size
    if headers:
        message.header_size, message.header_digits = len(headers), b"%d" % len(headers)
    return headers + payload[cut:]


def publish_admitted(link: Link, message: Message, payload: bytes, parsed: bool) -> int:
    """Deliver a message after :func:`admit`; return the number of deliveries."""
    if link.closed:
        return 0
    if is_tracked(message.subject):
        track_answer(link, message.subject)
    whole = find_mapped_reply(link if link.capabilities & COUNTED else link.home, message.subject)
    if whole is not None:
        message.subject = whole
        return send_gateway_reply(link.router, link.home, link, message, payload)
    return _deliver(link, link.home, message, payload, parsed)


def _deliver(link: Link, home: Account, message: Message, payload: bytes, parsed: bool) -> int:
    """Deliver a message that has passed all checks; return the number of deliveries.

    :param parsed: whether the parser has read it, which can wait for later turns.
    """
    if parsed:
        most = link.router.turns.at_once
        try:
            result = home.match(message.subject, most)
        except LongMatching:
            result = None
        if (
            result is None
            or len(result.plain) + len(result.groups) > most
            or (
                home.gateways_used
                and most < UNLIMITED
                and link.router.gateways.takes_long(home, message.subject)
            )
        ):
            delivered = deliver_long(link, home, result, message, payload)
        else:
            delivered = deliver_at_once(link.router, home, link, result, message, payload)
    else:
        delivered = match_and_deliver(link.router, home, link, message, payload)
    if message.reply and link.options.no_responders and not link.capabilities & SERVER:
        if not delivered:
            notify_no_responders(link, message)
        elif link.undelivered is not None:
            link.undelivered.await_outcome(message, delivered)
    return delivered


def _map_subject(link: Link, mapping: Mapping, message: Message) -> None:
    before = message.subject
    message.subject = mapping(before)
    if message.subject == before:
        return
    if link.router.trace is not None:
        link.router.trace.mapped(message.subject)
    if link.trace:
        link.handler.traced("in", "MAPPING", b"%b -> %b" % (before, message.subject))


def _is_gateway_reply(subject: bytes) -> bool:
    return subject.startswith(_GATEWAY_REPLIES) and subject not in _GATEWAY_REPLIES


def is_reserved(link: Link, subject: bytes) -> bool:
    """Whether only servers may publish on ``subject``."""
    if not link.capabilities & LIMITED:
        return False
    if is_for_mqtt(subject):
        return not subject.startswith(b"$MQTT.pub.") or is_labelled(subject[10:])
    return _is_gateway_reply(subject) or subject.startswith(CONSENSUS) or is_labelled(subject)


def _is_reserved_reply(reply: bytes) -> bool:
    if reply.startswith(b"$MQTT."):
        return is_for_mqtt(reply)
    return reply.startswith(RESERVED_REPLIES) and reply not in _GATEWAY_REPLIES


def _permitted(link: Link, message: Message) -> bool:
    subject, reply = message.subject, message.reply
    # The check counts as an answer if only ``allow_responses`` permits it: it must be the last one.
    if is_reserved(link, subject) or not _may_publish(link, message):
        _refuse(link, PublishPermissionViolation(subject))
        return False
    if link.capabilities & LIMITED and _is_reserved_reply(reply):
        _refuse(link, ReplyPermissionViolation(reply))
        return False
    return True


def _passes_guard(link: Link, guard: IPublishGuard, message: Message, payload: bytes) -> bool:
    subject, reply, cut = message.subject, message.reply, message.header_size
    headers = payload[:cut]
    if (reply or headers) and (forbidden := forbidden_destination(link, guard, reply, headers)):
        _refuse(link, ReplyPermissionViolation(forbidden))
        return False
    if not needs_admission(guard, subject, headers):
        return True
    return guard.admit(link.handler, subject, reply, headers, payload[cut:])


def _refuse(link: Link, fault: ClientFault) -> None:
    if link.router.trace is not None:
        link.router.trace.refused(fault)
    link.handler.fault(fault)


def _may_publish(link: Link, message: Message) -> bool:
    """Whether the peer may publish a message, always or as an answer."""
    if link.publish_check is None or link.restriction or link.publish_check(message.subject):
        return True
    return _is_allowed_reply(link, message)


def _is_allowed_reply(link: Link, message: Message) -> bool:
    """Whether ``allow_responses`` permits a message, whose subject the requester has chosen."""
    replies = link.allowed_replies
    message.on_behalf = replies is not None and replies.allow(message.subject)
    return message.on_behalf
