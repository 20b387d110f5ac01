"""INFO: the description of the server that clients receive.

The field names, their order and the omission of empty fields are those of nats-server's ``Info``
struct. As in nats-server, the line ends with ``} \\r\\n``, including the space.

This line may be needed thousands of times per second when many clients connect at once, so
:class:`InfoRenderer` prepares the common part and inserts the rest.
"""

from __future__ import annotations

import base64
import os
import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from pubsub.wire.gojson import go_json

__all__ = ["InfoRenderer", "ServerInfo", "new_nonce"]

#: bytes of a nonce, as in nats-server; its text has 15 characters
_NONCE_BYTES = 11

#: matches texts that Go writes without escapes
_PLAIN = re.compile(r"[ !#-%'-;=?-\[\]-~]*\Z")


@lru_cache(maxsize=1024)
def _go_string(text: str) -> bytes:
    """Encode ``text`` as :func:`go_json` does, with a fast path for plain text."""
    return b'"%b"' % text.encode() if _PLAIN.match(text) else go_json(text)


def new_nonce() -> str:
    """Return a random ``nonce``, which the peer signs with its key."""
    return base64.urlsafe_b64encode(os.urandom(_NONCE_BYTES)).rstrip(b"=").decode("ascii")


@dataclass(frozen=True)
class ServerInfo:
    """The part of INFO that is the same for all clients of a server."""

    server_id: str
    server_name: str
    version: str
    #: the interpreter and its version; in nats-server, the version of Go
    go: str
    host: str
    port: int
    max_payload: int
    proto: int = 1
    git_commit: str = ""
    headers: bool = True
    auth_required: bool = False
    tls_required: bool = False
    tls_verify: bool = False
    tls_available: bool = False
    jetstream: bool = False
    ip: str = ""
    cluster: str = ""
    cluster_dynamic: bool = False
    domain: str = ""
    #: each ``host:port`` that a client may connect to, this server's own first
    connect_urls: tuple[str, ...] = ()
    #: the same for clients over WebSocket, which receive it in place of ``connect_urls``
    ws_connect_urls: tuple[str, ...] = ()
    ldm: bool = False
    compression: str = ""
    api_lvl: int = 0
    xkey: str = ""


def _member(name: str, value: Any) -> bytes:
    return b'"%b":%b' % (name.encode(), go_json(value))


def _optional(info: ServerInfo, *names: str) -> bytes:
    """Return ``,"name":value`` for each of these fields that is not empty."""
    return b"".join(b"," + _member(name, value) for name in names if (value := getattr(info, name)))


class InfoRenderer:
    """Renders the INFO lines of one :class:`ServerInfo`.

    There are few variants (with and without authentication, TLS, lame duck mode), so the common
    text of each variant is cached.
    """

    def __init__(self, info: ServerInfo) -> None:
        self.info = info
        self._parts: dict[tuple[bool, bool, bool, bool, int], tuple[bytes, bytes, bytes]] = {}

    def render(
        self,
        client_id: int,
        client_ip: str = "",
        max_payload: int | None = None,
        *,
        nonce: str = "",
        auth_required: bool | None = None,
        tls_required: bool | None = None,
        tls_available: bool | None = None,
        ldm: bool = False,
        connect_info: bool = False,
        remote_account: str = "",
        acc_is_sys: bool = False,
    ) -> bytes:
        """Return the INFO line of one client; ``None`` means the common value.

        :param client_id: the connection's id, 0 to omit it.
        :param max_payload: this client's own limit.
        :param ldm: lame duck mode: the server is about to close the connection.
        :param connect_info: this is the INFO that follows the first PING.
        :param remote_account: the client's account.
        """
        info = self.info
        key = (
            info.auth_required if auth_required is None else auth_required,
            info.tls_required if tls_required is None else tls_required,
            info.tls_available if tls_available is None else tls_available,
            ldm or info.ldm,
            info.max_payload if max_payload is None else max_payload,
        )
        parts = self._parts.get(key)
        if parts is None:
            parts = self._parts[key] = self._prepare(*key)
        line, tail, end = parts
        if client_id:
            line += b',"client_id":%d' % client_id
        if client_ip:
            line += b',"client_ip":' + _go_string(client_ip)
        if nonce:
            line += b',"nonce":' + go_json(nonce)
        line += tail
        if connect_info:
            line += b',"connect_info":true'
        if remote_account:
            line += b',"remote_account":' + _go_string(remote_account)
        if acc_is_sys:
            line += b',"acc_is_sys":true'
        return line + end

    def _prepare(
        self,
        auth_required: bool,
        tls_required: bool,
        tls_available: bool,
        ldm: bool,
        max_payload: int,
    ) -> tuple[bytes, bytes, bytes]:
        """Return the common text in three parts: up to client_id, up to connect_info, and up to the
        end of the line."""
        info = self.info
        first = [_member("server_id", info.server_id), _member("server_name", info.server_name)]
        first += [_member("version", info.version), _member("proto", info.proto)]
        if info.git_commit:
            first.append(_member("git_commit", info.git_commit))
        first += [_member(name, getattr(info, name)) for name in ("go", "host", "port", "headers")]
        flags = {
            "auth_required": auth_required,
            "tls_required": tls_required,
            "tls_verify": info.tls_verify,
            "tls_available": tls_available,
        }
        first += [_member(name, True) for name, flag in flags.items() if flag]
        first.append(_member("max_payload", max_payload))
        head = b"INFO {" + b",".join(first) + _optional(info, "jetstream", "ip")
        tail = _optional(info, "cluster", "cluster_dynamic", "domain")
        if info.connect_urls:
            tail += b"," + _member("connect_urls", list(info.connect_urls))
        if ldm:
            tail += b',"ldm":true'
        tail += _optional(info, "compression")
        return head, tail, _optional(info, "api_lvl", "xkey") + b"} \r\n"
