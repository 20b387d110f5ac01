"""The table of all that a client can send below ``$JS``, and the rule for each."""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping
from functools import cache, lru_cache
from typing import NamedTuple

from pubsub.grants.rights import CONSUME, READ, WRITE, Grants, NotGranted, missing

__all__ = ["FIELDS", "RELAYED", "REQUESTS", "RequestSubject", "Rule", "admit", "classify"]


class Rule(enum.Enum):
    """What a request needs, beyond a grant for the stream that it names."""

    #: No grant allows it.
    NEVER = enum.auto()
    #: Nothing. The answer has the account's limits, but not its usage.
    ACCOUNT = enum.auto()
    #: The list is narrowed to the streams with a grant.
    STREAMS = enum.auto()
    #: ``subjects_filter`` is narrowed.
    STREAM = enum.auto()
    #: A write grant covers the filter.
    PURGE = enum.auto()
    #: Filters are narrowed, and a read grant covers the message of a sequence.
    GET = enum.auto()
    DIRECT_GET = enum.auto()
    #: See :func:`pubsub.grants.consumers.confine`.
    CREATE = enum.auto()
    #: The list is narrowed to the consumers that the user may use.
    CONSUMERS = enum.auto()
    #: The user owns the consumer.
    DELETE = enum.auto()
    #: The user owns the consumer, and may still read its filters.
    MANAGE = enum.auto()
    #: The same, or it has a consume grant.
    INFO = enum.auto()
    PULL = enum.auto()
    ACK = enum.auto()
    FLOW_CONTROL = enum.auto()


#: Their answers are messages and statuses, not JSON.
RELAYED = (Rule.DIRECT_GET, Rule.PULL, Rule.ACK, Rule.FLOW_CONTROL)

#: By the subject after ``$JS.``, in which ``S`` is the stream and ``C`` the consumer.
REQUESTS: Mapping[str, Rule] = {
    # Any payload is allowed: ``+NXT`` is a pull, which needs the same rights.
    "ACK.S.C.*.*.*.*.*": Rule.ACK,
    "ACK.*.*.S.C.*.*.*.*.>": Rule.ACK,
    # Servers send these, and they name the inboxes of others.
    "ACK.S.C.hold": Rule.NEVER,
    "ACK.*.*.S.C.hold": Rule.NEVER,
    "FC.S.C.*": Rule.FLOW_CONTROL,
    "FC.*.*.S.C.*": Rule.FLOW_CONTROL,
    "API.DIRECT.GET.S": Rule.DIRECT_GET,
    "API.DIRECT.GET.S.>": Rule.DIRECT_GET,
    "API.CONSUMER.MSG.NEXT.S.C": Rule.PULL,
    "API.INFO": Rule.ACCOUNT,
    "API.STREAM.NAMES": Rule.STREAMS,
    "API.STREAM.LIST": Rule.STREAMS,
    "API.STREAM.INFO.S": Rule.STREAM,
    "API.STREAM.PURGE.S": Rule.PURGE,
    "API.STREAM.MSG.GET.S": Rule.GET,
    "API.CONSUMER.CREATE.S": Rule.CREATE,
    "API.CONSUMER.CREATE.S.C": Rule.CREATE,
    "API.CONSUMER.CREATE.S.C.>": Rule.CREATE,
    "API.CONSUMER.DURABLE.CREATE.S.C": Rule.CREATE,
    "API.CONSUMER.NAMES.S": Rule.CONSUMERS,
    "API.CONSUMER.LIST.S": Rule.CONSUMERS,
    "API.CONSUMER.INFO.S.C": Rule.INFO,
    "API.CONSUMER.DELETE.S.C": Rule.DELETE,
    "API.CONSUMER.UNPIN.S.C": Rule.MANAGE,
    "API.CONSUMER.RESET.S.C": Rule.MANAGE,
    "API.CONSUMER.PAUSE.S.C": Rule.MANAGE,
    # A consumer has the leader and the peers of its stream.
    "API.CONSUMER.LEADER.STEPDOWN.S.C": Rule.NEVER,
    "API.CONSUMER.PEER.REMOVE.S.C": Rule.NEVER,
    "API.CONSUMER.PEER.EVACUATE.S.C": Rule.NEVER,
    # A configuration can capture any subject.
    "API.STREAM.CREATE.S": Rule.NEVER,
    "API.STREAM.UPDATE.S": Rule.NEVER,
    "API.STREAM.DELETE.S": Rule.NEVER,
    "API.STREAM.MSG.DELETE.S": Rule.NEVER,
    "API.STREAM.SNAPSHOT.S": Rule.NEVER,
    "API.STREAM.RESTORE.S": Rule.NEVER,
    "API.STREAM.LEADER.STEPDOWN.S": Rule.NEVER,
    "API.STREAM.PEER.REMOVE.S": Rule.NEVER,
    "API.STREAM.PEER.EVACUATE.S": Rule.NEVER,
    "API.STREAM.CANCEL_MOVE.S": Rule.NEVER,
    "API.ACCOUNT.STREAM.MOVE.*.S": Rule.NEVER,
    "API.ACCOUNT.STREAM.CANCEL_MOVE.*.S": Rule.NEVER,
}

