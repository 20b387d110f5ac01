"""The comparison with Redis, Kafka and RabbitMQ."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

import pytest

from bench.alternatives import __main__ as command
from bench.alternatives.measure import METRICS
from bench.alternatives.report import ROW, tables
from bench.alternatives.systems import Program, System, all_systems, running
from bench.servers import ServerFailed
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import rounds_of

SYSTEMS = [
    System("pubsub", "pubsub", "nats", True, lambda directory: Program(("false",), 1)),
    System("redis", "Redis", "redis", True, lambda directory: Program(("false",), 1)),
    System("quorum", "RabbitMQ", "quorum", True, lambda directory: Program(("false",), 1)),
]


def figures(speed: float) -> dict[str, float]:
    return dict.fromkeys(METRICS, speed)


FOUND = rounds_of(
    *(ROW, 2, {"pubsub": "pubsub", "redis": "Redis"}),
    pubsub=[figures(200), figures(300)],
    redis=[figures(100), figures(100)],
)


def test_table_has_medians_and_ranges_of_systems_that_were_measured() -> None:
    text = tables(FOUND, SYSTEMS)["Confirmed when on disk"]
    assert "250 (200–300)" in text
    assert "Redis" in text
    assert "RabbitMQ" not in text


@pytest.mark.parametrize("other", ["--publishers", "--size"])
def test_only_the_load_that_the_manual_names_is_published(
    other: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        command.main(["--publish", other, "7", "--list"])
    assert "--publish needs the default" in capsys.readouterr().err


def test_system_that_ends_at_its_start_is_reported(tmp_path: Path) -> None:
    with (
        pytest.raises(ServerFailed, match="false did not start"),
        running(SYSTEMS[0], tmp_path),
    ):
        pass


def test_this_server_starts_with_either_durability(tmp_path: Path) -> None:
    ours = [each for each in all_systems(shlex.join(OWN_COMMAND), "") if "pubsub" in each.key]
    assert [each.durable for each in ours] == [True, False]
    for each in ours:
        (tmp_path / each.key).mkdir()
        with running(each, tmp_path / each.key) as (pid, address):
            assert pid > 0
            assert address.startswith("127.0.0.1:")


@pytest.mark.parametrize(("version", "usable"), [("2.9.10", False), ("2.10.0", True)])
def test_nats_server_without_sync_interval_is_left_out(
    version: str, usable: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "nats-server"
    program.write_text(f"#!/bin/sh\necho nats-server: v{version}\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    found = [not each.missing for each in all_systems("", "") if each.key.startswith("nats")]
    assert found == [usable, usable]


def test_systems_take_turns_and_failures_are_counted(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    order = []

    def measure(system: System, *_: Any) -> dict[str, float]:
        order.append(system.key)
        if system.key == "quorum":
            raise ServerFailed("it did not start")
        return figures(5)

    monkeypatch.setattr(command, "all_systems", lambda ours, kafka: SYSTEMS)
    monkeypatch.setattr(command, "build", lambda folder: folder / "load")
    monkeypatch.setattr(command, "measure", measure)
    assert command.main(["--rounds", "2"]) == 1
    assert order == ["pubsub", "redis", "quorum", "redis", "pubsub"]
    assert "Confirmed when on disk" in capsys.readouterr().out


def test_wrong_name_is_an_error() -> None:
    assert command.main(["--only", "oracle"]) == 2
