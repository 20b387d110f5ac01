"""Labels carry the grants of a user from its server to that of the stream.

A labelled request has a subject of its own, which servers without grants do not serve. It lies
below ``$JS.API.STREAM``, so it takes the same way through domains, leaf nodes and servers without
JetStream as other requests, and needs no further subscription.
"""

from __future__ import annotations

import json
from collections import OrderedDict
from threading import Lock

from pubsub.grants.rights import Grants, NotGranted
from pubsub.wire.headers import get_header

__all__ = [
    "LABEL",
    "LABELLED",
    "REPLY",
    "USER",
    "label",
    "label_get",
    "original_subject",
    "read_label",
]

#: Replaces ``$JS.`` in the subject. No client may publish below it.
LABELLED = b"$JS.API.STREAM.GRANTED."
LABEL = b"Pubsub-Grants"
#: The reply subject again: a server without JetStream replaces it with one for a single answer.
REPLY = b"Pubsub-Grants-Reply"
#: A hub with ``stamp_sender`` removes or replaces this, as it does not trust a leaf node's names.
USER = b"Pubsub-User"
#: The only headers of the client that a labelled request keeps.
_KEPT = (
    *(b"Nats-Required-Api-Level", b"Pubsub-Stream-Extent", b"traceparent", b"tracestate"),
    *(b"Pubsub-Deliveries", b"Pubsub-Receivers", b"Pubsub-Search"),
)
#: The bytes of all cached labels. Their grants need about eight times as much memory.
_MAX_CACHED_BYTES = 8 << 20
#: A label counts with so many more bytes, for the objects that even a short one needs.
_OVERHEAD = 2048


def label(
    grants: Grants, subject: bytes, reply: bytes, headers: bytes, user: str = ""
) -> tuple[bytes, bytes]:
    """Return the subject and the headers with which a request travels.

    :param reply: with the prefix of the user's inboxes, or empty.
    :param user: the name for the log of the stream's server.
    """
    block = b"NATS/1.0\r\n%b: %b\r\n%b: %b\r\n" % (LABEL, grants.text, REPLY, reply)
    if user:
        block += b"%b: %b\r\n" % (USER, ascii(user[:256]).encode())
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
    return _cache.read(get_header(headers, LABEL) or b"")


class _LabelCache:
    """The grants of the labels that were read last, the oldest first."""

    def __init__(self) -> None:
        self._grants: OrderedDict[bytes, Grants] = OrderedDict()
        self._size = 0
        # Embedded servers can run in several threads.
        self._lock = Lock()

    def read(self, text: bytes) -> Grants:
        with self._lock:
            if (grants := self._grants.pop(text, None)) is None:
                grants = _parse(text)
                self._size += len(text) + _OVERHEAD
            self._grants[text] = grants
            while self._size > _MAX_CACHED_BYTES:
                self._size -= len(self._grants.popitem(last=False)[0]) + _OVERHEAD
            return grants


_cache = _LabelCache()


def _parse(text: bytes) -> Grants:
    try:
        fields = json.loads(text)
    except ValueError, RecursionError:
        fields = None
    match fields:
        case [str(owner), list(allow), list(deny)] if owner and {*map(type, allow + deny)} == {str}:
            return Grants(owner, allow, deny)
    raise NotGranted("the request has no valid label")
