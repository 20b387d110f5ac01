"""TLS connections of a whole server, whose sockets the compiled router reads and writes itself.

The client uses Python's ``ssl`` on buffers, so that a test decides which bytes arrive together.
"""

from __future__ import annotations

import contextlib
import random
import socket
import ssl
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from OpenSSL import SSL

from pubsub.errors import ClosedState
from pubsub.transport import tls_protocol
from pubsub.transport.compiled_tls import RecordLayer, record_layer
from pubsub.transport.tcp import input_silence
from pubsub.transport.tls_records import PIECE, TlsRecords
from tests.server.revocations import KINDS, Changing
from tests.support.certs import Authority
from tests.support.needs.router import native_backend
from tests.support.patience import until
from tests.support.ports import free_port
from tests.support.tls_peer import client_context
from tests.transport.programs import run
from tests.transport.tls_keys import Keys

HELLO = b'CONNECT {"verbose":false}\r\nSUB a 1\r\nPING\r\n'
PING, PONG = b"PING\r\n", b"PONG\r\n"
#: many times what the sockets of these tests hold
LARGE = random.Random(1).randbytes(900_000)


def pub(payload: bytes) -> bytes:
    return b"PUB a %d\r\n%b\r\n" % (len(payload), payload)


def msg(payload: bytes) -> bytes:
    return b"MSG a 1 %d\r\n%b\r\n" % (len(payload), payload)


class Client:
    """A client that reads only when the test waits for something."""

    #: the server's side
    connection: Any

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.input, self.output = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.input, self.output, server_hostname="localhost")
        self.received = b""
        self.is_notified = self.is_closed = False

    def fetch(self) -> int:
        """Read the socket; return the number of bytes that are not decrypted."""
        with contextlib.suppress(BlockingIOError):
            while data := self.socket.recv(1 << 20):
                self.input.write(data)
            self.is_closed = True
        return self.input.pending

    def shake_hands(self) -> bool:
        """Take a step. With TLS 1.3, the last message is sent with the first data."""
        self.fetch()
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            self.socket.sendall(self.output.read())
            return False
        return True

    def records(self, *pieces: bytes, last: bool = False) -> bytes:
        for piece in pieces:
            self.tls.write(piece)
        if last:
            with contextlib.suppress(ssl.SSLWantReadError):
                self.tls.unwrap()
        return self.output.read()

    async def send(self, data: bytes) -> None:
        def is_sent() -> bool:
            nonlocal data
            with contextlib.suppress(BlockingIOError):
                data = data[self.socket.send(data) :]
            return not data

        await until(is_sent)

    async def send_alone(self, data: bytes) -> None:
        """Send bytes, and wait until the server has read them."""

        def is_read() -> bool:
            with contextlib.suppress(BlockingIOError):
                return not self.connection.transport.socket.recv(1, socket.MSG_PEEK)
            return True

        await self.send(data)
        await until(is_read)

    async def read(self, end: bytes | None = PONG) -> bytes:
        """Read until ``end`` has arrived, or until the server has closed."""

        def is_complete() -> bool:
            self.fetch()
            with contextlib.suppress(ssl.SSLWantReadError):
                with contextlib.suppress(ssl.SSLZeroReturnError):
                    while data := self.tls.read(1 << 14):
                        self.received += data
                self.is_notified = True
            return self.is_closed or (end is not None and end in self.received)

        await until(is_complete)
        received, self.received = self.received, b""
        return received


