"""Trace lines in nats-server's format, with the secrets of CONNECT redacted."""

from __future__ import annotations

import json
import re

from pubsub.errors import go_quote
from pubsub.wire.gojson import InvalidJson, decode_object, fold

__all__ = ["payload_line", "redact_connect", "trace_line"]

REDACTED = b"[REDACTED]"
_SECRETS = ("auth_token", "pass", "password", "jwt", "sig", "proxy_sig", "nkey")
_ARROWS = {"in": "<<-", "out": "->>"}

#: as in nats-server: any field that *begins* with pass or auth_token, and the exact names of the
#: others
_SECRET = re.compile(
    rb"""(?i)((?:^|[^a-z0-9_])(?:auth_token[^\s":=]{0,64}|pass[^\s":=]{0,64}|proxy_sig|nkey|sig|jwt)"""
    rb"""["']?\s*[:=]\s*)(?:("[^"]*"?)|[^,\r\n}]*)"""
)
#: An escape, or U+212A or U+017F in UTF-8: see :func:`pubsub.wire.gojson.fold`.
_HIDING = re.compile(rb"\\|\xe2\x84\xaa|\xc5\xbf")


def trace_line(direction: str, operation: str, argument: bytes) -> str:
    """``<<- [PUB foo 5]``; ``<->`` for lines that are neither input nor output."""
    arrow = "<->" if operation == "DELSUB" else _ARROWS.get(direction, "<->")
    if operation == "CONNECT":
        argument = redact_connect(argument)
    if not argument:
        return f"{arrow} [{operation}]"
    return f"{arrow} [{operation} {argument.decode('utf-8', 'backslashreplace')}]"


def payload_line(direction: str, message: bytes, limit: int, headers_only: bool) -> str:
    """``<<- MSG_PAYLOAD: ["hello"]``, ``""`` when there is nothing to show.

    :param message: headers and payload.
    :param limit: maximum bytes to show, 0 for all.
    :param headers_only: show only the header block (without its blank line), if there is one.
    """
    if headers_only:
        end = message.find(b"\r\n\r\n") if message.startswith(b"NATS/1.0") else -1
        message = message[: max(0, end)]
    if not message:
        return ""
    arrow = _ARROWS.get(direction, "<->")
    if 0 < limit < len(message):
        return f'{arrow} MSG_PAYLOAD: ["{go_quote(message[:limit])[1:-1]}..."]'
    return f"{arrow} MSG_PAYLOAD: [{go_quote(message)}]"


def _blank(match: re.Match[bytes]) -> bytes:
    return match[1] + (b'"%b"' % REDACTED if match[2] else REDACTED)


def redact_connect(argument: bytes) -> bytes:
    """The argument of CONNECT without passwords, tokens, signatures, JWTs and keys.

    Escapes can disguise a key or end a match early, and JSON keys may contain two letters that are
    not ASCII but match k and s. An argument with any of these is parsed as JSON and written again;
    if it cannot be parsed, it is not shown.
    """
    if not _HIDING.search(argument):
        return _SECRET.sub(_blank, argument)
    try:
        fields = decode_object(argument)
    except InvalidJson:
        return REDACTED
    shown = {
        key: "[REDACTED]" if fold(key).startswith(_SECRETS) else value
        for key, value in fields.items()
    }
    return json.dumps(shown, separators=(",", ":")).encode()
