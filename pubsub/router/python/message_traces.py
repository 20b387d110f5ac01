"""Messages whose publisher requests a report about their deliveries.

While such a message is being published, ``router.trace`` is its trace, and each step of the
delivery reports to it. Steps that call other code set it to ``None`` meanwhile, since that code may
publish messages of its own. (nats-server: ``msgtrace.go``.)
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, cast

from twisted.logger import Logger

from pubsub.interfaces import ILink
from pubsub.router.python.message import Message
from pubsub.router.trace_refusals import is_reserved_destination, refuse_destination
from pubsub.values.links import BATCHED
from pubsub.wire.traces import (
    CLOSED,
    DEST,
    NO_ECHO,
    PUBLISH_DENIED,
    SUBSCRIPTION_DENIED,
    TOO_SLOW,
    UNSUBSCRIBED,
    disable_trace,
    has_sampled_parent,
)

if TYPE_CHECKING:
    from pubsub.interfaces import IMessageTrace
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link, Router
    from pubsub.router.python.subscription import Subscription

__all__ = [
    "continued_trace",
    "deliver_traced",
    "names_trace",
    "publish_traced",
    "send_traced",
    "untraced",
    "without_trace",
]

_log = Logger()
_DEST = DEST.encode()


def names_trace(link: Link, message: Message, payload: bytes) -> bool:
    """Whether the headers may request a trace."""
    if not message.header_size:
        return False
    block = payload[: message.header_size]
    account = link.message_account or link.home
    return _DEST in block or (account.traceparent and has_sampled_parent(block))


@contextmanager
def untraced(router: Router) -> Iterator[None]:
    """Call other code, which may publish messages of its own."""
    trace, router.trace = router.trace, None
    try:
        yield
    finally:
        router.trace = trace


def publish_traced(
    link: Link, message: Message, payload: bytes, publish: Callable[[Message, bytes], object]
) -> None:
    """Publish a message whose headers request a trace.

    :param publish: publishes it.
    """
    router = link.router
    account = link.message_account or link.home
    trace = None
    if router.tracer is not None:
        try:
            trace = router.tracer.begin(
                cast(ILink, link),
                link.handler.peer_name(),
                account.name,
                message.subject,
                payload[: message.header_size],
                message.size,
            )
        except Exception:  # noqa: BLE001 (the message is worth more than its trace)
            _log.failure("Starting a message trace failed")
    if trace is None:
        publish(message, payload)
        return
    if isinstance(trace, bytes):
        publish(*_with_headers(message, trace, payload[message.header_size :]))
        return
    if not trace.destination:
        return
    if is_reserved_destination(trace.destination) or (
        link.publish_check is not None and not link.publish_check(trace.destination)
    ):
        refuse_destination(
            link.handler, link.restriction, message.subject, message.reply, trace.destination
        )
        return
    router.trace = trace
    try:
        publish(message, payload)
    finally:
        router.trace = None
        trace.finish()


def deliver_traced(
    trace: IMessageTrace,
    publisher: Link | None,
    sub: Subscription,
    message: Message,
    payload: bytes,
    deliver: Callable[[Link | None, Subscription, Message, bytes], bool],
) -> bool:
    """Deliver to one subscription, with an entry in the trace.

    :param deliver: delivers without a trace.
    """
    link = sub.link
    if not sub.active:
        return False
    if sub.primary is not None:
        trace.exported(link.home.name, message.subject)
        if not sub.allow_trace:
            if trace.only:
                return True
            with untraced(link.router):
                return deliver(publisher, sub, message, payload)
    reason = _reason_against(publisher, sub, message)
    stored = link.capabilities & BATCHED
    if stored and not reason:
        cut = message.header_size
        headers = link.handler.trace_message(trace, payload[:cut])
        message, payload = _with_headers(message, headers, payload[cut:])
    if not reason and (stored or not trace.only):
        with untraced(link.router):
            if not deliver(publisher, sub, message, payload):
                reason = TOO_SLOW
    if not stored:
        name = link.handler.peer_name()
        trace.delivered(cast(ILink, link), name, sub.subject, sub.queue, reason)
    return not reason


def _reason_against(publisher: Link | None, sub: Subscription, message: Message) -> str:
    """Why a subscriber does not get the message, ``""`` if it does."""
    link = sub.link
    if link is publisher and not link.options.echo:
        return NO_ECHO
    if link.deliver_check is not None and not link.deliver_check(message.subject, sub.queue):
        return SUBSCRIPTION_DENIED
    if link.no_deliveries:
        return CLOSED
    if sub.max and (sub.primary or sub).total >= sub.max:
        return UNSUBSCRIBED
    return ""


def send_traced(
    link: Link, message: Message, payload: bytes, send: Callable[[Message, bytes], bool]
) -> bool:
    """Send a message to another server, with the number of the hop.

    :param send: sends it.
    """
    trace = link.router.trace
    assert trace is not None, "only traced messages have hops"
    cut, name = message.header_size, link.handler.peer_name()
    headers = trace.next_hop(cast(ILink, link), name, payload[:cut])
    if headers is None:
        return False
    with untraced(link.router):
        sent = send(*_with_headers(message, headers, payload[cut:]))
    trace.delivered(cast(ILink, link), name, b"", b"", "" if sent else PUBLISH_DENIED)
    return sent


def continued_trace(
    trace: IMessageTrace, account: Account, message: Message, payload: bytes
) -> tuple[Message, bytes]:
    """The message with headers for a service of ``account``, where the trace continues."""
    cut = message.header_size
    headers = trace.continue_in(account.name, payload[:cut])
    return _with_headers(message, headers, payload[cut:])


def without_trace(message: Message, payload: bytes) -> tuple[Message, bytes]:
    """The message with headers that no longer request a trace."""
    cut = message.header_size
    return _with_headers(message, disable_trace(payload[:cut]), payload[cut:])


def _with_headers(message: Message, headers: bytes, body: bytes) -> tuple[Message, bytes]:
    changed = Message.of(message.subject, message.reply, headers, body)
    changed.copy_path_of(message)
    return changed, headers + body
