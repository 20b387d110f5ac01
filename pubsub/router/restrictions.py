"""The subjects that both routers treat specially for users with grants.

:meth:`pubsub.interfaces.ILink.restrict` states the rules.
"""

from __future__ import annotations

import re
from functools import lru_cache

from pubsub.router.subjects import literal_prefix

__all__ = [
    "HIDDEN",
    "INBOX",
    "by_literal_prefix",
    "is_forbidden_rename",
    "is_jetstream_answer",
    "is_labelled",
    "namespace_of",
    "unlabelled",
    "without_domain",
]

INBOX = b"_INBOX."
#: What a restricted link never receives outside its own inboxes: the answers for others, also with
#: a suffix as in ``_INBOX_eu``, the traffic of JetStream, and the writes to buckets.
HIDDEN = (
    *(b"_INBOX", b"_R_.", b"_GR_.", b"$GR."),
    *(b"$JS.", b"$JSC.", b"$NRG.", b"$GRANT.", b"$KV.", b"$O.", b"$OBJ."),
)

#: ``pubsub.grants.labels.LABELLED``, in any domain.
_LABELLED = re.compile(rb"\$JS\.([^.]+\.)?API\.STREAM\.GRANTED\.")
_DOMAIN = re.compile(rb"\$JS\.[^.]+\.API\.")
#: Only the router writes a second ``_INBOX`` after an id. Gateways put their prefixes before it.
_NAMESPACE = re.compile(rb"(_INBOX\.[0-9a-f]{32}\.)_INBOX\.")
#: A stream appends its headers to the stored ones, so a search needs only so many bytes.
_LAST_HEADERS = 4096


def namespace_of(reply: bytes) -> bytes:
    """Return ``_INBOX.<id>.`` if a reply subject is that of a restricted user, else ``b""``. That
    is how other servers recognize its messages that have no label."""
    return found[1] if (found := _NAMESPACE.search(reply)) else b""


def is_jetstream_answer(headers: bytes, body: bytes) -> bool:
    """Whether a message answers an API request or a direct get. On a custom inbox prefix, only its
    content shows that, since servers do not tell each other who has sent a message."""
    if body.startswith(b'{"type":"io.nats.jetstream.api.'):
        return True
    # A stored message can have earlier time stamps. A republished one differs by the next header.
    _, found, rest = headers[-_LAST_HEADERS:].rpartition(b"\nNats-Time-Stamp:")
    return bool(found) and not rest.partition(b"\n")[2].startswith(b"Nats-Last-Sequence:")


def is_labelled(subject: bytes) -> bool:
    """Whether servers send the requests of restricted users on a subject. No client may: its deny
    list would not apply to the request."""
    return _LABELLED.match(subject) is not None


def unlabelled(subject: bytes) -> bytes:
    """Return the subject that an ordinary user would have used for the same request."""
    if (found := _LABELLED.match(subject)) is None:
        return subject
    rest = subject[found.end() :]
    return b"$JS." + (found[1] + rest if found[1] and rest.startswith(b"API.") else rest)


def without_domain(subject: bytes) -> bytes:
    """Return the subject that a request for a domain has within that domain."""
    if (found := _DOMAIN.match(subject)) is None:
        return subject
    rest = subject[found.end() :]
    return rest if rest.startswith(b"$KV.") else b"$JS.API." + rest


def is_forbidden_rename(old: bytes, new: bytes, is_restricted: bool) -> bool:
    """Whether a mapping or an import would forge or remove a label, or make a request to JetStream
    that no grant was checked for. Only the domain may change.

    :param is_restricted: whether the publisher is.
    """
    is_guarded = is_restricted or is_labelled(old) or is_labelled(new)
    return is_guarded and new.startswith(b"$JS.") and without_domain(old) != without_domain(new)


@lru_cache(maxsize=64)
def by_literal_prefix(patterns: tuple[bytes, ...]) -> dict[bytes, tuple[bytes, ...]]:
    """Group patterns by the tokens before their first wildcard. A user's links share the result."""
    # A login may have thousands. Most have only a final wildcard, and a prefix of their own.
    star = ord("*")
    prefixes = [
        literal_prefix(each) if star in each or each == b">" else each.removesuffix(b".>")
        for each in patterns
    ]
    if len(single := dict(zip(prefixes, zip(patterns), strict=True))) == len(patterns):
        return {**single}
    groups: dict[bytes, list[bytes]] = {}
    for prefix, pattern in zip(prefixes, patterns, strict=True):
        groups.setdefault(prefix, []).append(pattern)
    return {prefix: tuple(group) for prefix, group in groups.items()}
