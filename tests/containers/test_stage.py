"""The parts of the stage that need no containers."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.containers import __main__ as stage
from tests.containers.ledger import Ledger
from tests.containers.manual import COMPOSE, KUBERNETES, STEPS, block
from tests.docs.commands import commands
from tests.jetstream.processes.clients import Client


@pytest.mark.parametrize("page", [COMPOSE, KUBERNETES])
def test_each_block_of_the_page_is_a_step(page: str) -> None:
    steps = [block(name) for name, (own, _) in STEPS.items() if own == page]
    assert sorted(steps) == sorted(each.strip() for each in commands(page))


def test_stage_is_skipped_with_the_reason(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["stage"])
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    assert stage.main() == stage.SKIPPED
    assert "skipped: it needs Linux and root" in capsys.readouterr().out


@pytest.mark.slow
def test_ledger_notices_a_duplicate_and_a_loss(tmp_path: Path) -> None:
    with ChildServer(tmp_path, jetstream=True) as server, Client(server.port) as client:
        ledger = Ledger([f"nats://127.0.0.1:{server.port}"], replicas=1)
        ledger.work()
        client.request("orders")
        with pytest.raises(AssertionError, match="duplicated"):
            ledger.check()
        assert client.api("STREAM.MSG.DELETE.ORDERS", {"seq": 3})["success"]
        with pytest.raises(AssertionError, match=r"lost: \[\(3, b'2'\)\]"):
            ledger.check()
