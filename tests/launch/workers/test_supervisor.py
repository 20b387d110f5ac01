"""The processes of one server: their ends, and signals."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer, ServerFailed
from tests.launch.workers.server import running
from tests.support.patience import wait_for


def alive(pid: int) -> bool:
    """Whether a process exists and has not ended."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return False
    return state != "Z"


def test_killed_worker_loses_only_its_own_connections(tmp_path: Path) -> None:
    with running(tmp_path) as server:
        kept, lost = server.client(0), server.client(1)
        kept.run("SUB news 1")
        server.kill_worker(1)
        lost.wait_for_close()
        # the server is the same, and never uses a connection id again
        back = server.client(1)
        assert back.info["server_id"] == kept.info["server_id"]
        assert back.cid > lost.cid
        back.run("PUB news 5", "hello")
        assert kept.until("hello") == ["MSG news 1 5", "hello"]
        assert server.child.log.count("was ended by SIGKILL: starting it again") == 1


def test_streams_return_with_the_first_worker(tmp_path: Path) -> None:
    with running(tmp_path, f'jetstream {{ store_dir: "{tmp_path}/js" }}') as server:
        client = server.client(1)
        client.run("SUB answer 1")
        create = '{"name":"S","subjects":["s"]}'
        client.send(f"PUB $JS.API.STREAM.CREATE.S answer {len(create)}", create)
        client.line(), client.line()
        server.kill_worker(0)

        def stored() -> bool:
            return any('"stream":"S"' in line for line in client.run("PUB s answer 1", "x"))

        wait_for(stored, "the stream")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_all_workers_end_together(tmp_path: Path, number: int) -> None:
    with running(tmp_path) as server:
        clients = [server.client(0), server.client(1)]
        pids = server.pids()
        os.kill(server.child.pid, number)
        for client in clients:
            client.wait_for_close()
        wait_for(lambda: not server.child.running, "the end")
        assert not any(map(alive, pids))
        server.child.kill()


def test_workers_end_with_their_supervisor(tmp_path: Path) -> None:
    with running(tmp_path) as server:
        pids = server.pids()
        server.child.kill()
        wait_for(lambda: not any(map(alive, pids)), "the end of the workers")


def test_second_server_cannot_use_the_port(tmp_path: Path) -> None:
    """The port is shared only by the workers of one server."""
    second = tmp_path / "second"
    second.mkdir()
    with running(tmp_path) as server:
        with pytest.raises(ServerFailed, match="Address already in use"):
            ChildServer(second, "workers: 2", ["-p", str(server.child.port)]).start()
        with socket.create_connection(("127.0.0.1", server.child.port)):
            pass


def test_command_signal_finds_the_supervisor(tmp_path: Path) -> None:
    with running(tmp_path) as server:
        Path(tmp_path / "server.conf").write_text("workers: 2, max_payload: 5000")
        signalled = [*OWN_COMMAND, "--signal", f"reload={server.child.pid!s}"]
        subprocess.run(signalled, check=True)
        wait_for(lambda: server.client(1).info["max_payload"] == 5000, "the reload")


def test_worker_that_cannot_start_ends_the_server(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(ServerFailed, match="ended with code 1 at its start") as caught:
        ChildServer(tmp_path, f'workers: 2, jetstream {{ store_dir: "{tmp_path}/file" }}').start()
    assert str(caught.value).count("[FTL]") == 1


def test_start_is_announced_once(tmp_path: Path) -> None:
    with running(tmp_path) as server:
        wait_for(lambda: "Server is ready" in server.child.log, "the log line")
        for line in ("Starting pubsub-server", "Listening for client", "Server is ready"):
            assert server.child.log.count(line) == 1


def test_worker_that_hangs_is_replaced_if_systemd_watches_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A stopped process ignores SIGABRT, but not SIGKILL."""
    monkeypatch.setenv("WATCHDOG_USEC", "2000000")
    with running(tmp_path) as server:
        client = server.client(0)
        hanging = server.pid_of(1)
        os.kill(hanging, signal.SIGSTOP)
        wait_for(lambda: hanging not in server.pids() and len(server.pids()) == 2, "successor")
        assert client.run() == []
        wait_for(lambda: "was ended by SIG" in server.child.log, "the log line")
