"""The calls that publish a message: ``publish``, ``store`` and ``request``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from pubsub.http_gateway.answers import HttpAnswer, HttpError, api_answer
from pubsub.http_gateway.arguments import HEADER, message_fields, subject_of
from pubsub.wire.headers import build_headers

if TYPE_CHECKING:
    from pubsub.http_gateway.channel import GatewayRequest

__all__ = ["publish", "request", "store"]

_NAME = re.compile(rb"[\w!#$%&'*+.^`|~-]+")
_VALUE = re.compile(rb"[^\x00-\x08\x0a-\x1f\x7f]*")
#: The most bytes in the headers of a reply. Few HTTP clients accept more.
_MOST_HEADERS = 16_384


def _message(call: GatewayRequest, name: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the subject, the headers and the payload."""
    if b".CONSUMER.MSG.NEXT." in name:
        raise HttpError(400, "a call cannot pull from a consumer: use /v1/streams/NAME/events")
    if call.getHeader(b"If-Match") or call.getHeader(b"If-None-Match"):
        raise HttpError(400, "only keys have tags: use Nats-Header-Nats-Expected-Last-Sequence")
    fields = message_fields(call.header_lines, call.gateway.passed_headers)
    if call.other_parameters:
        fields.append((b"Http-Query", call.other_parameters))
    return subject_of(name), build_headers(fields) if fields else b"", call.body


async def publish(call: GatewayRequest, name: bytes) -> HttpAnswer:
    """Publish the body."""
    message = _message(call, name)
    await (await call.session()).publish(*message, call.timeout)
    return HttpAnswer(204)


async def store(call: GatewayRequest, name: bytes) -> HttpAnswer:
    """Publish the body, and answer with the acknowledgement of its stream."""
    message = _message(call, name)
    reply = await (await call.session()).request(*message, call.timeout)
    reply.check_available()
    api_answer(reply.payload, "seq")
    return HttpAnswer(200, reply.payload + b"\n", content_type=b"application/json")


async def request(call: GatewayRequest, name: bytes) -> HttpAnswer:
    """Publish the body, and answer with the reply."""
    message = _message(call, name)
    reply = await (await call.session()).request(*message, call.timeout)
    if len(reply.headers) > _MOST_HEADERS:
        raise HttpError(502, f"the headers of the reply have more than {_MOST_HEADERS} bytes")
    headers = []
    for key, value in reply.fields():
        if not (_NAME.fullmatch(key) and _VALUE.fullmatch(value)):
            raise HttpError(502, "the reply has a header that HTTP does not allow")
        headers.append((HEADER + key, value))
    if reply.status.isdigit():
        headers.append((b"Nats-Status", reply.status))
    return HttpAnswer(200, reply.payload, headers)
