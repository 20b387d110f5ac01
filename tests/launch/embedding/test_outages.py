"""Logins while the service behind a plugin is unavailable."""

from __future__ import annotations

import sys
import threading
from contextlib import ExitStack, closing

import pytest
from twisted.internet.defer import CancelledError, Deferred, fail

from pubsub.client import departures
from pubsub.embed import serve
from pubsub.errors import AuthenticationFailed, AuthorizationViolation, ClosedState, temporary
from pubsub.interfaces import Identity
from pubsub.plugin_support.threads import MAX_THREADS
from tests.launch.embedding.clients import PONG, REFUSED, TRY_AGAIN, connected, log_in
from tests.mqtt.device import Device, text
from tests.support.client import Client, connect_line
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE, wait_for

PATIENT = {"timeout": PATIENCE}
#: of the password ``root``
HASH = "$2a$04$G0qKiFhYGSIQ6sDLwHUrd.HPz3DGSxId.NVp98EAS7QMjke0YxYhW"


def raising(error):
    def check(*_):
        raise error

    return check


@pytest.mark.parametrize(
    ("authenticate", "is_final"),
    [
        (raising(AuthenticationFailed("wrong password")), True),
        (raising(temporary(AuthenticationFailed("down"))), False),
        (raising(temporary(AuthenticationFailed("down", AuthorizationViolation()))), False),
        (raising(ConnectionRefusedError()), False),
        (lambda _: fail(temporary(AuthenticationFailed("down"))), False),
        (lambda _: fail(ConnectionRefusedError()), False),
        (lambda _: fail(CancelledError()), False),
    ],
)
def test_only_an_unmarked_refusal_is_final(authenticate, is_final, free_port):
    port = free_port()
    mqtt = {"listen": f"127.0.0.1:{port}"}
    with serve(authenticators=[authenticate], jetstream=True, mqtt=mqtt) as server:
        assert log_in(server) == (REFUSED if is_final else TRY_AGAIN)
        for version, final, busy in (4, 5, 3), (5, 0x87, 0x89):
            with closing(Device(port, version)) as device:
                assert device.connect("d").code == (final if is_final else busy)


def test_coroutine_that_awaits_a_deferred_gets_the_remedy(caplog):
    async def check(attempt):
        await Deferred()

    with serve(authenticators=[check], authorization=PATIENT) as server:
        assert log_in(server) == TRY_AGAIN
    assert "returns ensureDeferred(...)" in caplog.text


class Directory:
    """Checks one user in a thread, when ``is_up`` is set."""

    def __init__(self, user, door):
        self.__name__ = user
        self.is_up = threading.Event()
        self.asked, self.begun = [], []
        self._door = door

    def use_threads(self, defer_to_thread):
        self.use_threads = defer_to_thread

    def use_server(self, server):
        self.use_server = server.defer_to_thread

    def authenticate(self, attempt):
        if attempt.connect["user"] != self.__name__:
            return None
        self.asked.append(getattr(self, self._door)(self._ask))
        return self.asked[-1]

    def _ask(self):
        self.begun.append(self)
        self.is_up.wait(PATIENCE)
        return Identity(self.__name__)


def kick_all(server):
    for client in [*server.registry.open.values()]:
        client.close(ClosedState.KICKED)


@pytest.mark.parametrize("door", ["use_threads", "use_server"])
def test_hung_directory_delays_only_its_own_logins(door):
    hung, other = Directory("ann", door), Directory("bob", door)
    other.is_up.set()
    block = {"users": [{"user": "root", "password": HASH}], **PATIENT}
    with serve(authenticators=[hung, other], authorization=block) as server:
        with ExitStack() as clients:
            for _ in range(3 * MAX_THREADS):
                clients.enter_context(connected(server, user="ann"))
            wait_for(lambda: len(hung.asked) == 3 * len(hung.begun) == 3 * MAX_THREADS, "calls")
            assert log_in(server, user="root", **{"pass": "root"}) == PONG
            assert log_in(server, user="bob") == PONG
            server.submit(kick_all).result()
        wait_for(lambda: all(each.called for each in hung.asked), "the end of the clients")
        hung.is_up.set()
        assert log_in(server, user="ann") == PONG
    assert len(hung.begun) == MAX_THREADS + 1


def nats_client(server, port, rest):
    client = Client(server.port)
    client.send(connect_line(user="ann"), rest)
    return client


def mqtt_client(server, port, rest):
    device = Device(port)
    # its length takes two bytes
    device.request(user="ann", password="x" * 200)
    device.socket.sendall(rest)
    return device


@pytest.mark.skipif(sys.platform != "linux", reason="other kernels do not tell")
@pytest.mark.parametrize("router", ["python", "native"])
@pytest.mark.parametrize(
    ("connect", "idle", "publish"),
    [
        (nats_client, b"", b"PUB a 0\r\n\r\n"),
        (nats_client, b"PING\r\n", b"PING\r\nPUB a 0\r\n\r\n"),
        (mqtt_client, b"", b"\x30\x03" + text("a")),
    ],
)
def test_call_of_a_client_that_has_left_is_dropped_unless_it_has_published(
    router, connect, idle, publish, free_port, monkeypatch
):
    def begin(rest):
        count = len(hung.asked)
        client = clients.enter_context(closing(connect(server, port, rest)))
        wait_for(lambda: len(hung.asked) > count, "the call")
        return client

    def note(link, subject, reply, headers, payload):
        seen.append(subject)
        return True

    monkeypatch.setattr(departures, "INTERVAL", 0.01)
    hung, port, seen = Directory("ann", "use_threads"), free_port(), []
    server = serve(
        router=router if router == "python" else native_backend().name,
        authenticators=[hung],
        hooks=[note],
        authorization={"timeout": 10 * PATIENCE},
        jetstream=True,
        mqtt={"listen": f"127.0.0.1:{port}"},
    )
    with server, ExitStack() as clients:
        clients.callback(hung.is_up.set)
        for _ in range(MAX_THREADS):
            begin(idle)
        begin(publish).close()
        begin(idle).close()
        wait_for(lambda: hung.asked[-1].called, "the end of the client")
        assert not any(each.called for each in hung.asked[:-1])
        hung.is_up.set()
        wait_for(lambda: seen == [b"a"], "the message")
    assert len(hung.begun) == MAX_THREADS + 1