class Site:
    """Servers with one certificate, and their clients."""

    def __init__(self, folder: Path, router: str) -> None:
        self.ca, self.router = Authority(folder), router
        own = self.ca.issue("own", both=True)
        self.tls = (
            f'cert_file: "{own.cert_file}", key_file: "{own.key_file}"'
            f', ca_file: "{self.ca.cert_file}", timeout: 60'
        )
        self.servers: list[Any] = []
        self.clients: list[Client] = []

    async def start(self, more: str = "") -> Any:
        text = f"router: {self.router}, tls {{ {self.tls}, handshake_first: true }}\n{more}"
        self.servers.append(Changing(text).server)
        await self.servers[-1].open()
        return self.servers[-1]

    async def dial(self, version: str = "", port: int = 0, keys: Path | None = None) -> Client:
        server = self.servers[-1] if self.servers else await self.start()
        context = client_context(self.ca.cert_file, version=version)
        if keys is not None:
            context.keylog_filename = str(keys)
        self.clients.append(client := Client(port or server.port, context))
        await until(client.shake_hands)
        client.connection = max(server.registry.open.values(), key=lambda each: each.cid)
        client.connection.transport.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)
        return client

    async def join(self, version: str = "", keys: Path | None = None) -> Client:
        client = await self.dial(version, keys=keys)
        await client.send(client.records(HELLO))
        await client.read(b"\r\n")
        await client.send(client.records(pub(b"marker")))
        await client.read(b"marker\r\n")
        # no PING of the server comes between the bytes that a test expects
        client.connection.context.deadlines.cancel(client.connection.ping_deadline)
        client.connection.ping_deadline = None
        assert client.connection.native == (self.router == "native")
        return client


@pytest.fixture(params=["native", "python"])
def router(request: pytest.FixtureRequest) -> str:
    """Separate from ``site``, since pytest-twisted turns a skip in a fixture into an error."""
    if request.param == "native":
        native_backend()
    return request.param


@pytest_twisted.async_yield_fixture()
async def site(router: str, tmp_path: Path) -> AsyncIterator[Site]:
    made = Site(tmp_path, router)
    yield made
    for client in made.clients:
        client.socket.close()
    for server in reversed(made.servers):
        await server.close()


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("version", ["1.2", "1.3"])
async def test_records_arrive_one_byte_at_a_time(site: Site, version: str) -> None:
    client = await site.join(version)
    for byte in client.records(b"PI", b"NG\r\n"):
        await client.send_alone(bytes([byte]))
    assert await client.read() == PONG


@pytest.mark.parametrize("first", [b"\x16\x03\x01\x01\x01", b"\x81\x04\x01\x03\x03"])
@pytest.mark.parametrize("create", [TlsRecords, record_layer().create], ids=["python", "chosen"])
def test_records_are_counted_wherever_a_read_ends(create: Any, first: bytes) -> None:
    """The first one may have the format of SSL 2."""
    parts = [first + b"\xff" * 257, b"\x17\x03\x03\x00\x00", b"\x17\x03\x03\x00\x02\xff\xff"]
    data, owners = b"".join(parts), [part for part in parts for _ in part]
    tls = SSL.Connection(SSL.Context(SSL.TLS_METHOD))
    for size in range(1, len(data) + 1):
        records = create(tls)
        for at in range(0, len(data), size):
            assert records.count(data[at : at + size]) == len(set(owners[at : at + size]))


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("cut", [0, 3, 9])
async def test_data_arrives_with_the_end_of_the_handshake(site: Site, cut: int) -> None:
    """The read ends after a record, in a header, or in the content."""
    client = await site.dial("1.3")
    first, second = client.records(HELLO), client.records(pub(b"one"), pub(b"two"), pub(b"end"))
    await client.send_alone(first + second[:cut])
    await client.send(second[cut:])
    assert msg(b"one") + msg(b"two") in await client.read(b"end\r\n")


@pytest_twisted.ensureDeferred
async def test_handshake_begins_in_the_read_of_a_proxy_header(site: Site) -> None:
    server = await site.start("proxy_protocol: true")
    site.clients.append(client := Client(server.port, client_context(site.ca.cert_file)))
    client.output.write(b"PROXY TCP4 192.0.2.7 192.0.2.1 1234 4222\r\n")
    await until(client.shake_hands)
    await client.send(client.records(HELLO))
    await client.read(b"\r\n")
    await client.send(client.records(pub(b"one"), pub(b"end")))
    assert msg(b"one") in await client.read(b"end\r\n")


