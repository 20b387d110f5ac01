"""``pubsub-server`` and ``twistd pubsub``, in the foreground and as a daemon, are one server."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pubsub.consensus import library
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.client import Client
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

TWISTD = (sys.executable, "-c", "from twisted.scripts.twistd import run; run()")
each_launcher = pytest.mark.parametrize("launcher", ["server", "twistd", "daemon"], indirect=True)
as_daemon = pytest.mark.parametrize("launcher", ["daemon"], indirect=True)
needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")


class Launcher:
    """Starts one server, with a low limit of open files."""

    def __init__(self, kind: str, directory: Path) -> None:
        self.kind, self.directory, self.port = kind, directory, free_port()

    def start(self, config: str = "", flags: str = "", twistd: str = "") -> None:
        (self.directory / "x.conf").write_text(f"ports_file_dir: '{self.directory}'\n{config}")
        command = {
            "server": OWN_COMMAND,
            "twistd": [*TWISTD, "-n", *twistd.split(), "pubsub"],
            "daemon": [*TWISTD, *twistd.split(), "pubsub"],
        }[self.kind]
        arguments = f"-a 127.0.0.1 -p {self.port} -c x.conf {flags}".split()
        shell = ["sh", "-c", 'ulimit -Sn 100; exec "$@" >console 2>&1', "sh"]
        self.process = subprocess.Popen([*shell, *command, *arguments], cwd=self.directory)

    def read(self, name: str) -> str:
        with suppress(FileNotFoundError):
            return "".join(path.read_text() for path in self.directory.glob(name))
        return ""

    def expect(self, name: str, text: str) -> None:
        wait_for(lambda: text in self.read(name), f"{text!r} in {name}")

    def pids(self) -> list[int]:
        return [int(path.stem.rpartition("_")[2]) for path in self.directory.glob("*.ports")]

    def ready(self) -> int:
        """Return the process id. The command of a daemon ends only when that is ready."""
        if self.kind == "daemon":
            assert self.process.wait(PATIENCE) == 0, self.read("console")
        else:
            wait_for(lambda: self.pids() or self.process.poll() is not None, "the start")
        assert f"127.0.0.1:{self.port}" in self.read("*.ports"), self.read("console")
        return self.pids()[0]

    def end(self, number: int = signal.SIGTERM) -> None:
        os.kill(self.pids()[0], number)
        assert self.process.wait(PATIENCE) == 0
        wait_for(lambda: not self.pids() and not self.read("twistd.pid"), "the removal of files")


@pytest.fixture
def launcher(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Launcher]:
    made = Launcher(request.param, tmp_path)
    yield made
    for pid in made.pids():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    made.process.kill()
    made.process.wait()


@each_launcher
@pytest.mark.parametrize(
    ("config", "flags", "ending"),
    [
        ("log_file: own.log, pid_file: own.pid, debug: true", "", signal.SIGTERM),
        pytest.param("", "-l own.log -P own.pid -D", signal.SIGUSR2, marks=pytest.mark.slow),
        pytest.param("workers: 2", "-l own.log -P own.pid -D", signal.SIGINT, marks=needs_linux),
    ],
    ids=["options", "flags", "workers"],
)
def test_log_limit_files_and_signals(
    launcher: Launcher, tmp_path: Path, config: str, flags: str, ending: int
) -> None:
    launcher.start(f"{config}\nlog_format: json", flags)
    pid = launcher.ready()
    assert launcher.read("own.pid") == str(pid)
    clients = [socket.create_connection(("127.0.0.1", launcher.port), PATIENCE) for _ in range(110)]
    assert {client.recv(4) for client in clients} == {b"INFO"}
    for client in clients:
        client.close()
    # Lame duck mode would take a second for each client that is left.
    closed = re.compile("Client connection closed.*")
    wait_for(lambda: len(closed.findall(launcher.read("own.log"))) >= len(clients), "the closes")
    (tmp_path / "own.log").rename(tmp_path / "old.log")
    os.kill(pid, signal.SIGUSR1)
    launcher.expect("own.log", "File log re-opened")
    (tmp_path / "x.conf").write_text(launcher.read("x.conf") + "\nmax_payload: 999")
    os.kill(pid, signal.SIGHUP)
    launcher.expect("own.log", "max_payload = 999")
    launcher.end(ending)
    launcher.expect("own.log", "Server Exiting")
    assert all(map(json.loads, launcher.read("old.log").splitlines()))
    assert launcher.read("console") + launcher.read("twistd.log") == ""


@each_launcher
@pytest.mark.parametrize(
    ("config", "flags", "reason"),
    [
        ("", "-p {taken}", "already in use"),
        ("prot: 1", "", "x.conf:2:1"),
        pytest.param("pid_file: no/pid", "-t", "no/pid", marks=pytest.mark.slow),
        # The store opens in a thread, so this fails only after some turns of the reactor.
        ("pid_file: no/pid", "-js -sd store", "Could not write pidfile"),
        pytest.param("", "-l no/log", "error opening the log", marks=pytest.mark.slow),
        pytest.param("router: nowhere", "", "nowhere", marks=pytest.mark.slow),
        pytest.param("workers: 2", "-p {taken}", "in use", marks=[needs_linux, pytest.mark.slow]),
        pytest.param("workers: 2", "-m {taken}", "in use", marks=[needs_linux, pytest.mark.slow]),
    ],
)
def test_failed_start_exits_with_1(
    launcher: Launcher, config: str, flags: str, reason: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        launcher.start(config, flags.format(taken=taken.getsockname()[1]))
        assert launcher.process.wait(PATIENCE) == 1
    output = launcher.read("console") + launcher.read("twistd.log")
    assert reason in output
    assert "Traceback" not in output
    assert "Usage:" not in output
    wait_for(lambda: not launcher.read("twistd.pid"), "the removal of the pid file")


#: A plugin that treats the reactor as importing Daphne does, and then needs the global one.
_REPLACING = """
import sys
from twisted.internet import pollreactor, threads
from pubsub.interfaces import Identity
from pubsub.plugins import LazyAuthenticatorPlugin

