"""What macOS does differently, simulated by hiding what only Linux has."""

from __future__ import annotations

import errno
import fcntl
import os
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from itertools import takewhile
from pathlib import Path

import pytest

from pubsub.router.native.backend import NativeBackend
from pubsub.runtime.durable import sync_data, sync_file
from pubsub.runtime.extensions import are_enabled
from tests.macos.imitation import child_environment
from tests.support.patience import PATIENCE
from tests.support.tiers import TESTS

imitates = pytest.mark.skipif(os.uname().sysname != "Linux", reason="imitates macOS on Linux")

SERVER = "import sys; from pubsub.main import main; sys.exit(main())"
STOCK_REACTOR = "from twisted.internet import kqreactor; kqreactor.install(); "
CONNECT = b'CONNECT {"verbose":false}\r\n'


@contextmanager
def running(directory: Path, port: int, config: str = "", before: str = ""):
    """Yield the process of a server that sees macOS, and the log of its start."""
    (directory / "conf").write_text(f"listen: 127.0.0.1:{port}\n{config}")
    command = [sys.executable, "-c", before + SERVER, "-c", "conf"]
    # in the checkout, it would not import the installed package
    with subprocess.Popen(
        command, cwd=directory, env=child_environment(), stderr=subprocess.PIPE, text=True
    ) as server:
        try:
            log = ""
            while "Server is ready" not in log:
                log += (line := server.stderr.readline())
                assert line, log
            yield server, log
        finally:
            server.kill()


@imitates
def test_imitation_reaches_child_processes() -> None:
    child = (
        "import os, resource, select, sys, tempfile;"
        "print(sys.platform, hasattr(select, 'kqueue'), os.path.exists('/proc/self'),"
        " resource.getrlimit(resource.RLIMIT_NOFILE)[0], len(tempfile.gettempdir()) > 50)"
    )
    parent = (
        "import subprocess, sys; from tests.macos.imitation import imitate_if_asked;"
        f"imitate_if_asked(); subprocess.run([sys.executable, '-c', {child!r}])"
    )
    environment = {**os.environ, "PUBSUB_IMITATE": "macos", "PYTHONPATH": str(TESTS.parent)}
    output = subprocess.check_output([sys.executable, "-c", parent], env=environment)
    assert output == b"darwin True False 256 True\n"


@imitates
@pytest.mark.parametrize(("before", "count"), [("", 1), (STOCK_REACTOR, 0)], ids=["ours", "stock"])
def test_last_message_before_a_reset_is_delivered(tmp_path, free_port, before, count) -> None:
    port = free_port()
    with (
        running(tmp_path, port, before=before) as (server, _),
        socket.create_connection(("127.0.0.1", port), PATIENCE) as reader,
        socket.create_connection(("127.0.0.1", port), PATIENCE) as sender,
        reader.makefile("rb") as lines,
    ):
        # With the INFO unread, closing resets the connection.
        sender.recv(1, socket.MSG_PEEK)
        reader.sendall(CONNECT + b"SUB a 1\r\nPING\r\n")
        assert b"PONG\r\n" in lines
        server.send_signal(signal.SIGSTOP)
        os.waitpid(server.pid, os.WUNTRACED)
        sender.sendall(CONNECT + b"PUB a 4\r\nlast\r\n")
        sender.close()
        server.send_signal(signal.SIGCONT)
        received = []
        # Each PONG takes a turn, and the sender needs one for each of its two operations at most.
        for _ in range(4):
            reader.sendall(b"PING\r\n")
            received += takewhile(b"PONG\r\n".__ne__, lines)
        assert received.count(b"last\r\n") == count


@imitates
@pytest.mark.usefixtures("many_descriptors")
def test_more_clients_than_select_takes_store_messages(tmp_path, free_port) -> None:
    port = free_port()
    with running(tmp_path, port, 'jetstream { store_dir: "js" }') as (_, log), ExitStack() as stack:
        compiled = are_enabled() and not NativeBackend().unavailable()
        assert ("native" in log.partition("Router:")[2].split("\n")[0]) == compiled
        for _ in range(1100):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE))
            client.sendall(CONNECT)
        client.sendall(b'SUB r 1\r\nPUB $JS.API.STREAM.CREATE.S r 12\r\n{"name":"S"}\r\n')
        lines = stack.enter_context(client.makefile("rb"))
        assert any(b"did_create" in line for line in lines)
        client.sendall(b"PUB S r 0\r\n\r\n")
        assert any(b'"seq":1' in line for line in lines)


@pytest.fixture
def calls(monkeypatch) -> list[object]:
    made: list[object] = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda descriptor, command: made.append(command))
    monkeypatch.setattr(os, "fsync", lambda descriptor: made.append("fsync"))
    return made


@pytest.mark.parametrize("sync", [sync_data, sync_file])
def test_sync_empties_the_cache_of_the_drive(calls, sync) -> None:
    sync(3)
    assert calls == [51]


def test_only_a_file_system_without_that_call_gets_fsync(calls, monkeypatch) -> None:
    errors = [errno.ENOTSUP, errno.EIO]

    def fail(descriptor, command):
        raise OSError(errors.pop(0), "no")

    monkeypatch.setattr(fcntl, "fcntl", fail)
    sync_data(3)
    with pytest.raises(OSError, match="Errno 5"):
        sync_data(3)
    assert calls == ["fsync"]
