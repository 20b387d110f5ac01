"""The parser: splits input in pieces of any size into operations, and executes each at once.

Theory of operation. A link is always in one of these states:

========  =====================================================  ===================
state     what it waits for                                      what is kept
========  =====================================================  ===================
START     the rest of a verb                                     up to 6 bytes
GAP       the space or tab that must follow the verb             the verb
SPACES    anything but more spaces and tabs                      the verb
ARGUMENT  the LF that ends the argument                          the argument so far
SKIP      the LF after PING, PONG or +OK, ignoring all else      the verb
PAYLOAD   the bytes a message's line announced, then CR, LF      the payload so far
========  =====================================================  ===================

Invalid input is a fault at the first byte that cannot be part of an operation. Ordinary PUB and
HPUB lines are not parsed here: :mod:`pubsub.router.python.fast_path` processes whole operations in
a chunk, up to the first one that it does not support, and this module parses the rest.

Each step takes ``(link, data, pos)`` with at least one byte at ``pos`` and returns the position of
the next step. Between steps a handler may have closed the link or paused its input.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    MaximumControlLineExceeded,
    MaximumPayloadViolation,
    UnknownProtocolOperation,
)
from pubsub.interfaces import PeerKind
from pubsub.router.python.fast_path import publish_ordinary
from pubsub.router.python.message import parse_hpub
from pubsub.router.python.publish import publish_parsed
from pubsub.router.python.verbs import ARGUMENT_VERBS, LINE_VERBS
from pubsub.router.trace_refusals import report_oversized
from pubsub.values.links import COUNTED, SERVER

if TYPE_CHECKING:
    from pubsub.router.python.link import PythonLink

__all__ = ["ARGUMENT", "GAP", "LANGUAGES", "PAYLOAD", "SKIP", "SPACES", "START", "parse_input"]

START, GAP, SPACES, ARGUMENT, SKIP, PAYLOAD = range(6)

#: Verbs, and the state after each, by their first byte.
Language = dict[int, list[tuple[bytes, int]]]


def _language(*verbs: bytes) -> Language:
    """The verbs that all peers may use, and ``verbs``."""
    after = {b"CONNECT": SPACES, b"INFO": SPACES, b"-ERR": GAP}
    after.update(dict.fromkeys((b"PING", b"PONG", b"+OK"), SKIP))
    after.update(dict.fromkeys(verbs, GAP))
    firsts = {verb[0] for verb in after}
    return {first: [(v, after[v]) for v in after if v[0] == first] for first in firsts}


_OF_CLIENTS = _language(b"PUB", b"HPUB", b"SUB", b"UNSUB")
_OF_GATEWAYS = _language(b"RS+", b"RS-", b"A+", b"A-", b"RMSG", b"HMSG")

#: The verbs that each kind of peer may use.
LANGUAGES: dict[PeerKind, Language] = {
    PeerKind.CLIENT: _OF_CLIENTS,
    PeerKind.ROUTE: _language(
        b"RS+", b"RS-", b"LS+", b"LS-", b"A+", b"A-", b"RMSG", b"HMSG", b"LMSG"
    ),
    PeerKind.GATEWAY: _OF_GATEWAYS,
    PeerKind.LEAF: _language(b"LS+", b"LS-", b"LMSG", b"HMSG"),
    PeerKind.INTERNAL: _OF_CLIENTS,
    PeerKind.SINK: _OF_CLIENTS,
}
_LONGEST = len(b"CONNECT")
#: the first bytes of the lines that :func:`publish_ordinary` supports
_PUBLISHING = b"PH"
_GAP = re.compile(rb"[ \t]*")

#: The factor for the maximum length of servers' lines, which contain queue groups and origins; as
#: in nats-server.
_SERVER_LINE_FACTOR = 16
#: nats-server and earlier releases forward subjects that begin with LF. In the line of a message,
#: which ends with a digit, they follow another field, the prefix of an import, or an ack subject.
_BEFORE_SUBJECT = b" .@"
_ROUTED = (b"RMSG", b"HMSG", b"LMSG")


def parse_input(link: PythonLink) -> None:
    """Parse the backlog of a link, and input that is added meanwhile, for a slice of a turn."""
    link.parsing = True
    try:
        while link.backlog and not (link.input_paused or link.waiting or link.ending):
            rest = _parse_piece(link, link.backlog.popleft())
            if link.closed:
                link.backlog.clear()
            elif rest:
                link.backlog.appendleft(rest)
    finally:
        link.parsing = False


def _parse_piece(link: PythonLink, data: bytes) -> bytes:
    """Parse until the link is closed or paused, or its slice is over; the rest of the input."""
    if link.mqtt is not None:
        return link.mqtt.parse(data)
    turns = link.router.turns
    if link.state == START and link.kept:
        data = link.kept + data
        link.kept = b""
    pos, end = 0, len(data)
    publishes = link.capabilities & COUNTED and not turns.single_steps
    while pos < end and not (link.closed or link.input_paused or link.waiting or link.ending):
        if link.state == START:
            if pos and turns.slice_over():
                turns.wait_for_turn(link)
                break
            if publishes and data[pos] in _PUBLISHING and not link.awaiting_connect:
                start, pos = pos, publish_ordinary(link, data, pos)
                if pos == end or (pos > start and turns.slice_over()):
                    # the beginning of the loop decides how to go on
                    continue
        pos = _STEPS[link.state](link, data, pos)
    if link.state == ARGUMENT and not link.closed and not link.waiting:
        kept = link.kept
        _fits(link, len(kept) - kept.endswith(b"\r"))
    return data[pos:]


def _fault(link: PythonLink, data: bytes, fault: ClientFault) -> int:
    """Report a fault, and ignore the rest of the input: its meaning is unknown now."""
    link.state = START
    link.kept = b""
    link.handler.fault(fault)
    return len(data)


def _start(link: PythonLink, data: bytes, pos: int) -> int:
    word = data[pos : pos + _LONGEST].upper()
    if link.awaiting_connect and word[0] != 67:
        if not link.handler.operation_before_connect():
            return _fault(link, data, AuthorizationViolation())
        link.awaiting_connect = False
        if link.closed:
            return len(data)
        if link.input_paused:
            return pos
    for verb, after in link.language.get(word[0], ()):
        if word.startswith(verb):
            link.verb = verb
            link.state = after
            return pos + len(verb)
        if verb.startswith(word):
            link.kept = data[pos:]
            return len(data)
    return _fault(link, data, UnknownProtocolOperation())


def _gap(link: PythonLink, data: bytes, pos: int) -> int:
    if data[pos] not in b" \t":
        return _fault(link, data, UnknownProtocolOperation())
    link.state = SPACES
    return pos + 1


def _spaces(link: PythonLink, data: bytes, pos: int) -> int:
    match = _GAP.match(data, pos)
    assert match is not None
    pos = match.end()
    if pos < len(data):
        # Any other byte, even a line feed, is the first byte of the argument.
        link.state = ARGUMENT
        link.kept = data[pos : pos + 1]
        pos += 1
    return pos


def _argument(link: PythonLink, data: bytes, pos: int) -> int:
    stop = data.find(b"\n", pos)
    while (
        stop >= 0
        and (data[stop - 1] if stop > pos else link.kept[-1]) in _BEFORE_SUBJECT
        and link.verb in _ROUTED
    ):
        stop = data.find(b"\n", stop + 1)
    if stop < 0:
        link.kept += data[pos:]
        return len(data)
    argument = link.kept + data[pos:stop]
    if argument.endswith(b"\r"):
        argument = argument[:-1]
    link.kept = b""
    link.state = START
    if not _fits(link, len(argument)):
        return len(data)
    if link.trace and link.verb not in _UNTRACED:
        link.handler.traced("in", link.verb.decode(), argument)
    try:
        ARGUMENT_VERBS[link.verb](link, argument)
    except ClientFault as fault:
        if isinstance(fault, MaximumPayloadViolation) and link.verb == b"HPUB":
            _trace_oversized(link, argument, data[stop + 1 :])
        return _fault(link, data, fault)
    if link.message is not None and not link.closed:
        link.state = PAYLOAD
    return stop + 1


_UNTRACED = (b"INFO", b"-ERR")


def _trace_oversized(link: PythonLink, argument: bytes, rest: bytes) -> None:
    message, tracer = parse_hpub(argument, -1), link.router.tracer
    if tracer is not None and message.header_size:
        headers = b"".join([rest, *link.backlog])[: message.header_size]
        report_oversized(
            tracer, link, link.handler, link.publish_check, message.subject, headers, message.size
        )


def _fits(link: PythonLink, length: int) -> bool:
    settings = link.router.settings
    limit = settings.max_control_line
    if link.capabilities & SERVER:
        limit *= _SERVER_LINE_FACTOR
    if link.verb == b"CONNECT":
        longest = settings.max_connect_line or settings.max_control_line
        limit = max(limit, longest) if link.capabilities & SERVER else longest
    if length > limit:
        _fault(link, b"", MaximumControlLineExceeded(f"{length} bytes, limit {limit}"))
        return False
    return True


def _skip(link: PythonLink, data: bytes, pos: int) -> int:
    stop = data.find(b"\n", pos)
    if stop < 0:
        return len(data)
    link.state = START
    LINE_VERBS[link.verb](link)
    return stop + 1


def _payload(link: PythonLink, data: bytes, pos: int) -> int:
    message = link.message
    assert message is not None
    body = link.body
    size = message.size
    need = size + 2 - len(body)
    piece = data[pos : pos + need]
    pos += len(piece)
    body += piece
    if not b"\r\n".startswith(body[size:]):
        link.message = None
        link.body = bytearray()
        return _fault(link, data, UnknownProtocolOperation())
    if len(piece) == need:
        link.state = START
        link.message = None
        link.body = bytearray()
        del body[size:]
        publish_parsed(link, message, bytes(body))
    return pos


_STEPS: tuple[Callable[[PythonLink, bytes, int], int], ...] = (
    _start,
    _gap,
    _spaces,
    _argument,
    _skip,
    _payload,
)
