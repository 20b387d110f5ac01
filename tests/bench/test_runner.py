from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from bench import certificates, generator, runner, timed
from bench.procfs import Sample
from bench.rows import Row, select
from bench.runner import Runner, Settings, compared, participants, rotated, server_info
from bench.servers import Server, ServerFailed
from bench.systems import System
from tests.bench.made_up import made_up

A, B, C = (Server(name, name, (name,), "1", ours=name == "A") for name in "ABC")
DONE = {"published": 10.0, "seconds": 1.0, "publish_rate": 10.0}


class Listener:
    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []

    def run_started(self, row: Row, number: int, server: str) -> None:
        self.calls.append((row.name, number, server))

    def run_ended(self, row: Row, number: int, server: str, error: str) -> None:
        if error:
            self.calls.append((server, error))


class FakeInstance:
    port = 4222
    pid = 1
    ready_after = 0.25

    def ended(self) -> bool:
        return True

    def log_tail(self) -> str:
        return "    last words"


@pytest.fixture
def commands(monkeypatch: pytest.MonkeyPatch) -> list[list[str]]:
    """Records the generator's command lines, without starting anything."""
    seen: list[list[str]] = []

    @contextmanager
    def running(server: Server, directory: Path, tls: object = None, more: str = "") -> Any:
        yield FakeInstance()

    def converse(
        command: list[str], seconds: float, sample: Callable[[], Sample], settle: float
    ) -> Any:
        seen.append(command)
        return DONE, Sample(0.0, 0, 0), Sample(1.0, 5, 6)

    @contextmanager
    def together(server: Server, system: System, directory: Path) -> Any:
        members = [FakeInstance() for _ in range(system.members)]
        for number, member in enumerate(members):
            member.port = 5000 + number
        yield members

    for module in (runner, timed):
        monkeypatch.setattr(module, "running", running)
    monkeypatch.setattr(runner, "together", together)
    monkeypatch.setattr(generator, "converse", converse)
    return seen


def run(
    rows: str, tmp_path: Path, rounds: int = 2, servers: Sequence[Server] = (A, B, C)
) -> tuple[Listener, Any]:
    listener, results = Listener(), made_up()
    results.runs.clear()
    settings = Settings(rounds=rounds, scale=0.1)
    Runner(servers, settings, Path("load"), tmp_path, results, listener).run(select([rows]))
    return listener, results


def test_order_of_servers_rotates_each_round() -> None:
    assert ["".join(s.key for s in rotated([A, B, C], n)) for n in range(4)] == [
        "ABC",
        "BCA",
        "CAB",
        "ABC",
    ]
    assert rotated([], 1) == []


def test_servers_alternate_within_a_row(commands: list[list[str]], tmp_path: Path) -> None:
    listener, results = run("publish-128", tmp_path)
    assert [call[2] for call in listener.calls] == ["A", "B", "C", "B", "C", "A"]
    assert results.values("publish-128", "B", "rate") == [10.0, 10.0]
    assert commands[0][:2] == ["load", "flow"]
    assert "--tls-ca" not in commands[0]


def test_row_and_the_row_it_is_compared_with_alternate(
    commands: list[list[str]], tmp_path: Path
) -> None:
    listener, _ = run("p*-128", tmp_path, servers=[A, B])
    assert [call[:2] for call in listener.calls[::2]] == [
        ("publish-128", 0),
        ("publish-128", 0),
        ("publish-128", 1),
        ("publish-128", 1),
    ]
    assert [call[0] for call in listener.calls[1::2]] == ["permitted-128"] * 4
    assert [call[2] for call in listener.calls] == ["A", "A", "B", "B", "B", "B", "A", "A"]


def test_compared_rows_are_grouped() -> None:
    rows = select(["publish-*", "permitted-*", "imported-1-1", "wildcard"])
    groups = [[row.name for row in group] for group in compared(rows)]
    assert ["publish-128", "permitted-128"] in groups
    assert ["wildcard"] in groups
    assert ["imported-1-1"] in groups
    assert sorted(name for group in groups for name in group) == sorted(row.name for row in rows)


