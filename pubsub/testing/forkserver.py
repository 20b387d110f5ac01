"""Starts servers by forking a process that has already imported the server.

Most of the start time of a server is spent on importing modules. So when a test suite starts its
second server, this module starts a process that only imports them and waits. That server and all
later ones are forks of this process, which start in a tenth of the time.

:func:`start_server` runs in the test suite, :func:`serve` in the other process. They communicate
through a socket, with one request and one answer at a time. When the test suite's end of the socket
is closed for any reason, the other process ends the servers and itself.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import IO, Any, NoReturn

__all__ = ["ForkedServer", "serve", "start_server"]

#: The first entry of the path is removed, so that the server is not imported from the current
#: directory.
_PROGRAM = "import sys; del sys.path[0]; from pubsub.testing.forkserver import serve; serve()"
#: Modules that servers import only for certain features. None of them may load the Raft library,
#: whose threads a fork would lack.
_FEATURES = (
    "pubsub.auth.anonymous",
    "pubsub.auth.nkeys",
    "pubsub.auth.passwords",
    "pubsub.auth.users",
    "pubsub.client.listeners",
    "pubsub.config.written",
    "pubsub.consensus.host",
    "pubsub.declared.part",
    "pubsub.jetstream.clustered",
    "pubsub.jetstream.native.delivery",
    "pubsub.jetstream.native.intake",
    "pubsub.jetstream.native.syncer",
    "pubsub.jetstream.replicas.raft_log",
    "pubsub.jetstream.store.files.store",
    "pubsub.monitor.ports",
    "pubsub.monitor.server",
    "pubsub.parts.gateways",
    "pubsub.parts.leafnodes",
    "pubsub.parts.links",
    "pubsub.parts.mqtt",
    "pubsub.parts.mqtt_rules",
    "pubsub.parts.replication",
    "pubsub.parts.routes",
    "pubsub.parts.stores",
    "pubsub.process.limits",
    "pubsub.launch.readiness",
    "pubsub.router.native.engine",
    "pubsub.router.native.poller",
    "pubsub.transport.epoll",
    "pubsub.transport.reactor",
    "pubsub.transport.tls",
    "twisted.internet.epollreactor",
    "twisted.plugins.pubsub_plugin",
)
#: maximum bytes of a message, the longest of which has a command line and an environment
_LONGEST = 1 << 20
#: Maximum seconds for an answer. The first one comes after the imports, which take long on a busy
#: machine.
_LONGEST_WAIT = 60.0
#: seconds that servers have to end after the end of the test suite
_PATIENCE = 5.0
#: seconds between two checks whether a process has ended
_INTERVAL = 0.002
#: The prefixes of the variables that a process reads while it starts or imports modules. A fork
#: gets the other ones with its request, so tests can vary them without further processes.
_READ_AT_START = ("PYTHON", "PUBSUB_", "LANG", "LC_", "LD_", "OPENSSL_", "COVERAGE_")
#: The longest request in bytes; Linux lets a socket's buffer take about 200 kB.
_LONGEST_REQUEST = 100_000

#: by process id; ``None`` while the server is running
_ExitCodes = dict[int, int | None]


class _ForkServer:
    """The process that has imported the modules.

    :param environment: its own, and that of servers whose request has none.
    """

    def __init__(self, environment: Mapping[str, str], program: str = _PROGRAM) -> None:
        self._owner = os.getpid()
        self._lock = threading.Lock()
        self._number = 0
        self._channel, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._channel.settimeout(_LONGEST_WAIT)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-c", program],
                stdin=theirs.fileno(),
                env=environment,
                # a signal to the process group of the tests must not end it before its servers
                start_new_session=True,
            )
        atexit.register(self._close)

    def _close(self) -> None:
        if self._owner == os.getpid():
            self._channel.close()
            self._process.wait(_LONGEST_WAIT)

    def request(self, parameters: dict[str, Any], *descriptors: int) -> int | None:
        """Send a request, and return the answer.

        :raises OSError: the process has ended, or does not answer.
        """
        with self._lock:
            self._number += 1
            data = json.dumps({**parameters, "number": self._number}).encode()
            socket.send_fds(self._channel, [data], descriptors)
            while answer := self._channel.recv(_LONGEST):
                number, found = json.loads(answer)
                # Ctrl-C or the time limit of a test may have left an earlier answer unread.
                if number == self._number:
                    return None if found is None else int(found)
        raise BrokenPipeError("the process that starts servers has ended")


class ForkedServer:
    """A server that was started by a fork, with the necessary methods of ``subprocess.Popen``.

    :ivar returncode: the same as in ``Popen``.
    """

    def __init__(self, parent: _ForkServer, pid: int) -> None:
        self._parent = parent
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, or ``None`` while the process is running."""
        if self.returncode is None:
            self.returncode = self._parent.request({"poll": self.pid})
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the end of the process, and return its exit code.

        :raises subprocess.TimeoutExpired: the process is still running after ``timeout`` seconds.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        while (code := self.poll()) is None:
            if deadline is not None and time.monotonic() > deadline:
                raise subprocess.TimeoutExpired("pubsub-server", timeout or 0.0)
            time.sleep(_INTERVAL)
        return code

    def terminate(self) -> None:
        """Send SIGTERM if the process is still running."""
        self._signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL if the process is still running."""
        self._signal(signal.SIGKILL)

    def _signal(self, number: int) -> None:
        if self.poll() is None:
            # the process id stays valid until poll() has returned the exit code
            os.kill(self.pid, number)


#: Fork servers by the variables that they have read; ``None`` after the first server, since a
#: single one does not need such a process.
_fork_servers: dict[tuple[int, frozenset[tuple[str, str]]], _ForkServer | None] = {}


def start_server(
    arguments: Sequence[str],
    log: IO[bytes],
    environment: Mapping[str, str],
    *,
    at_once: bool = False,
    directory: str = "",
) -> ForkedServer | None:
    """Start a server; return ``None`` if the caller has to start it in the usual way.

    This is the case for the first server with each set of the variables on which modules depend
    during their import, and on systems other than Linux.

    :param arguments: of ``pubsub-server``.
    :param log: the file for its output.
    :param at_once: fork the first server, too.
    :param directory: its current directory, by default that of this process.
    """
    if sys.platform != "linux" or sys.implementation.name != "cpython":
        return None
    request = {
        "arguments": list(arguments),
        "directory": directory or os.getcwd(),
        "environment": dict(environment),
    }
    if len(json.dumps(request)) > _LONGEST_REQUEST:
        return None
    items = frozenset(item for item in environment.items() if item[0].startswith(_READ_AT_START))
    # a fork of this process must not use the fork servers of its parent
    key = (os.getpid(), items)
    if key not in _fork_servers and not at_once:
        _fork_servers[key] = None
        return None
    fork_server = _fork_servers.get(key)
    if fork_server is None:
        fork_server = _fork_servers[key] = _ForkServer(environment)
    pid = fork_server.request(request, log.fileno())
    assert pid is not None
    return ForkedServer(fork_server, pid)


def serve() -> NoReturn:
    """Import the server's modules, and start servers until standard input is closed."""
    _serve(_load())


