"""The engine is loaded late, and its absence is explained."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.consensus import library
from pubsub.consensus.library import EngineUnavailable, RaftEngine
from tests.support.needs.engine import needs_engine


def _output(script: str) -> str:
    """Run it outside the checkout, which would hide the package that tox has installed."""
    return subprocess.check_output([sys.executable, "-c", script], cwd="/", text=True)


@pytest.fixture
def unloaded() -> Iterator[None]:
    library._load.cache_clear()
    yield
    library._load.cache_clear()


@pytest.mark.usefixtures("unloaded")
def test_a_missing_library_is_named_with_the_reason_and_the_remedy(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(library, "_PATH", tmp_path / "libraft.so")
    assert "libraft.so, which was not built: install Go" in (library.missing() or "")
    (tmp_path / "build-failure.txt").write_text("go is not on PATH\n")
    with pytest.raises(EngineUnavailable, match=r"\(go is not on PATH\): install Go"):
        RaftEngine(1, 15)
    (tmp_path / "libraft.so").write_text("something else")
    assert library.missing() is None
    with pytest.raises(EngineUnavailable, match=r"cannot be loaded .* install Go"):
        RaftEngine(1, 15)


@needs_engine
@pytest.mark.usefixtures("unloaded")
def test_a_library_of_another_version_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(library, "_VERSION", 999)
    with pytest.raises(EngineUnavailable, match=r"has version \d+, not 999"):
        RaftEngine(1, 15)


SCRIPT = """
import os
from random import Random
from twisted.internet.task import Clock
from pubsub.consensus import library
from pubsub.consensus.host import RaftHost
from pubsub.consensus.memory import MemoryRaftLog

def try_in_child():
    if os.fork() == 0:
        try:
            library.RaftEngine(1, 15).call(b"")
            print("works", flush=True)
        except library.EngineUnavailable as error:
            print(error, flush=True)
        os._exit(0)
    os.wait()

host = RaftHost(1, MemoryRaftLog(1), None, Clock(), Random(1))
host.received(b"frame")
library.missing()
try_in_child()
host.open(7, None, None)
try_in_child()
"""


@needs_engine
@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_the_first_group_loads_the_library_and_a_later_child_is_told_instead_of_hanging() -> None:
    assert _output(SCRIPT).splitlines() == [
        "works",
        "the Raft engine was loaded before this process was forked",
    ]


@needs_engine
def test_the_engine_works_in_an_exit_handler_that_is_older() -> None:
    script = """
import atexit
atexit.register(lambda: print(engine.call(b"")))
from pubsub.consensus.library import RaftEngine
engine = RaftEngine(1, 10)
"""
    assert _output(script) == "b''\n"
