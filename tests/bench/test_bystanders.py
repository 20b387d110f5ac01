from __future__ import annotations

import shlex
import socket
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from bench.bystanders import __main__ as command
from bench.bystanders.actions import ACTIONS, IDENTITY
from bench.bystanders.bystander import Bystander, measure
from bench.servers import our_servers
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells, rounds_of

LABELS = {"native": "pubsub native", "peer": "nats 2"}


def test_table_has_medians_ranges_and_ratios() -> None:
    found = rounds_of(
        *("PINGs", 3, LABELS),
        native=[{"p999": 1.0, "longest": longest} for longest in (2.0, 3.0, 40.0)],
        peer=[{"p999": 4.0, "longest": longest} for longest in (4.0, 30.0, 400.0)],
    )
    longest, p999, _ = command.BENCHMARK.tables(found).values()
    header, _, line = longest.splitlines()
    assert cells(header) == ["meanwhile", "pubsub native", "nats 2", "native / nats 2"]
    assert cells(line) == [
        "PINGs",
        "3.00 ms (2.00–40.0)",
        "30.0 ms (4.00–400)",
        "**0.10×** (0.10×–0.50×)",
    ]
    assert "**0.25×**" in p999


@pytest.mark.parametrize(("median", "misses"), [(20.0, 0), (21.0, 1)])
def test_misses_of_the_aim_are_listed(
    median: float, misses: int, capsys: pytest.CaptureFixture[str]
) -> None:
    ours = [{"longest": longest} for longest in (2.0, median, 40.0)]
    found = rounds_of("PINGs", 3, LABELS, native=ours, peer=[{"longest": 99.0}] * 3)
    command.BENCHMARK.finish(found, Namespace())
    output = capsys.readouterr().out
    assert f"{misses} of 1 measured actions miss the aim of 20 ms" in output
    assert output.count("PINGs") == misses


def test_failed_server_has_no_figures() -> None:
    found = rounds_of("PINGs", 1, LABELS, native=[{"p50": 0.1}], peer=[])
    line = command.BENCHMARK.tables(found)["The median wait"].splitlines()[-1]
    assert cells(line) == ["PINGs", "0.10 ms (0.10–0.10)", "–", "–"]


def test_list_prints_all_actions(capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(["--list"]) == 0
    assert capsys.readouterr().out.splitlines() == ["nothing", *[one.name for one in ACTIONS]]


def test_bystander_is_measured_during_a_hostile_action(tmp_path: Path) -> None:
    # this action uses all features of actions: a user, a configuration and a reload
    (action,) = (one for one in ACTIONS if one.name == "a reload takes away permissions")
    assert action.identity == IDENTITY
    (server,) = our_servers(shlex.join(OWN_COMMAND), [])
    waits = measure(server, action, tmp_path, scale=1000)
    assert 0 < waits.p50 <= waits.p999 <= waits.longest
    assert 'subscribe: ["t.>"]' in (tmp_path / "ours.conf").read_text()


def test_ping_of_the_server_may_follow_the_pong() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(20)
        with ThreadPoolExecutor() as pool:
            started = pool.submit(Bystander, listener.getsockname()[1], {})
            peer, _ = listener.accept()
            with peer:
                peer.sendall(b"INFO {}\r\n")
                while b"PING\r\n" not in peer.recv(4096):
                    pass
                peer.sendall(b"PONG\r\nPING\r\n")
                started.result(20).kill()


def test_server_without_answers_fails_and_is_not_tried_again(
    fake: str, capsys: pytest.CaptureFixture[str]
) -> None:
    options = ["--server", fake, "--peer", fake, "--actions", "nothing"]
    assert command.main(options) == 1
    output = capsys.readouterr()
    assert output.err.count("FAILED: nothing on ") == 2
    assert output.err.count("no figures, since rounds are missing: nothing on ") == 2


@pytest.mark.parametrize("options", [["--actions", "nonsense"], ["--server", "/no/such/server"]])
def test_invalid_arguments_exit_with_2(
    options: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert command.main(options) == 2
    assert capsys.readouterr().err.startswith("bench.bystanders: ")
