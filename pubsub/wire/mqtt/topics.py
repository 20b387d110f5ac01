"""Topics and filters as subjects.

Levels become tokens, as in nats-server: an empty level is ``/``, and a dot is ``//``. What
nats-server refuses or confuses becomes ``/`` and two hex digits: a space, and a level that
is ``*`` or ``>``. So each topic has a subject of its own.
"""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import quote_from_bytes

from pubsub.errors import go_quote
from pubsub.wire.mqtt.fields import is_text
from pubsub.wire.mqtt.reasons import MqttFault, Reason, malformed, protocol_error

__all__ = ["MAX_LEVELS", "RESERVED", "Filter", "is_topic", "parse_filter", "to_subject", "to_topic"]

#: The server's own subjects, on which MQTT clients neither publish nor subscribe.
RESERVED = b"$MQTT."
#: Of a topic or a filter; as many as a subject of 4 KiB can have. Indexes have a node for each.
MAX_LEVELS = 2048

_SWAP = bytes.maketrans(b"/.", b"./")
_TOKENS = {b"": b"/", b"*": b"/2A", b">": b"/3E"}
_FILTER_TOKENS = {**_TOKENS, b"+": b"*", b"#": b">"}
_ESCAPE = re.compile(rb"\.(\.|[0-9A-F]{2}|)")
_MISPLACED_WILDCARD = re.compile(rb"[^/][+#]|\+[^/]|#.", re.DOTALL)


def is_topic(text: bytes) -> bool:
    """Whether a message can have this string as its topic."""
    return bool(text) and b"+" not in text and b"#" not in text


def _convert(text: bytes, special: dict[bytes, bytes]) -> bytes:
    tokens = text.translate(_SWAP).replace(b"/", b"//").replace(b" ", b"/20").split(b".")
    return b".".join(map(special.get, tokens, tokens))


def to_subject(topic: bytes) -> bytes:
    """The subject of a topic.

    :raises MqttFault: it is empty, or has a wildcard.
    """
    if not is_topic(topic):
        raise MqttFault(Reason.TOPIC_NAME_INVALID, f"invalid topic {go_quote(topic[:64])}")
    return _convert(topic, _TOKENS)


def _unescape(found: re.Match[bytes]) -> bytes:
    return b"%c" % int(found[1], 16) if len(found[1]) == 2 else found[1]


def to_topic(subject: bytes) -> bytes | None:
    """The topic that has this subject; ``None`` if there is none."""
    topic = _ESCAPE.sub(_unescape, subject.translate(_SWAP))
    if is_topic(topic) and is_text(topic) and _convert(topic, _TOKENS) == subject:
        return topic
    return None


class Filter(NamedTuple):
    """A topic filter."""

    #: with ``*`` for ``+``, and ``>`` for ``#``
    subject: bytes
    #: the queue group of a shared subscription
    queue: bytes = b""

    @property
    def subjects(self) -> tuple[bytes, ...]:
        """What to subscribe to: ``a/#`` also matches ``a``, but ``a.>`` does not."""
        subject = self.subject
        return (subject, subject[:-2]) if subject.endswith(b".>") else (subject,)

    @property
    def skips_dollar(self) -> bool:
        """Whether it begins with a wildcard, which matches no level that begins with ``$``."""
        return self.subject[:2] in (b">", b"*", b"*.")

    def matches(self, subject: bytes) -> bool:
        """Whether it matches the topic with this subject."""
        if subject.startswith(b"$") and self.skips_dollar:
            return False
        wanted, tokens = self.subject.split(b"."), subject.split(b".")
        if wanted[-1] == b">":
            wanted.pop()
            del tokens[len(wanted) :]
        return len(wanted) == len(tokens) and all(
            each in (b"*", token) for each, token in zip(wanted, tokens, strict=True)
        )


def parse_filter(text: bytes) -> Filter:
    """Parse a filter of SUBSCRIBE or UNSUBSCRIBE.

    :raises MqttFault: it is invalid.
    """
    group, levels = None, text
    if text.startswith(b"$share/"):
        group, _, levels = text.removeprefix(b"$share/").partition(b"/")
    if not text or _MISPLACED_WILDCARD.search(text):
        raise malformed(f"invalid filter {go_quote(text[:64])}")
    if group is not None and not (levels and is_topic(group)):
        raise protocol_error(f"invalid filter {go_quote(text[:64])}: it needs $share/NAME/FILTER")
    subject = _convert(levels, _FILTER_TOKENS)
    if group is None:
        return Filter(subject)
    # NATS would merge groups of one name whose filters differ.
    return Filter(subject, b"%b/%b" % (quote_from_bytes(group).encode(), subject))
