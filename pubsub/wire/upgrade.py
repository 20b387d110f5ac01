"""The HTTP request that begins a WebSocket connection, and the answer to it (RFC 6455, section 4).

The checks, their order and the answers are those of nats-server's ``wsUpgrade`` and of Go's HTTP
server. There is no I/O: :func:`read_request` and :func:`check_request` work with bytes.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import ipaddress
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from email.utils import formatdate
from http import HTTPStatus
from typing import NamedTuple

from pubsub.values.origins import Origin, is_page_of_host

__all__ = [
    "MAX_REQUEST",
    "MAX_WINDOW_BITS",
    "Request",
    "Upgrade",
    "UpgradeRefused",
    "UpgradeRules",
    "check_request",
    "read_request",
    "too_late",
]

#: Maximum bytes of a request. Browsers send up to 4 KiB for each cookie, and some servers in front
#: of this one accept 32 KiB in total. nats-server accepts 1 MiB from anybody.
MAX_REQUEST = 32 * 1024

_GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_KEY_BYTES = 16
#: Characters of an origin in the log; a host name has at most 253.
_LOGGED = 300
_END = b"\r\n\r\n"
_DEFLATE = "permessage-deflate"
_NO_CONTEXT = f"{_DEFLATE}; server_no_context_takeover; client_no_context_takeover"
#: The binary logarithm of the largest window of compression, which is the default.
MAX_WINDOW_BITS = 15
#: The values that an offer may have; ``None`` is a parameter without one.
_DEFLATE_PARAMETERS: dict[str, set[str | None]] = {
    "server_no_context_takeover": {None},
    "client_no_context_takeover": {None},
    # zlib cannot compress with a window of 8 bits
    "server_max_window_bits": {*map(str, range(9, MAX_WINDOW_BITS + 1))},
    "client_max_window_bits": {None, *map(str, range(8, MAX_WINDOW_BITS + 1))},
}


class Request(NamedTuple):
    """The head of an HTTP request."""

    method: str
    #: the path without the query
    path: str
    #: whether the client speaks HTTP/1.0
    old: bool
    #: all values of each header, by its name in lower case
    headers: Mapping[str, Sequence[str]]

    def first(self, name: str) -> str:
        """The first value of a header, ``""`` without one."""
        return self.headers.get(name, ("",))[0]

    def has_token(self, name: str, token: str) -> bool:
        """Whether a header contains ``token`` in a list, in any case."""
        return any(each.lower() == token for each in self.tokens(name))

    def tokens(self, name: str) -> Iterator[str]:
        """The parts of a header between commas."""
        for value in self.headers.get(name, ()):
            for token in value.split(","):
                yield token.strip(" \t")

    def cookies(self) -> dict[str, str]:
        """The cookies by name; the last one of equal names counts, as in nats-server."""
        found = {}
        for line in self.headers.get("cookie", ()):
            for part in line.split(";"):
                name, equals, value = part.strip().partition("=")
                if equals:
                    quoted = len(value) > 1 and value[0] == value[-1] == '"'
                    found[name] = value[1:-1] if quoted else value
        return found


class UpgradeRefused(Exception):
    """A request was refused.

    :ivar reason: for the log.
    :ivar answer: the HTTP answer, ``b""`` for none.
    :ivar final: whether to close the connection after the answer.
    """

    def __init__(self, reason: str, answer: bytes, *, final: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.answer = answer
        self.final = final


@dataclass(frozen=True)
class UpgradeRules:
    """The options of the handshake."""

    #: the listener uses TLS
    encrypted: bool = False
    same_origin: bool = False
    #: empty for any origin
    allowed_origins: frozenset[Origin] = frozenset()
    compression: bool = False
    #: leaf nodes may connect
    leafnodes: bool = False
    #: more lines of the answer, each with its line end
    headers: bytes = b""
    #: MQTT clients may connect
    mqtt: bool = False


class Upgrade(NamedTuple):
    """An accepted request."""

    answer: bytes
    #: frames may be compressed
    compressed: bool
    #: the client's address according to a proxy, ``""`` without one
    forwarded_for: str
    cookies: Mapping[str, str]
    #: the connection is that of a leaf node
    leafnode: bool = False
    #: the binary logarithm of the window with which the server may compress
    window_bits: int = MAX_WINDOW_BITS
    #: the connection is that of an MQTT client
    mqtt: bool = False
    #: the origin of a page of another site, which may not use the cookies; ``""`` for other senders
    foreign_origin: str = ""


def read_request(data: bytes) -> tuple[Request, bytes] | None:
    """Return the first request in ``data`` and the bytes after it, ``None`` if it is incomplete.

    :raises UpgradeRefused: it is too long, or not an HTTP request.
    """
    end = data.find(_END, 0, MAX_REQUEST + len(_END))
    if end < 0:
        if len(data) > MAX_REQUEST:
            raise _malformed(431, "Request Header Fields Too Large", "the request is too long")
        return None
    # Latin-1 has a character for each byte
    first, *lines = data[:end].decode("latin-1").split("\r\n")
    parts = first.split(" ")
    if len(parts) != 3 or parts[2] not in ("HTTP/1.1", "HTTP/1.0") or not parts[1]:
        raise _malformed()
    headers: dict[str, list[str]] = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon or not name or name != name.strip():
            raise _malformed()
        headers.setdefault(name.lower(), []).append(value.strip(" \t"))
    old = parts[2] == "HTTP/1.0"
    if not old and "host" not in headers:
        raise _malformed(400, "Bad Request: missing required Host header")
    request = Request(parts[0], parts[1].partition("?")[0], old, headers)
    return request, data[end + len(_END) :]


def too_late() -> UpgradeRefused:
    """Return the refusal of a request that is incomplete after the time limit."""
    return _malformed(reason="the request took too long")


def _malformed(
    status: int = 400, text: str = "Bad Request", reason: str = "malformed HTTP request"
) -> UpgradeRefused:
    """The refusal of Go's HTTP server, which closes the connection."""
    line = f"{status} {text}".encode()
    kind = b"Content-Type: text/plain; charset=utf-8\r\n"
    answer = b"HTTP/1.1 %b\r\n%bConnection: close\r\n\r\n%b" % (line, kind, line)
    return UpgradeRefused(reason, answer, final=True)


