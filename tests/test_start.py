"""The process `pubsub-server`: imported modules, early signals, exit."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

import pytest

from tests.support.client import Client

#: The console script, preceded by other code: `program` is inserted into it.
SCRIPT = """
import os, signal, sys
sys.path.remove("")  # the installed package, not that in the working directory
sys.argv = ["pubsub-server", *sys.argv[1:]]
{program}
from pubsub.__main__ import main
sys.exit(main())
"""

#: Send a signal to the process itself when it begins to import a module.
AT_IMPORT = """
class Finder:
    def find_spec(self, name, path=None, target=None):
        if name == {module!r}:
            sys.meta_path.remove(self)
            signal.raise_signal(signal.{signal})
sys.meta_path.insert(0, Finder())
"""

#: Print the imported modules at the end.
TELL_MODULES = """
import json
end = os._exit
def report(code):
    print(json.dumps(sorted(sys.modules)), flush=True)
    end(code)
os._exit = report
"""

Start = Callable[..., "subprocess.Popen[str]"]


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts the console script, preceded by a program; remaining processes are killed."""
    started: list[subprocess.Popen[str]] = []

    def run(program: str, *arguments: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-c", SCRIPT.format(program=program), *arguments]
        pipe = subprocess.PIPE
        started.append(subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True))
        return started[-1]

    yield run
    for process in started:
        process.kill()
        process.communicate()


def lines_until(stream: IO[str] | None, text: str) -> list[str]:
    """Return the lines of a log up to the one that contains the text."""
    assert stream is not None
    lines = []
    for line in stream:
        lines.append(line.rstrip())
        if text in line:
            return lines
    raise AssertionError(f"no {text!r} in {lines}")


def greet(port: int) -> None:
    """Connect a client: CONNECT, PING, PONG."""
    Client(port).connect().close()


#: Modules that a server without TLS, accounts, links or monitoring port does not need.
UNUSED = (
    "OpenSSL",
    "argon2",
    "bcrypt",
    "cryptography",
    "http.client",
    "importlib.metadata",
    "psutil",
    "pubsub.parts.links",
    "pubsub.auth.jwt",
    "pubsub.credentials.jwt",
    "pubsub.auth.passwords",
    "pubsub.auth.tlsmap",
    "pubsub.monitor.server",
    "pubsub.mqtt",
    "pubsub.wire.mqtt",
    "pubsub.ocsp",
    "pubsub.transport.tls",
    "service_identity",
    "tqdm",
    "twisted.internet.ssl",
    "twisted.protocols.tls",
    "twisted.trial",
    "twisted.web",
    "unittest",
    "urllib.request",
)


def loaded_by(start: Start, free_port: Callable[[], int], *arguments: str) -> set[str]:
    """Return the modules of a server after a client has connected."""
    port = free_port()
    server = start(TELL_MODULES, "-a", "127.0.0.1", "-p", str(port), *arguments)
    lines_until(server.stderr, "Server is ready")
    greet(port)
    server.terminate()
    output, _ = server.communicate()
    assert server.returncode == 0
    return set(json.loads(output))


def test_unconfigured_modules_are_not_imported(start: Start, free_port: Callable[[], int]) -> None:
    loaded = loaded_by(start, free_port)
    assert sorted(loaded.intersection(UNUSED)) == []


def test_a_single_jetstream_imports_no_replication_or_backups(
    start: Start, free_port: Callable[[], int], tmp_path: Path
) -> None:
    loaded = loaded_by(start, free_port, "-js", "-sd", str(tmp_path))
    unused = ("catalog.meta", "catalog.moves", "catalog.operations", "replicas", "shards")
    assert "pubsub.jetstream.service" in loaded
    assert not [name for name in loaded if name.startswith("pubsub.jetstream.backups.")]
    assert not loaded & {*UNUSED, "zoneinfo", *(f"pubsub.jetstream.{each}" for each in unused)}


def test_configured_modules_are_imported(start: Start, free_port: Callable[[], int]) -> None:
    """Shows that the test above can fail."""
    loaded = loaded_by(start, free_port, "-m", str(free_port()))
    assert {"pubsub.monitor.server", "twisted.web"} <= loaded
    # HTTP needs neither TLS nor modules for web applications
    assert not loaded & {"OpenSSL", "twisted.spread", "twisted.web.server"}


