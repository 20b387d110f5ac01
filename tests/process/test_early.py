"""Signals that arrive before the server exists, in separate processes."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

import pubsub

BEGIN = """
import os, signal
from pubsub.process.early import EarlySignals
early = EarlySignals()
early.install()
"""


def run(program: str) -> tuple[int, str]:
    """Run a program, and return its exit code (negative: the signal that killed it) and its
    output."""
    done = subprocess.run(
        [sys.executable, "-c", BEGIN + program],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout.strip()


def test_early_signals_are_kept_in_order() -> None:
    program = """
signal.raise_signal(signal.SIGHUP)
signal.raise_signal(signal.SIGUSR1)
print(repr(early.ending_signal()))
signal.raise_signal(signal.SIGTERM)
print(early.ending_signal(), early.pop_signals() == [signal.SIGHUP, signal.SIGUSR1, signal.SIGTERM])
print(early.pop_signals())
"""
    assert run(program) == (0, "''\nSIGTERM True\n[]")


def test_second_signal_to_end_ends_the_process_at_once() -> None:
    """The start may be blocked for ever."""
    program = "signal.raise_signal(signal.SIGTERM); signal.raise_signal(signal.SIGINT); print(1)"
    assert run(program) == (128 + signal.SIGINT, "")


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_released_signals_have_their_default_effect(name: str) -> None:
    """Also earlier ones: an interrupted `pubsub-server -t` must not report a valid file."""
    number = getattr(signal, name)
    before = f"signal.raise_signal(signal.{name}); print('kept', flush=True); early.release()"
    assert run(before) == (-number, "kept")
    assert run(f"early.release(); signal.raise_signal(signal.{name})") == (-number, "")


def test_second_instance_releases_nothing() -> None:
    program = """
other = EarlySignals()
other.release()
signal.raise_signal(signal.SIGTERM)
print(early.ending_signal())
"""
    assert run(program) == (0, "SIGTERM")


def test_no_other_module_is_loaded_before_the_handlers_are_installed() -> None:
    """Until then, SIGINT ends the process with a traceback."""
    program = """
import os, signal, sys
before = set(sys.modules)
from pubsub.__main__ import EarlySignals, main
install = EarlySignals.install
def report(self):
    install(self)
    print(*sorted(set(sys.modules) - before), flush=True)
    os._exit(0)
EarlySignals.install = report
main()
"""
    # -S: the .pth files of other packages may import anything
    command = [sys.executable, "-S", "-c", program]
    output = subprocess.check_output(command, cwd=Path(pubsub.__file__).parents[1], text=True)
    assert output.split() == ["pubsub", "pubsub.__main__", "pubsub.process", "pubsub.process.early"]