@pytest_twisted.ensureDeferred
async def test_only_an_incomplete_record_costs_an_exception(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_protocol, "record_layer", lambda: RecordLayer(TlsRecords, ""))
    raised = []

    def trace(frame: Any, event: str, argument: Any) -> Callable[..., Any] | None:
        if event == "exception":
            raised.append(argument[0])
        return trace if frame.f_code.co_filename == SSL.__file__ else None

    client, before = await site.join(), sys.gettrace()
    sys.settrace(trace)
    try:
        for pieces in ([PING], [b"P", b"I", b"NG\r\n"]):
            await client.send(client.records(*pieces))
            assert (await client.read(), raised) == (PONG, [])
        await client.send_alone(client.records(PING)[:-1])
    finally:
        sys.settrace(before)
    assert SSL.WantReadError in raised


@pytest_twisted.ensureDeferred
async def test_compiled_router_calls_no_python_for_records(site: Site) -> None:
    client, before, called = await site.join(), sys.getprofile(), set()
    data = client.records(pub(b"x" * 20_000), pub(b"end"))
    sys.setprofile(lambda frame, *_: called.add(frame.f_code.co_name))
    try:
        await client.send_alone(data[:100])
        await client.send(data[100:])
        await client.read(b"end\r\n")
    finally:
        sys.setprofile(before)
    is_native = called.isdisjoint({"decrypt", "encrypt", "attend", "transmit"})
    assert is_native == (site.router == "native")


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("mutual", [False, True])
async def test_keys_are_updated(site: Site, tmp_path: Path, mutual: bool) -> None:
    """In a read of its own, between other records, and while output waits."""
    client = await site.join("1.3", tmp_path / "keys")
    keys = Keys(tmp_path / "keys", "CLIENT", client.connection.tls.cipher_suite, 2)

    def update() -> bytes:
        record = keys.record(bytes([24, 0, 0, 1, mutual]), b"\x16")
        keys.update()
        return record

    await client.send_alone(update())
    await client.send(keys.record(b"PI") + update() + keys.record(b"NG\r\n"))
    # the server's own update is a record of 27 bytes, the PONG one of 28
    await until(client.fetch)
    assert (client.fetch() > 28, await client.read()) == (mutual, PONG)
    data = pub(LARGE)
    await client.send(
        b"".join(keys.record(data[at : at + 9000]) for at in range(0, len(data), 9000))
    )
    await until(lambda: client.connection.link.blocked_since)
    await client.send_alone(update() + keys.record(PING))
    assert await client.read() == msg(LARGE) + PONG


async def amid_a_key_update(site: Site, log: Path, *payloads: bytes):
    """Return a client that has begun a key update before these deliveries, and its keys."""
    other = await site.join()
    await other.send(other.records(b"UNSUB 1\r\n", PING))
    assert await other.read() == PONG
    client = await site.join("1.3", log)
    keys = Keys(log, "CLIENT", client.connection.tls.cipher_suite, 2)
    await client.send_alone(keys.record(bytes([24, 0, 0, 1]), b"\x16"))
    await other.send(other.records(*map(pub, payloads), PING))
    assert await other.read() == PONG
    return client, keys


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("is_alone", [False, True])
async def test_output_waits_for_the_rest_of_a_key_update(site: Site, tmp_path, is_alone) -> None:
    """OpenSSL encrypts nothing until the update is complete."""
    payloads = [b"first", LARGE, b"last"]
    client, keys = await amid_a_key_update(site, tmp_path / "keys", *payloads)
    rest = keys.record(b"\0", b"\x16")
    keys.update()
    await client.send_alone(rest if is_alone else rest + keys.record(PING))
    end = msg(b"last") if is_alone else PONG
    assert await client.read(end) == b"".join(map(msg, payloads)) + (b"" if is_alone else PONG)


