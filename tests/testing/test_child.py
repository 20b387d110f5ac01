"""A server in a child process, and the errors that a test suite receives if the server fails."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sys
import urllib.request
from pathlib import Path

import nats
import pytest
from nats.aio.msg import Msg

from pubsub.testing.child import ChildServer, ServerFailed
from tests.support.patience import PATIENCE, wait_for

posix = pytest.mark.skipif(sys.platform == "win32", reason="needs signals, or POSIX's TIME_WAIT")


def _info(server: ChildServer) -> bytes:
    with socket.create_connection((server.host, server.port), timeout=PATIENCE) as connection:
        return connection.makefile("rb").readline()


def test_nats_py_publishes_subscribes_and_requests(tmp_path: Path) -> None:
    async def converse(url: str) -> tuple[bytes, bytes]:
        client = await nats.connect(url)
        subscription = await client.subscribe("greet.*")

        async def answer(message: Msg) -> None:
            await message.respond(message.data[::-1])

        await client.subscribe("reverse", cb=answer)
        await client.publish("greet.joe", b"hello", headers={"Lang": "en"})
        received = await subscription.next_msg()
        assert received.headers == {"Lang": "en"}
        reply = await client.request("reverse", b"stressed")
        await client.drain()
        return received.data, reply.data

    with ChildServer(tmp_path) as server:
        assert asyncio.run(converse(server.url)) == (b"hello", b"desserts")


def test_server_reports_its_addresses(tmp_path: Path) -> None:
    with ChildServer(tmp_path, args=["-m", "-1"]) as server:
        assert server.url == f"nats://{server.host}:{server.port}"
        assert _info(server).startswith(b"INFO {")
        with urllib.request.urlopen(f"{server.http_url}/varz") as page:
            assert b'"max_payload"' in page.read()
        assert f"[{server.pid}]" in server.log
        assert "Server is ready" in server.log


def test_two_servers_use_different_ports(tmp_path: Path) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    with ChildServer(tmp_path / "one") as one, ChildServer(tmp_path / "two") as two:
        assert one.port != two.port


def test_configuration_and_flags_are_applied(tmp_path: Path) -> None:
    with ChildServer(tmp_path, "max_payload: 4096", ["-n", "nina"]) as server:
        info = _info(server)
    assert b'"max_payload":4096' in info
    assert b'"server_name":"nina"' in info


@posix
@pytest.mark.parametrize("end", [ChildServer.stop, ChildServer.kill])
def test_ports_stay_reserved_until_the_next_start(tmp_path: Path, end) -> None:
    with ChildServer(tmp_path, mqtt=True) as server:
        ports = server.port, server.mqtt_port
        end(server)
        for port in ports:
            with socket.socket() as other, pytest.raises(OSError, match="in use"):
                other.bind((server.host, port))
        server.start()
        assert (server.port, server.mqtt_port) == ports


def test_restart_keeps_the_port(tmp_path: Path) -> None:
    with ChildServer(tmp_path) as server:
        port, pid = server.port, server.pid
        server.restart()
        assert server.port == port
        assert server.pid != pid
        assert _info(server).startswith(b"INFO ")


def test_killed_server_can_be_started_again(tmp_path: Path) -> None:
    server = ChildServer(tmp_path).start()
    server.kill()
    assert not server.running
    with pytest.raises(ConnectionRefusedError):
        _info(server)
    server.start()
    assert _info(server).startswith(b"INFO ")
    server.stop()
    server.stop()


def test_second_start_is_refused(tmp_path: Path) -> None:
    with ChildServer(tmp_path) as server, pytest.raises(ServerFailed, match="already running"):
        server.start()


def test_reload_waits_until_the_configuration_applies(tmp_path: Path) -> None:
    with ChildServer(tmp_path, "max_payload: 4096") as server:
        server.reload("max_payload: 8192")
        assert b'"max_payload":8192' in _info(server)


def test_refused_reload_raises_with_the_log(tmp_path: Path) -> None:
    with ChildServer(tmp_path, "max_payload: 4096") as server:
        with pytest.raises(ServerFailed, match="did not reload") as caught:
            server.reload("max_payload: many")
        assert "Failed to reload" in str(caught.value)
        assert b'"max_payload":4096' in _info(server)


def test_reload_without_a_configuration_is_refused(tmp_path: Path) -> None:
    with (
        ChildServer(tmp_path) as server,
        pytest.raises(ServerFailed, match="without a configuration"),
    ):
        server.reload("debug: true")


def test_failed_start_raises_with_the_log(tmp_path: Path) -> None:
    server = ChildServer(tmp_path, "max_payload: {")
    with pytest.raises(ServerFailed, match="at its start") as caught:
        server.start()
    assert "server.conf" in str(caught.value)
    assert not server.running


@posix
def test_stop_raises_if_the_server_has_died(tmp_path: Path) -> None:
    server = ChildServer(tmp_path).start()
    os.kill(server.pid, signal.SIGKILL)
    wait_for(lambda: not server.running, "its end")
    with pytest.raises(ServerFailed, match="died with code -9"):
        server.stop()


@posix
def test_guard_ends_with_its_server(tmp_path: Path) -> None:
    server = _stub(tmp_path).start()
    guard = server._guard
    assert guard is not None
    assert guard.poll() is None
    os.kill(server.pid, signal.SIGKILL)
    os.waitid(os.P_PID, server.pid, os.WEXITED | os.WNOWAIT)
    assert not server.running
    assert guard.returncode == -signal.SIGKILL


def test_exception_in_the_test_stops_the_server(tmp_path: Path) -> None:
    with pytest.raises(KeyError), ChildServer(tmp_path) as server:
        raise KeyError
    assert not server.running


def test_http_url_without_monitoring_raises(tmp_path: Path) -> None:
    with ChildServer(tmp_path) as server, pytest.raises(ServerFailed, match="no monitoring port"):
        _ = server.http_url


def test_before_start_log_is_empty_and_pid_raises(tmp_path: Path) -> None:
    server = ChildServer(tmp_path)
    assert server.log == ""
    with pytest.raises(ServerFailed, match="not running"):
        _ = server.pid


_STUB = """
import json, pathlib, os, signal, sys, time
if "{end}" != "deaf":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit({code}))
else:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
print("{log}", flush=True)
directory = pathlib.Path(sys.argv[sys.argv.index("--ports_file_dir") + 1])
text = json.dumps({{"nats": ["nats://127.0.0.1:1"]}})
if "{end}" != "mute":
    (directory / f"stub_{{os.getpid()}}.ports").write_text(text[:5])
    (directory / f"stub_{{os.getpid()}}.ports").write_text(text)