plugin = LazyAuthenticatorPlugin("replacing", 50, f"{__name__}:Plugin")

def replace():
    del sys.modules["twisted.internet.reactor"]
    pollreactor.install()

class Plugin:
    def create(self, options):
        replace()
        return lambda attempt: threads.deferToThread(Identity, "ann")
"""


@pytest.mark.parametrize(
    ("launcher", "config"),
    [
        ("twistd", ""),
        pytest.param("server", "", marks=pytest.mark.slow),
        pytest.param("daemon", "workers: 2", marks=[needs_linux, pytest.mark.slow]),
    ],
    indirect=["launcher"],
)
def test_plugin_that_replaces_the_reactor_works(
    launcher: Launcher, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, config: str
) -> None:
    (tmp_path / "twisted" / "plugins").mkdir(parents=True)
    (tmp_path / "twisted" / "plugins" / "replacing.py").write_text(_REPLACING)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    launcher.start(f"{config}\nauthorization {{ plugin: replacing, timeout: 60 }}", "-l own.log")
    launcher.ready()
    Client(launcher.port).connect().close()
    launcher.expect("own.log", "replaced Twisted's reactor by PollReactor")
    launcher.end()


@as_daemon
def test_explicit_flags_of_twistd_win_even_in_a_reload(launcher: Launcher, tmp_path: Path) -> None:
    (tmp_path / "run").mkdir()
    launcher.start(
        "log_file: own.log", "-P own.pid -D", "-l its.log --pidfile its.pid -d run -r poll"
    )
    pid = launcher.ready()
    assert launcher.read("its.pid") == str(pid)
    os.kill(pid, signal.SIGHUP)
    launcher.expect("its.log", "Reloaded server configuration")
    launcher.end()
    assert ".PollReactor" in launcher.read("its.log")
    assert not [*tmp_path.rglob("own.*")]


@as_daemon
def test_twistd_does_not_start_if_the_configured_log_is_unusable(launcher: Launcher) -> None:
    launcher.start("log_file: no/log")
    assert launcher.process.wait(PATIENCE) == 1
    assert "no/log" in launcher.read("console")
    assert "Traceback" not in launcher.read("console")


@as_daemon
@pytest.mark.skipif(library.missing() is not None, reason="needs the Raft library")
def test_daemon_replicates(launcher: Launcher, tmp_path: Path) -> None:
    """The Raft library would not work if it was loaded before the fork."""
    block = "cluster {{ name: c, listen: '127.0.0.1:{}', routes: ['nats://127.0.0.1:{}'] }}\n"
    one, two = free_port(), free_port()
    (tmp_path / "peer").mkdir()
    with ChildServer(tmp_path / "peer", block.format(two, one), ["-n", "b"], jetstream=True):
        launcher.start(
            block.format(one, two) + "streams { S { num_replicas: 2 } }", "-n a -js -sd s"
        )
        launcher.ready()
        launcher.expect("twistd.log", "S is created")
        launcher.end()
