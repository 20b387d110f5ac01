"""Reads the arguments of a call. Nothing that passes can end a field or a line of the protocol."""

from __future__ import annotations

import re
from base64 import b64decode
from typing import TYPE_CHECKING

from pubsub.http_gateway.answers import HttpError
from pubsub.router.subjects import has_wildcard, is_valid
from pubsub.wire.headers import build_headers

if TYPE_CHECKING:
    from twisted.web.http_headers import Headers

__all__ = ["HEADER", "credentials_of", "message_headers", "subject_of", "timeout_of"]

#: An HTTP header with this prefix stands for the header of a message with the rest of its name.
HEADER = b"Nats-Header-"
#: the headers that need no prefix, and their names in a message
_PASSED = {
    b"Idempotency-Key": b"Nats-Msg-Id",
    b"Traceparent": b"traceparent",
    b"Tracestate": b"tracestate",
}
#: Seconds of a call by default, and at most.
_TIMEOUT, _LONGEST = 5.0, 300.0


def subject_of(text: bytes, what: str = "subject", *, wildcards: bool = False) -> bytes:
    """Return a valid subject.

    :raises HttpError: it is not one.
    """
    is_text = text.decode(errors="surrogateescape").isprintable()
    if not (is_text and is_valid(text)) or (has_wildcard(text) and not wildcards):
        refused = "white space or empty tokens" if wildcards else "wildcards, white space or .."
        raise HttpError(400, f"the {what} must be UTF-8 without {refused}")
    return text


def timeout_of(text: bytes | None) -> float:
    """Return the seconds of the parameter ``timeout``.

    :raises HttpError: it is not a number in the range.
    """
    try:
        if 0 < (seconds := _TIMEOUT if text is None else float(text)) <= _LONGEST:
            return seconds
    except ValueError:
        pass
    raise HttpError(400, f"timeout must be a number of seconds, above 0 and up to {_LONGEST:g}")


def credentials_of(authorization: bytes | None) -> dict[str, str]:
    """Return the fields of CONNECT for the header ``Authorization``.

    :raises HttpError: it is invalid.
    """
    if authorization is None:
        return {}
    scheme, _, value = authorization.partition(b" ")
    try:
        if scheme.lower() == b"bearer" and (token := value.strip().decode()):
            is_jwt = re.fullmatch(r"eyJ[^.]*\.[^.]*\.[^.]*", token)
            # as for MQTT: an auth callout or a plugin may take the JWT of another issuer as a token
            return {"auth_token": token, **({"jwt": token} if is_jwt else {})}
        if scheme.lower() == b"basic":
            user, password = b64decode(value.strip(), validate=True).decode().split(":", 1)
            return {"user": user, "pass": password}
    except ValueError:
        pass
    raise HttpError(401, "Authorization must be Basic with UTF-8, or Bearer")


def message_headers(headers: Headers) -> bytes:
    """Return the header block of a message, ``b""`` without headers.

    Only those are passed on that are meant for it, so never credentials or cookies.
    """
    fields = [
        (key, value)
        for name, values in headers.getAllRawHeaders()
        if (key := name[len(HEADER) :] if name.startswith(HEADER) else _PASSED.get(name))
        for value in values
    ]
    return build_headers(fields) if fields else b""