MOMENTS = ("pubsub.config.table", "twisted.internet.defer", "pubsub.server", "pubsub.transport.tcp")


@pytest.mark.parametrize("module", MOMENTS)
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_signal_during_the_imports_ends_the_process_with_one_log_line(
    start: Start, module: str, name: str
) -> None:
    server = start(AT_IMPORT.format(module=module, signal=name), "-a", "127.0.0.1", "-p", "-1")
    output, log = server.communicate()
    assert (server.returncode, output) == (0, "")
    (line,) = log.splitlines()
    assert f"{name} received during startup" in line


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGUSR2"])
def test_signal_that_the_image_has_blocked_ends_the_server(start: Start, name: str) -> None:
    program = f"signal.pthread_sigmask(signal.SIG_BLOCK, [signal.{name}])\n"
    server = start(f"{program}signal.raise_signal(signal.{name})", "-a", "127.0.0.1", "-p", "-1")
    _, log = server.communicate()
    assert server.returncode == 0
    assert ("lame duck" if name == "SIGUSR2" else f"{name} received during startup") in log


def test_signal_before_the_reactor_runs_ends_the_server(start: Start) -> None:
    """Twisted installs its own handlers then; no signal may be lost in between."""
    program = """
import twisted.internet.base as base
run = base.ReactorBase.startRunning
def signalled(self, *arguments, **keywords):
    signal.raise_signal(signal.SIGTERM)
    run(self, *arguments, **keywords)
base.ReactorBase.startRunning = signalled
"""
    server = start(program, "-a", "127.0.0.1", "-p", "-1")
    _, log = server.communicate()
    assert server.returncode == 0
    assert 'Trapped "terminated" signal' in log
    assert log.splitlines()[-1].endswith("Server Exiting..")


def test_early_reload_is_done_after_the_start(start: Start, tmp_path: Path) -> None:
    path = tmp_path / "s.conf"
    path.write_text("listen: '127.0.0.1:-1'\n")
    early = AT_IMPORT.format(module="pubsub.server", signal="SIGHUP")
    server = start(early, "-c", str(path))
    lines_until(server.stderr, "Reloaded server configuration")
    server.terminate()
    assert server.wait() == 0


def test_signal_ends_a_configuration_check_with_the_code_of_the_signal(
    start: Start, tmp_path: Path
) -> None:
    """Exit code 0 would say that the configuration is valid."""
    path = tmp_path / "s.conf"
    path.write_text("port: 5\n")
    checking = start(
        AT_IMPORT.format(module="pubsub.main", signal="SIGTERM"), "-t", "-c", str(path)
    )
    output, log = checking.communicate()
    assert (checking.returncode, output, log) == (-signal.SIGTERM, "", "")


def test_exit_functions_run_and_output_is_flushed(start: Start) -> None:
    program = "import atexit; atexit.register(print, 'exit function'); print('before')"
    ended = start(program, "-v")
    output, _ = ended.communicate()
    assert ended.returncode == 0
    lines = output.splitlines()
    assert (lines[0], lines[-1]) == ("before", "exit function")


def test_threads_are_joined_at_exit(start: Start) -> None:
    program = """
import threading
begin = threading.Event()
def late():
    begin.wait()
    print("late")
threading.Thread(target=late).start()
import threading as t
wait = t._shutdown
def shutdown():
    begin.set()
    wait()
t._shutdown = shutdown
"""
    ended = start(program, "-v")
    output, _ = ended.communicate()
    assert ended.returncode == 0
    assert output.splitlines()[-1] == "late"


def test_process_ends_without_destroying_its_objects(start: Start) -> None:
    """That would take tens of milliseconds, in which the next server cannot use the same files."""
    program = """
import os, sys
class Kept:
    def __del__(self, write=os.write):
        write(1, b"destroyed")
sys.kept = Kept()
"""
    ended = start(program, "-v")
    output, _ = ended.communicate()
    assert ended.returncode == 0
    assert output.startswith("nats-server: v")
    assert "destroyed" not in output
