"""What Sparkplug B asks of a server that is "aware" of it (Sparkplug 3.0, section 10.1.4)."""

from __future__ import annotations

import re

__all__ = ["BIRTHS", "CERTIFICATES", "SPARKPLUG", "with_time_of_death"]

#: These messages are retained below :data:`CERTIFICATES`.
BIRTHS = (b"spBv1//0.*.NBIRTH.*", b"spBv1//0.*.DBIRTH.*.*")
SPARKPLUG = b"$sparkplug."
CERTIFICATES = SPARKPLUG + b"certificates."

_DEATH = re.compile(rb"spBv1//0\.[^.]+\.[ND]DEATH\.")
#: Field 1 of the protocol buffer, which encoders write first.
_TIMESTAMP = re.compile(rb"\x08[\x80-\xff]{0,9}[\x00-\x7f]")
#: the first byte of a payload that begins with one of the other fields
_OTHER_FIELDS = (b"\x12", b"\x18", b"\x22", b"\x2a")


def with_time_of_death(subject: bytes, payload: bytes, now: float) -> bytes:
    """The payload of a will. If it is a death certificate, its time is ``now`` instead of that of
    CONNECT."""
    old = _TIMESTAMP.match(payload)
    if not _DEATH.match(subject) or not (old or payload.startswith(_OTHER_FIELDS)):
        return payload
    field, rest = bytearray(b"\x08"), int(now * 1000)
    while rest > 0x7F:
        field.append(rest & 0x7F | 0x80)
        rest >>= 7
    return b"%b%c%b" % (bytes(field), rest, payload[old.end() if old else 0 :])
