"""Writes log lines to the local syslog, or to another one (``udp://``, ``tcp://``, ``unix://``).

The format is that of nats-server: for the local daemon, the BSD format

    ``<29>Aug 21 14:50:11 pubsub-server[1234]: Server is ready``

and for a remote one, the same with an RFC 3339 time and the host's name. Each line ends with a
newline, which separates the messages over TCP. The server does not wait for an unavailable daemon:
it keeps lines, up to a limit, and connects again at intervals. A line that does not fit into a
datagram, or would displace the kept lines, is truncated.
"""

from __future__ import annotations

import errno
import os
import socket
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from pubsub.errors import InvalidOption
from pubsub.logs.interfaces import Destination
from pubsub.logs.levels import Level
from pubsub.values.addresses import is_address
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from concurrent.futures import Future

__all__ = ["LOCAL", "SyslogAddress", "SyslogDestination", "parse_remote_syslog"]

#: RFC 5424 severities; nats-server sends traces as notices too
_SEVERITIES = {
    Level.TRC: 5,
    Level.DBG: 7,
    Level.INF: 5,
    Level.WRN: 4,
    Level.ERR: 3,
    Level.FTL: 2,
}
#: facility ``daemon`` for the local syslog; nats-server uses 0 for a remote one, and existing
#: filters match that
_LOCAL_FACILITY = 3 << 3
_REMOTE_FACILITY = 0
_LOCAL_PATHS = ("/dev/log", "/var/run/syslog", "/var/run/log")
_PORT = 514

#: Seconds for connecting at the start, when there are no clients yet.
_FIRST_CONNECT_SECONDS = 2.0
#: Seconds for connecting later, which blocks the reactor's thread.
_CONNECT_SECONDS = 0.1
_RETRY_SECONDS = 5.0
#: Maximum bytes of the lines that are kept while the daemon is unavailable: several thousand lines.
_MAX_KEPT_BYTES = 1024 * 1024
#: Maximum bytes of one line, so that it leaves room for the others.
_MAX_LINE_BYTES = 512 * 1024
#: Bytes of a datagram that every receiver has to accept (RFC 5426).
_MIN_DATAGRAM_BYTES = 480
_TRUNCATED = b" [truncated]\n"


@dataclass(frozen=True)
class SyslogAddress:
    """A syslog daemon: ``network`` is ``udp``, ``tcp`` or ``unix`` (for which ``host`` is a
    path)."""

    network: str
    host: str
    port: int = 0
    remote: bool = True


#: The syslog daemon of this machine.
LOCAL = SyslogAddress("unix", "", remote=False)


def parse_remote_syslog(url: str) -> SyslogAddress:
    """Parse the address in a ``remote_syslog`` option.

    :raises InvalidOption: the text is not a ``udp://``, ``tcp://`` or ``unix://`` URL.
    """
    with concerning("remote_syslog"):
        return _parse(url)


def _parse(url: str) -> SyslogAddress:
    parts = urlsplit(url)
    if parts.scheme == "unix" and parts.path:
        return SyslogAddress("unix", parts.path)
    if parts.scheme not in ("udp", "tcp"):
        raise InvalidOption(
            f'error invalid network type: "{parts.scheme}" (remote_syslog wants udp:// or tcp://)'
        )
    try:
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise InvalidOption(f'remote_syslog "{url}": {error}') from None
    if not host:
        raise InvalidOption(f'remote_syslog "{url}" names no host')
    return SyslogAddress(parts.scheme, host, port or _PORT)


