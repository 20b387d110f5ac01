"""The destinations that need a publish permission, and what else both routers need for guards.

A user chooses where answers, deliveries, dead letters and scheduled messages go, and others publish
them. If a stream stores that subject, the user has written to it.
:meth:`pubsub.interfaces.ILink.set_guard` states the rules; ``native/guards.pyx`` has the compiled
twins.
"""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote_to_bytes

__all__ = [
    "SCHEDULE_SOURCE",
    "StoredSubjects",
    "api_request",
    "header_destinations",
    "response_subject",
    "schedule_targets",
]

#: MQTT 5 subscribers get this header as the Response Topic, whoever has written it.
_RESPONSE_TOPICS = re.compile(rb"\nNmqtt-Response:([^\n]*)")
#: A stream strips the value of all white space, also of a line break.
_SCHEDULE_TARGETS = re.compile(rb"\nNats-Schedule-Target:(?=\s*(\S*))")
SCHEDULE_SOURCE = b"Nats-Schedule-Source"

#: A stream may record inboxes, and no client needs the permission to publish to its own.
_EXEMPT = (b"_INBOX", b"_R_.")
#: Buckets and object stores count also if they are behind a leaf node, or do not exist yet.
_ALWAYS = (b"$KV.>", b"$O.>")
#: The number of cached prefixes, and the bytes of one. An account has few kinds of inbox.
_MAX_FREE, _LONGEST_FREE = 16, 64
#: The server publishes a message on ``$MQTT.pub.`` again, on the rest of the subject.
_API = re.compile(rb"(?:\$MQTT\.pub\.)?\$JS(?:\.[^.]*)??\.API\.")


def api_request(subject: bytes) -> bytes:
    """Return what follows ``$JS.API.`` or ``$JS.<domain>.API.``; ``b""`` for other subjects."""
    return subject[found.end() :] if (found := _API.match(subject)) else b""


def header_destinations(headers: bytes) -> list[bytes]:
    """Return the subjects of a header block's Response Topics and schedule targets."""
    topics = _RESPONSE_TOPICS.findall(headers)
    return [*map(response_subject, topics), *_SCHEDULE_TARGETS.findall(headers)]


def schedule_targets(headers: bytes) -> list[bytes]:
    """Return the subjects on which a schedule with this header block would publish."""
    return [each for each in _SCHEDULE_TARGETS.findall(headers) if each]


def response_subject(value: bytes) -> bytes:
    """Return the subject for a value of ``Nmqtt-Response``; ``b""`` if none."""
    # imported here, since a server without MQTT does not load it at the start
    from pubsub.wire.mqtt.topics import is_topic, to_subject

    topic = unquote_to_bytes(value.strip(b" \t\r"))
    return to_subject(topic) if is_topic(topic) else b""


class StoredSubjects:
    """The subjects on which a message may end up in a stream of one account.

    The compiled router reads the first two attributes, so they are never replaced.

    :ivar root: by token, the node of the next tokens; by ``None``, how many patterns end there.
    :ivar version: its only item is another object after each change.
    :ivar free: some prefixes of subjects that it does not include.
    """

    __slots__ = ("__weakref__", "free", "root", "version")

    def __init__(self) -> None:
        self.root: dict[bytes | None, Any] = {}
        self.version = [object()]
        self.free: tuple[bytes, ...] = _EXEMPT
        self.clear()

    def clear(self) -> None:
        """Remove the subjects of all streams."""
        self.root.clear()
        for pattern in _ALWAYS:
            self.count(pattern, 1)

    def count(self, pattern: bytes, change: int) -> None:
        """Add a valid pattern (1), or remove it (-1). The order of the calls does not matter."""
        tokens, path = pattern.split(b"."), [self.root]
        for token in tokens:
            path.append(path[-1].setdefault(token, {}))
        if total := path[-1].pop(None, 0) + change:
            path[-1][None] = total
        while tokens and not path.pop():
            del path[-1][tokens.pop()]
        self.version[0], self.free = object(), _EXEMPT

    def includes(self, subject: bytes) -> bool:
        """Whether a user needs the permission to publish to a subject if it names it as a
        destination."""
        if subject.startswith(self.free):
            return False
        nodes, compared = [self.root], 0
        for token in subject.split(b"."):
            if any(b">" in node for node in nodes):
                return True
            nodes = [node[key] for node in nodes for key in {token, b"*"} if key in node]
            compared += len(token) + 1
            if not nodes:
                break
        if not nodes and compared <= min(len(subject), _LONGEST_FREE):
            self.free = (subject[:compared], *_EXEMPT, *self.free[:_MAX_FREE])
        return any(None in node for node in nodes)
