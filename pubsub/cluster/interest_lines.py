"""The lines that announce interest on routes and gateways: RS+, RS-, LS+ and LS-.

Shapes (nats-server: processRemoteSub, parseUnsubProto)::

    RS+ [account] subject [queue weight]      RS- [account] subject [queue]
    LS+ origin [account] subject [queue weight]
    LS- origin [account] subject [queue]      without origin from servers before 2.11

The origin is the cluster of the leaf node. For a leaf node without a cluster it is ``_`` if both
servers have announced ``ln`` (since 2.15); older servers receive ``RS+`` and ``RS-`` instead. The
account is omitted on a connection that is for one account only.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from pubsub.errors import MalformedArguments, go_quote
from pubsub.values import clusters

__all__ = [
    "NO_CLUSTER",
    "RemoteOrigins",
    "InterestLine",
    "interest_fields",
    "interest_line",
    "parse_interest",
]

#: The origin of a leaf node without a cluster.
NO_CLUSTER = clusters.NO_CLUSTER.encode("ascii")

#: The maximum weight, since nats-server stores weights as int32.
_MAX_WEIGHT = 2**31 - 1
#: The maximum digits of a number that nats-server reads.
_MAX_DIGITS = 9


class InterestLine(NamedTuple):
    """The fields of one line."""

    origin: bytes
    account: str
    subject: bytes
    queue: bytes
    #: number of members of the remote queue group; 1 for plain subjects
    weight: int


class RemoteOrigins:
    """The origins of the interest of another server.

    Servers before 2.11 send no origin in LS-, so they do not distinguish the interest of leaf nodes
    from other interest in the same subject. For these, the earliest origin counts (nats-server:
    processRemoteSub, ``oldStyle``).

    :ivar seen: all origins that were ever announced.
    """

    def __init__(self) -> None:
        self.seen: set[bytes] = set()
        self._first: dict[tuple[str, bytes, bytes], bytes] = {}

    def add(self, origin: bytes) -> None:
        """Store the cluster of leaf nodes that announced interest; ``b""`` for other interest."""
        if origin:
            self.seen.add(origin)

    def begin(self, interest: InterestLine) -> InterestLine:
        """Return the new interest of an older server with its earliest origin."""
        key = interest.account, interest.subject, interest.queue
        return interest._replace(origin=self._first.setdefault(key, interest.origin))

    def end(self, interest: InterestLine) -> InterestLine:
        """Return the ended interest with the origin that it began with."""
        key = interest.account, interest.subject, interest.queue
        return interest._replace(origin=self._first.pop(key, interest.origin))

    def forget(self, account: str, subject: bytes, queue: bytes) -> None:
        """Remove an interest that ended without a line."""
        self._first.pop((account, subject, queue), None)


def interest_fields(argument: bytes) -> list[bytes]:
    """Split a line as a client's SUB is split: a subject may contain VT and FF."""
    if 11 in argument or 12 in argument:
        return re.findall(rb"[^ \t\r\n]+", argument)
    return argument.split()


def parse_interest(verb: bytes, argument: bytes, account: str, origins: bool) -> InterestLine:
    """Parse a line.

    :param verb: ``b"RS+"``, ``b"RS-"``, ``b"LS+"`` or ``b"LS-"``.
    :param account: the only account of the connection, ``""`` if lines contain the account.
    :param origins: the peer's LS- lines contain an origin.
    :raises MalformedArguments: the line has too few or too many fields.
    """
    fields = interest_fields(argument)
    if verb[:1] == b"R" and not account and len(fields) == 2:
        # A fast path for the most common forms. The constructor of a named tuple is Python code.
        account = fields[0].decode("utf-8", "surrogateescape")
        return tuple.__new__(InterestLine, (b"", account, fields[1], b"", 1))
    adding = verb.endswith(b"+")
    origin = b""
    rest = list(fields)
    if verb.startswith(b"L") and (adding or origins):
        origin = rest.pop(0) if rest else b""
        if not origin:
            raise _malformed(verb, argument)
    if not account and rest:
        account = rest.pop(0).decode("utf-8", "surrogateescape")
    sizes = (1, 3) if adding else (1, 2)
    if not account or len(rest) not in sizes:
        raise _malformed(verb, argument)
    queue = rest[1] if len(rest) > 1 else b""
    weight = _weight(rest[2]) if len(rest) > 2 else 1
    return InterestLine(origin, account, rest[0], queue, weight)


def _weight(text: bytes) -> int:
    """Parse a number as nats-server does; any other text counts as one member."""
    if not text.isdigit() or len(text) > _MAX_DIGITS:
        return 1
    return min(max(1, int(text)), _MAX_WEIGHT)


def _malformed(verb: bytes, argument: bytes) -> MalformedArguments:
    if verb.endswith(b"+"):
        shown = go_quote(argument).strip('"')
        return MalformedArguments(f"processRemoteSub Parse Error: '{shown}'")
    shown = go_quote(argument).strip('"')
    return MalformedArguments(f"processRemoteUnsub parse error: '{shown}'")


def interest_line(
    account: bytes,
    origin: bytes,
    subject: bytes,
    queue: bytes,
    count: int,
    *,
    lnoc: bool,
    lnocu: bool,
    ln: bool = False,
) -> bytes:
    """Return the line that announces interest to another server, or its end if ``count`` is 0.

    :param account: ``b""`` on a connection that is for one account only.
    :param lnoc: the peer understands LS+ and LS-,
    :param lnocu: the origin in LS-,
    :param ln: and the origin :data:`NO_CLUSTER`.
    """
    if origin == NO_CLUSTER and not ln:
        origin = b""
    sign = b"+" if count else b"-"
    if account and not queue and not origin:
        # a fast path for the most common forms
        return b"RS%b %b %b\r\n" % (sign, account, subject)
    if origin and lnoc:
        fields = [b"LS" + sign]
        if count or lnocu:
            fields.append(origin)
    else:
        fields = [b"RS" + sign]
    if account:
        fields.append(account)
    fields.append(subject)
    if queue:
        fields.append(queue)
        if count:
            fields.append(b"%d" % count)
    return b" ".join(fields) + b"\r\n"
