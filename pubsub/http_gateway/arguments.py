"""Reads the arguments of a call. Nothing that passes can end a field or a line of the protocol."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterable, Mapping
from urllib.parse import unquote_to_bytes

from pubsub.http_gateway.answers import HttpError
from pubsub.router.subjects import has_wildcard, is_valid

__all__ = ["HEADER", "credentials_of", "message_fields", "split_query", "subject_of", "timeout_of"]

#: An HTTP header with this prefix stands for the header of a message with the rest of its name.
HEADER = b"Nats-Header-"
#: the headers that need no prefix, and their names in a message
_PASSED = {
    b"idempotency-key": b"Nats-Msg-Id",
    b"traceparent": b"traceparent",
    b"tracestate": b"tracestate",
}
#: the words in the headers of NATS that are not just capitalized
_WORDS = {b"ttl": b"TTL", b"kv": b"KV", b"upto": b"UpTo"}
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


def split_query(query: bytes, known: Iterable[bytes]) -> tuple[dict[bytes, bytes], bytes]:
    """Return the known parameters, and the rest of the query as it was written.

    :raises HttpError: a known one is repeated.
    """
    parameters: dict[bytes, bytes] = {}
    rest = []
    for item in filter(None, query.split(b"&")):
        name, value = map(unquote_to_bytes, item.replace(b"+", b" ").partition(b"=")[::2])
        if name in parameters:
            raise HttpError(400, f"the parameter {name.decode()} is repeated")
        if name in known:
            parameters[name] = value
        else:
            rest.append(item)
    return parameters, b"&".join(rest)


def _without_prefix(name: bytes) -> bytes:
    """Names are case-sensitive in NATS, but HTTP libraries and proxies change their case."""
    key = name[len(HEADER) :]
    if not (lowered := key.lower()):
        raise HttpError(400, f"{HEADER.decode()} must be followed by a name")
    if lowered.startswith((b"nats-", b"kv-")):
        return b"-".join(_WORDS.get(word, word.capitalize()) for word in lowered.split(b"-"))
    if lowered in _PASSED.values():
        return lowered
    return b"-".join(map(bytes.capitalize, key.split(b"-"))) if name.islower() else key


def message_fields(
    lines: Iterable[bytes], passed: Mapping[bytes, bytes]
) -> list[tuple[bytes, bytes]]:
    """Return the headers of a message: only those that are meant for it, so never credentials.

    :param lines: the valid header lines of the request.
    :param passed: ``pass_headers``, by their names in lower case.
    :raises HttpError: they are contradictory, or the message would misrepresent the body.
    """
    fields: list[tuple[bytes, bytes]] = []
    for line in lines:
        name, _, value = line.partition(b":")
        lowered, value = name.lower(), value.strip(b" \t")
        if lowered.startswith(b"nats-header-"):
            fields.append((_without_prefix(name), value))
        elif lowered in _PASSED or lowered in passed:
            keys = dict.fromkeys((_PASSED.get(lowered), passed.get(lowered)))
            fields += [(key, value) for key in keys if key]
        elif lowered == b"content-range":
            raise HttpError(400, "Content-Range is not supported: send the whole body")
        elif lowered == b"content-encoding" and value.lower() not in (b"", b"identity"):
            raise HttpError(415, "Content-Encoding is not supported", Accept_Encoding="identity")
    if len({value for key, value in fields if key == b"Nats-Msg-Id"}) > 1:
        raise HttpError(400, "the request has several message ids")
    return fields
