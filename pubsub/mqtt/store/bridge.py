"""The messages that the server publishes again: those of NATS clients on ``$MQTT.pub.SUBJECT``,
which get QoS 1 or 2 or RETAIN this way, and the birth certificates of Sparkplug."""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.python.failure import Failure

from pubsub.errors import MessageNotStored
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.mqtt import names
from pubsub.mqtt.sparkplug import CERTIFICATES
from pubsub.mqtt.store.intake import acknowledgement, refusal
from pubsub.router.subjects import is_publishable
from pubsub.wire.headers import parse_headers
from pubsub.wire.mqtt.headers import is_from_mqtt, qos_of, to_headers, with_lines
from pubsub.wire.mqtt.topics import to_topic

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.publisher import Publisher

__all__ = [
    "BRIDGES",
    "IS_FULL",
    "MAX_WAITING_BYTES",
    "memory_of",
    "publish_for_nats",
    "retain_birth",
]

#: a queue group, since the stores of several domains may get a message
BRIDGES = b"_sys_"

#: The memory of the messages that may wait for the store: the default of ``max_pending``.
MAX_WAITING_BYTES = 64 * 1024 * 1024
IS_FULL = "too many messages wait for the store"
#: What a waiting message takes besides its own bytes.
_OVERHEAD = 400

_OWN = (b"Nmqtt-Pub", b"Nmqtt-Retain", b"Nmqtt-Session")


def memory_of(message: InternalMessage) -> int:
    """The bytes that a waiting message counts towards :data:`MAX_WAITING_BYTES`."""
    return len(message.subject) + len(message.headers) + len(message.payload) + _OVERHEAD


def _headers(subject: bytes, block: bytes) -> bytes:
    """Put the headers of MQTT first, where the routers look for them.

    :raises ValueError: the message is no PUBLISH.
    """
    # the server publishes the message, so it must not reach what only the server may use
    if subject.startswith((b"$", b"_GR_.", b"_R_.")) or not is_publishable(subject):
        raise ValueError("the subject is reserved, or has a wildcard")
    if to_topic(subject) is None:
        raise ValueError("the subject is no MQTT topic")
    fields = parse_headers(block).fields if block else ()
    given = dict(fields)
    qos, retain = given.get(b"Nmqtt-Pub", b"1"), given.get(b"Nmqtt-Retain", b"0")
    if qos not in (b"0", b"1", b"2") or retain not in (b"0", b"1"):
        raise ValueError("Nmqtt-Pub must be 0, 1 or 2, and Nmqtt-Retain 0 or 1")
    # no space after the colon: see ``is_passed_on``
    lines = b"".join(b"%b:%b\r\n" % each for each in fields if each[0] not in _OWN)
    return with_lines(to_headers(int(qos), retain == b"1", {}, 0), lines)


def publish_for_nats(publisher: Publisher, message: InternalMessage, problem: str = "") -> None:
    """Treat a message as a PUBLISH unless there is a problem; answer a request like a stream."""
    subject = message.subject[len(names.PUBLISH) :]

    def stored(answer: bytes) -> None:
        if message.reply:
            publisher.publish(message.reply, answer or acknowledgement(publisher.domain))

    def failed(failure: Failure) -> None:
        publisher.report(failure, subject)
        stored(
            refusal(
                publisher.domain, ApiError(errors.STREAM_STORE_FAILED, failure.getErrorMessage())
            )
        )

    try:
        if problem:
            raise ValueError(problem)
        headers = _headers(subject, message.headers)
        if b"\r\nNats-Stream:" in headers and publisher.streams.listens(subject):
            raise ValueError("a stream would store its own republished message again")
    except ValueError as error:
        failed(Failure(MessageNotStored(str(error))))
    else:
        publisher.distribute(subject, headers, message.payload).addCallbacks(stored, failed)


def retain_birth(publisher: Publisher, message: InternalMessage) -> None:
    """Retain a birth certificate of an MQTT client."""
    if is_from_mqtt(message.headers):
        subject, headers = (
            CERTIFICATES + message.subject,
            to_headers(qos_of(message.headers), True, {}, 0),
        )
        publisher.distribute(subject, headers, message.payload).addErrback(
            publisher.report, subject
        )
