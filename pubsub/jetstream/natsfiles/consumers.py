"""The progress of nats-server's consumers: ``obs/NAME/o.dat``.

The file has two bytes, 22 and a version, and then numbers of variable length::

    the ack floor and the last delivery, each with the sequence of the consumer and of the stream
    the number of pending messages, and a time in seconds if there are any
    for each of them: the sequence in the stream, that of the delivery, and the time of it
    the number of redelivered messages, and for each of them: its sequence, how often

All sequences and times are relative to those at the beginning. Version 1 is that of nats-server
before 2.2, and has no sequence of the delivery.
"""

from __future__ import annotations

from pubsub.gojson import go_json
from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.numbers import Numbers

__all__ = ["consumer_state"]

_MAGIC, _VERSION = 22, 2
_SECOND = 1_000_000_000


def consumer_state(data: bytes) -> bytes:
    """Convert ``o.dat`` to the JSON text of archives.

    :param data: ``b""`` for a consumer that has delivered nothing.
    :raises InvalidArchive: it is damaged.
    """
    numbers = Numbers(data or bytes((_MAGIC, _VERSION, 0, 0, 0, 0, 0, 0)))
    magic, version = numbers.take(2)
    if magic != _MAGIC or version != _VERSION:
        raise InvalidArchive("invalid consumer state, or unsupported version")
    floor = numbers.unsigned(), numbers.unsigned()
    delivered = numbers.unsigned(), numbers.unsigned()
    pairs = {
        name: {"consumer_seq": pair[0], "stream_seq": pair[1]}
        for name, pair in (("delivered", delivered), ("ack_floor", floor))
    }
    pending = _pending(numbers, floor)
    again = [
        b'"%d":%d' % (floor[1] + numbers.unsigned(), numbers.unsigned())
        for _ in range(numbers.count(2))
    ]
    # the form that nats-server writes, which ``read_pending`` reads without decoded objects
    parts = [go_json(pairs)[:-1]]
    if pending:
        parts.append(b',"pending":{%s}' % b",".join(pending))
    if again:
        parts.append(b',"redelivered":{%s}' % b",".join(again))
    return b"".join([*parts, b"}"])


def _pending(numbers: Numbers, floor: tuple[int, int]) -> list[bytes]:
    """Decode the messages without an acknowledgement."""
    count = numbers.count(3)
    latest = numbers.signed() if count else 0
    found = []
    for _ in range(count):
        seq, number = floor[1] + numbers.unsigned(), floor[0] + numbers.unsigned()
        time = (latest - numbers.signed()) * _SECOND
        found.append(b'"%d":{"Sequence":%d,"Timestamp":%d}' % (seq, number, time))
    return found
