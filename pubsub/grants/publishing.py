"""The verdict of the client's server on a message that a restricted user publishes."""

from __future__ import annotations

import enum
import json
import re
from collections.abc import Mapping

from pubsub.grants.batches import with_own_batch_id
from pubsub.grants.requests import RELAYED, Rule, admit, classify
from pubsub.grants.rights import (
    CONSUME,
    FOR_MQTT,
    READ,
    WRITE,
    Grants,
    NotGranted,
    bucket_subjects,
    missing,
)
from pubsub.router.subjects import is_valid
from pubsub.wire.headers import build_headers, get_header
from pubsub.wire.message_ids import with_scoped_id

__all__ = [
    "CODE",
    "ERR_CODE",
    "HEADERS",
    "Need",
    "needs_label",
    "own_headers",
    "refusal",
    "service_error",
    "unsupported",
]

#: The codes of a denial. The second is that of "bad request": clients know none for permissions.
CODE, ERR_CODE = 403, 10003
#: The code of "JetStream system temporarily unavailable".
_UNAVAILABLE = 10008


class Need(enum.Enum):
    """What a header needs."""

    NOTHING = enum.auto()
    #: Only servers and operators set it.
    NEVER = enum.auto()
    #: The user may publish to the subject in its value.
    TARGET = enum.auto()
    #: The user may read the subject in its value.
    SOURCE = enum.auto()
    #: The user may read the whole stream: the error shows a header of the last message.
    WHOLE_STREAM = enum.auto()
    #: A write grant covers the subject, and the value is ``sub``. ``all`` would also empty the
    #: streams that source the bucket.
    ROLLUP = enum.auto()
    #: :mod:`pubsub.grants.batches` applies.
    OWN_ID = enum.auto()
    #: :mod:`pubsub.wire.message_ids` applies.
    SCOPED_ID = enum.auto()
    #: The message gets no acknowledgement, which would show the total of a counter.
    NO_ANSWER = enum.auto()


_NAMES = {
    Need.NOTHING: b"""
        Nats-TTL Nats-Required-Api-Level Nats-Pin-Id Nats-Trace-Only
        Nats-Expected-Stream Nats-Expected-Last-Sequence Nats-Expected-Last-Subject-Sequence
        Nats-Batch-Sequence Nats-Batch-Commit
        Nats-Service-Error Nats-Service-Error-Code
        Pubsub-User Pubsub-Account Pubsub-Client-Id Pubsub-Stream-Extent""",
    Need.TARGET: b"Nats-Trace-Dest",
    Need.SOURCE: b"Nats-Expected-Last-Subject-Sequence-Subject",
    Need.WHOLE_STREAM: b"Nats-Expected-Last-Msg-Id",
    Need.ROLLUP: b"Nats-Rollup",
    Need.OWN_ID: b"Nats-Batch-Id",
    Need.SCOPED_ID: b"Nats-Msg-Id Pubsub-Scoped-Id",
    Need.NO_ANSWER: b"Nats-Incr",
    # A schedule outlasts a revocation, and replaces messages, also in the streams that source it.
    Need.NEVER: b"""
        Nats-Schedule Nats-Schedule-Target Nats-Schedule-Source Nats-Schedule-Rollup Nats-Scheduler
        Nats-Schedule-Next Nats-Schedule-TTL Nats-Schedule-Time-Zone
        Nats-Stream Nats-Subject Nats-Sequence Nats-Time-Stamp Nats-Last-Sequence Nats-Num-Pending
        Nats-UpTo-Sequence Nats-Msg-Size Nats-Marker-Reason Nats-Counter-Sources Nats-Stream-Source
        Nats-Stream-Identity Nats-Consumer-Stalled Nats-Last-Consumer Nats-Last-Stream
        Nats-Pending-Bytes Nats-Pending-Messages Nats-Wrong-Pin-Id Nats-Request-Info
        Nats-Trace-Hop Nats-Trace-Origin-Account Nats-Server-Xkey Nats-Login Nats-No-Masking
        Nats-Status Pubsub-Agreed-Sequence Pubsub-Copied Pubsub-Delete-Offline Pubsub-Epochs
        Pubsub-Restored-Sequence Pubsub-Grants Pubsub-Grants-Reply Pubsub-Deliveries
        Pubsub-Declared Pubsub-Withheld Pubsub-Receivers Pubsub-Search""",
}
#: The headers that begin with ``Nats-`` or ``Pubsub-``, in lower case. Others need nothing.
HEADERS: Mapping[bytes, Need] = {
    name: need for need, names in _NAMES.items() for name in names.lower().split()
}
#: This finds more than any server takes for a header, and each of several with the same name.
#: A hub with ``stamp_sender`` makes a header of the first line, and of one after a lone CR.
_HEADER = re.compile(rb"(?is)(?<![^\r\n])((?:nats|pubsub)-[^:\r\n]*):?(?=(.*?)(?:\r\n|\Z))")
#: Every reader finds the same headers in this, also after an import has removed invalid parts.
_WELL_FORMED = re.compile(rb"NATS/1\.0\r\n(?:[!-9;-~]+:[^\r\n]*\r\n)*\r\n")
#: Bounds for the time of a check: the number of such headers, and the bytes of a block with any.
_MOST_HEADERS, _LONGEST = 32, 65_535


