"""A real server in a child process, on free ports, for the duration of a test.

Without pytest::

    with ChildServer(tmp_path, config="max_payload: 64KB") as server:
        connect(server.url)

This is one file because it is one class, whose start, end and reset share the state of a process.
"""

from __future__ import annotations

import io
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import IO, TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from pubsub.errors import PubSubError
from pubsub.testing.logged import LogFiles, logged_exception
from pubsub.testing.processes import import_path, send_signal, start_guard, start_program
from pubsub.testing.stores import CannotReset, delete, stored_state

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.testing.forkserver import ForkedServer

__all__ = ["OWN_COMMAND", "ChildServer", "ServerFailed"]

#: Runs this package's server with the interpreter and the import path of the tests. ``-m`` and
#: ``-c`` would import from the current directory first, such as a checkout in place of the
#: installed package. So this command removes that entry; the others are in PYTHONPATH.
OWN_COMMAND = (
    sys.executable,
    "-c",
    "import sys; del sys.path[0]; from pubsub.__main__ import main; sys.exit(main())",
)

#: Maximum seconds of a start. It takes a third of a second on an idle machine, but much longer on a
#: busy CI worker.
START_TIMEOUT = 60.0
#: Maximum seconds from SIGTERM to the end of the process; a server that needs longer has a running
#: timer or thread.
STOP_TIMEOUT = 30.0
#: Seconds between two checks for the ports file.
POLL_INTERVAL = 0.002
#: The file in which the server reports on its declared streams, see :mod:`pubsub.launch.readiness`.
_REPORT = "streams.report"
#: Maximum seconds for the declared streams of a server that may need others, which the test has yet
#: to start.
_LINKED_TIMEOUT = 5.0
_FILE_NAME = re.compile(r"(?!//)[\w./-]+\.conf")


def _reserve(port: int) -> None:
    """Keep the kernel from choosing a port for another program during the next minute.

    A connection in TIME_WAIT does that, needs no cleanup, and does not hinder a server.
    """
    if sys.platform == "win32":
        # There it would hinder the server.
        return
    with suppress(OSError), socket.create_server(("127.0.0.1", 0)) as peer:
        peer.settimeout(1)
        with socket.socket() as holder:
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("127.0.0.1", port))
            holder.connect(peer.getsockname())
        peer.accept()[0].close()


def _as_path(config: str | os.PathLike[str] | None) -> Path | None:
    """Return the file that ``config`` names, unless it is the text of a configuration."""
    if config is None:
        return None
    # One word is no valid text, so a mistyped path is reported as a missing file.
    if isinstance(config, str) and not (os.path.isfile(config) or _FILE_NAME.fullmatch(config)):
        return None
    return Path(config).absolute()


class _Start(NamedTuple):
    """What a start depends on, and a test can change."""

    cwd: str
    environment: Mapping[str, str]
    #: ``server.conf``, if there is one
    config: bytes | None
    production: Path | None
    #: the resolver's files, by name
    jwts: Mapping[str, bytes]


class ServerFailed(Exception):
    """The server did not start, or ended with an error. The text contains its log."""