@pytest_twisted.ensureDeferred
async def test_output_amid_a_key_update_is_bounded(site: Site, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("pubsub.transport.tls_protocol._MOST_HELD", len(msg(b"next")))
    client, _ = await amid_a_key_update(site, tmp_path / "keys", b"next", b"more")
    assert await client.read(b"next\r\n") == b""


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("closes", [False, True])
async def test_output_waits_for_a_client_that_does_not_read(site: Site, closes: bool) -> None:
    """If the server closes meanwhile, close_notify follows all of it."""
    client = await site.join()
    link, transport = client.connection.link, client.connection.transport
    await client.send(client.records(pub(LARGE) * 3))
    await until(lambda: link.counters().out_msgs == 4 and link.blocked_since)
    assert link.pending_bytes > len(LARGE)
    if site.router == "native":
        assert transport._tempDataLen < PIECE + 200
    if closes:
        client.connection.close(ClosedState.KICKED)
        assert await client.read(None) == msg(LARGE) * 3
    else:
        await client.send(client.records(PING))
        assert await client.read() == msg(LARGE) * 3 + PONG
        await until(lambda: not link.blocked_since)
    assert client.is_notified == closes


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize(
    ("option", "state"),
    [
        ('write_deadline: "50ms"', ClosedState.SLOW_CONSUMER_WRITE_DEADLINE),
        ("max_pending: 1MB", ClosedState.SLOW_CONSUMER_PENDING_BYTES),
    ],
)
async def test_slow_consumer_is_closed(site: Site, option: str, state: ClosedState) -> None:
    await site.start(option)
    slow, fast = await site.join(), await site.join()
    await fast.send(fast.records(b"UNSUB 1\r\n", pub(LARGE) * 3, PING))
    assert await fast.read() == PONG
    await until(lambda: not slow.connection.connected)
    assert (slow.connection.closed_state, fast.connection.closed_state) == (state, None)


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("notifies", [False, True])
async def test_input_before_the_end_is_processed(site: Site, version: str, notifies: bool) -> None:
    """Even if that takes several turns. The server answers close_notify with its own."""
    client = await site.join(version)
    slow = b"".join(b"SUB %d.* s%d\r\n" % (number, number) for number in range(2500))
    await client.send(client.records(slow, pub(b"last"), last=notifies))
    if not notifies:
        client.socket.shutdown(socket.SHUT_WR)
    assert (await client.read(None), client.is_notified) == (msg(b"last"), notifies)
    assert client.connection.closed_state is ClosedState.CLIENT_CLOSED


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("notifies", [False, True])
@pytest.mark.parametrize("reads", [False, True])
async def test_pending_output_follows_the_end_of_input(
    site: Site, notifies: bool, reads: bool
) -> None:
    """A client that never reads it is closed all the same."""
    await site.start("" if reads else "write_deadline: 1s")
    client = await site.join()
    await client.send(client.records(pub(LARGE) * 3, last=notifies))
    client.socket.shutdown(socket.SHUT_WR)
    await until(lambda: client.connection.closed_state)
    if reads:
        assert await client.read(None) == msg(LARGE) * 3
        assert client.connection.closed_state is ClosedState.CLIENT_CLOSED
    await until(lambda: not client.connection.connected)


@pytest_twisted.ensureDeferred
async def test_changed_record_closes_after_the_earlier_ones(site: Site) -> None:
    client, other = await site.join(), await site.join()
    data = client.records(pub(b"good"), pub(b"changed"))
    await client.send(data[:-1] + bytes([data[-1] ^ 1]) + client.records(pub(b"later")))
    with pytest.raises(ssl.SSLError, match=r"(?i)bad.record.mac"):
        await client.read(None)
    await until(lambda: not client.connection.connected)
    assert client.connection.closed_state is ClosedState.READ_ERROR
    await other.send(other.records(PING))
    assert await other.read() == msg(b"good") + PONG


@pytest_twisted.ensureDeferred
async def test_mqtt_client_is_served_and_gets_close_notify(site: Site, tmp_path: Path) -> None:
    port = free_port()
    await site.start(
        f'server_name: s, jetstream {{ store_dir: "{tmp_path.as_posix()}" }}\n'
        f'mqtt {{ listen: "127.0.0.1:{port}", tls {{ {site.tls} }} }}'
    )
    # so many that a thread would write the output of plain connections
    clients = site.clients
    for _ in range(40):
        client = await site.dial(port=port)
        await client.send(client.records(b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0"))
        await client.send(client.records(b"\x82\x06\0\x01\0\x01t\0"))
    for client in clients:
        assert await client.read(b"\x01\0") == b"\x20\x02\0\0\x90\x03\0\x01\0"
        assert client.connection.native == (site.router == "native")
    await client.send(client.records(publish := b"\x30\x05\0\x01thi"))
    assert [await each.read(b"hi") for each in clients] == [publish] * 40
    await client.send(client.records(b"\xe0\0"))
    assert (await client.read(None), client.is_notified) == (b"", True)


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize(
    ("name", "compression"),
    [
        ("gateway", ""),
        *((name, mode) for name in ("route", "leaf node") for mode in ("off", "fast")),
    ],
)
async def test_servers_are_linked(site: Site, name: str, compression: str) -> None:
    """Both ends know when bytes have last arrived, even if they were not read."""
    kind, more = KINDS[name], f"tls {{ {site.tls} }}"
    more += f", compression: {compression}" if compression else ""
    first = await site.start(kind.listener.replace("MORE", more))
    near = await site.join()
    second = await site.start(
        kind.dialler.replace("PORT", str(kind.port(first))).replace("MORE", more)
    )
    await until(lambda: kind.links(first) and second.router.has_interest("$G", b"a"))
    far = await site.dial()
    await far.send(far.records(b"CONNECT {}\r\n", pub(LARGE)))
    await until(lambda: near.connection.link.counters().out_msgs == 2)
    await near.send(near.records(pub(b"end")))
    assert msg(LARGE) in await near.read(b"end\r\n")
    ends = [kind.links(first)[0], kind.links(second)[-1]]
    assert [end.native for end in ends] == [site.router == "native" and compression != "fast"] * 2
    if sys.platform == "linux":
        await check_silence(*ends)
        await check_silence(*reversed(ends))


async def check_silence(end: Any, other: Any) -> None:
    def silence() -> float:
        seconds = input_silence(end.transport)
        assert seconds is not None
        return seconds

    def ends_with_input() -> bool:
        before = silence()
        other.link.write(PONG)
        other.link.flush()
        return silence() < before

    await until(lambda: silence() > 0.02)
    await until(ends_with_input)


#: Ten publishers send before one turn of the compiled reactor; prints what the first record to a
#: subscriber contains. Then each sends more than a turn has time for, and ends TLS.
TURN = """
import pathlib, sys
from pubsub.transport.reactor import install
install()
from twisted.internet import task
from tests.transport.test_routed_tls import *

async def main(reactor):
    site = Site(pathlib.Path(sys.argv[1]), "native")
    publishers = []
    for _ in range(10):
        publishers.append(each := await site.join())
        await each.send_alone(each.records(b"UNSUB 1\\r\\n"))
    reader = await site.join()
    for each in publishers:
        each.socket.sendall(each.records(pub(b"x")))
    await until(reader.fetch)
    print(reader.tls.read().count(b"MSG"))
    for each in publishers:
        await each.send(each.records(*[pub(b"x")] * 2000, last=True))
    for each in publishers:
        assert (await each.read(None), each.is_notified) == (b"", True)
    await reader.send(reader.records(PING))
    print((await reader.read()).count(b"MSG"))

task.react(main)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="the compiled reactor needs epoll")
def test_compiled_reactor_flushes_once_in_a_turn(tmp_path: Path) -> None:
    native_backend()
    assert run(TURN, (str(tmp_path),)).split() == ["10", "20000"]