def needs_label(grants: Grants, subject: bytes) -> bool:
    """Whether the stream's server has to decide; otherwise the subject is allowed as it is.

    :raises NotGranted: it is not allowed.
    """
    if subject.startswith(FOR_MQTT):
        grants.require_for_mqtt(subject)
        return False
    if not subject.startswith(b"$JS."):
        if grants.may_publish(subject):
            return False
        if (bucket := _bucket_of(subject)) and not grants.covers(WRITE, bucket, subject):
            raise missing(WRITE, bucket, subject)
        raise NotGranted(f"missing permission to publish to {subject.decode(errors='replace')}")
    if not is_valid(subject):
        raise NotGranted("the subject is invalid")
    rule, stream, consumer, rest = admit(grants, subject)
    if rule is Rule.DIRECT_GET and rest:
        return not grants.covers(READ, stream, rest)
    # The long form of an acknowledgement can name another domain or account.
    if rule in (Rule.PULL, Rule.ACK) and not rest:
        return consumer not in grants.granted(CONSUME, stream)
    return True


def own_headers(
    grants: Grants, subject: bytes, reply: bytes, headers: bytes, *, is_mqtt: bool = False
) -> bytes:
    """Return the headers of a message that gets no label, with its ids in the user's scope.

    Whatever a restricted user has published, now or later, gets its headers here, or from the
    compiled twin in ``router/native/restrictions.pyx``. Wills, retained messages and the copies of
    streams only repeat them, since the server publishes those in its own name.

    :raises NotGranted: the user lacks the rights for a side effect.
    """
    _check_headers(grants, subject, reply, headers, is_mqtt or subject.startswith(FOR_MQTT))
    return with_scoped_id(grants.id_scope, with_own_batch_id(grants.inbox, headers))


def _check_headers(
    grants: Grants, subject: bytes, reply: bytes, headers: bytes, is_mqtt: bool
) -> None:
    is_well_formed = False
    for number, found in enumerate(_HEADER.finditer(headers)):
        if number >= _MOST_HEADERS or len(headers) > _LONGEST:
            raise NotGranted("too many headers")
        need = HEADERS.get(found[1].lower(), Need.NEVER)
        if need is Need.NOTHING:
            continue
        name, value = found[1].decode(errors="replace"), found[2].strip()
        if not (is_well_formed := is_well_formed or bool(_WELL_FORMED.fullmatch(headers))):
            raise NotGranted(f"no grant allows {name} in a malformed header block")
        if need is Need.TARGET:
            grants.require_target(value)
        elif need in (Need.SOURCE, Need.WHOLE_STREAM):
            stream = _expected_stream(name, headers)
            grants.require(READ, stream, value if need is Need.SOURCE else b">")
        elif need is Need.ROLLUP and (bucket := _bucket_of(subject)):
            grants.require_removal(bucket, subject if value == b"sub" else bucket_subjects(bucket))
            if value != b"sub":
                raise NotGranted(f"no grant allows {name} for all keys: purge the bucket")
        elif need is Need.SCOPED_ID or (need is Need.OWN_ID and not is_mqtt):
            continue
        elif need is not Need.NO_ANSWER:
            raise NotGranted(f"no grant allows the header {name}")
        elif reply or b"Nats-Batch-" in headers:
            raise NotGranted(f"no grant allows {name} with a reply subject, or in a batch")


def _expected_stream(name: str, headers: bytes) -> bytes:
    """Return the only stream that will accept a message. The subject does not tell: any stream can
    capture it, even one below ``$KV``."""
    if stream := get_header(headers, b"Nats-Expected-Stream"):
        return stream
    raise NotGranted(f"{name} needs the header Nats-Expected-Stream, and a grant for that stream")


def refusal(subject: bytes, denied: NotGranted) -> tuple[bytes, bytes]:
    """Return the headers and the payload of the answer that clients take for an error."""
    rule = classify(subject).rule
    if rule in RELAYED:
        # Clients take any answer but "no responders" for the confirmation of an acknowledgement.
        return build_headers((), 503 if rule is Rule.ACK else CODE, str(denied).encode()), b""
    return b"", _error(CODE, ERR_CODE, str(denied))


def service_error(denied: NotGranted) -> bytes:
    """Return the headers by which the client of a service recognizes a failed request (ADR-32)."""
    return build_headers(
        [(b"Nats-Service-Error", str(denied).encode()), (b"Nats-Service-Error-Code", b"%d" % CODE)]
    )


def unsupported(subject: bytes) -> tuple[bytes, bytes]:
    """The same for a request that only servers without grants have received."""
    text = "the JetStream server does not serve users with grants"
    if classify(subject).rule in RELAYED:
        return build_headers((), 503, text.encode()), b""
    return b"", _error(503, _UNAVAILABLE, text)


def _error(code: int, err_code: int, description: str) -> bytes:
    error = {"code": code, "err_code": err_code, "description": description}
    return json.dumps({"error": error}, separators=(",", ":")).encode()


def _bucket_of(subject: bytes) -> bytes:
    """Return the stream of the bucket or object store with a subject; ``b""`` for others."""
    first, _, rest = subject.partition(b".")
    kind = {b"$KV": b"KV_", b"$O": b"OBJ_"}.get(first)
    return kind + rest.partition(b".")[0] if kind else b""
