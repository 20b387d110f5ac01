"""What macOS does differently, simulated by hiding what only Linux has."""

from __future__ import annotations

import errno
import fcntl
import os
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from pubsub.durable import sync_data, sync_file
from pubsub.extensions import are_enabled
from pubsub.process.limits import raise_descriptor_limit
from pubsub.router.native.backend import NativeBackend
from tests.patience import PATIENCE

SERVER = """
import os, select, sys
del select.epoll, os.fdatasync, os.sched_getaffinity
sys.modules["pubsub.router.native.accepting"] = sys.modules["pubsub.router.native.poller"] = None
from twisted.python.runtime import Platform
Platform.isLinux, Platform.isMacOSX = lambda self: False, lambda self: True
from pubsub.main import main
sys.exit(main())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="simulates macOS on Linux")
def test_more_clients_than_select_takes_store_messages(tmp_path, free_port) -> None:
    if raise_descriptor_limit() < 2000:
        pytest.skip("the limit of open files is too low")
    port = free_port()
    flags = ["-a", "127.0.0.1", "-p", str(port), "-js", "-sd", str(tmp_path)]
    with ExitStack() as stack:
        command = [sys.executable, "-c", SERVER, *flags]
        # in the checkout, it would not import the installed package
        server = subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True)
        stack.enter_context(server)
        stack.callback(server.kill)
        log = ""
        while "Server is ready" not in log:
            log += (line := server.stderr.readline())
            assert line, log
        compiled = are_enabled() and not NativeBackend().unavailable()
        assert ("native" in log.partition("Router:")[2].split("\n")[0]) == compiled
        for _ in range(1100):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE))
            client.sendall(b'CONNECT {"verbose":false}\r\n')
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
