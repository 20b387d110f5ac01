"""A log that cannot be written for a while stops nothing, and takes bounded memory."""

from __future__ import annotations

import io
import threading
from pathlib import Path

import pytest

from pubsub.logs import writer
from pubsub.logs.server_log import LogSettings
from tests.logs.lines import logging_to, shown


class Frozen(io.StringIO):
    def __init__(self) -> None:
        super().__init__()
        self.thawed = threading.Event()

    def write(self, text: str) -> int:
        assert self.thawed.wait(60)
        return super().write(text)


def test_lines_wait_for_a_frozen_disk_and_the_dropped_ones_are_counted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(writer, "_MOST", 3 * writer._OVERHEAD)
    stream = Frozen()
    log, logger = logging_to(stream)
    log.use_thread()
    for number in range(10):
        logger.info("{number}", number=number)
    assert not stream.getvalue()
    assert [each.text for each in log.problems()] == ["7 lines of the log were dropped"]
    stream.thawed.set()
    log.close()
    assert not log.problems()
    logger.info("closed")
    assert shown(stream.getvalue()) == [
        *(f"[INF] {number}" for number in range(3)),
        "[ERR] Dropped 7 lines before this one, as writing the log took too long",
        "[INF] closed",
    ]


def test_trace_lines_are_awaited_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "_TIMEOUT", 600)
    stream = Frozen()
    log, logger = logging_to(stream, trace=True)
    log.use_thread()
    for number in range(200):
        if number == writer._UNAWAITED:
            stream.thawed.set()
        logger.debug("{number}", number=number, trace=True)
        assert stream.getvalue().count("\n") > number - writer._UNAWAITED
    logger.info("last")
    assert shown(stream.getvalue()) == [*(f"[TRC] {n}" for n in range(200)), "[INF] last"]
    log.close()


@pytest.mark.parametrize("idle", [0, 60])
def test_a_sound_disk_has_each_line_at_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, idle: float
) -> None:
    monkeypatch.setattr(writer, "_TIMEOUT", 60)
    monkeypatch.setattr(writer, "_IDLE", idle)
    log, logger = logging_to(io.StringIO())
    log.use_thread()
    for name in "abc":
        log.reconfigure(LogSettings(log_file=str(tmp_path / name)))
        logger.info(name)
        assert shown((tmp_path / name).read_text()) == [f"[INF] {name}"]
    log.close()