def check_request(
    request: Request, rules: UpgradeRules, now: float, has_certificate: Callable[[], bool] = bool
) -> Upgrade:
    """Return the answer to a request that the rules accept.

    :param now: epoch seconds, for the answer to others.
    :param has_certificate: returns whether the client has presented one.
    :raises UpgradeRefused: the request is refused.
    """

    def check(accepted: object, status: int, reason: str) -> None:
        if not accepted:
            raise UpgradeRefused(reason, _refusal(request, status, now), final=request.old)

    # Many clients use the path ``/`` by default, so the subprotocol counts, too.
    offered = request.tokens("sec-websocket-protocol") if rules.mqtt else ()
    by_path = "mqtt" if request.path.endswith("/mqtt") else ""
    mqtt = next((each for each in offered if each in ("mqtt", "mqttv3.1")), by_path)
    check(rules.mqtt or not mqtt, 404, "mqtt websocket endpoint not enabled")
    check(request.method == "GET", 405, "request method must be GET")
    check(request.first("host"), 400, "'Host' missing in request")
    check(request.has_token("upgrade", "websocket"), 400, "invalid value for header 'Upgrade'")
    check(request.has_token("connection", "upgrade"), 400, "invalid value for header 'Connection'")
    key = request.first("sec-websocket-key")
    check(key, 400, "key missing")
    check(_is_key(key), 400, "invalid websocket key")
    check(request.has_token("sec-websocket-version", "13"), 400, "invalid version")
    fault = _origin_fault(request, rules)
    check(not fault, 403, f"origin not allowed: {fault}")
    foreign = _foreign_origin(request, rules)
    # A browser presents the user's certificate for a page of any site.
    fault = f"a client certificate logs in from {foreign[:_LOGGED]!r} only with allowed_origins"
    check(not (foreign and has_certificate()), 403, f"origin not allowed: {fault}")
    leafnode = request.path.endswith("/leafnode")
    check(rules.leafnodes or not leafnode, 404, "not configured to accept leaf node connections")
    offers = request.tokens("sec-websocket-extensions") if rules.compression else ()
    extension, window_bits = next(filter(None, map(_accept_deflate, offers)), ("", MAX_WINDOW_BITS))
    return Upgrade(
        _acceptance(key, extension, mqtt, rules),
        bool(extension),
        _forwarded_for(request),
        request.cookies(),
        leafnode,
        window_bits,
        bool(mqtt),
        foreign[:_LOGGED],
    )