while True:
    # not signal.pause(), which waits for ever after a signal that came just before it
    time.sleep(0.05)
"""


def _stub(directory: Path, end: str = "", code: int = 0, log: str = "") -> ChildServer:
    """Create a program with configurable misbehaviour."""
    script = _STUB.format(end=end, code=code, log=log)
    return ChildServer(directory, command=[sys.executable, "-c", script])


@posix
def test_missing_program_is_named(tmp_path: Path) -> None:
    server = ChildServer(tmp_path, command=["./no-such-server", "-DV"])
    with pytest.raises(ServerFailed, match=r"^cannot run \./no-such-server: No such file"):
        server.start()
    assert not server.running
    server.stop()


@posix
def test_exit_with_an_error_code_raises(tmp_path: Path) -> None:
    with pytest.raises(ServerFailed, match="ended with code 3 on SIGTERM"):
        _stub(tmp_path, code=3).start().stop()


@posix
def test_logged_exception_raises(tmp_path: Path) -> None:
    server = _stub(tmp_path, log="Traceback (most recent call last):").start()
    with pytest.raises(ServerFailed, match="logged an exception"):
        server.stop()


@posix
def test_server_that_ignores_sigterm_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pubsub.testing.child.STOP_TIMEOUT", 0.05)
    server = _stub(tmp_path, end="deaf").start()
    with pytest.raises(ServerFailed, match=r"did not end 0\.05 s after SIGTERM"):
        server.stop()
    assert not server.running


def test_server_that_is_never_ready_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pubsub.testing.child.START_TIMEOUT", 0.05)
    server = _stub(tmp_path, end="mute")
    with pytest.raises(ServerFailed, match=r"was not ready after 0\.05 s"):
        server.start()
    assert not server.running


def test_mistyped_path_is_not_taken_for_a_text(tmp_path: Path) -> None:
    with pytest.raises(ServerFailed, match=r"cannot use the configuration: .*absent\.conf"):
        ChildServer(tmp_path, "deploy/absent.conf")
