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

from pubsub.jetstream.backups.bounds import PER_DELIVERY, Bounds
from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.numbers import Numbers
from pubsub.wire.gojson import go_json

__all__ = ["consumer_state"]

_MAGIC, _VERSION = 22, 2
_SECOND = 1_000_000_000


def consumer_state(data: bytes, bounds: Bounds | None = None) -> bytes:
    """Convert ``o.dat`` to the JSON text of archives.

    :param data: ``b""`` for a consumer that has delivered nothing.
    :raises InvalidArchive: it is damaged, or has too many messages.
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
    # the form that nats-server writes, which ``read_pending`` reads without decoded objects
    text, bounds = bytearray(go_json(pairs)[:-1]), bounds or Bounds()
    pending = numbers.count(3)
    bounds.check_held(PER_DELIVERY * pending)
    latest = numbers.signed() if pending else 0
    for at in range(pending):
        seq, number = floor[1] + numbers.unsigned(), floor[0] + numbers.unsigned()
        time = (latest - numbers.signed()) * _SECOND
        text += b"," if at else b',"pending":{'
        text += b'"%d":{"Sequence":%d,"Timestamp":%d}' % (seq, number, time)
    text += b"}" * bool(pending)
    again = numbers.count(2)
    bounds.check_held(PER_DELIVERY * (pending + again))
    for at in range(again):
        text += b"," if at else b',"redelivered":{'
        text += b'"%d":%d' % (floor[1] + numbers.unsigned(), numbers.unsigned())
    text += b"}" * bool(again) + b"}"
    return bytes(text)