def _accept_deflate(offer: str) -> tuple[str, int] | None:
    """Return the answer to an offer of compression, and the size of the server's window; ``None``
    to decline the offer (RFC 7692, section 7)."""
    name, *parameters = (part.strip(" \t") for part in offer.lower().split(";"))
    given: dict[str, str | None] = {}
    for parameter in filter(None, parameters):
        key, equals, value = (part.strip(" \t") for part in parameter.partition("="))
        if key in given:
            return None
        given[key] = value.removeprefix('"').removesuffix('"') if equals else None
    if name != _DEFLATE or any(given[key] not in _DEFLATE_PARAMETERS.get(key, ()) for key in given):
        return None
    if bits := given.get("server_max_window_bits"):
        return f"{_NO_CONTEXT}; server_max_window_bits={bits}", int(bits)
    return _NO_CONTEXT, MAX_WINDOW_BITS


def _refusal(request: Request, status: int, now: float) -> bytes:
    text = HTTPStatus(status).phrase
    lines = [
        f"HTTP/1.{0 if request.old else 1} {status} {text}",
        "Content-Type: text/plain; charset=utf-8",
        "Sec-Websocket-Version: 13",
        "X-Content-Type-Options: nosniff",
        f"Date: {formatdate(now, usegmt=True)}",
        f"Content-Length: {len(text) + 1}",
        "",
        f"{text}\n",
    ]
    return "\r\n".join(lines).encode()


def _acceptance(key: str, extension: str, protocol: str, rules: UpgradeRules) -> bytes:
    digest = hashlib.sha1(key.encode("latin-1") + _GUID, usedforsecurity=False).digest()
    answer = (
        b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Accept: " + base64.b64encode(digest) + b"\r\n"
    )
    if extension:
        answer += b"Sec-WebSocket-Extensions: " + extension.encode() + b"\r\n"
    if protocol:
        answer += b"Sec-WebSocket-Protocol: " + protocol.encode() + b"\r\n"
    return answer + rules.headers + b"\r\n"


def _is_key(text: str) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) == _KEY_BYTES
    except binascii.Error, ValueError:
        return False


def _origin_fault(request: Request, rules: UpgradeRules) -> str:
    """Return why the page may not connect, ``""`` if it may.

    Programs that are not browsers send no origin, and are accepted.
    """
    text = request.first("origin") or request.first("sec-websocket-origin")
    if not text or not (rules.same_origin or rules.allowed_origins):
        return ""
    try:
        origin = Origin.parse(text)
        scheme = "https" if rules.encrypted else "http"
        if rules.same_origin and origin != Origin.parse(f"{scheme}://{request.first('host')}"):
            return "not same origin"
    except ValueError as error:
        return str(error)
    if rules.allowed_origins and origin not in rules.allowed_origins:
        return "not in the allowed list"
    return ""


def _foreign_origin(request: Request, rules: UpgradeRules) -> str:
    """Return the origin of a page that is neither on the port's host name nor listed, or ``""``."""
    text = request.first("origin") or request.first("sec-websocket-origin")
    if not text or rules.same_origin or rules.allowed_origins:
        return ""
    # A proxy may have replaced Host. A page cannot add a header to this request.
    hosts = request.first("host"), next(request.tokens("x-forwarded-host"), "")
    return "" if any(is_page_of_host(text, host) for host in hosts) else text


def _forwarded_for(request: Request) -> str:
    """The address in X-Forwarded-For if it is a single one, as in nats-server."""
    text = request.first("x-forwarded-for")
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return ""
    return text
