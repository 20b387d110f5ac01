"""The sanitizers report errors; otherwise a run without reports would prove nothing."""

from __future__ import annotations

import os
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

CONTROL = os.environ.get("PUBSUB_SANITIZED", "")

pytestmark = pytest.mark.skipif(not CONTROL, reason="run tox -e sanitize")


@pytest.mark.parametrize(
    ("fault", "report"),
    [
        ("use_after_free()", "AddressSanitizer: heap-use-after-free"),
        ("use_after_collection()", "AddressSanitizer: heap-use-after-free"),
        ("read_beyond_the_end(9)", "AddressSanitizer: heap-buffer-overflow"),
        ("read_null()", "runtime error: member access within null pointer"),
        ("overflow(2**31 - 1)", "runtime error: signed integer overflow"),
        ("shift(32)", "runtime error: shift exponent 32 is too large"),
    ],
)
def test_error_is_reported_and_ends_the_process(fault: str, report: str) -> None:
    environment = {
        **os.environ,
        "PYTHONPATH": CONTROL,
        # write the report to the output of that process, not to the reports of this run
        "ASAN_OPTIONS": os.environ["ASAN_OPTIONS"].rpartition(":")[0],
        "UBSAN_OPTIONS": os.environ["UBSAN_OPTIONS"].rpartition(":")[0],
    }
    ended = subprocess.run(
        [sys.executable, "-c", f"import faults; faults.{fault}; print('went on')"],
        env=environment, capture_output=True, text=True,
    )  # fmt: skip
    assert report in ended.stderr
    assert ended.returncode != 0
    assert ended.stdout == ""


def test_without_an_error_nothing_is_reported() -> None:
    ended = subprocess.run(
        [sys.executable, "-c", "import faults; print(faults.overflow(5), faults.shift(4))"],
        env={**os.environ, "PYTHONPATH": CONTROL},
        capture_output=True,
        text=True,
    )
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "7 16\n", "")


def test_every_compiled_module_has_the_checks() -> None:
    """The modules that these tests import are the instrumented ones."""
    import pubsub

    found = [
        path
        # not the Raft library, which Go builds
        for path in Path(pubsub.__file__).parent.rglob("native/*")
        if path.name.endswith(tuple(EXTENSION_SUFFIXES))
    ]
    assert found
    for path in found:
        code = path.read_bytes()
        assert b"__asan_report_load8" in code, path
        assert b"__ubsan_handle" in code, path
