"""Sockets from systemd: which options they replace, and which are refused."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pubsub.config.flags import parse_command_line
from pubsub.config.options import Options
from pubsub.errors import ConfigError
from pubsub.process.activation import inherited_settings, with_inherited_sockets

#: not those of the test process
FIRST = 900

Pass = Callable[..., dict[str, str]]


@pytest.fixture
def passed() -> Iterator[Pass]:
    """``passed(clients=socket)``: make the sockets descriptors from 900 on, and return the
    environment."""
    descriptors: list[int] = []

    def pass_sockets(**sockets: socket.socket) -> dict[str, str]:
        for each in sockets.values():
            descriptors.append(os.dup2(each.fileno(), FIRST + len(descriptors)))
            each.close()
        return {
            "LISTEN_PID": str(os.getpid()),
            "LISTEN_FDS": str(len(sockets)),
            "LISTEN_FDNAMES": ":".join(sockets),
        }

    yield pass_sockets
    for descriptor in descriptors:
        os.close(descriptor)


def listening(host: str = "127.0.0.1") -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, 0), family=family)


def test_sockets_replace_the_addresses_of_the_options(passed: Pass) -> None:
    clients, monitoring = listening(), listening()
    ports = [each.getsockname()[1] for each in (clients, monitoring)]
    environ = passed(pubsub=clients, monitoring=monitoring)
    assert inherited_settings(Options(dont_listen=True), environ, FIRST) == {
        "port": ports[0],
        "host": "127.0.0.1",
        "dont_listen": False,
        "http_port": ports[1],
        "http_host": "127.0.0.1",
        "inherited": {"port": FIRST, "http_port": FIRST + 1},
    }
    assert environ == {}
    assert not os.get_inheritable(FIRST)


def test_addresses_stay_replaced_at_each_reload(passed: Pass, tmp_path: Path) -> None:
    config = tmp_path / "server.conf"
    config.write_text("port: 1")
    clients = listening()
    port = clients.getsockname()[1]
    command_line = parse_command_line(["-c", str(config)], {}, lambda path: config.read_bytes())
    environ = passed(pubsub=clients)
    changed = with_inherited_sockets(command_line, environ, FIRST)
    assert changed.options is not None
    assert changed.options.port == port
    config.write_text("port: 2\nmax_payload: 5")
    again = changed.load(lambda path: config.read_bytes(), {}).options
    assert (again.port, again.max_payload, again.inherited) == (port, 5, {"port": FIRST})


def test_monitoring_socket_is_for_https_if_that_is_configured(passed: Pass) -> None:
    environ = passed(monitoring=listening())
    settings = inherited_settings(Options(https_port=8443), environ, FIRST)
    assert settings["inherited"] == {"https_port": FIRST}
    assert "dont_listen" not in settings


def test_sockets_without_names_are_for_clients(passed: Pass) -> None:
    """systemd before 227 passes no names."""
    environ = passed(any=listening())
    del environ["LISTEN_FDNAMES"]
    assert inherited_settings(Options(), environ, FIRST)["inherited"] == {"port": FIRST}


def test_socket_for_all_addresses_has_the_default_host(passed: Pass) -> None:
    try:
        everywhere = listening("::")
    except OSError:
        pytest.skip("this machine has no IPv6: enable ::1")
    assert inherited_settings(Options(), passed(any=everywhere), FIRST)["host"] == "0.0.0.0"


def test_sockets_of_another_process_are_left_alone(passed: Pass) -> None:
    environ = {**passed(any=listening()), "LISTEN_PID": "1"}
    assert inherited_settings(Options(), environ, FIRST) == {}
    assert environ["LISTEN_FDS"] == "1"


def test_sockets_that_listen_refers_to_are_left_alone(passed: Pass) -> None:
    environ = passed(any=listening())
    options = Options(listen=("systemd:domain=INET:index=0",))
    assert inherited_settings(options, environ, FIRST) == {}
    assert environ["LISTEN_FDS"] == "1"


def test_unusable_sockets_are_refused(passed: Pass) -> None:
    """Clients of a socket that nothing reads would wait forever."""
    with pytest.raises(ConfigError, match="two sockets for port; the second is 'b'"):
        inherited_settings(Options(), passed(a=listening(), b=listening()), FIRST)


def test_accepted_connection_is_refused(passed: Pass) -> None:
    with pytest.raises(ConfigError, match="'a', which does not listen; set Accept=no"):
        inherited_settings(Options(), passed(a=socket.socket()), FIRST)


def test_unix_socket_is_refused_with_the_option_for_it(passed: Pass) -> None:
    with pytest.raises(ConfigError, match="systemd:domain=UNIX:index=0"):
        inherited_settings(Options(), passed(a=socket.socket(socket.AF_UNIX)), FIRST)
