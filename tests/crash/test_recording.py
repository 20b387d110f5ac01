"""The recorder knows what a power failure can leave of a program's files."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from tests.crash.recording import Storage, build_recorder

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="uses LD_PRELOAD"),
    pytest.mark.skipif(
        shutil.which("cc") is None, reason="needs a C compiler: apt-get install gcc"
    ),
]

PROGRAM = """
import os, sys
os.chdir(sys.argv[1])
root = os.getcwd()
def make(name, *texts):
    file = os.open(f"{root}/{name}", os.O_RDWR | os.O_CREAT)
    for text in texts:
        os.write(file, text)
    return file
synced = make("synced", b"12", b"345")
os.ftruncate(synced, 4)
os.fdatasync(synced)
os.write(make("unsynced", b""), b"x" * 2000)
os.mkdir(f"{root}/directory")
os.rename(f"{root}/unsynced", f"{root}/directory/renamed")
os.fsync(os.open(root, os.O_RDONLY))
os.pwrite(synced, b"later", 0)
make("last")
"""


@pytest.fixture
def storage(tmp_path: Path) -> Storage:
    return Storage(tmp_path / "disk", build_recorder())


def run(storage: Storage, program: str) -> int:
    environment = {**os.environ, **storage.environment}
    command = [sys.executable, "-c", program, str(storage.root)]
    return subprocess.run(command, env=environment, timeout=60).returncode


def test_record_is_complete(storage: Storage) -> None:
    assert run(storage, PROGRAM) == 0
    storage.catch_up()
    storage.check()
    names = {path.removeprefix(str(storage.root)) for path in storage.tree}
    assert names == {"", "/synced", "/directory", "/directory/renamed", "/last"}


def test_power_failure_keeps_what_was_synced(storage: Storage, tmp_path: Path) -> None:
    assert run(storage, PROGRAM) == 0
    storage.catch_up()
    found = set()
    for seed in range(40):
        copy = storage.copy()
        copy.fail_power(Random(seed))
        found.add(
            tuple(
                (path.removeprefix(str(storage.root)), bytes(file.data[:6]) if file else None)
                for path, file in sorted(copy.tree.items())
            )
        )
    # the names were synced, but not the data of the second file
    assert all({"/synced", "/directory/renamed"} <= dict(each).keys() for each in found)
    assert {dict(each)["/synced"] for each in found} == {b"1234", b"later"}
    assert {dict(each)["/directory/renamed"] for each in found} >= {b"", b"xxxxxx"}
    assert {"/last" in dict(each) for each in found} == {True, False}


@pytest.mark.parametrize(
    ("field", "call", "error"),
    [
        ("full", "os.write(file, b'')", "ENOSPC"),
        ("failing_writes", "os.write(file, b'text')", "EIO"),
        ("failing_syncs", "os.fdatasync(file)", "EIO"),
    ],
)
def test_calls_fail_on_request(storage: Storage, field: str, call: str, error: str) -> None:
    setattr(storage.control, field, 1)
    program = f"""
import errno, os, sys
file = os.open(sys.argv[1] + "/file", os.O_RDWR | os.O_CREAT)
try:
    {call}
except OSError as error:
    sys.exit(error.errno != errno.{error})
sys.exit(2)
"""
    assert run(storage, program) == 0


def test_process_is_killed_before_a_call(storage: Storage) -> None:
    storage.control.calls_left = 2
    storage.control.fatal = b"fatal"
    program = """
import os, sys
for name in ("a", "fatal.1", "b", "fatal.2", "c"):
    os.mkdir(f"{sys.argv[1]}/{name}")
"""
    assert run(storage, program) == -9
    storage.catch_up()
    storage.check()
    assert storage.list(str(storage.root)) == ["a", "b", "fatal.1"]
