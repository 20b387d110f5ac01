"""Parses and checks the lines in front of messages from other servers.

=====  ======  ================================================================
peer   verb    argument
=====  ======  ================================================================
route  RMSG    ``account subject [reply] size``
route  HMSG    ``account subject [reply] header-size size``
route  LMSG    ``origin account subject [reply] header-size size``
leaf   LMSG    ``subject [reply] size``
leaf   HMSG    ``subject [reply] header-size size``
=====  ======  ================================================================

In place of ``[reply]`` there may be ``+ reply queue…`` or ``| queue…``: the queue groups that are
to be served. The lines of a route for a single account do not contain the account. (nats-server:
``processRoutedMsgArgs``, ``processRoutedHeaderMsgArgs``, ``processRoutedOriginClusterMsgArgs``,
``processLeafMsgArgs``, ``processLeafHeaderMsgArgs``.)
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pubsub.errors import LeafPayloadViolation, MalformedArguments, MaximumPayloadViolation
from pubsub.interfaces import PeerKind
from pubsub.router.python.message import Message, parse_size, split_fields
from pubsub.values.links import HEADER_ROOM

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link

__all__ = ["parse_routed"]


class Layout(NamedTuple):
    """The fields of a line."""

    #: nats-server's name for the layout, which its error texts begin with
    name: str
    #: fields in front of the subject
    before: int
    #: whether there are two sizes
    headers: bool


_ROUTED = {
    b"RMSG": Layout("processRoutedMsgArgs", 1, False),
    b"HMSG": Layout("processRoutedHeaderMsgArgs", 1, True),
    b"LMSG": Layout("processRoutedOriginClusterMsgArgs", 2, True),
}
_FROM_LEAF = {
    b"LMSG": Layout("processLeafMsgArgs", 0, False),
    b"HMSG": Layout("processLeafHeaderMsgArgs", 0, True),
}


def parse_routed(link: Link, verb: bytes, argument: bytes) -> tuple[Message, Account]:
    """A message from the server at the other end of ``link``, and its account.

    :raises MalformedArguments: the line is invalid; the text is that of nats-server.
    :raises MaximumPayloadViolation: the message of a leaf node is too large even to be skipped.
    """
    fields = split_fields(argument, b" \t")
    if link.kind == PeerKind.LEAF:
        message = _read(_FROM_LEAF[verb], fields, argument)
        most = link.options.max_payload
        if most != -1 and message.size > most + min(message.header_size, HEADER_ROOM):
            if message.size > link.router.settings.max_pending:
                raise MaximumPayloadViolation(f"{message.size} vs {most}")
            link.handler.fault(LeafPayloadViolation(f"{message.size} vs {most}"))
            return _dropped(link, message)
        if link.router.drops(argument):
            return _dropped(link, message)
        return message, link.peer_account or link.home
    layout = _ROUTED[verb]
    if link.peer_account is not None:
        if layout.before == 1:
            fields.insert(0, link.peer_account.wire_name)
        elif len(fields) > 2:
            fields.insert(1, link.peer_account.wire_name)
    message = _read(layout, fields, argument)
    if link.router.drops(argument):
        return _dropped(link, message)
    name = fields[layout.before - 1].decode("utf-8", "surrogateescape")
    optimistic = link.peer.optimistic and link.kind == PeerKind.GATEWAY
    find = link.router.account_for if optimistic else link.router.known_account
    if layout.before == 2:
        message.origin = fields[0]
    return message, find(name)


def _dropped(link: Link, message: Message) -> tuple[Message, Account]:
    """Let the payload be read, but neither delivered nor traced: others share the link."""
    message.header_size = 0
    return message, link.router.empty_account


def _read(layout: Layout, fields: list[bytes], argument: bytes) -> Message:
    at, sizes = layout.before, 1 + layout.headers
    rest = fields[at + 1 : len(fields) - sizes]
    if len(fields) < at + 1 + sizes:
        raise _malformed(layout, "Parse Error", _listed(fields))
    reply, queues = b"", []
    if len(rest) > 1:
        if rest[0] == b"+":
            reply, queues = rest[1], rest[2:]
        elif rest[0] == b"|":
            queues = rest[1:]
        else:
            raise _malformed(layout, "Bad or Missing Reply Indicator", rest[0])
    elif rest:
        reply = rest[0]
    size, header_size, header_digits = parse_size(fields[-1]), 0, b""
    if layout.headers:
        header_digits = fields[-2]
        header_size = parse_size(header_digits)
        if header_size < 0:
            raise _malformed(layout, "Bad or Missing Header Size", argument)
    if size < 0:
        raise _malformed(layout, "Bad or Missing Size", _listed(fields))
    if header_size > size:
        raise _malformed(layout, "Header Size larger then TotalSize", argument)
    message = Message(fields[at], reply, size, fields[-1], header_size, header_digits)
    message.queues = tuple(queues)
    return message


def _listed(fields: list[bytes]) -> bytes:
    return b"[%b]" % b" ".join(fields)


def _malformed(layout: Layout, what: str, shown: bytes) -> MalformedArguments:
    text = shown.decode("utf-8", "backslashreplace")
    return MalformedArguments(f"{layout.name} {what}: '{text}'")
