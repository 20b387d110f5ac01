"""The server as a unit of systemd: a real one where it can run."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.server.processes import TWISTD, Process, own, running
from tests.server.user_systemd import UserSystemd, user_systemd
from tests.support.client import Client
from tests.support.patience import PATIENCE, wait_for

DEPLOY = Path(__file__).parent.parent.parent / "examples" / "deploy"


@pytest.fixture
def systemd(tmp_path: Path) -> Iterator[UserSystemd]:
    with user_systemd(tmp_path) as manager:
        yield manager


def command(*arguments: str) -> str:
    """A line for ``ExecStart``."""
    quoted = (word.replace("%", "%%").replace('"', '\\"') for word in (*OWN_COMMAND, *arguments))
    return " ".join(f'"{word}"' for word in quoted)


def service(manager: UserSystemd, *lines: str, environment: str = "") -> None:
    """Write pubsub.service, which runs ``server.conf``."""
    path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
    text = [
        "[Service]", "Type=notify", f'Environment="PYTHONPATH={path}" {environment}', *lines
    ]  # fmt: skip
    (manager.units / "pubsub.service").write_text("\n".join(text))


def status(manager: UserSystemd) -> str:
    return manager.property("pubsub.service", "StatusText")


@pytest.mark.parametrize(
    "command",
    [own(), [sys.executable, "-c", TWISTD, "-n", "pubsub", "-a", "127.0.0.1", "-p", "-1"]],
)
def test_process_notifies_the_socket_in_its_environment(
    tmp_path: Path, command: Sequence[str]
) -> None:
    """Clients are answered when READY=1 arrives."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        path = str(tmp_path / "notify")
        manager.bind(path)
        manager.settimeout(PATIENCE)
        with running(command, tmp_path, NOTIFY_SOCKET=path) as server:
            assert manager.recv(1000).startswith(b"READY=1\n")
            with Client(server.port).connect() as client:
                assert client.run() == []
            server.signal(signal.SIGTERM)
            assert manager.recv(1000).startswith(b"STOPPING=1\n")
            assert server.ended() == 0


def test_process_without_systemd_does_not_load_the_module(tmp_path: Path) -> None:
    program = (
        "import sys, atexit; sys.argv[0] = 'pubsub-server'; del sys.path[0];"
        "atexit.register(lambda: print('loaded', 'pubsub.parts.systemd' in sys.modules));"
        "from pubsub.__main__ import main; sys.exit(main())"
    )
    process = Process([sys.executable, "-c", program, "-a", "127.0.0.1", "-p", "-1"], tmp_path)
    process.until("Server is ready")
    process.signal(signal.SIGTERM)
    assert process.ended() == 0
    assert process.log.endswith("loaded False\n")


def test_systemd_starts_reloads_and_stops_the_server(systemd: UserSystemd, tmp_path: Path) -> None:
    """``systemctl start`` returns when clients are answered. Lame duck mode may take longer than
    ``TimeoutStopSec``."""
    config = tmp_path / "server.conf"
    ports = f'host: 127.0.0.1\nport: -1\nports_file_dir: "{tmp_path}"\n'
    slow = 'lame_duck_duration: "30s"\nlame_duck_grace_period: "5s"\n'
    config.write_text(ports + slow)
    service(
        systemd,
        f"ExecStart={command('-c', str(config))}",
        "ExecReload=/bin/kill -HUP $MAINPID",
        "KillSignal=SIGUSR2",
        "TimeoutStopSec=4",
    )
    systemd.control("start", "pubsub")
    assert status(systemd) == "Ready for clients"
    (file,) = tmp_path.glob("*.ports")
    port = int(file.read_text().split(":")[-1].partition('"')[0])
    with Client(port).connect() as client:
        config.write_text("nonsense: 1")
        systemd.control("reload", "pubsub")
        wait_for(lambda: "the last reload failed: " in status(systemd))
        assert "nonsense" in status(systemd)
        config.write_text(ports + slow)
        systemd.control("reload", "pubsub")
        wait_for(lambda: status(systemd) == "Ready for clients")
        assert systemd.property("pubsub.service", "ActiveState") == "active"
        systemd.control("stop", "pubsub")
        # closed, after the first PING
        assert client.read().replace(b"PING\r\n", b"") == b""
    assert systemd.property("pubsub.service", "Result") == "success"


def test_systemd_restarts_a_stalled_server(systemd: UserSystemd, tmp_path: Path) -> None:
    log = tmp_path / "output"
    service(
        systemd,
        f"ExecStart={command('-a', '127.0.0.1', '-p', '-1')}",
        "WatchdogSec=1",
        "Restart=on-watchdog",
        "RestartSec=0",
        f"StandardError=append:{log}",
    )
    systemd.control("start", "pubsub")
    systemd.control("kill", "--signal=STOP", "pubsub")
    wait_for(lambda: systemd.property("pubsub.service", "NRestarts") != "0")
    wait_for(lambda: systemd.property("pubsub.service", "ActiveState") == "active")
    assert log.read_text().count("Server is ready") > 1
    # the stack of the stalled reactor
    assert "Fatal Python error: Aborted" in log.read_text()


def max_payload(port: int) -> int:
    """Return the limit that the server announces."""
    with Client(port).connect() as client:
        return client.info["max_payload"]


def sockets(manager: UserSystemd, ports: dict[str, int]) -> None:
    """Start the sockets of examples/deploy, with other ports."""
    for name, port in ports.items():
        text = (DEPLOY / f"{name}.socket").read_text()
        text = re.sub("ListenStream=.*", f"ListenStream=127.0.0.1:{port}", text)
        (manager.units / f"{name}.socket").write_text(text)
    manager.control("start", *(f"{name}.socket" for name in ports))


def test_restart_refuses_no_client_of_a_socket_unit(
    systemd: UserSystemd, tmp_path: Path, free_port: Callable[[], int]
) -> None:
    """The address of the sockets replaces that of the configuration, after a reload, too."""
    port, monitoring = free_port(), free_port()
    config = tmp_path / "server.conf"
    config.write_text("port: 1\nmax_payload: 1000")
    service(
        systemd,
        f"ExecStart={command('-c', str(config))}",
        "ExecReload=/bin/kill -HUP $MAINPID",
        "KillSignal=SIGTERM",
    )
    sockets(systemd, {"pubsub": port, "pubsub-monitoring": monitoring})
    assert systemd.property("pubsub.service", "ActiveState") == "inactive"
    # the first client starts the server
    with Client(port).connect() as client:
        assert client.info["port"] == port
    first = systemd.property("pubsub.service", "MainPID")
    with ThreadPoolExecutor() as pool:
        restart = pool.submit(systemd.control, "restart", "pubsub")
        while not restart.done():
            with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as client:
                assert client.recv(5) == b"INFO "
        restart.result()
    assert systemd.property("pubsub.service", "MainPID") != first
    with urlopen(f"http://127.0.0.1:{monitoring}/healthz", timeout=PATIENCE) as answer:
        assert json.load(answer) == {"status": "ok"}
    config.write_text("port: 1\nmax_payload: 2000")
    systemd.control("reload", "pubsub")
    wait_for(lambda: max_payload(port) == 2000)
