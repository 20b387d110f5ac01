from __future__ import annotations

import socket
import sys
from pathlib import Path

import pytest

from bench.servers import (
    Server,
    ServerFailed,
    configuration,
    free_ports,
    mixed_servers,
    our_servers,
    parse_version,
    peer_server,
    running,
)


@pytest.mark.parametrize(
    ("output", "version"),
    [
        ("nats-server: v2.9.10\n", "2.9.10"),
        ("nats-server: v2.15.0\npubsub-server: v0.1.0.dev3, behaves as 2.15.0\n", "0.1.0.dev3"),
        ("no number at all", "?"),
    ],
)
def test_version_is_read_from_the_output_of_the_server(output: str, version: str) -> None:
    assert parse_version(output) == version


def test_each_backend_is_a_separate_server(fake: str) -> None:
    native, python = our_servers(fake, ["native", "python"])
    assert native.argv[-2:] == ("--router", "native")
    assert (python.key, python.label, python.backend) == ("python", "pubsub python", "python")
    assert native.version == "1.2.3"


def test_python_backend_runs_without_any_compiled_module(
    fake: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PUBSUB_NO_EXTENSIONS", raising=False)
    report = 'import os; print("switch:", os.environ.get("PUBSUB_NO_EXTENSIONS"), flush=True)'
    program = Path(fake.split()[-1])
    program.write_text(report + program.read_text())
    for server, value in zip(our_servers(fake, ["native", "python"]), (None, 1), strict=True):
        with running(server, tmp_path) as instance:
            assert instance.log_tail().strip() == f"switch: {value}"
    assert server.shown.startswith("PUBSUB_NO_EXTENSIONS=1 ")


def test_server_keeps_its_bytecode_for_the_next_start(
    fake: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.delenv("PYTHONPYCACHEPREFIX", raising=False)
    program = Path(fake.split()[-1])
    server = peer_server(fake)
    program.with_name("library.py").touch()
    program.write_text("import library" + program.read_text())
    with running(server, tmp_path):
        assert list(program.parent.glob("__pycache__/library.*.pyc"))


def test_without_backends_the_command_is_unchanged(fake: str) -> None:
    (server,) = our_servers(fake, [])
    assert server.argv == tuple(fake.split())
    assert server.ours


def test_peer_is_named_by_program_and_version(fake: str) -> None:
    peer = peer_server(fake)
    assert peer.label == f"{Path(sys.executable).name} 1.2.3"
    assert " " not in peer.key
    assert not peer.ours


def test_missing_program_is_named() -> None:
    with pytest.raises(ServerFailed, match="/no/such/server"):
        peer_server("/no/such/server")


def test_configuration_is_valid_for_every_server() -> None:
    assert configuration(4222, None) == 'host: "127.0.0.1"\nport: 4222\n'
    text = configuration(4222, (Path("/x/server.pem"), Path("/x/server.key")))
    assert 'cert_file: "/x/server.pem"' in text
    assert 'key_file: "/x/server.key"' in text


def test_running_server_is_ready_and_stopped_at_the_end(fake: str, tmp_path: Path) -> None:
    with running(peer_server(fake), tmp_path) as instance:
        assert instance.ready_after > 0
        assert not instance.ended()
    assert instance.ended()
    instance.stop()


def test_server_that_ends_is_reported_with_its_last_output(fake: str, tmp_path: Path) -> None:
    server = Server("broken", "broken 1", (*fake.split(), "--broken"), "1")
    with pytest.raises(ServerFailed, match="no such option"), running(server, tmp_path):
        raise AssertionError("it is not running")


def test_server_that_cannot_start_is_named(tmp_path: Path) -> None:
    server = Server("none", "none 1", ("/no/such/server",), "1")
    with pytest.raises(ServerFailed, match="none 1"), running(server, tmp_path):
        raise AssertionError("it is not running")


def test_reports_leave_out_the_directory_of_a_program() -> None:
    server = Server("x", "x", ("/opt/somewhere/nats-server", "-c", "/etc/x.conf"), "1.0")
    assert server.shown == "nats-server -c /etc/x.conf"


def test_free_ports_are_different_and_usable() -> None:
    ports = free_ports(20)
    assert len(set(ports)) == 20
    for port in ports:
        socket.create_server(("127.0.0.1", port)).close()


def test_too_few_free_ports_are_an_error() -> None:
    with pytest.raises(ServerFailed, match="no 100000 free ports"):
        free_ports(100_000)


def test_native_backend_is_combined_with_each_peer_in_both_directions() -> None:
    native = Server("native", "pubsub native", ("ours",), "1", "native", ours=True)
    python = Server("python", "pubsub python", ("ours",), "1", "python", ours=True)
    peer = Server("nats-2", "nats 2", ("/opt/nats",), "2")
    there, back = mixed_servers([native, python, peer])
    assert (there.key, there.label) == ("native+nats-2", "native → nats 2")
    assert (back.key, back.label) == ("nats-2+native", "nats 2 → native")
    assert [there.member(number) for number in range(3)] == [native, peer, native]
    assert there.shown == "ours and nats"
    assert native.member(7) is native


def test_without_a_native_backend_or_a_peer_no_system_is_mixed() -> None:
    native = Server("native", "pubsub native", ("ours",), "1", "native", ours=True)
    assert mixed_servers([native]) == []
    assert mixed_servers([Server("nats-2", "nats 2", ("nats",), "2")]) == []


def test_killed_server_has_ended(fake: str, tmp_path: Path) -> None:
    with running(peer_server(fake), tmp_path) as instance:
        instance.kill()
        assert instance.ended()
        instance.kill()


def test_only_this_server_has_workers() -> None:
    ours = Server("native", "pubsub native", ("pubsub-server",), "1", "native", ours=True)
    peer = Server("peer", "nats-server 2", ("nats-server",), "2")
    assert ours.with_workers(2).argv == ("pubsub-server", "--workers", "2")
    assert ours.with_workers(1) is ours
    assert peer.with_workers(2) is peer
