"""Labels carry the grants of a user from its server to that of the stream.

A labelled request has a subject of its own, which servers without grants do not serve. It lies
below ``$JS.API.STREAM``, so it takes the same way through domains, leaf nodes and servers without
JetStream as other requests, and needs no further subscription.
"""

from __future__ import annotations

import json
from functools import lru_cache

from pubsub.grants.rights import Grants, NotGranted
from pubsub.wire.headers import get_header

__all__ = ["LABEL", "LABELLED", "REPLY", "label", "label_get", "original_subject", "read_label"]

#: Replaces ``$JS.`` in the subject. No client may publish below it.
LABELLED = b"$JS.API.STREAM.GRANTED."
LABEL = b"Pubsub-Grants"
#: The reply subject again: a server without JetStream replaces it with one for a single answer.
REPLY = b"Pubsub-Grants-Reply"
#: The only headers of the client that a labelled request keeps.
_KEPT = (b"Nats-Required-Api-Level", b"Pubsub-Stream-Extent", b"traceparent", b"tracestate")
#: The bytes up to which a label is cached.
_SHORT = 4096


def label(grants: Grants, subject: bytes, reply: bytes, headers: bytes) -> tuple[bytes, bytes]:
    """Return the subject and the headers with which a request travels.

    :param reply: with the prefix of the user's inboxes, or empty.
    """
    block = b"NATS/1.0\r\n%b: %b\r\n%b: %b\r\n" % (LABEL, grants.text, REPLY, reply)
    for name in _KEPT if headers else ():
        if (value := get_header(headers, name)) is not None:
            block += b"%b: %b\r\n" % (name, value.translate(None, b"\r\n"))
    return LABELLED + subject.removeprefix(b"$JS."), block + b"\r\n"


def label_get(subject: bytes, reply: bytes) -> tuple[bytes, bytes]:
    """The same for a direct get of one subject, which the client's server has allowed without a
    label. With one, only the leader of the stream answers it."""
    wanted = subject.removeprefix(b"$JS.API.DIRECT.GET.").decode(errors="replace")
    return label(Grants("mirror", [f"$GRANT.READ.{wanted}"], ()), subject, reply, b"")


def original_subject(subject: bytes) -> bytes:
    """Return the subject to which the client has sent a request, labelled or not."""
    return b"$JS." + subject[len(LABELLED) :] if subject.startswith(LABELLED) else subject


def read_label(headers: bytes) -> Grants:
    """Return the grants of a labelled request.

    :raises NotGranted: it has no label that this release understands.
    """
    text = get_header(headers, LABEL) or b""
    return _parse(text) if len(text) <= _SHORT else _parse.__wrapped__(text)


@lru_cache(maxsize=1024)
def _parse(text: bytes) -> Grants:
    try:
        fields = json.loads(text)
    except (ValueError, RecursionError):
        fields = None
    match fields:
        case [str(owner), list(allow), list(deny)] if owner and {*map(type, allow + deny)} == {str}:
            return Grants(owner, allow, deny)
    raise NotGranted("the request has no valid label")
