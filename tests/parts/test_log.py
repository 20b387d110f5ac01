"""The log as a server part."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from pubsub.config.options import Options
from pubsub.errors import InvalidOption
from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.part_interfaces import Reload
from pubsub.parts.log import ReloadedLog

OLD = Options()


@pytest.fixture
def log() -> ServerLog:
    """A log to standard error, which is replaced by a string."""
    return ServerLog(LogSettings(), stderr=io.StringIO())


def test_reload_opens_the_new_log_file_first(log: ServerLog, tmp_path: Path) -> None:
    new = Options(log_file=str(tmp_path / "log"))
    part = ReloadedLog(log)
    prepared = part.prepare(new)
    assert log.settings.log_file == ""
    part.apply(Reload(OLD, new), prepared)
    assert log.settings.log_file == new.log_file
    assert part.prepare(new) is None
    part.reopen()
    assert "File log re-opened" not in Path(new.log_file).read_text(), "it observes nothing here"
    log.close()


def test_refused_reload_closes_the_new_log_file(log: ServerLog, tmp_path: Path) -> None:
    part = ReloadedLog(log)
    prepared = part.prepare(Options(log_file=str(tmp_path / "log")))
    assert prepared is not None
    part.discard(prepared)
    assert log.settings.log_file == ""
    assert prepared.destination._fd == -1  # type: ignore[attr-defined]


def test_unwritable_log_file_refuses_the_reload(log: ServerLog) -> None:
    with pytest.raises(InvalidOption, match="error opening the log /absent/log"):
        ReloadedLog(log).prepare(Options(log_file="/absent/log"))


def test_under_twistd_the_log_options_are_ignored() -> None:
    part = ReloadedLog(None)
    new = Options(log_file="/absent/log")
    assert part.prepare(new) is None
    part.apply(Reload(OLD, new), None)
    part.discard(None)
    part.reopen()
