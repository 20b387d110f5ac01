"""The cost of ``stamp_sender``, and the rate of the HTTP gateway: ``python -m bench.plugins``.

nats-server has neither, so each row is compared with the same server without the feature.
"""

from __future__ import annotations

import argparse
import selectors
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from statistics import median
from tempfile import TemporaryDirectory
from urllib.parse import urlsplit

from bench.procfs import cpu_time
from bench.stats import quotient
from pubsub.testing.child import ChildServer

_PAYLOAD = b"x" * 128
_HEADERS = b"NATS/1.0\r\nNats-Msg-Id: 0123456789abcdefghijkl\r\n\r\n"
_CONNECT = b'CONNECT {"verbose":false,"headers":true,"user":"shop","pass":"s"}\r\n'
_COMMON = 'authorization { user: shop, password: s }, streams { S { subjects: ["stored"] } }\n'
_FEATURES = 'stamp_sender: ["orders.>"], http_gateway { listen: "127.0.0.1:-1", no_tls: true }'
_CONNECTIONS, _BURST = 32, 2000


def _ask(peer: socket.socket, data: bytes) -> None:
    peer.sendall(data + b"PING\r\n")
    while not (received := peer.recv(1 << 20)).endswith(b"PONG\r\n"):
        if not received:
            raise ConnectionError("the server has closed the connection")


def _client(stack: ExitStack, server: ChildServer, more: bytes = b"") -> socket.socket:
    peer = stack.enter_context(socket.create_connection((server.host, server.port), 30))
    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    peer.recv(4096)
    _ask(peer, _CONNECT + more)
    return peer


def _deliver(prefix: bytes, headers: bytes, server: ChildServer, seconds: float) -> int:
    """Publish on a hundred subjects in turn, to one subscriber; return the number of messages."""
    sizes = b"%d %d" % (len(headers), len(headers + _PAYLOAD)) if headers else b"%d" % len(_PAYLOAD)
    verb, body = b"HPUB" if headers else b"PUB", headers + _PAYLOAD
    burst = b"".join(
        b"%b %b.%d %b\r\n%b\r\n" % (verb, prefix, at % 100, sizes, body) for at in range(_BURST)
    )
    with ExitStack() as stack:
        peer = _client(stack, server, b"SUB %b.* 1\r\n" % prefix)
        count, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            _ask(peer, burst)
            count += _BURST
    return count


def _store(over_http: bool, server: ChildServer, seconds: float) -> int:
    """Keep one message under way on each connection; return the number that were stored."""
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for number in range(_CONNECTIONS):
            if over_http:
                address = server.host, urlsplit(server.http_gateway_url).port
                peer = stack.enter_context(socket.create_connection(address, 30))
                call = b"POST /v1/store/stored HTTP/1.1\r\nHost: localhost\r\n"
                call += b"Authorization: Basic c2hvcDpz\r\nContent-Length: 128\r\n\r\n" + _PAYLOAD
            else:
                peer = _client(stack, server, b"SUB inbox.%d 1\r\n" % number)
                call = b"PUB stored inbox.%d 128\r\n%b\r\n" % (number, _PAYLOAD)
            selector.register(peer, selectors.EVENT_READ, (peer, call))
            peer.sendall(call)
        count, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            for key, _ in selector.select(1):
                peer, call = key.data
                if b'"error"' in (answer := peer.recv(4096)) or not answer:
                    raise ConnectionError(f"a message was not stored: {answer!r}")
                if b'"seq"' in answer:
                    count += 1
                    peer.sendall(call)
    return count


_Load = Callable[[ChildServer, float], int]
#: the load without the features, and with them
_ROWS: dict[str, tuple[_Load, _Load]] = {
    **{
        name: (partial(_deliver, prefix, headers),) * 2
        for name, prefix, headers in (
            ("other subjects", b"others", b""),
            ("other subjects, a header", b"others", _HEADERS),
            ("stamped", b"orders", b""),
            ("stamped, a header", b"orders", _HEADERS),
        )
    },
    "stored: NATS, HTTP": (partial(_store, False), partial(_store, True)),
}


def _measure(load: _Load, server: ChildServer, seconds: float) -> tuple[float, float]:
    before = cpu_time(server.pid)
    count = load(server, seconds)
    return count / seconds, (cpu_time(server.pid) - before) / count * 1e6


def main(arguments: list[str] | None = None) -> None:
    """Print a line for each row: the medians without the features, and with them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=1.0)
    options = parser.parse_args(arguments)
    with ExitStack() as stack:
        servers = [
            stack.enter_context(
                ChildServer(stack.enter_context(TemporaryDirectory()), config, jetstream=True)
            )
            for config in (_COMMON, _COMMON + _FEATURES)
        ]
        for name, loads in _ROWS.items():
            rounds = [
                [_measure(*pair, options.seconds) for pair in zip(loads, servers, strict=True)]
                for _ in range(options.rounds)
            ]
            sides = [[*map(median, zip(*side, strict=True))] for side in zip(*rounds, strict=True)]
            ratio = quotient([new[1] for _, new in rounds], [old[1] for old, _ in rounds])
            assert ratio is not None
            figures = " / ".join(f"{rate:,.0f} a second, {cpu:.3g} µs" for rate, cpu in sides)
            print(f"{name}: {figures}; {ratio.value:.2f} times the CPU time", flush=True)


if __name__ == "__main__":
    main()