_OF_GETS = (
    *("seq", "last_by_subj", "next_by_subj", "start_time", "no_hdr"),
    *("batch", "max_bytes", "multi_last", "up_to_seq", "up_to_time"),
)
#: The fields of a request's body that the rules account for. Any other must have its default.
FIELDS: Mapping[Rule, tuple[str, ...]] = {
    Rule.STREAMS: ("offset", "subject"),
    Rule.STREAM: ("offset", "deleted_details", "subjects_filter"),
    Rule.PURGE: ("seq", "filter", "keep"),
    Rule.GET: _OF_GETS,
    Rule.DIRECT_GET: _OF_GETS,
    Rule.CREATE: ("stream_name", "config", "action", "pedantic"),
    Rule.CONSUMERS: ("offset",),
    Rule.MANAGE: ("pause_until", "group", "seq"),
}

#: The bytes up to which a subject is cached.
_SHORT = 256
_TOKENS = {"S": "(?P<S>[^.]+)", "C": "(?P<C>[^.]+)", "*": "[^.]+", ">": "(?P<rest>.+)"}


class RequestSubject(NamedTuple):
    """What the subject of a request says."""

    rule: Rule
    stream: bytes = b""
    consumer: bytes = b""
    #: the tokens that match ``>``
    rest: bytes = b""


@cache
def _patterns() -> list[tuple[re.Pattern[bytes], Rule]]:
    def compiled(row: str) -> re.Pattern[bytes]:
        tokens = (_TOKENS.get(token, token) for token in row.split("."))
        return re.compile("[.]".join(("[$]JS", *tokens)).encode())

    return [(compiled(row), rule) for row, rule in REQUESTS.items()]


def classify(subject: bytes) -> RequestSubject:
    """Look a subject up in the table."""
    return _classify(subject) if len(subject) <= _SHORT else _classify.__wrapped__(subject)


@lru_cache(maxsize=1024)
def _classify(subject: bytes) -> RequestSubject:
    for pattern, rule in _patterns():
        if found := pattern.fullmatch(subject):
            name = found.groupdict().get
            return RequestSubject(rule, name("S", b""), name("C", b""), name("rest", b""))
    return RequestSubject(Rule.NEVER)


def admit(grants: Grants, subject: bytes) -> RequestSubject:
    """Check a request as far as its subject allows. Both servers do.

    :raises NotGranted: no body and no state of the stream could make it an allowed one.
    """
    rule, stream, consumer, _ = request = classify(subject)
    if rule is Rule.NEVER:
        raise NotGranted(f"no grant allows {subject.decode(errors='replace')}")
    if grants.denies(subject):
        raise NotGranted(f"the deny list covers {subject.decode(errors='replace')}")
    if consumer and not grants.granted(READ, stream):
        grants.require(CONSUME, stream, consumer)
    elif stream and not grants.sees(stream):
        raise missing(WRITE if rule is Rule.PURGE else READ, stream, b">")
    return request