def _serve(main: Callable[[], int]) -> NoReturn:
    # the tests also receive the interrupt, and stop their servers
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    channel = socket.socket(fileno=os.dup(0))
    codes: _ExitCodes = {}
    while True:
        try:
            data, descriptors, _, _ = socket.recv_fds(channel, _LONGEST, 1)
        except ConnectionError:
            # the tests have ended before they read an answer
            data = b""
        if not data:
            _end(codes)
            os._exit(0)
        request = json.loads(data)
        if "poll" in request:
            answer = _poll(request["poll"], codes)
        else:
            answer = os.fork()
            if not answer:
                channel.close()
                _set_up_process(request, descriptors[0])
                sys.exit(main())
            codes[answer] = None
            os.close(descriptors[0])
        with contextlib.suppress(ConnectionError):
            channel.send(json.dumps([request["number"], answer]).encode())


def _load() -> Callable[[], int]:
    """Import the modules of a server, and return the main function of ``pubsub-server``."""
    from pubsub.__main__ import main

    gc.disable()
    import_module("pubsub.main")
    import_module("pubsub.launch.standalone")
    for name in _FEATURES:
        # some modules need extensions that may be missing
        with contextlib.suppress(ImportError):
            import_module(name)
    from pubsub.logs.redaction import redact

    # Each server would compile the patterns for the first URL in its log.
    redact("nats://127.0.0.1")
    # excludes these objects from garbage collection in the servers, which would copy their memory
    # pages
    gc.freeze()
    return main


def _set_up_process(request: dict[str, Any], log: int) -> None:
    """Set up a fork like a new process."""
    nothing = os.open(os.devnull, os.O_RDONLY)
    for descriptor, target in ((nothing, 0), (log, 1), (log, 2)):
        os.dup2(descriptor, target)
    os.close(nothing)
    os.close(log)
    os.chdir(request["directory"])
    if "environment" in request:
        os.environ.clear()
        os.environ.update(request["environment"])
        # these have cached TZ and TMPDIR
        time.tzset()
        tempfile.tempdir = None
    sys.argv = ["pubsub-server", *request["arguments"]]


def _poll(pid: int, codes: _ExitCodes) -> int | None:
    if codes[pid] is None:
        found, status = os.waitpid(pid, os.WNOHANG)
        if found:
            codes[pid] = os.waitstatus_to_exitcode(status)
    return codes[pid]


def _end(codes: _ExitCodes) -> None:
    """End the remaining servers, with SIGKILL if necessary."""
    deadline = time.monotonic() + _PATIENCE
    running = [pid for pid, code in codes.items() if code is None]
    for pid in running:
        os.kill(pid, signal.SIGTERM)
        # a test may have paused it
        os.kill(pid, signal.SIGCONT)
    while running and time.monotonic() < deadline:
        running = [pid for pid in running if _poll(pid, codes) is None]
        time.sleep(_INTERVAL)
    for pid in running:
        os.kill(pid, signal.SIGKILL)
