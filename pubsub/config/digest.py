"""A digest of the values of a configuration, equal to nats-server's for the same file.

``nats-server -t`` prints it, ``/varz`` shows it as ``config_digest``, and tools compare it across a
cluster. The digest is the SHA-256 of the values as JSON in Go's format, with keys in the order of
their bytes. So layout and comments do not affect it, and included files do.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from hashlib import sha256

from pubsub.config.tokens import Token, plain

__all__ = ["config_digest"]

#: Characters that Go escapes to make JSON safe inside HTML and JavaScript. Bytes that are not UTF-8
#: become U+FFFD.
_ESCAPES = {
    **{ord(character): f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"},
    **dict.fromkeys(range(0xDC80, 0xDD00), "\\ufffd"),
}


def config_digest(entries: Mapping[str, Token]) -> str:
    """``"sha256:"`` and 64 hexadecimal digits."""
    text = _json(plain(dict(entries))) + "\n"
    return f"sha256:{sha256(text.encode()).hexdigest()}"


def _json(value: object) -> str:
    if isinstance(value, dict):
        ordered = sorted(value.items(), key=lambda entry: _bytes(entry[0]))
        return "{" + ",".join(f"{_string(key)}:{_json(item)}" for key, item in ordered) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_json, value)) + "]"
    if isinstance(value, datetime):
        return f'"{value.replace(tzinfo=None).isoformat()}Z"'
    if isinstance(value, str):
        return _string(value)
    if isinstance(value, float):
        return _float(value)
    return json.dumps(value)


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _string(text: str) -> str:
    return json.dumps(text, ensure_ascii=False).translate(_ESCAPES)


def _float(number: float) -> str:
    """The shortest digits, with an exponent only below 1e-6 and from 1e21 on."""
    # imported here, because few configurations have fractions
    from decimal import Decimal

    if number == 0 or 1e-6 <= abs(number) < 1e21:
        return format(Decimal(repr(number)), "f").removesuffix(".0")
    mantissa, _, exponent = repr(number).partition("e")
    return f"{mantissa.removesuffix('.0')}e{int(exponent):+d}"