class SyslogDestination:
    """Sends lines to a syslog daemon; the constructor connects to it.

    :param tag: the program's name in each line.
    :param complaints: called once for each outage, with the error.
    :param dns_timeout: seconds for the first lookup of its name; ``None`` for no limit. After
        them, it keeps the lines and connects later.
    :raises OSError: the daemon is unavailable.
    """

    def __init__(
        self,
        address: SyslogAddress,
        tag: str,
        complaints: Destination,
        *,
        now: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
        dns_timeout: float | None = None,
    ) -> None:
        self._address = address
        self._tag = tag
        self._complaints = complaints
        self._now = now
        self._monotonic = monotonic
        self._hostname = socket.gethostname()
        self._kept: deque[bytes] = deque()
        self._kept_bytes = 0
        self._dropped = 0
        self._retry_at = 0.0
        #: A lookup that is too slow for one attempt serves the next.
        self._lookup: Future[list[str]] | None = None
        self._socket: socket.socket | None = None
        try:
            self._socket = self._connect(_FIRST_CONNECT_SECONDS, dns_timeout)
        except OSError as error:
            if self._lookup is None:
                raise
            self._fail(error)

    def write(self, level: Level, line: str) -> None:
        """Send one message; ``line`` is its text without header."""
        self._keep(_truncate(self._packet(level, line), _MAX_LINE_BYTES))
        has_answer = self._lookup is not None and self._lookup.done()
        if self._socket is None and (has_answer or self._monotonic() >= self._retry_at):
            self._reconnect()
        self._send_kept()

    def close(self) -> None:
        """Send the kept lines if this is possible without waiting, and close the socket."""
        if self._socket is not None:
            self._socket.settimeout(_CONNECT_SECONDS)
            self._send_kept()
            self._disconnect()

    def _packet(self, level: Level, line: str) -> bytes:
        text = line.encode("utf-8", "backslashreplace")
        now = self._now()
        severity = _SEVERITIES[level]
        process = f"{self._tag}[{os.getpid()}]"
        if not self._address.remote:
            parts = time.localtime(now)
            stamp = time.strftime(f"%b {parts.tm_mday:2d} %H:%M:%S", parts)
            return f"<{_LOCAL_FACILITY | severity}>{stamp} {process}: ".encode() + text + b"\n"
        stamp = datetime.fromtimestamp(now, UTC).astimezone().isoformat(timespec="seconds")
        head = f"<{_REMOTE_FACILITY | severity}>{stamp} {self._hostname} {process}: "
        return head.encode() + text + b"\n"

    def _keep(self, packet: bytes) -> None:
        self._kept.append(packet)
        self._kept_bytes += len(packet)
        while self._kept_bytes > _MAX_KEPT_BYTES:
            self._kept_bytes -= len(self._kept.popleft())
            self._dropped += 1

    def _send_kept(self) -> None:
        while self._kept and self._socket is not None:
            packet = self._kept[0]
            try:
                sent = self._socket.send(packet)
            except BlockingIOError, InterruptedError, TimeoutError:
                return
            except OSError as error:
                if error.errno != errno.EMSGSIZE or len(packet) <= _MIN_DATAGRAM_BYTES:
                    self._fail(error)
                    return
                # The limit depends on the system and the kind of socket.
                self._kept[0] = _truncate(packet, len(packet) * 3 // 4)
                self._kept_bytes -= len(packet) - len(self._kept[0])
                continue
            self._kept_bytes -= sent
            if sent < len(packet):
                self._kept[0] = packet[sent:]
            else:
                self._kept.popleft()

    def _fail(self, error: OSError) -> None:
        self._disconnect()
        self._retry_at = self._monotonic() + _RETRY_SECONDS
        reason = error.strerror or error
        self._complaints.write(Level.ERR, f"error writing to syslog: {reason}")

    def _disconnect(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _reconnect(self) -> None:
        try:
            self._socket = self._connect(_CONNECT_SECONDS, _CONNECT_SECONDS)
        except OSError:
            self._retry_at = self._monotonic() + _RETRY_SECONDS
            return
        if self._dropped:
            dropped, self._dropped = self._dropped, 0
            self._keep(self._packet(Level.WRN, f"{dropped} log lines lost while syslog was down"))

    def _connect(self, timeout: float, dns_timeout: float | None) -> socket.socket:
        """Return a non-blocking socket that is connected to the daemon."""
        address = self._address
        if address.network == "unix":
            return _connect_unix((address.host,) if address.remote else _LOCAL_PATHS)
        *others, last = [address.host] if is_address(address.host) else self._resolve(dns_timeout)
        for each in others:
            with suppress(OSError):
                return _connect_ip(address, each, timeout)
        return _connect_ip(address, last, timeout)

    def _resolve(self, timeout: float | None) -> list[str]:
        # These are slow to import, and few servers need them.
        from concurrent.futures import wait

        from pubsub.runtime.lookups import look_up

        lookup = self._lookup = self._lookup or look_up(self._address.host)
        if not wait([lookup], timeout).done:
            raise OSError(f"DNS has not answered for {self._address.host}")
        self._lookup = None
        return lookup.result()


def _truncate(packet: bytes, size: int) -> bytes:
    if len(packet) <= size:
        return packet
    # Decoding drops a character that the cut has split.
    return packet[: size - len(_TRUNCATED)].decode(errors="ignore").encode() + _TRUNCATED


def _connect_ip(address: SyslogAddress, ip: str, timeout: float) -> socket.socket:
    if address.network == "tcp":
        sock = socket.create_connection((ip, address.port), timeout)
    else:
        family, *_, where = socket.getaddrinfo(ip, address.port)[0]
        sock = socket.socket(family, socket.SOCK_DGRAM)
        sock.connect(where)
    sock.setblocking(False)
    return sock


def _connect_unix(paths: tuple[str, ...]) -> socket.socket:
    last: OSError = FileNotFoundError("there is no local syslog")
    for path in paths:
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            sock = socket.socket(socket.AF_UNIX, kind)
            try:
                sock.connect(path)
            except OSError as error:
                sock.close()
                last = error
            else:
                sock.setblocking(False)
                return sock
    raise last
