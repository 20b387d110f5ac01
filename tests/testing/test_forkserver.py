"""Servers that are started by a fork behave like other processes."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.forkserver import ForkedServer, start_server
from tests.support.patience import wait_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


class Starter:
    """Starts servers, and ends the remaining ones."""

    def __init__(self, directory: Path) -> None:
        self.log = directory / "log"
        with self.log.open("wb") as log:
            # the first server of an environment is not a fork, unless earlier tests have started
            # one
            if first := start_server(["-v"], log, os.environ):
                first.wait()
        self.servers: list[ForkedServer] = []

    def __call__(self, *arguments: str) -> ForkedServer:
        with self.log.open("ab") as log:
            server = start_server(["-a", "127.0.0.1", *arguments], log, os.environ)
        assert server is not None
        self.servers.append(server)
        return server

    def ready(self) -> ForkedServer:
        """Start a server, and wait until it is ready."""
        server = self("-p", "-1")
        line = f"[{server.pid}]"
        wait_for(
            lambda: any(
                line in text and "Server is ready" in text
                for text in self.log.read_text().splitlines()
            ),
            "the start",
        )
        return server


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Starter]:
    starter = Starter(tmp_path)
    yield starter
    for server in starter.servers:
        server.kill()
        server.wait()


def parent(server: ForkedServer) -> int:
    """Return the id of the parent process of a server."""
    status = Path(f"/proc/{server.pid}/stat").read_text()
    return int(status.rpartition(")")[2].split()[1])


def test_servers_come_from_one_process(start: Starter) -> None:
    one, other = start.ready(), start.ready()
    assert one.pid != other.pid
    assert parent(one) == parent(other) != os.getpid()


def test_the_exit_code_is_that_of_the_server(start: Starter) -> None:
    server = start.ready()
    assert server.poll() is None
    server.terminate()
    assert server.wait() == 0
    assert start("-p", "many").wait() == 1
    server = start.ready()
    server.kill()
    assert server.wait() == -signal.SIGKILL
    # the system may have reused its process id
    server.kill()
    assert server.poll() == -signal.SIGKILL


def test_waiting_may_end_before_the_server_does(start: Starter) -> None:
    with pytest.raises(subprocess.TimeoutExpired):
        start.ready().wait(0)


def test_server_has_no_open_files_of_another_server(start: Starter) -> None:
    def descriptors(server: ForkedServer) -> dict[str, str]:
        directory = Path(f"/proc/{server.pid}/fd")
        return {path.name: os.readlink(path).partition(":")[0] for path in directory.iterdir()}

    one, other = start.ready(), start.ready()
    assert descriptors(one) == descriptors(other)
    log = str(start.log)
    assert [descriptors(one)[number] for number in "012"] == ["/dev/null", log, log]


def test_the_first_server_of_an_environment_needs_a_process_of_its_own(tmp_path: Path) -> None:
    """Modules may depend on the environment during their import."""
    environment = {**os.environ, "PUBSUB_FIRST": str(tmp_path)}
    with (tmp_path / "log").open("wb") as log:
        assert start_server(["-v"], log, environment) is None
        server = start_server(["-v"], log, environment)
        assert server is not None
        assert server.wait() == 0


def test_other_variables_reach_a_server_without_another_process(
    start: Starter, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (config := tmp_path / "s.conf").write_text("server_name: $NAME_OF_TEST")
    before = start.ready()
    monkeypatch.setenv("NAME_OF_TEST", "second")
    assert parent(start.ready()) == parent(before)
    assert start("-t", "-c", str(config)).wait() == 0
    monkeypatch.delenv("NAME_OF_TEST")
    assert start("-t", "-c", str(config)).wait() == 1


def test_a_large_environment_needs_a_process_of_its_own(tmp_path: Path) -> None:
    with (tmp_path / "log").open("wb") as log:
        assert start_server(["-v"], log, {"LARGE": "x" * 300_000}, at_once=True) is None


def test_a_server_runs_where_the_test_does(
    start: Starter, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("s.conf").write_text('port: -1\nports_file_dir: "."\n')
    server = start("-c", "s.conf")
    wait_for(lambda: list(tmp_path.glob(f"*_{server.pid}.ports")), "the ports file")
    (path,) = tmp_path.glob("*.ports")
    assert json.loads(path.read_text())["nats"]
