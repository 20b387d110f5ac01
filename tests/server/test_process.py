"""The server as a process: signals, exit codes, reactors, twistd."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.server import exchange
from tests.server.processes import TWISTD, Process, own, running
from tests.support.certs import Authority
from tests.support.client import Client
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE, wait_for

#: a program for ``python -c`` that installs a given reactor, then runs the server
UNDER = """
import sys
sys.argv[0] = "pubsub-server"
from twisted.internet import {module}
{module}.install()
from pubsub.main import main
sys.exit(main())
"""


def converse(port: int) -> None:
    """Exchange small and large messages between two clients."""
    with Client(port).connect() as client, Client(port).connect() as other:
        assert client.run("SUB a 1") == []
        assert client.run("PUB a 2", "hi") == ["MSG a 1 2", "hi"]
        big = bytes(300_000)
        other.send(b"PUB a 300000\r\n" + big + b"\r\n")
        assert client.line() == b"MSG a 1 300000\r\n"
        assert client.read(300_002) == big + b"\r\n"


# signals


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signal_to_end_closes_clients_and_exits_with_0(tmp_path: Path, number: int) -> None:
    with running(own(), tmp_path) as server, Client(server.port).connect() as client:
        server.signal(number)
        assert client.read() == b""
        assert server.ended() == 0
    assert 'Trapped "' in server.log
    assert server.log.index("Initiating Shutdown...") < server.log.index("Server Exiting..")


def test_sigusr1_opens_a_new_log_file(tmp_path: Path) -> None:
    (tmp_path / "x.conf").write_text(f'log_file: "{tmp_path}/x.log"\nport: -1\nhost: 127.0.0.1')
    old, new = tmp_path / "old.log", tmp_path / "x.log"
    process = Process([*OWN_COMMAND, "-c", "x.conf"], tmp_path)
    try:
        wait_for(lambda: new.exists() and "Server is ready" in new.read_text())
        new.rename(old)
        process.signal(signal.SIGUSR1)
        wait_for(lambda: new.exists() and "File log re-opened" in new.read_text())
        process.signal(signal.SIGTERM)
        assert process.ended() == 0
    finally:
        process.process.kill()
    assert "Server Exiting.." in new.read_text()
    assert "Server Exiting.." not in old.read_text()


def test_sigusr1_without_a_log_file_is_ignored(tmp_path: Path) -> None:
    with running(own(), tmp_path) as server:
        server.signal(signal.SIGUSR1)
        server.until("File log re-open ignored, not a file logger")
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


def test_in_lame_duck_mode_sigterm_is_ignored(tmp_path: Path) -> None:
    """Clients are notified and closed; the exit code is 0."""
    (tmp_path / "x.conf").write_text(
        'lame_duck_duration: "30s"\nlame_duck_grace_period: "500ms"\nport: -1\nhost: 127.0.0.1'
    )
    with running([*OWN_COMMAND, "-c", "x.conf"], tmp_path) as server:
        with Client(server.port).connect(protocol=1) as client:
            client.line()
            server.signal(signal.SIGUSR2)
            server.until("Entering lame duck mode, stop accepting new clients")
            assert b'"ldm":true' in client.line()
            server.signal(signal.SIGTERM)
            server.until('Trapped "terminated" signal')
            with pytest.raises(ConnectionRefusedError):
                Client(server.port)
            assert client.run() == []
            assert client.read() == b""
        assert server.ended() == 0
    assert "Closing existing clients" in server.log


def test_in_lame_duck_mode_sigint_ends_the_process(tmp_path: Path) -> None:
    with running(own(), tmp_path) as server, Client(server.port).connect() as client:
        server.signal(signal.SIGUSR2)
        server.until("Entering lame duck mode")
        server.signal(signal.SIGINT)
        assert client.read() == b""
        assert server.ended() == 0


USERS = "accounts { A { users: [ { user: a, password: '%s' } ] }, B { users: [ { user: b } ] } }"


def test_sighup_reloads_and_logs_warnings(tmp_path: Path) -> None:
    config = tmp_path / "x.conf"
    base = f"host: 127.0.0.1\nport: -1\nno_auth_user: b\n{USERS}\n"
    config.write_text(base % ("$2a$04$" + "a" * 53))
    with running([*OWN_COMMAND, "-c", "x.conf"], tmp_path) as server:
        config.write_text(base % "secret" + "max_payload: 2000\ndebug: true")
        server.signal(signal.SIGHUP)
        server.until("Reloaded: max_payload = 2000")
        server.until("Reloaded: debug = true")
        server.until("Plaintext passwords detected")
        server.until("Reloaded server configuration")
        with Client(server.port).connect() as client:
            assert client.info["max_payload"] == 2000
            server.until("[DBG] 127.0.0.1:")
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


@pytest.mark.parametrize(
    ("config", "text"),
    [
        ("max_payload: 5\nserver_name: other", "config reload not supported for ServerName"),
        ("max_payload: 5\nnonsense: 1", 'x.conf:4:1: unknown field "nonsense"'),
        ("max_payload: 5\nlog_file: /no/such/place/x.log", "error opening the log /no/such"),
        ("max_payload: 5\njetstream { tpm {} }", "not supported yet"),
    ],
)
def test_refused_reload_changes_nothing(tmp_path: Path, config: str, text: str) -> None:
    base = "host: 127.0.0.1\nport: -1\n"
    (tmp_path / "x.conf").write_text(base)
    with running([*OWN_COMMAND, "-c", "x.conf"], tmp_path) as server:
        (tmp_path / "x.conf").write_text(base + config)
        server.signal(signal.SIGHUP)
        assert text in server.until("Failed to reload server configuration: ")
        with Client(server.port).connect() as client:
            assert client.info["max_payload"] == 1048576
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


# failed starts


def _refused(tmp_path: Path, *arguments: str) -> str:
    process = Process([*OWN_COMMAND, *arguments], tmp_path)
    assert process.ended() == 1
    return process.log


def test_port_in_use_is_one_log_line_and_exit_code_1(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        log = _refused(tmp_path, "-a", "127.0.0.1", "-p", str(port), "-P", "pid")
    assert f"[FTL] Error listening on port: 127.0.0.1:{port}, Address already in use" in log
    assert "Server is ready" not in log
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("config", "text"),
    [
        ('tls { cert_file: "no.pem", key_file: "no.pem" }', "no.pem"),
        ('authorization { plugin: "oracle" }', "oracle"),
        ("router: qick", "qick"),
        ('log_file: "/no/such/place/x.log"', "/no/such/place/x.log: No such file"),
        ('pid_file: "/no/such/place/pid"', "Could not write pidfile: /no/such/place/pid"),
    ],
)
def test_other_start_errors_are_one_log_line_and_exit_code_1(
    tmp_path: Path, config: str, text: str
) -> None:
    (tmp_path / "x.conf").write_text(f"host: 127.0.0.1\nport: -1\n{config}")
    log = _refused(tmp_path, "-c", "x.conf")
    (line,) = [line for line in log.splitlines() if text in line]
    assert "[FTL]" in line or line.startswith("pubsub-server: ")


# reactors


@pytest.mark.parametrize(
    "module", ["epollreactor", "pollreactor", "selectreactor", "asyncioreactor"]
)
def test_server_runs_on_other_reactors_of_twisted(tmp_path: Path, module: str, router: str) -> None:
    """With ``--router``, the server uses the installed reactor."""
    command = [
        sys.executable, "-c", UNDER.format(module=module),
        "-a", "127.0.0.1", "-p", "-1", "--router", router,
    ]  # fmt: skip
    with running(command, tmp_path) as server:
        converse(server.port)
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


def test_missing_extension_is_logged_once(tmp_path: Path) -> None:
    with running(own(), tmp_path, PUBSUB_NO_EXTENSIONS="1") as server:
        converse(server.port)
        server.signal(signal.SIGTERM)
        assert server.ended() == 0
    assert server.log.count("PUBSUB_NO_EXTENSIONS") == 1
    assert "[INF] Using the python router; native: " in server.log


def test_python_m_pubsub_starts_the_server(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "pubsub", "-a", "127.0.0.1", "-p", "-1"]
    with running(command, tmp_path) as server:
        converse(server.port)
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


@pytest.mark.parametrize("kind", ["tls", "proxy", "proxy and tls", "unix"])
def test_all_transports_work_with_our_reactor(tmp_path: Path, kind: str) -> None:
    ca, path = Authority(tmp_path), str(tmp_path / "s")
    issued = ca.issue("server")
    tls = f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}" }}\n'
    lines = {"tls": tls, "proxy": "proxy_protocol: true\n", "unix": f'listen: ["unix:{path}"]'}
    (tmp_path / "x.conf").write_text("".join(lines[part] for part in kind.split(" and ")))
    with running(own("-c", "x.conf"), tmp_path) as server:
        exchange.blocking(
            path if kind == "unix" else ("127.0.0.1", server.port),
            exchange.trusting(ca) if "tls" in kind else None,
            exchange.PROXY_2 if "proxy" in kind else b"",
        )
        server.signal(signal.SIGTERM)
        assert server.ended() == 0


def test_unconfigured_modules_are_not_imported() -> None:
    """The start takes a third less time without them."""
    program = (
        "import sys; from pubsub.config.options import Options; import pubsub.server;"
        "from twisted.internet import reactor; pubsub.server.PubSubServer(Options(), reactor);"
        "print([n for n in sys.modules if n in ('twisted.web.server', 'twisted.internet.endpoints',"
        " 'unittest', 'pubsub.monitor.ports', 'pubsub.transport.tls', 'pubsub.auth.passwords')"
        " or n.startswith(('pubsub.auth.jwt', 'pubsub.hooks', 'pubsub.parts.links'))"
        " or n.startswith('pubsub.cluster.') and n not in ("
        " 'pubsub.cluster.interfaces', 'pubsub.cluster.leafnodes',"
        " 'pubsub.cluster.gateways', 'pubsub.cluster.gateways.modes')])"
    )
    path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
    shown = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True,
        env={**os.environ, "PYTHONPATH": path},
    )  # fmt: skip
    assert shown.stdout.strip() == "[]"


# twistd


@pytest.mark.parametrize("reactor", ["epoll", "pubsub-epoll"])
def test_twistd_serves_reloads_and_ends(tmp_path: Path, reactor: str) -> None:
    if reactor == "pubsub-epoll":
        native_backend()
    config = tmp_path / "x.conf"
    config.write_text("host: 127.0.0.1\nport: -1\nmax_payload: 400000")
    command = [sys.executable, "-c", TWISTD, "--reactor", reactor, "-n", "pubsub", "-c", "x.conf"]
    with running(command, tmp_path) as server:
        converse(server.port)
        config.write_text("host: 127.0.0.1\nport: -1\nmax_payload: 500000")
        server.signal(signal.SIGHUP)
        server.until("Reloaded server configuration")
        with Client(server.port).connect() as client:
            assert client.info["max_payload"] == 500000
            server.signal(signal.SIGTERM)
            assert client.read() == b""
        assert server.ended() == 0
    assert not (tmp_path / "twistd.pid").exists()


def test_twistd_ends_after_lame_duck_mode(tmp_path: Path) -> None:
    command = [sys.executable, "-c", TWISTD, "-n", "pubsub", "-a", "127.0.0.1", "-p", "-1"]
    with running(command, tmp_path) as server:
        server.signal(signal.SIGUSR2)
        assert server.ended() == 0
    assert "Entering lame duck mode" in server.log


def test_signal_sent_when_the_server_is_ready_has_its_effect(tmp_path: Path) -> None:
    """A program that reads "Server is ready" may send one at once."""
    (tmp_path / "x.conf").write_text("host: 127.0.0.1\nport: -1")
    for command in (
        [*OWN_COMMAND, "-c", "x.conf"],
        [sys.executable, "-c", TWISTD, "-n", "pubsub", "-c", "x.conf"],
    ):
        with running(command, tmp_path) as server:
            server.signal(signal.SIGHUP)
            server.until("Reloaded server configuration")


def test_server_ends_during_a_pending_tls_handshake(tmp_path: Path) -> None:
    issued = Authority(tmp_path).issue("server")
    (tmp_path / "x.conf").write_text(
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}", timeout: 60 }}'
    )
    with (
        running(own("-c", "x.conf"), tmp_path) as server,
        socket.create_connection(("127.0.0.1", server.port), timeout=PATIENCE) as client,
        client.makefile("rb") as reader,
    ):
        assert reader.readline().startswith(b"INFO ")
        server.signal(signal.SIGTERM)
        assert server.ended() == 0
