"""Keeps what the server sends on a user's behalf from being a request to the server.

Users choose the subjects of answers and deliveries, and need no permission to publish there. An
empty answer on ``$JS.API.STREAM.PURGE.ORDERS`` would purge that stream. So:

* Nobody may name a *control subject* as a destination. The routers check reply subjects, and
  JetStream checks its configurations.
* An import or a mapping can turn any subject into a control subject. The routers then drop the
  message if it was sent on a user's behalf: an answer that has returned through an import, one that
  only ``allow_responses`` permits, or a message of a server that is no request of its own.

The protocol between servers does not say who has sent a message. So from a leaf node, only a
request with a reply subject passes such an import or mapping, as in nats-server
(``isJSAliasRequestOnBehalf``). A message on a user's behalf can look like one: a response may have
a reply subject, and an import replaces that of flow control or a backup. Such a message gets the
header ``Sent-On-Behalf`` when it leaves for another server. Unlike a mark in the reply subject, a
header needs no import, and survives the imports of servers that do not know it.

An import also marks the JetStream request of a restricted user, whose reply subject it replaces.

``native/on_behalf.pxd`` is the compiled twin.
"""

from __future__ import annotations

import re

__all__ = ["is_api_request", "is_control", "is_marked", "is_own_request", "with_mark"]

_CONTROL = re.compile(
    rb"\$JS\.(?:(ACK|FC|SNAPSHOT|EVENT)|API|[^.]+\.API)(?:\.|\Z)|\$SYS\.REQ\.",
)


def is_control(subject: bytes) -> bool:
    """Whether the server acts on a message on this subject: a request, an acknowledgement, flow
    control, a part of a backup, or an advisory."""
    return _CONTROL.match(subject) is not None


def is_api_request(subject: bytes) -> bool:
    """Whether a subject is that of a request to JetStream, in any domain, or to the system account.
    Unlike the other control subjects, it is never a server's reply subject."""
    found = _CONTROL.match(subject)
    return found is not None and found[1] is None


def is_own_request(reply: bytes, headers: bytes) -> bool:
    """Whether a message from a server is a request, such as that of a mirror.

    Answers have no reply subject, and deliveries have one of JetStream. A dead letter waits for an
    acknowledgement, but a user has chosen its subject.

    :param reply: without the prefix of a gateway.
    """
    return (
        bool(reply)
        and not reply.startswith(b"$JS.")
        and b"\nDead-Letter-Stream:" not in headers
        and not is_marked(headers)
    )


def is_marked(headers: bytes) -> bool:
    """Whether a header block has the mark of :func:`with_mark`."""
    return b"\nSent-On-Behalf:" in headers


def with_mark(headers: bytes) -> bytes:
    """A header block that shows other servers that its message is no request.

    The mark comes first, so that nothing in a malformed block can hide it.
    """
    status, _, rest = (headers or b"NATS/1.0\r\n\r\n").partition(b"\r\n")
    return status + b"\r\nSent-On-Behalf: 1\r\n" + rest