def test_number_of_connections_is_scaled(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("resource.getrlimit", lambda number: (20_000, 20_000))
    with pytest.raises(KeyError):
        run("idle", tmp_path)  # the fake generator reports no connections
    assert commands[0][commands[0].index("--count") + 1] == "1000"


def test_number_of_connections_is_limited_by_open_files(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("resource.getrlimit", lambda number: (512, 512))
    with pytest.raises(KeyError):
        run("idle", tmp_path)
    assert commands[0][commands[0].index("--count") + 1] == "256"


def test_server_that_failed_a_row_is_not_tried_again_in_it(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose(*arguments: object) -> None:
        raise generator.Failure("lost")

    monkeypatch.setattr(generator, "converse", lose)
    listener, results = run("publish-128", tmp_path)
    assert results.failures["publish-128"]["C"] == "round 1: lost\n    last words"
    assert len(listener.calls) == 6
    assert results.runs == {}


def test_server_that_does_not_start_fails_the_row(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*arguments: object) -> None:
        raise ServerFailed("port taken")

    monkeypatch.setattr(timed, "running", refuse)
    _, results = run("startup", tmp_path)
    assert results.failures["startup"]["A"] == "round 1: port taken"


def test_startup_needs_no_generator(commands: list[list[str]], tmp_path: Path) -> None:
    _, results = run("startup", tmp_path)
    assert results.values("startup", "A", "ready") == [0.25, 0.25]
    assert commands == []


def test_tls_rows_get_certificates(commands: list[list[str]], tmp_path: Path) -> None:
    with pytest.raises(KeyError):
        run("tls-1-1", tmp_path)  # the fake generator reports no deliveries
    authority = commands[0][commands[0].index("--tls-ca") + 1]
    assert "BEGIN CERTIFICATE" in Path(authority).read_text()
    assert "PRIVATE KEY" in (tmp_path / "ecdsa.key").read_text()


def test_clients_over_websocket_use_the_configured_port(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    configurations = []

    @contextmanager
    def running(server: Server, directory: Path, tls: object, more: str) -> Any:
        configurations.append(more)
        yield FakeInstance()

    monkeypatch.setattr(runner, "running", running)
    with pytest.raises(KeyError):
        run("websocket-1-1", tmp_path)  # the fake generator reports no deliveries
    port = commands[0][-1]
    assert commands[0][-2] == "--port"
    assert configurations == [f'websocket {{ listen: "127.0.0.1:{port}", no_tls: true }}']


def test_without_cryptography_the_tls_row_is_skipped(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing(directory: Path) -> None:
        raise ImportError("No module named 'cryptography'")

    monkeypatch.setattr(certificates, "make", missing)
    _, results = run("tls-1-1", tmp_path)
    assert results.skipped == {"tls-1-1": "No module named 'cryptography'"}
    assert commands == []


class FakeDatabase:
    """Counts the databases that were started and removed."""

    started = removed = 0

    def __init__(self) -> None:
        FakeDatabase.started += 1

    def new_schema(self) -> str:
        return "postgresql://here/"

    def remove(self) -> None:
        FakeDatabase.removed += 1


def test_streams_in_a_database_need_one_and_are_measured_only_on_this_server(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    configs: list[str] = []
    running = runner.running

    def note(server: Server, directory: Path, tls: object = None, more: str = "") -> Any:
        configs.append(more)
        return running(server, directory, None, more)

    monkeypatch.setattr(runner, "running", note)
    monkeypatch.setattr(runner, "missing", lambda: "")
    monkeypatch.setattr(runner, "Database", FakeDatabase)
    native = Server("native", "native", ("x",), "1", backend="native", ours=True)
    with pytest.raises(KeyError):
        run("postgresql-1", tmp_path, servers=[B, native])  # the fake generator stores nothing
    assert len(commands) == 1
    assert 'backend_options { url: "postgresql://here/" }' in configs[0]
    assert (FakeDatabase.started, FakeDatabase.removed) == (1, 1)


def test_without_postgresql_its_rows_are_skipped(
    commands: list[list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "missing", lambda: "PostgreSQL is not installed")
    _, results = run("postgresql-1", tmp_path)
    assert results.skipped == {"postgresql-1": "PostgreSQL is not installed"}
    assert commands == []


def test_peer_that_is_too_old_for_a_row_is_left_out() -> None:
    old, *others = (Server(v, v, (v,), v) for v in ("2.9.10", "2.10.0", "2.15.4-RC.1", "?"))
    always, later = (select([name])[0] for name in ("store-always", "store-4096"))
    assert participants(always, [A, old, *others]) == [A, *others]
    assert participants(later, [old]) == [old]


def test_results_include_the_command_of_a_server() -> None:
    info = server_info(Server("native", "pubsub native", ("a b", "-x"), "1", "native", ours=True))
    assert (info.command, info.backend, info.ours) == ("'a b' -x", "native", True)


MIXED = Server("A+B", "A → B", (), "", members=(A, B))


def far_ports(command: list[str]) -> list[str]:
    return [command[at + 1] for at, text in enumerate(command) if text == "--far-port"]


def test_mixed_systems_take_part_only_in_rows_that_measure_them(
    commands: list[list[str]], tmp_path: Path
) -> None:
    row = select(["routed-1-1"])[0]
    assert participants(row, [A, B, MIXED]) == [A, B, MIXED]
    assert participants(select(["publish-128"])[0], [A, B, MIXED]) == [A, B]
    listener, _ = run("publish-128", tmp_path, servers=[A, MIXED])
    assert [call[2] for call in listener.calls] == ["A", "A"]


def test_some_rows_measure_only_the_native_backend() -> None:
    python = Server("python", "python", ("x",), "1", backend="python", ours=True)
    native = Server("native", "native", ("x",), "1", backend="native", ours=True)
    assert participants(select(["mesh-9"])[0], [native, python, B]) == [native, B]


def test_subscribers_connect_to_the_other_servers(
    commands: list[list[str]], tmp_path: Path
) -> None:
    with pytest.raises(KeyError):
        run("routed-1-1", tmp_path)  # the fake generator reports no deliveries
    (routed,) = commands
    assert routed[routed.index("--port") + 1] == "5000"
    assert far_ports(routed) == ["5001"]


def test_results_include_the_members_of_a_mixed_system() -> None:
    info = server_info(MIXED)
    assert (info.key, info.label, info.members, info.ours) == ("A+B", "A → B", ("A", "B"), False)