class ChildServer:
    """One server process. It keeps its ports when it is stopped and started again.

    It listens on 127.0.0.1, even if the configuration has another address, on ports that the kernel
    chooses.

    :param directory: an existing directory for its configuration, log and ports file.
    :param config: text in nats-server's configuration language, or the path of a production
        configuration, whose ports, store and peers the server does not use.
    :param args: further command line flags.
    :param jetstream: switch JetStream on. Its streams are in ``directory``, so they survive
        :meth:`restart` and :meth:`kill`.
    :param mqtt: add an ``mqtt`` block with a free port, and JetStream. Not for nats-server.
    :param command: the program, :data:`OWN_COMMAND` by default. nats-server works too, since it has
        the same flags.
    """

    #: whether even the first server of a test run is a fork, because others follow at once
    _forks_at_once = False
    #: the number of servers with this configuration
    _cluster_size = 1

    def __init__(
        self,
        directory: str | os.PathLike[str],
        config: str | os.PathLike[str] | None = None,
        args: Sequence[str] = (),
        command: Sequence[str] = OWN_COMMAND,
        *,
        jetstream: bool = False,
        mqtt: bool = False,
    ) -> None:
        self.directory = Path(directory)
        self.log_path = self.directory / "server.log"
        self._command = command
        self._foreign = tuple(command) != OWN_COMMAND
        self._args = list(args)
        self._production = _as_path(config)
        if self._production and self._production.parent.resolve() == self.directory.resolve():
            for name in ("server.conf", "server.log", "mqtt.conf", "jetstream", "jwt"):
                if (self.directory / name).exists():
                    raise ValueError(f"the server would overwrite {name}: use another directory")
        #: by listener, the ports that replace those of the production
        self._own_ports: dict[str, int] = {}
        if mqtt and not self._production and re.search(r"(?im)^\s*mqtt\b", str(config)):
            raise ValueError("mqtt=True would replace the mqtt block of the configuration")
        self._mqtt = mqtt
        if config is not None or mqtt:
            self._write_config(config or "")
            self._args = ["-c", str(self.directory / "server.conf"), *self._args]
        if mqtt:
            self._write_mqtt(-1)
        if jetstream or mqtt:
            self._args += ["-js", "-sd", str(self.directory / "jetstream")]
        elif self._production:
            self._args = ["-sd", str(self.directory / "jetstream"), *self._args]
        self._ports: dict[str, list[str]] = {}
        self._port = -1
        self._process: subprocess.Popen[bytes] | ForkedServer | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        #: whether the test has requested the end of the server, which is a failure otherwise
        self._ending = False
        #: whether it ends by itself, in lame duck mode
        self._leaving = False
        self._paused = False
        #: the first start, which a reset repeats, and the latest one
        self._first: _Start | None = None
        self._latest: _Start | None = None
        #: the size of the log file at the last reset
        self._log_offset = 0
        self._log_files = LogFiles()

    def _write_config(self, config: str | os.PathLike[str]) -> None:
        __tracebackhide__ = True
        target, path = self.directory / "server.conf", _as_path(config)
        self._production = path or self._production
        if self._production:
            # The text of a reload is likely to be an edited copy of the production's file.
            text = self._isolated(self._production, None if path else str(config))
            # It has the values of environment variables, such as passwords.
            target.touch(0o600)
        else:
            text = f"{config}\ninclude mqtt.conf\n" if self._mqtt else str(config)
        target.write_bytes(self._completed(text).encode(errors="surrogateescape"))

    def _completed(self, config: str) -> str:
        return config

    def _isolated(self, path: Path, text: str | None) -> str:
        __tracebackhide__ = True
        from pubsub.testing.isolation import as_text, isolate, read_config

        try:
            config = read_config(path, text)
            if self._mqtt:
                config.setdefault("mqtt", {})["port"] = -1
            isolate(config, self.directory, self._cluster_size, self._own_port)
        except (PubSubError, OSError) as error:
            raise ServerFailed(f"cannot use the configuration: {error}") from None
        return as_text(config)

    def _own_port(self, listener: str) -> int:
        if listener not in self._own_ports:
            with socket.create_server(("127.0.0.1", 0)) as holder:
                self._own_ports[listener] = holder.getsockname()[1]
                if sys.platform != "win32":
                    # The side that closes first stays in TIME_WAIT, as in _reserve.
                    with socket.create_connection(holder.getsockname()):
                        holder.accept()[0].close()
        return self._own_ports[listener]

    def _write_mqtt(self, port: int) -> None:
        text = f'mqtt {{ listen: "127.0.0.1:{port}" }}\n'
        (self.directory / "mqtt.conf").write_text(text, encoding="utf-8")

    # addresses and state

    @property
    def url(self) -> str:
        """The URL for clients: ``nats://127.0.0.1:PORT``, or ``tls://…`` if the server requires
        TLS."""
        return self._listener("nats")

    @property
    def host(self) -> str:
        """The address for clients."""
        return "127.0.0.1"

    @property
    def port(self) -> int:
        """The port for clients; it stays the same after :meth:`restart`."""
        return int(urlsplit(self.url).port or 0)

    @property
    def http_url(self) -> str:
        """The URL of the monitoring pages, with ``-m -1`` or ``http: -1``."""
        return self._listener("monitoring")

    @property
    def mqtt_url(self) -> str:
        """``mqtt://127.0.0.1:PORT``, with ``mqtt=True`` or an ``mqtt`` block of your own."""
        return self._listener("mqtt")

    @property
    def mqtt_port(self) -> int:
        """The port of :attr:`mqtt_url`."""
        return int(urlsplit(self.mqtt_url).port or 0)

    @property
    def http_gateway_url(self) -> str:
        """The URL of the HTTP gateway, with an ``http_gateway`` block."""
        return self._listener("http_gateway")

    @property
    def websocket_url(self) -> str:
        """``ws://127.0.0.1:PORT`` or ``wss://…``, with a ``websocket`` block."""
        return self._listener("websocket")

    @property
    def leafnode_url(self) -> str:
        """The URL for leaf nodes, with a port in the ``leafnodes`` block."""
        return self._listener("leafnodes")

    @property
    def listeners(self) -> Mapping[str, Sequence[str]]:
        """The URLs by their kind: those of the ports file, and ``leafnodes``."""
        found = {}
        # No ports file has the first, and that of nats-server lacks the second.
        for kind, scheme in (("leafnodes", "nats-leaf"), ("mqtt", "mqtt")):
            if kind in self._own_ports:
                found[kind] = [f"{scheme}://{self.host}:{self._own_ports[kind]}"]
        if ports := re.findall(r"Listening for leafnode connections on [^\s\"]*:(\d+)", self.log):
            found["leafnodes"] = [f"nats-leaf://{self.host}:{ports[-1]}"]
        return found | self._ports

    @property
    def pid(self) -> int:
        """The process id.

        :raises ServerFailed: the server is not running.
        """
        if self._process is None:
            raise ServerFailed("the server is not running")
        return self._process.pid

    @property
    def running(self) -> bool:
        """Whether the process is alive."""
        if self._process is None or self._process.poll() is None:
            return self._process is not None
        # poll() has released the process id, which the system may reuse soon
        self._end_guard()
        return False

    @property
    def paused(self) -> bool:
        """Whether :meth:`pause` has frozen the process."""
        return self._paused and self.running

    @property
    def log(self) -> str:
        """Return the log of the server, including earlier starts, since the last :meth:`reset`."""
        if not self.log_path.exists():
            return ""
        with self.log_path.open("rb") as file:
            file.seek(self._log_offset)
            with io.TextIOWrapper(file, encoding="utf-8", errors="replace") as text:
                return text.read()

    def _listener(self, kind: str) -> str:
        urls = self._ports.get(kind) or self.listeners.get(kind)
        if not urls:
            raise ServerFailed(f"the server has no {kind} port; it listens on {self._ports}")
        return urls[0]

    # start and end

    def start(self) -> ChildServer:
        """Start the server, and wait until it accepts connections and has its declared streams.

        The server ends with this process, even if that is killed.

        :raises ServerFailed: the server has ended, takes too long, or is not installed. The text
            contains its log.
        """
        # so a failure in a test shows only the line that starts the server, and the message
        __tracebackhide__ = True
        self._begin_start()
        self._await_start()
        return self

    def _begin_start(self, like: _Start | None = None) -> None:
        __tracebackhide__ = True
        if self.running:
            raise ServerFailed("the server is already running")
        (self.directory / _REPORT).unlink(missing_ok=True)
        if self._process is not None:
            # A killed server leaves its ports file, and a later one may get the same process id.
            for path in self.directory.glob(f"*_{self.pid}.ports"):
                path.unlink()
        self._latest = like or self._describe_start()
        self._first = self._first or self._latest
        self._find_log_file(self._latest)
        with self.log_path.open("ab") as log:
            self._process = self._launch(log)
        self._ending = self._leaving = self._paused = False

    def _describe_start(self) -> _Start:
        path = self.directory / "server.conf"
        config = path.read_bytes() if str(path) in self._args else None
        jwts = {each.name: each.read_bytes() for each in self.directory.glob("jwt/*.jwt")}
        return _Start(os.getcwd(), self._environment(), config, self._production, jwts)

    def _await_start(self) -> None:
        __tracebackhide__ = True
        assert self._process is not None
        deadline = time.monotonic() + START_TIMEOUT
        while not self._read_ports():
            if not self.running:
                raise self._failure(f"ended with code {self._process.returncode} at its start")
            if time.monotonic() > deadline:
                self.kill()
                raise self._failure(f"was not ready after {START_TIMEOUT:g} s")
            time.sleep(POLL_INTERVAL)
        self._port = self.port
        if self._mqtt:
            self._write_mqtt(self.mqtt_port)
        if self._cluster_size == 1 and (self.directory / _REPORT).exists():
            self._await_streams()

    def _await_streams(self) -> None:
        __tracebackhide__ = True
        is_linked = "cluster" in self._ports or "gateway" in self._ports
        deadline = time.monotonic() + (_LINKED_TIMEOUT if is_linked else START_TIMEOUT)
        while not (report := (self.directory / _REPORT).read_bytes()).endswith(b"\n"):
            if not self.running:
                raise self._failure("ended while it created its streams")
            if time.monotonic() > deadline:
                report = b"" if is_linked else b"timeout"
                break
            time.sleep(POLL_INTERVAL)
        # A test that writes its own configuration may be about such a failure.
        if report.strip() and self._production:
            self.kill()
            raise self._failure(f"lacks declared streams ({report.decode().strip()})")

    def stop(self) -> None:
        """End the server with SIGTERM. No effect if the test has already ended it.

        :raises ServerFailed: the server had ended before, does not end, ends with an error, or has
            logged an exception. The text contains its log.
        """
        process = self._process
        if process is None or self._ending:
            return
        self._ending = True
        if process.poll() is not None and (process.returncode or not self._leaving):
            self._end_guard()
            raise self._failure(f"died with code {process.returncode}")
        self.resume()
        process.terminate()
        try:
            code = process.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self.kill()
            raise self._failure(f"did not end {STOP_TIMEOUT:g} s after SIGTERM") from None
        self._end_guard()
        self._reserve_ports()
        # nats-server before 2.10 exits with code 1 after SIGTERM
        if code and not (code == 1 and self._foreign):
            raise self._failure(f"ended with code {code} on SIGTERM")
        if logged_exception(self._whole_log()):
            raise self._failure("logged an exception")

    def kill(self) -> None:
        """End the server with SIGKILL, without any cleanup, as in a crash."""
        self._ending = True
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._end_guard()
            self._reserve_ports()

    def _reserve_ports(self) -> None:
        """Keep the ports for the next start."""
        if self._port > 0:
            _reserve(self._port)
        if self._mqtt and self._ports.get("mqtt"):
            _reserve(self.mqtt_port)
        for port in self._own_ports.values():
            _reserve(port)

    def restart(self) -> None:
        """Stop the server and start it again on the same port, so that its clients reconnect."""
        self.stop()
        self.start()

    def reset(self) -> None:
        """Return the server to its state after the first start, even if the test has ended it.

        A new process replaces it, with the first configuration and an empty store, on the same
        ports for clients and monitoring. This returns when the declared streams exist.

        :raises ServerFailed: the store is outside ``directory``, and nothing was changed. Or the
            server had died or logged an exception, and was reset all the same.
        """
        __tracebackhide__ = True
        options, state = self._plan_reset()
        if options.jetstream.enabled and (options.cluster.port or options.gateway.port):
            raise ServerFailed(
                "cannot reset one server of a cluster, since the others have its streams; use "
                "reset() of a ChildCluster"
            )
        failure = self._end_for_reset(options)
        self._keep_monitoring_port()
        self._restore(state)
        self._begin_start(self._first)
        self._await_start()
        if failure is not None:
            raise failure

    def _options(self, start: _Start) -> Options:
        """Return the options of a start.

        :raises pubsub.errors.PubSubError: they are invalid.
        """
        from pubsub.config.flags import parse_command_line
        from pubsub.runtime.text_files import read_file

        def read(path: str) -> bytes:
            if start.config is not None and Path(path) == self.directory / "server.conf":
                return start.config
            return read_file(os.path.join(start.cwd, path))

        options = parse_command_line(self._args, start.environment, read).options
        if options is None:
            raise PubSubError("its flags start no server")
        return options

    def _avoid_common_store(self) -> None:
        """Before the start, replace the default store, which all servers of a user share."""
        start = self._describe_start()
        words = f"{start.config!r} {self._args}".lower()
        # Only few servers need the parser, whose import takes long. The start reports errors.
        if "-sd" not in self._args and re.search("jetstream|include|'--?(js|config)", words):
            with suppress(PubSubError):
                jetstream = self._options(start).jetstream
                if jetstream.enabled and not jetstream.store_dir:
                    self._args += ["-sd", str(self.directory / "jetstream")]

    def _find_log_file(self, start: _Start) -> None:
        """With ``log_file``, the server's exceptions are not in its output."""
        words = f"{start.config!r} {self._args}".lower()
        if re.search(r"log_?file|include(?! mqtt\.conf)|'--?(l|log|config)['=]", words):
            with suppress(PubSubError):
                if name := self._options(start).log_file:
                    self._log_files.add(Path(start.cwd, name))

    def _whole_log(self) -> str:
        return self.log + self._log_files.read()

    def _plan_reset(self) -> tuple[Options, list[Path]]:
        """Return the first options, and the directories to delete."""
        __tracebackhide__ = True
        if self._first is None:
            raise ServerFailed("cannot reset the server: it was never started")
        if not os.path.isdir(self._first.cwd):
            # A shared server starts within some test, whose temporary directory may be gone.
            self._first = self._first._replace(cwd=str(self.directory.absolute()))
        try:
            options = self._options(self._first)
            return options, stored_state(options, self.directory, Path(self._first.cwd))
        except (CannotReset, PubSubError) as error:
            raise ServerFailed(f"cannot reset the server: {error}") from None

    def _end_for_reset(self, options: Options) -> ServerFailed | None:
        """End the process, and return what :meth:`stop` would have raised about its past."""
        process, failure = self._process, None
        if process is None or self._ending:
            return None
        if not self.running and (process.returncode or not self._leaving):
            failure = self._failure(f"died with code {process.returncode}")
        elif self.running and options.workers != 1:
            # The workers of a killed server would hold its ports and its store for a moment.
            self.resume()
            self._signal("SIGINT")
            self.wait(STOP_TIMEOUT)
        self.kill()
        if failure is None and logged_exception(self._whole_log()):
            return self._failure("logged an exception")
        return failure

    def _keep_monitoring_port(self) -> None:
        for url in map(urlsplit, self._ports.get("monitoring", ())[:1]):
            flag = ["-ms" if url.scheme == "https" else "-m", str(url.port)]
            if self._args[-2:] != flag:
                self._args += flag
            _reserve(url.port or 0)

    def _restore(self, state: Sequence[Path]) -> None:
        """Let the files be as before the first start."""
        first, jwt = self._first, self.directory / "jwt"
        assert first is not None
        delete(state)
        if first.config is not None:
            (self.directory / "server.conf").write_bytes(first.config)
        self._production = first.production
        if jwt.is_dir() and not jwt.is_symlink():
            for path in jwt.glob("*.jwt*"):
                path.unlink()
            for name, content in first.jwts.items():
                (jwt / name).write_bytes(content)
        self._log_offset = self.log_path.stat().st_size
        self._log_files = LogFiles()

    def pause(self) -> None:
        """Freeze the process with SIGSTOP. Its connections stay open, and it answers nothing.

        :raises ServerFailed: the server is not running.
        """
        # Windows counts how often a process was suspended.
        if not self.paused:
            self._signal("SIGSTOP")
        self._paused = True

    def resume(self) -> None:
        """Let the process continue, if it is paused."""
        if self.paused:
            self._signal("SIGCONT")
        self._paused = False

    def lame_duck(self) -> None:
        """Begin lame duck mode with SIGUSR2: the server hands over the streams that it leads, warns
        its clients, closes them one by one, and ends. :meth:`wait` waits for that.

        :raises ServerFailed: the server is not running.
        """
        self._signal("SIGUSR2")
        self._leaving = True

    def wait(self, timeout: float = 150.0) -> None:
        """Wait until the process has ended.

        :raises ServerFailed: it is still running after ``timeout`` seconds.
        """
        deadline = time.monotonic() + timeout
        while self.running:
            if time.monotonic() > deadline:
                raise self._failure(f"did not end within {timeout:g} s")
            time.sleep(POLL_INTERVAL)

    def _signal(self, name: str) -> None:
        # the id of a process that has ended may be that of another one by now
        if not self.running:
            raise ServerFailed("the server is not running")
        try:
            send_signal(self._process, name)
        except OSError as error:
            raise ServerFailed(str(error)) from None

    def reload(self, config: str | os.PathLike[str]) -> None:
        """Replace the configuration file, send SIGHUP, and wait until the reload is complete.

        :raises ServerFailed: the server refuses the new configuration, or was started without one.
            The text contains its log.
        """
        if "-c" not in self._args:
            raise ServerFailed("the server was started without a configuration to replace")
        self._write_config(config)
        before = len(self.log)
        self._signal("SIGHUP")
        deadline = time.monotonic() + STOP_TIMEOUT
        while "Reloaded server configuration" not in (answer := self.log[before:]):
            if "Failed to reload" in answer or not self.running or time.monotonic() > deadline:
                raise self._failure("did not reload its configuration")
            time.sleep(POLL_INTERVAL)

    def __enter__(self) -> ChildServer:
        return self.start()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            self.stop()
        else:
            self.kill()

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes] | ForkedServer:
        """Start the process, and the guard that ends it together with this one."""
        # imported here, because pytest loads this module even if no test uses a server
        from pubsub.testing.forkserver import start_server

        arguments = ["-a", "127.0.0.1", "--ports_file_dir", str(self.directory)]
        arguments += ["-p", str(self._port), *self._args]
        assert self._latest is not None
        cwd, environment = self._latest.cwd, self._latest.environment
        if not self._foreign and (
            forked := start_server(
                arguments, log, environment, at_once=self._forks_at_once, directory=cwd
            )
        ):
            return forked
        command = [*self._command, *arguments]
        try:
            process = start_program(command, log, environment, cwd, is_own=not self._foreign)
        except OSError as error:
            raise ServerFailed(f"cannot run {command[0]}: {error.strerror}") from None
        self._end_guard()
        self._guard = start_guard(process.pid)
        return process

    def _end_guard(self) -> None:
        """End the guard after the server has ended, since the system may reuse its process id
        soon."""
        # another thread may kill the server while this one waits for its start
        guard, self._guard = self._guard, None
        if guard is not None:
            guard.kill()
            guard.communicate()

    def _environment(self) -> dict[str, str]:
        # A reload may turn JetStream on, which must neither use nor move the user's own store.
        may_lack_store = "-c" in self._args and "-sd" not in self._args
        return {
            **os.environ,
            **({"TMPDIR": str(self.directory.absolute())} if may_lack_store else {}),
            "PYTHONPATH": import_path(),
            "PYTHONSAFEPATH": "",
            "PUBSUB_STREAMS_REPORT": _REPORT,
        }

    def _read_ports(self) -> bool:
        """Read the ports file; return whether it exists and is complete."""
        for path in self.directory.glob(f"*_{self.pid}.ports"):
            try:
                self._ports = json.loads(path.read_text(encoding="utf-8"))
            except ValueError, PermissionError:
                # Windows refuses to open a file while it is being renamed.
                return False
            return bool(self._ports.get("nats"))
        return False

    def _failure(self, what: str) -> ServerFailed:
        lines = [f"the server {what}: {shlex.join([*self._command, *self._args])}"]
        return ServerFailed("\n".join([*lines, "its log:", self._whole_log() or "(empty)"]))
