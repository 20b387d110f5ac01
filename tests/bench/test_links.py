"""The benchmark of slow connections between servers."""

from __future__ import annotations

import socket
import time
from pathlib import Path
from typing import Any

import pytest

from bench.links import __main__ as program
from bench.links import traffic
from bench.links.relay import Relay
from bench.links.traffic import Found, measure, messages
from bench.servers import Server, ServerFailed
from pubsub.testing.child import OWN_COMMAND
from pubsub.wire.s2 import COMPRESSES
from tests.bench.made_up import cells
from tests.hostile.servers import needs_proc

OURS = Server("native", "pubsub native", OWN_COMMAND, "1", "native", ours=True)


def test_relay_has_a_bandwidth_and_a_delay() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, Relay(1e6, 0.05) as relay:
        relay.target = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", relay.port), 10) as near:
            far, _ = listener.accept()
            with far:
                began = time.monotonic()
                near.sendall(bytes(100_000))
                received = 0
                while received < 100_000:
                    received += len(far.recv(65536))
                assert time.monotonic() - began >= 0.15
                far.sendall(b"answer")
                assert near.recv(100) == b"answer"
                near.shutdown(socket.SHUT_WR)
                assert far.recv(100) == b""
        assert relay.forwarded == 100_006


def test_messages_are_always_the_same() -> None:
    first, *_ = found = messages(100)
    assert found == messages(100)
    assert first.startswith(b"PUB sensors.")
    assert len(set(found)) == 100


@needs_proc
@pytest.mark.skipif(
    not COMPRESSES, reason="the server needs its compiled modules to compress: pip install -e ."
)
@pytest.mark.slow
def test_compression_reduces_the_bytes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic, "_SETTLE", 0.1)
    sizes = []
    for mode in ("off", "s2_better"):
        found = measure(OURS, mode, tmp_path, rate=5e6, delay=0.001, seconds=0.3)
        assert found.rate > 0
        sizes.append(found.size)
    assert sizes[0] > 90
    assert sizes[1] < sizes[0]


def test_each_mode_is_a_row(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fake(server: Server, mode: str, directory: Path, **options: Any) -> Found:
        assert options == {"rate": 1e6, "delay": 0.02, "seconds": 2.0}
        if mode == "s2_best":
            raise ServerFailed("port taken")
        return Found(12345.6, 100.4, 1.23)

    monkeypatch.setattr(program, "chosen_servers", lambda options: [OURS])
    monkeypatch.setattr(program, "measure", fake)
    assert program.main(["--modes", "off", "--megabits", "8"]) == 0
    (line,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("| off"))
    assert cells(line) == ["off", "pubsub native", "12,346", "100", "1.2"]
    assert program.main(["--modes", "s2_best", "--megabits", "8"]) == 1
    assert "FAILED: s2_best on pubsub native: port taken" in capsys.readouterr().err


def test_broken_command_is_wrong_usage(capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["--server", "/nonexistent", "--peer", ""]) == 2
    assert "bench.links: /nonexistent" in capsys.readouterr().err
