"""An embedded server starts and ends without a trace, and beside others."""

from __future__ import annotations

import asyncio
import gc
import logging
import socket
import subprocess
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from textwrap import dedent

import pytest
from twisted.logger import Logger
from twisted.python import threadable

from pubsub.consensus.library import missing
from pubsub.embed import serve
from pubsub.errors import PubSubError
from pubsub.monitor.dashboard.log import LogTail
from pubsub.server import PubSubServer
from tests.launch.embedding.clients import LOOPS, PONG, connected, log_in, options_of, store
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, wait_for


def run_program(text: str, *arguments: object) -> str:
    command = [sys.executable, "-c", dedent(text), *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout


@pytest.mark.parametrize("run", LOOPS.values(), ids=LOOPS)
def test_servers_run_side_by_side_and_after_one_another(run):
    async def main():
        async with serve(jetstream=True) as one, serve(jetstream=True) as two:
            assert [await store(one), await store(one), await store(two)] == [1, 2, 1]
        async with one:
            return await store(one)

    assert [run(main()), run(main())] == [1, 1]


def test_server_runs_without_epoll_and_the_compiled_router(monkeypatch):
    monkeypatch.delattr("select.epoll", raising=False)
    with serve(jetstream=True, router="python") as server:
        assert "EPoll" not in server.submit(lambda inner: repr(inner.clock)).result()
        assert asyncio.run(store(server)) == 1


def test_threads_have_a_server_each():
    together, io_thread = threading.Barrier(4), threadable.ioThread

    def work(_):
        with serve(jetstream=True) as server:
            together.wait(PATIENCE)
            return [asyncio.run(store(server)) for _ in range(3)]

    with ThreadPoolExecutor(4) as pool:
        assert [*pool.map(work, range(4))] == [[1, 2, 3]] * 4
    assert threadable.ioThread == io_thread


def test_server_never_sees_the_requester_of_another_one():
    seen = []

    def subscribe(inner):
        def received(message):
            other = two.submit(lambda other: other.router.requester()).result()
            seen.extend([other, inner.router.requester() is not None])

        inner.security.access.internal_client("$G").subscribe(b"a", received)

    with serve() as one, serve() as two, connected(one) as client:
        one.submit(subscribe).result()
        client.send(b"PUB a 0\r\n\r\n")
        wait_for(lambda: seen)
    assert seen == [None, True]


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_nothing_is_left_behind(tmp_path):
    """In a new process, in which the global reactor does not run."""
    authority = Authority(tmp_path)
    issued = authority.issue("server")
    program = """
        import asyncio, logging, os, re, signal, socket, ssl, sys, tempfile, threading, time
        from http.client import HTTPSConnection
        from pathlib import Path
        import nats

        def state():
            status = Path("/proc/self/status").read_text()
            masks = [int(m, 16) & 0x7FFFFFFF for m in re.findall(r"Sig[BIC]..:\\s(.*)", status)]
            handlers = [*map(signal.getsignal, range(1, 32)), signal.set_wakeup_fd(-1)]
            return masks, handlers, threading.enumerate(), os.listdir(tempfile.tempdir)

        def descriptors():
            return sorted(os.path.realpath(p) for p in Path("/proc/self/fd").iterdir())

        # asyncio warns about the way in which nats-py ends TLS
        logging.getLogger("asyncio").setLevel(logging.ERROR)
        tempfile.tempdir, ca, cert, key = sys.argv[1:]
        before, context = state(), ssl.create_default_context(cafile=ca)
        from pubsub.embed import serve
        from pubsub.interfaces import Identity

        async def accept(attempt):
            return Identity()

        async def use(server):
            async with await nats.connect(server.url, tls=context) as client:
                js = client.jetstream(timeout=60)
                await js.add_stream(name="S")
                await js.publish("S", b"x")
            page = HTTPSConnection(server.http_url.partition("//")[2], context=context)
            page.request("GET", "/metrics")
            assert page.getresponse().read()
            page.close()

        left = []
        for backend in ("file", "sqlite", "file"):
            with serve(
                jetstream={"backend": backend}, https_port=-1, log_stalls="1m",
                tls={"cert_file": cert, "key_file": key, "timeout": 30}, authenticators=[accept],
            ) as server:
                asyncio.run(use(server))
                assert state() != before and state()[:2] == before[:2]
            assert state() == before, state()
            left.append(descriptors())
        assert left[0] == left[2] and "socket" not in str(left), left
        # threads that Python does not know; the kernel removes one a moment after its end
        while len(os.listdir("/proc/self/task")) > 1:
            time.sleep(0.01)
        from twisted.internet import reactor
        print(reactor.getDelayedCalls(), "libraft" in Path("/proc/self/maps").read_text())
    """
    files = authority.cert_file, issued.cert_file, issued.key_file
    assert run_program(program, tmp_path, *files) == "[] False\n"


def test_server_survives_a_fork_and_stops_at_the_exit():
    directory = run_program("""
        import os, socket, sys, warnings
        from pubsub.embed import serve

        warnings.simplefilter("ignore", DeprecationWarning)
        server = serve(jetstream=True).start()
        if not os.fork():
            server.stop()
            sys.exit(server.running)
        assert os.wait()[1] == 0
        assert socket.create_connection((server.host, server.port)).recv(4) == b"INFO"
        directory = server.submit(lambda inner: inner.options.jetstream.store_dir).result()
        assert os.listdir(directory)
        print(directory, end="")
    """)
    assert not Path(directory).exists()


def test_pings_go_on_while_the_application_computes():
    """Another process gets answers, and the server's own PINGs, from a loop that never yields."""
    peer = """if True:
        import socket, sys
        stream = socket.create_connection(("127.0.0.1", sys.argv[1]), 60).makefile("rwb", 0)
        stream.write(b'CONNECT {"verbose":false}\\r\\n')
        for _ in range(3):
            assert b"PING\\r\\n" in stream
            stream.write(b"PONG\\r\\nPING\\r\\n")
            assert b"PONG\\r\\n" in stream
    """

    async def main():
        async with serve(ping_interval="50ms", ping_max=1000) as server:
            turned = asyncio.create_task(asyncio.sleep(0))
            with subprocess.Popen([sys.executable, "-Sc", peer, str(server.port)]) as process:
                while process.poll() is None:
                    sum(number for number in range(200_000))
            return process.returncode, turned.done()

    assert asyncio.run(main()) == (0, False)


@pytest.mark.parametrize("moment", ["start", "body", "again and again"])
def test_cancelled_task_stops_its_server(moment):
    server, threads = serve(jetstream=True), set(threading.enumerate())

    async def use():
        async with server:
            await asyncio.Event().wait()

    async def main():
        task = asyncio.create_task(use())
        await asyncio.sleep(0)
        while moment != "start" and not server.running:
            await asyncio.sleep(0.001)
        while task.cancel() and moment == "again and again":
            await asyncio.sleep(0)
        await asyncio.wait([task])
        return task.cancelled(), server.running, set(threading.enumerate()) - threads

    assert asyncio.run(main()) == (True, False, set())


def test_end_closes_clients_and_frees_port_and_store(tmp_path, free_port):
    server = serve(port=free_port(), jetstream=True, store_dir=tmp_path)
    for sequence in (1, 2):
        with server, connected(server) as client:
            assert asyncio.run(store(server)) == sequence
            server.stop()
            assert client.read().startswith(PONG)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((server.host, server.port))


@pytest.mark.parametrize("backend", ["file", "sqlite"])
def test_port_or_store_in_use_is_an_error(tmp_path, backend):
    threads, block = set(threading.enumerate()), {"backend": backend}
    with serve(jetstream=block, store_dir=tmp_path) as first:
        with pytest.raises(PubSubError, match="already in use"):
            serve(port=first.port, jetstream=block).start()
        with pytest.raises(PubSubError, match=r"in use by another server.* connect each to"):
            serve(jetstream=block, store_dir=tmp_path).start()
        assert asyncio.run(store(first)) == 1
    assert set(threading.enumerate()) <= threads


def test_store_opens_after_a_start_with_the_wrong_key(tmp_path):
    server = serve(jetstream={"key": "right"}, store_dir=tmp_path)
    for sequence in (1, 2):
        with server:
            assert asyncio.run(store(server)) == sequence
        with pytest.raises(PubSubError, match="key"):
            serve(jetstream={"key": "wrong"}, store_dir=tmp_path).start()


def test_memory_of_a_stopped_server_is_freed():
    with serve(jetstream=True) as server:
        asyncio.run(store(server))
        streams = server.submit(lambda inner: weakref.ref(inner.jetstream)).result()
    gc.collect()
    assert streams() is None


@pytest.mark.slow
def test_threads_of_postgresql_end_with_the_server():
    from tests.support import databases

    if reason := databases.missing():
        pytest.skip(reason)
    database = databases.database()
    url, threads = database.url_of(database.new_database()), set(threading.enumerate())
    for sequence in (1, 2):
        with serve(jetstream={"backend": "postgresql", "backend_options": {"url": url}}) as server:
            assert asyncio.run(store(server)) == sequence
        assert set(threading.enumerate()) <= threads


def test_wrong_use_is_named():
    server = serve()
    with pytest.raises(PubSubError, match="with statement"):
        _ = server.url
    with server:
        assert repr(server) == f"<EmbeddedServer nats://127.0.0.1:{server.port}>"
        with pytest.raises(PubSubError, match="already running"):
            server.start()
        with pytest.raises(PubSubError, match="set http_port"):
            _ = server.http_url
        assert isinstance(server.submit(lambda inner: 1 / 0).exception(), ZeroDivisionError)
        assert log_in(server) == PONG
    with pytest.raises(PubSubError, match="not running"):
        options_of(server)


def test_server_may_end_from_inside():
    server = serve()
    for end in (PubSubServer.enter_lame_duck, lambda inner: server.stop()):
        with server:
            assert server.submit(end).exception(PATIENCE) is None
            wait_for(lambda: not server.running)


def test_each_server_has_its_own_log(tmp_path, caplog):
    caplog.set_level(logging.INFO, "pubsub")
    with serve(log_file=tmp_path / "log") as one, serve() as two:
        tail = one.submit(lambda inner: LogTail()).result()
        tail.start()
        one.submit(lambda inner: inner.clock.callInThread(Logger().warn, "of one"))
        two.submit(lambda inner: Logger().warn("of two")).result()
        Logger().warn("of the application")
        wait_for(lambda: tail.lines)
        shown = [line["text"] for line in tail.lines]
        tail.stop()
    assert shown == ["of one"]
    written = (tmp_path / "log").read_text().splitlines()
    assert [line.partition("[WRN] ")[2] for line in written if "WRN" in line] == ["of one"]
    assert [r.message for r in caplog.records if r.levelname == "WARNING"] == ["of two"]
    assert caplog.messages.count("Server is ready") == 1


def test_https_requests_need_no_global_reactor(tmp_path):
    """Account resolvers, OCSP and plugins make them."""
    from twisted.internet.ssl import Certificate
    from twisted.web.client import BrowserLikePolicyForHTTPS

    from pubsub.transport.http_agent import create_agent

    authority, answers = Authority(tmp_path), []
    issued = authority.issue("server")
    policy = BrowserLikePolicyForHTTPS(Certificate.loadPEM(Path(authority.cert_file).read_bytes()))

    def request(inner):
        agent = create_agent(inner.clock, policy=policy)
        agent.request(b"GET", f"{server.http_url}/healthz".encode()).addBoth(answers.append)

    tls = {"cert_file": issued.cert_file, "key_file": issued.key_file, "timeout": 30}
    with serve(https_port=-1, tls=tls) as server:
        server.submit(request).result()
        wait_for(lambda: answers)
    assert answers[0].code == 200


@pytest.mark.slow
@pytest.mark.skipif(missing() is not None, reason="needs the Raft library")
def test_embedded_servers_replicate_a_stream(free_port):
    """In a process of its own, which keeps the threads of the Raft library."""
    program = """
        import asyncio, contextlib, logging, sys
        import nats
        from pubsub.embed import serve

        logging.disable()

        async def main(ports):
            routes = [f"nats://127.0.0.1:{port}" for port in ports]
            async with contextlib.AsyncExitStack() as stack:
                for port in ports:
                    cluster = {"name": "c", "port": int(port), "routes": routes}
                    server = serve(server_name=f"n{port}", jetstream=True, cluster=cluster)
                    await stack.enter_async_context(server)
                js = (await stack.enter_async_context(await nats.connect(server.url))).jetstream()
                while True:
                    with contextlib.suppress(nats.errors.Error):
                        await js.add_stream(name="S", num_replicas=3)
                        return (await js.publish("S", headers={"Nats-Msg-Id": "1"})).seq
                    await asyncio.sleep(0.05)

        print(asyncio.run(main(sys.argv[1:])))
    """
    assert run_program(program, *(free_port() for _ in range(3))) == "1\n"


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_many_devices_leave_no_thread_behind():
    program = r"""
        import os, socket
        from pubsub.embed import serve
        from tests.support.patience import wait_for

        before = os.listdir("/proc/self/task")
        with serve(jetstream=True, mqtt={"listen": "127.0.0.1:-1"}) as server:
            address = "127.0.0.1", int(server.mqtt_url.rpartition(":")[2])
            devices = [socket.create_connection(address) for _ in range(50)]
            for device in devices:
                device.sendall(b"\x10\x0c\0\4MQTT\4\2\0\0\0\0" b"\x82\6\0\1\0\1t\0")
                assert device.recv(9, socket.MSG_WAITALL) == b"\x20\2\0\0\x90\3\0\1\0"
            device.sendall(publish := b"\x30\4\0\1tx")
            for device in devices:
                assert device.recv(6, socket.MSG_WAITALL) == publish
                device.close()
        wait_for(lambda: os.listdir("/proc/self/task") == before)
    """
    run_program(program)


@pytest.mark.parametrize("backend", ["file", "sqlite"])
def test_forked_process_keeps_neither_threads_nor_the_store(tmp_path, backend):
    program = """
        import asyncio, multiprocessing, sys, threading, warnings
        from concurrent.futures import ProcessPoolExecutor
        from pubsub.embed import serve
        from tests.launch.embedding.clients import LOOPS, store

        warnings.simplefilter("ignore", DeprecationWarning)
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            for _ in range(2):
                with serve(jetstream={"store_dir": sys.argv[1], "backend": sys.argv[2]}) as server:
                    print(asyncio.run(store(server)))
                    pool.submit(int).result()
                assert "sync" not in [thread.name for thread in threading.enumerate()]
    """
    assert run_program(program, tmp_path, backend).split() == ["1", "2"]


def test_files_of_streams_leave_most_descriptors_to_clients():
    program = """
        import asyncio, resource
        from contextlib import ExitStack
        import nats
        from pubsub.embed import serve
        from tests.launch.embedding.clients import LOOPS, connected

        async def fill(server):
            async with await nats.connect(server.url) as client:
                js = client.jetstream(timeout=60)
                for number in range(90):
                    await js.add_stream(name=f"S{number}")
                    await js.publish(f"S{number}", b"x")

        resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
        with serve(jetstream=True) as server, ExitStack() as stack:
            asyncio.run(fill(server))
            # both ends of a connection count
            print(len([stack.enter_context(connected(server)) for _ in range(40)]))
            asyncio.run(fill(server))
    """
    assert run_program(program) == "40\n"
