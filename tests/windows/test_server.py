"""The installed programs on Windows, as a developer uses them."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import nats
import pytest
from nats.js.errors import APIError

from pubsub.embed import serve
from pubsub.errors import PubSubError
from pubsub.jetstream.store.files import rollover
from pubsub.process.signals import Signals
from pubsub.testing.child import ChildServer, ServerFailed
from pubsub.testing.logged import logged_exception
from tests.jetstream.store.files.damaged import Directory
from tests.launch.embedding.clients import PONG, REFUSED, connected, log_in, store
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, wait_for
from tests.support.tls_peer import client_context

pytestmark = pytest.mark.skipif(sys.platform != "win32", reason="python -m tests.windows runs it")

#: Presses Ctrl+C in the console of the process argv[1].
KEYBOARD = """
import ctypes, signal, sys
signal.signal(signal.SIGINT, signal.SIG_IGN)
kernel = ctypes.windll.kernel32
kernel.FreeConsole()
assert kernel.AttachConsole(int(sys.argv[1])), ctypes.WinError()
assert kernel.GenerateConsoleCtrlEvent(signal.CTRL_C_EVENT, 0), ctypes.WinError()
"""


@contextmanager
def in_console(command, directory):
    """Run a program in a console of its own, until it is ready."""
    log = directory / "output"
    with log.open("wb") as output:
        process = subprocess.Popen(
            [shutil.which(command[0]), *command[1:]],
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            creationflags=subprocess.CREATE_NO_WINDOW,
        )
    try:
        wait_for(lambda: b"Server is ready" in log.read_bytes() or process.poll() is not None)
        assert process.poll() is None, log.read_text()
        yield process
    finally:
        process.kill()
        process.wait()


@pytest.mark.parametrize("command", ["pubsub-server", "twistd pubsub"])
def test_ctrl_c_stops_the_server_cleanly(tmp_path, command):
    flags = ["-a", "127.0.0.1", "-p", "-1", "-js", "-sd", "data"]
    with in_console([*command.split(), *flags], tmp_path) as process:
        marker = tmp_path / "data/pubsub/pubsub-store"
        assert b"closed" not in marker.read_bytes()
        subprocess.run([sys.executable, "-c", KEYBOARD, str(process.pid)], check=True)
        code = process.wait(PATIENCE)
    output = (tmp_path / "output").read_text()
    assert (code, logged_exception(output)) == (0, ""), output
    assert "for development and tests" in output
    assert b"closed" in marker.read_bytes()


def test_ctrl_break_has_the_same_effect():
    """Pressing that key fails under Wine."""
    control, handlers = Mock(), {}
    Signals(control, lambda action: action(), handlers.__setitem__).install()
    handlers[signal.SIGBREAK](signal.SIGBREAK, None)
    control.shutdown.assert_called_once_with()


async def publish_until_killed(server, acknowledged):
    client = await nats.connect(server.url, allow_reconnect=False)
    js, enough = client.jetstream(timeout=PATIENCE), asyncio.Event()
    await js.add_stream(name="S", subjects=["s"])
    goal = len(acknowledged) + 200

    async def publish(number):
        for count in range(10**9):
            data = b"%d\n%d\x1a" % (number, count) * 50
            acknowledged[(await js.publish("s", data)).seq] = data
            if len(acknowledged) >= goal:
                enough.set()

    tasks = [asyncio.create_task(publish(number)) for number in range(8)]
    await asyncio.wait_for(enough.wait(), PATIENCE)
    server.kill()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, client.close(), return_exceptions=True)


async def stored(server, sequences):
    async with await nats.connect(server.url) as client:
        js = client.jetstream(timeout=PATIENCE)
        return {seq: (await js.get_msg("S", seq)).data for seq in sequences}


def test_killed_server_loses_nothing_that_it_has_acknowledged(tmp_path):
    acknowledged = {}
    with ChildServer(tmp_path, jetstream=True) as server:
        for _ in range(2):
            asyncio.run(publish_until_killed(server, acknowledged))
            server.start()
        assert asyncio.run(stored(server, acknowledged)) == acknowledged


def test_second_server_gets_neither_the_store_nor_the_port(tmp_path):
    with serve(jetstream={"store_dir": str(tmp_path / "data")}) as first:
        with pytest.raises(ServerFailed, match="in use by another server"):
            ChildServer(tmp_path, args=["-js", "-sd", str(tmp_path / "data")]).start()
        with pytest.raises(PubSubError, match=str(first.port)):
            serve(port=first.port).start()
        assert asyncio.run(store(first)) == 1


def test_connections_beyond_the_reactor_are_refused_and_the_others_served(tmp_path):
    config = "http_port: -1, authorization { timeout: 600 }"
    with ChildServer(tmp_path, config) as server:

        def connect(port):
            return stack.enter_context(socket.create_connection((server.host, port), PATIENCE))

        with connected(server) as first, ExitStack() as stack:
            assert first.readline() == PONG
            others = [connect(server.port) for _ in range(399)]
            for other in others:
                other.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            for other in others:
                with other.makefile("rb") as lines:
                    assert PONG in lines
            with connect(server.port).makefile("rb") as lines:
                assert b"-ERR 'maximum connections exceeded'\r\n" in lines
            # No option limits the connections that have sent no request yet.
            idle = [connect(urlsplit(server.http_url).port) for _ in range(150)]
            wait_for(lambda: "more than 512 sockets is not available on Windows" in server.log)
            assert idle[-1].recv(1) == b""
            first.send(b"PING\r\n")
            assert next(line for line in first if line != b"PING\r\n") == PONG
        wait_for(lambda: is_served(server))


def is_served(server):
    try:
        return log_in(server) == PONG
    except AssertionError, OSError, StopIteration:
        return False


def test_names_that_windows_confuses_are_refused(tmp_path):
    accounts = {
        name: {"jetstream": "enabled", "users": [{"user": name, "password": "p"}]}
        for name in ("shop", "SHOP", "nul")
    }
    options = {"accounts": accounts, "jetstream": {"store_dir": str(tmp_path)}}

    async def create(user, *names):
        async with await nats.connect(server.url, user=user, password="p") as client:
            for name in names:
                await client.jetstream(timeout=PATIENCE).add_stream(name=name)

    for _ in range(2):
        with serve(**options) as server:
            asyncio.run(create("shop", "a", "A", "AUXILIARY", "x" * 255))
            for user, name, text in (
                ("SHOP", "b", "rename the account SHOP"),
                ("nul", "b", "rename the account nul"),
                ("shop", "AUX", "rename the stream AUX"),
            ):
                with pytest.raises(APIError, match=text):
                    asyncio.run(create(user, name))


def test_stream_is_deleted_although_its_directory_cannot_move(tmp_path, monkeypatch):
    """That is so while one of its files is open, but not under Wine."""
    from pubsub.runtime import portable_files

    def rename(path, new, real=portable_files._rename_now):
        if portable_files.files.path.isdir(path):
            raise PermissionError(13, "Access is denied", path)
        real(path, new)

    async def delete():
        async with await nats.connect(server.url) as client:
            assert await client.jetstream(timeout=PATIENCE).delete_stream("S")

    monkeypatch.setattr(portable_files, "_rename_now", rename)
    with serve(jetstream={"store_dir": str(tmp_path)}) as server:
        assert asyncio.run(store(server)) == 1
        assert [*tmp_path.rglob("*.log")]
        asyncio.run(delete())
        wait_for(lambda: not [*tmp_path.rglob("*.log")])
        assert asyncio.run(store(server)) == 1


def test_segment_is_compressed_although_the_store_has_it_open(tmp_path, monkeypatch):
    for name in ("SMALLEST_SEGMENT", "LARGEST_SEGMENT"):
        monkeypatch.setattr(rollover, name, 1500)
    directory = Directory(tmp_path)
    directory.start()
    stream = directory.create("S")
    directory.publish(40, "S")
    assert directory.read() == [*range(1, 41)]
    first = directory.segments()[0]
    size = first.stat().st_size
    directory.store.compress(stream, True)
    directory.work()
    assert first.stat().st_size < size
    assert (directory.read(), directory.problems()) == ([*range(1, 41)], [])
    directory.stop()


def test_mqtt_reaches_a_websocket_client_with_tls(tmp_path):
    from paho.mqtt.publish import single

    authority = Authority(tmp_path)
    own = authority.issue("own")
    tls = {"cert_file": own.cert_file, "key_file": own.key_file}
    anywhere = {"listen": "127.0.0.1:-1"}

    async def receive(server):
        url = server.listeners["websocket"][0].replace("127.0.0.1", "localhost")
        async with await nats.connect(url, tls=client_context(authority.cert_file)) as client:
            subscription = await client.subscribe("room.1")
            await client.flush()
            port = urlsplit(server.mqtt_url).port
            await asyncio.to_thread(single, "room/1", b"21", 1, hostname="127.0.0.1", port=port)
            return (await subscription.next_msg(PATIENCE)).data

    with serve(jetstream=True, mqtt=anywhere, websocket={**anywhere, "tls": tls}) as server:
        assert asyncio.run(receive(server)) == b"21"


def test_dashboard_and_monitoring_pages_answer():
    def get(path, accept="*/*"):
        with urlopen(Request(server.http_url + path, headers={"Accept": accept})) as answer:
            return answer.headers.get_content_type(), answer.read()

    with serve(jetstream=True, http_port=-1) as server:
        assert asyncio.run(store(server)) == 1
        varz = json.loads(get("/varz")[1])
        assert (varz["max_connections"], varz["mem"] > 10**6) == (400, True)
        assert json.loads(get("/jsz")[1])["messages"] == 1
        assert json.loads(get("/healthz")[1])["status"] == "ok"
        assert b"process_resident_memory_bytes" in get("/metrics")[1]
        script = re.search(rb'src="([^"]*main\.js[^"]*)"', get("/", "text/html")[1])[1]
        assert get(f"/{script.decode()}")[0] == "text/javascript"


def test_plugin_of_another_package_is_found(tmp_path, monkeypatch):
    example = Path(__file__).parents[2] / "examples/authenticator"
    monkeypatch.syspath_prepend(example)
    with ChildServer(tmp_path, example / "server.conf") as server:
        assert log_in(server, user="ann", **{"pass": "secret"}) == PONG
        assert log_in(server, user="ann", **{"pass": "wrong"}) == REFUSED


def test_admin_checks_and_exports_a_store(tmp_path):
    def admin(*arguments):
        done = subprocess.run(["pubsub-admin", *arguments], capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr

    data = str(tmp_path / "data")
    with serve(jetstream={"store_dir": data}) as server:
        asyncio.run(store(server))
        assert "in use" in admin("verify", data)[1]
    for arguments in (("verify", data), ("export", str(tmp_path / "nats"), data)):
        code, output = admin(*arguments)
        assert code == 0, output
    assert [*(tmp_path / "nats").rglob("*.blk")]
