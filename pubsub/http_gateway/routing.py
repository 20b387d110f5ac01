"""Finds the call for a request, and decides about pages of other origins."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from importlib.resources import files
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes

from pubsub.http_gateway import buckets, events, messages
from pubsub.http_gateway.answers import HttpAnswer, HttpError
from pubsub.http_gateway.arguments import split_query
from pubsub.values.origins import PROXY_HEADERS, Origin, names_this_machine

if TYPE_CHECKING:
    from twisted.web.http_headers import Headers

    from pubsub.http_gateway.channel import GatewayRequest

__all__ = ["allowed_origin", "cookie_token", "is_rebound", "route"]

_Call = Callable[["GatewayRequest", bytes], Awaitable[HttpAnswer | None]]
_DESCRIPTION = files(__package__).joinpath("openapi.json").read_bytes()
#: the start of a request target in the absolute form, which proxies send
_AUTHORITY = re.compile(rb"\Ahttps?://[^/?]*", re.IGNORECASE)


async def _describe(call: GatewayRequest, name: bytes) -> HttpAnswer:
    return HttpAnswer(200, _DESCRIPTION, content_type=b"application/json")


_PARAMETERS = frozenset([b"timeout", b"inbox_prefix"])
#: The sender of a webhook may take only a URL, and may add parameters of its own.
_OF_WEBHOOKS = _PARAMETERS | {b"access_token"}
#: An EventSource can set no header.
_OF_EVENTS = _PARAMETERS | {b"subject", b"deliver", b"last_event_id", b"access_token"}
_KEYS = {b"GET": buckets.get, b"HEAD": buckets.get, b"PUT": buckets.put, b"DELETE": buckets.delete}
#: the path, the calls by method, and the parameters
_ROUTES: list[tuple[re.Pattern[bytes], Mapping[bytes, _Call], Collection[bytes]]] = [
    (re.compile(rb"/v1/store/(.*)"), {b"POST": messages.store}, _OF_WEBHOOKS),
    (re.compile(rb"/v1/publish/(.*)"), {b"POST": messages.publish}, _OF_WEBHOOKS),
    (re.compile(rb"/v1/request/(.*)"), {b"POST": messages.request}, _PARAMETERS),
    (re.compile(rb"/v1/kv/(.*)"), _KEYS, _PARAMETERS),
    (re.compile(rb"/v1/streams/([^/]*)/events"), {b"GET": events.follow}, _OF_EVENTS),
    (re.compile(rb"/v1/(openapi\.json)"), {b"GET": _describe}, ()),
]


def allowed_origin(headers: Headers, allowed: Collection[Origin]) -> bytes | None:
    """Return the origin of the page that calls, ``None`` for other programs.

    :raises HttpError: it is not listed. A browser adds a user's credentials to the calls of any
        page, so these must not even begin.
    """
    origins = headers.getRawHeaders(b"Origin")
    if origins is None:
        # images, scripts and links have no Origin
        if headers.getRawHeaders(b"Sec-Fetch-Site", [b"none"])[0] in (b"none", b"same-origin"):
            return None
    else:
        try:
            if len(origins) == 1 and Origin.parse(origins[0].decode()) in allowed:
                return origins[0]
        except ValueError:
            pass
    raise HttpError(403, "the origin of the page is not in allowed_origins")


def is_rebound(headers: Headers, port: int, allowed: Collection[Origin]) -> bool:
    """Whether a call to loopback may be from a page of another site, whose name resolves to this
    machine (DNS rebinding). Its GET requests have no ``Origin``.

    :param port: that of the gateway.
    """
    host = headers.getRawHeaders("Host", ["localhost"])[0]
    if names_this_machine(host) or headers.hasHeader("Via"):
        return False
    try:
        named = Origin.parse(f"http://{host}")
    except ValueError:
        return True
    if any(named.host == each.host for each in allowed):
        return False
    # A page can add the headers of a proxy, except Via. But then Host has the port of the gateway
    # rather than that of a proxy, and the browser adds its languages.
    is_direct = named.port == port and headers.hasHeader("Accept-Language")
    return is_direct or not any(map(headers.hasHeader, PROXY_HEADERS))


def cookie_token(headers: Headers, name: str, allowed: Collection[Origin]) -> bytes | None:
    """Return the value of a cookie, if the request proves that an allowed page has sent it.

    Without TLS, the request for another site's image has cookies, but neither of the two headers.
    """
    try:
        origin = allowed_origin(headers, allowed)
    except HttpError:
        return None
    if origin is None and headers.getRawHeaders(b"Sec-Fetch-Site") != [b"same-origin"]:
        return None
    cookies = map(bytes.strip, b";".join(headers.getRawHeaders(b"Cookie", [])).split(b";"))
    prefix = name.encode() + b"="
    values = [each[len(prefix) :].strip(b'"') for each in cookies if each.startswith(prefix)]
    # A second one may have been set by another subdomain.
    return values[0] if len(values) == 1 and values[0] else None


def route(request: GatewayRequest) -> Callable[[], Awaitable[HttpAnswer | None]]:
    """Return the call of a request, and set its parameters.

    :raises HttpError: there is none.
    """
    path, _, query = _AUTHORITY.sub(b"", request.target).partition(b"?")
    for pattern, calls, parameters in _ROUTES:
        if (found := pattern.fullmatch(path)) is None:
            continue
        if request.method == b"OPTIONS":
            return partial(_preflight, request, calls)
        if request.method not in calls:
            methods = _methods(calls).decode()
            raise HttpError(405, f"the method must be one of {methods}", Allow=methods)
        if query:
            request.parameters, request.other_parameters = split_query(query, parameters)
        if request.other_parameters and parameters is not _OF_WEBHOOKS:
            known = ", ".join(sorted(map(bytes.decode, parameters))) or "none"
            raise HttpError(400, f"the parameters are: {known}")
        return partial(calls[request.method], request, unquote_to_bytes(found[1]))
    if request.method == b"OPTIONS" and path in (b"/", b"*"):
        # This is the default health check of HAProxy.
        return partial(_preflight, request, ())
    raise HttpError(404, "there is no such call: see /v1/openapi.json")


def _methods(calls: Collection[bytes]) -> bytes:
    return b", ".join([*calls, b"OPTIONS"])


async def _preflight(request: GatewayRequest, calls: Collection[bytes]) -> HttpAnswer:
    names = request.getHeader(b"Access-Control-Request-Headers") or b""
    headers = [
        (b"Allow", _methods(calls)),
        (b"Access-Control-Allow-Methods", _methods(calls)),
        (b"Access-Control-Allow-Headers", names),
        (b"Access-Control-Max-Age", b"600"),
    ]
    return HttpAnswer(204, b"", headers)
