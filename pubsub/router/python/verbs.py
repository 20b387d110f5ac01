"""The operation of each verb. PUB and HPUB only parse their line: the payload follows it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pubsub.errors import (
    HeadersNotSupported,
    InvalidPublishSubject,
    InvalidSubject,
    MalformedArguments,
    MaximumSubscriptionsExceeded,
    SubscriptionPermissionViolation,
    TooManyTokens,
    go_quote,
)
from pubsub.router.python.message import Message, parse_hpub, parse_pub, parse_size, split_fields
from pubsub.router.python.server_lines import parse_routed
from pubsub.router.reserved import is_for_mqtt
from pubsub.router.restrictions import INBOX
from pubsub.router.subjects import has_line_break, is_valid_literal, token_count
from pubsub.values.links import LIMITED

if TYPE_CHECKING:
    from pubsub.router.python.state import Link

__all__ = ["ARGUMENT_VERBS", "LINE_VERBS", "write_ok"]

#: The queue group of servers, which clients must not join. A dot and a domain may follow.
_SYSTEM_GROUP = b"_sys_"


def process_connect(link: Link, argument: bytes) -> None:
    """CONNECT: the handler parses its JSON, authenticates the peer, and may pause the input."""
    link.handler.connect_received(argument)


def process_info(link: Link, argument: bytes) -> None:
    """INFO, from another server."""
    link.handler.info_received(argument)


def process_error(link: Link, argument: bytes) -> None:
    """-ERR from the peer."""
    link.handler.error_received(argument)


def process_pub(link: Link, argument: bytes) -> None:
    """PUB: parse the line, then wait for the payload."""
    _expect(link, parse_pub(argument, link.options.max_payload))


def process_hpub(link: Link, argument: bytes) -> None:
    """HPUB: like PUB, with a header block in front of the payload."""
    if not link.options.headers:
        raise HeadersNotSupported
    _expect(link, parse_hpub(argument, link.options.max_payload))


def _expect(link: Link, message: Message) -> None:
    link.message = message
    if link.options.pedantic and not is_valid_literal(message.subject):
        link.handler.fault(InvalidPublishSubject())


def process_sub(link: Link, argument: bytes) -> None:
    """SUB ``<subject> [queue] <sid>``."""
    fields = split_fields(argument, b" \t\r\n")
    if len(fields) not in (2, 3):
        raise MalformedArguments(f"processSub Parse Error: {go_quote(argument)}")
    if has_line_break(argument.rstrip(b" \t\r\n")):
        link.handler.fault(InvalidSubject(go_quote(argument)))
        return
    link.last_activity = link.last_input = link.router.clock()
    queue = fields[1] if len(fields) == 3 else b""
    _subscribe(link, fields[0], queue, fields[-1])


def _subscribe(link: Link, subject: bytes, queue: bytes, sid: bytes) -> None:
    allowed = link.subscribe_check is None or link.subscribe_check(subject, queue)
    client = link.capabilities & LIMITED
    is_of_servers = queue.partition(b".")[0] == _SYSTEM_GROUP
    if not allowed or (client and (is_of_servers or is_for_mqtt(subject))):
        link.handler.fault(SubscriptionPermissionViolation(subject, queue))
        return
    most = link.router.settings.max_sub_tokens
    if client and 0 < most < token_count(subject):
        link.handler.fault(TooManyTokens(subject))
        return
    if link.restriction is not None and subject.startswith(INBOX):
        subject = link.restriction.inbox + subject
    if 0 < link.options.max_subscriptions <= len(link.subs):
        link.handler.fault(MaximumSubscriptionsExceeded())
    elif not link.subscribe(subject, queue, sid):
        link.handler.fault(InvalidSubject())
    elif link.options.verbose:
        write_ok(link)


def process_unsub(link: Link, argument: bytes) -> None:
    """UNSUB ``<sid> [max]``."""
    fields = split_fields(argument, b" \t\r\n")
    if len(fields) not in (1, 2):
        raise MalformedArguments(f"processUnsub Parse Error: {go_quote(argument)}")
    link.last_activity = link.last_input = link.router.clock()
    if link.options.verbose:
        write_ok(link)
    link.unsubscribe(fields[0], parse_size(fields[1]) if len(fields) == 2 else -1)


def process_interest(link: Link, argument: bytes) -> None:
    """RS+, RS-, LS+, LS-, A+ or A-: the handler parses it, and changes the subscriptions."""
    link.last_activity = link.last_input = link.router.clock()
    link.handler.interest_received(link.verb, argument)


def process_message(link: Link, argument: bytes) -> None:
    """RMSG, HMSG or LMSG: parse the line, then wait for the payload."""
    link.message, link.message_account = parse_routed(link, link.verb, argument)


def process_ping(link: Link) -> None:
    """PING: answer at once, unless the handler has to."""
    if link.trace:
        link.handler.traced("in", "PING", b"")
        link.handler.traced("out", "PONG", b"")
    link.last_input = link.router.clock()
    if link.announce_first_ping:
        link.announce_first_ping = False
        link.handler.first_ping_received()
    else:
        link.write(b"PONG\r\n")


def process_pong(link: Link) -> None:
    """PONG: notify the handler, which counts them."""
    if link.trace:
        link.handler.traced("in", "PONG", b"")
    link.handler.pong_received()


def process_ok(link: Link) -> None:
    """+OK: nothing to do."""


def write_ok(link: Link) -> None:
    """Send ``+OK`` to a verbose client."""
    if link.trace:
        link.handler.traced("out", "OK", b"")
    link.write(b"+OK\r\n")


ARGUMENT_VERBS: Mapping[bytes, Callable[[Link, bytes], None]] = {
    b"CONNECT": process_connect,
    b"INFO": process_info,
    b"-ERR": process_error,
    b"PUB": process_pub,
    b"HPUB": process_hpub,
    b"SUB": process_sub,
    b"UNSUB": process_unsub,
    **dict.fromkeys((b"RS+", b"RS-", b"LS+", b"LS-", b"A+", b"A-"), process_interest),
    **dict.fromkeys((b"RMSG", b"HMSG", b"LMSG"), process_message),
}
LINE_VERBS: Mapping[bytes, Callable[[Link], None]] = {
    b"PING": process_ping,
    b"PONG": process_pong,
    b"+OK": process_ok,
}
