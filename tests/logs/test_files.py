"""Log files: rotation as in nats-server, without losing a line."""

from __future__ import annotations

import errno
import io
import os
import sys
import time
from pathlib import Path

import pytest

from pubsub.logs.files import FileDestination, StreamDestination
from pubsub.logs.levels import Level
from pubsub.testing.child import ChildServer
from tests.support.client import Client
from tests.support.patience import wait_for


class Lines:
    """A destination that stores the lines."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def write(self, level: Level, line: str) -> None:
        self.lines.append(line)

    def close(self) -> None:
        return


def render(level: Level, message: str) -> str:
    return f"[{level.name}] {message}"


class Clock:
    """A clock in nanoseconds since the epoch that advances by a second at each call, with an
    artificial time zone."""

    def __init__(self) -> None:
        self.now = 1787323811_000000042

    def __call__(self) -> int:
        self.now += 1_000_000_000
        return self.now


@pytest.fixture
def errors() -> Lines:
    return Lines()


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "localtime", time.gmtime)


def open_log(path: Path, errors: Lines, **settings: int) -> FileDestination:
    return FileDestination(str(path), render, errors, now_ns=Clock(), **settings)


def test_lines_are_appended_to_an_existing_file(tmp_path: Path, errors: Lines) -> None:
    path = tmp_path / "log"
    path.write_text("old\n")
    log = open_log(path, errors)
    log.write(Level.INF, "new \u20ac \udc80")
    log.close()
    log.close()
    assert path.read_text() == "old\nnew \u20ac \\udc80\n"


def test_new_file_is_not_readable_by_other_users(tmp_path: Path, errors: Lines) -> None:
    umask = os.umask(0)
    try:
        open_log(tmp_path / "log", errors).close()
    finally:
        os.umask(umask)
    assert (tmp_path / "log").stat().st_mode & 0o777 == 0o640


def test_unwritable_path_is_an_error_when_the_log_opens(tmp_path: Path, errors: Lines) -> None:
    with pytest.raises(FileNotFoundError):
        open_log(tmp_path / "missing" / "log", errors)


def test_file_is_rotated_after_the_line_that_exceeds_the_limit(
    tmp_path: Path, errors: Lines
) -> None:
    path = tmp_path / "log"
    log = open_log(path, errors, size_limit=10)
    log.write(Level.INF, "123456789")
    assert os.listdir(tmp_path) == ["log"]
    log.write(Level.INF, "one too many")
    backup = f"{path}.2026.08.21.14.50.12.000000042"
    assert Path(backup).read_text() == "123456789\none too many\n"
    assert path.read_text() == f'[INF] Rotated log, backup saved as "{backup}"\n'
    log.close()


def test_file_above_the_limit_is_rotated_when_the_log_opens(tmp_path: Path, errors: Lines) -> None:
    path = tmp_path / "log"
    path.write_text("x" * 20)
    open_log(path, errors, size_limit=10).close()
    backup = f"{path}.2026.08.21.14.50.12.000000042"
    assert Path(backup).read_text() == "x" * 20 + "[INF] Rotating logfile...\n"


def test_max_files_includes_the_current_file(tmp_path: Path, errors: Lines) -> None:
    path = tmp_path / "log"
    for name in ("log.bak", "log.2026.13.41.00.00.00.1", "log2", "log.2020.01.01.00.00.00"):
        (tmp_path / name).write_text("")
    log = open_log(path, errors, size_limit=200, max_files=3)
    for number in range(4):
        log.write(Level.INF, f"{number}" * 300)
    log.close()
    assert sorted(os.listdir(tmp_path)) == [
        "log",
        "log.2026.08.21.14.50.14.000000042",
        "log.2026.08.21.14.50.15.000000042",
        "log.2026.13.41.00.00.00.1",
        "log.bak",
        "log2",
    ]
    assert '[INF] Purged log file "log.2026.08.21.14.50.13.000000042"\n' in path.read_text()


def test_backup_that_cannot_be_removed_is_tried_again_later(
    tmp_path: Path, errors: Lines, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "log"
    (tmp_path / "log.2020.01.01.00.00.00.1").write_text("")

    def refuse(path: str) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(os, "remove", refuse)
    log = open_log(path, errors, size_limit=10, max_files=1)
    log.write(Level.INF, "123456789012")
    log.close()
    assert path.read_text().endswith(
        '[ERR] Unable to remove backup log file "log.2020.01.01.00.00.00.1" '
        "(Operation not permitted), will attempt next rotation\n"
    )


def test_unreadable_directory_is_logged(
    tmp_path: Path, errors: Lines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(path: str) -> list[str]:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(os, "listdir", refuse)
    log = open_log(tmp_path / "log", errors, size_limit=10, max_files=1)
    log.write(Level.INF, "123456789012")
    log.close()
    assert "[ERR] Unable to read directory" in (tmp_path / "log").read_text()


@pytest.mark.parametrize("call", ["rename", "open"])
def test_failed_rotation_continues_in_the_old_file_and_is_retried_at_twice_the_size(
    tmp_path: Path, errors: Lines, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    path = tmp_path / "log"
    log = open_log(path, errors, size_limit=100)

    def refuse(*arguments: object) -> None:
        raise PermissionError(13, "Permission denied")

    with monkeypatch.context() as trouble:
        trouble.setattr(os, call, refuse)
        log.write(Level.INF, "1" * 120)
        log.write(Level.INF, "still here")
    lines = path.read_text().splitlines()
    assert lines == [
        "1" * 120,
        (
            "[ERR] Unable to rotate logfile (Permission denied), "
            "will attempt next rotation at size 242"
        ),
        "still here",
    ]
    log.close()


def test_file_that_was_moved_before_rotation_is_created_again(
    tmp_path: Path, errors: Lines
) -> None:
    path = tmp_path / "log"
    log = open_log(path, errors, size_limit=10)
    path.rename(tmp_path / "moved")
    log.write(Level.INF, "123456789012")
    log.write(Level.INF, "new")
    log.close()
    assert (tmp_path / "moved").read_text() == "123456789012\n"
    assert path.read_text() == "new\n"


def test_failed_write_goes_to_standard_error_with_the_reason_logged_once(
    tmp_path: Path, errors: Lines
) -> None:
    log = open_log(tmp_path / "log", errors)
    os.close(log._fd)
    for line in ("one", "two"):
        log.write(Level.INF, line)
    assert errors.lines == [
        f'[ERR] Unable to write to logfile "{tmp_path / "log"}" (Bad file descriptor)',
        "one",
        "two",
    ]
    log._fd = os.open(tmp_path / "log", os.O_WRONLY | os.O_APPEND)
    log.write(Level.INF, "three")
    log.close()
    log.write(Level.INF, "four")
    assert (tmp_path / "log").read_text() == (
        "[ERR] Unable to write 2 lines before this one (Bad file descriptor)\nthree\n"
    )
    assert len(errors.lines) == 5
    assert errors.lines[-1] == "four"


def test_line_after_a_torn_one_is_readable(
    tmp_path: Path, errors: Lines, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk was full in the middle of a line."""
    log = open_log(tmp_path / "log", errors)
    write, free = os.write, [1, 4]

    def fill(fd: int, data: bytes) -> int:
        if not free:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return write(fd, data[: free.pop()])

    with monkeypatch.context() as full:
        full.setattr(os, "write", fill)
        for line in ("one", "two", "three"):
            log.write(Level.INF, line)
        # room for a part of the next line only
        free.append(1)
        log.write(Level.INF, "four")
    log.write(Level.INF, "five")
    log.write(Level.INF, "six")
    log.close()
    assert (tmp_path / "log").read_text().splitlines() == [
        "one",
        "t",
        "[ERR] Unable to write 3 lines before this one (No space left on device)",
        "five",
        "six",
    ]
    assert errors.lines[1:] == ["two", "three", "four"]


@pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit: run on Linux")
def test_server_goes_on_while_the_disk_is_full(tmp_path: Path) -> None:
    """A limit for the size of its files has the same effect as a full disk."""
    import resource

    path = tmp_path / "own.log"
    with ChildServer(tmp_path, args=["-D", "-l", str(path)]) as server:

        def connect() -> None:
            """Cause some lines in the log."""
            Client(server.port).connect().close()

        limit = path.stat().st_size + 30
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (limit, resource.RLIM_INFINITY))
        connect()
        wait_for(lambda: "Unable to write to logfile" in server.log)
        # standard error, which is a file here, is soon full, too
        for _ in range(50):
            connect()
        assert len(server.log) <= limit
        everything = (resource.RLIM_INFINITY, resource.RLIM_INFINITY)
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, everything)
        connect()
        wait_for(lambda: "lines before this one" in path.read_text())
        connect()
    assert "Server Exiting.." in path.read_text()


def test_partial_write_is_completed(
    tmp_path: Path, errors: Lines, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(tmp_path / "log", errors)
    write = os.write
    monkeypatch.setattr(os, "write", lambda fd, data: write(fd, data[:3]))
    log.write(Level.INF, "a line in parts")
    monkeypatch.undo()
    log.close()
    assert (tmp_path / "log").read_text() == "a line in parts\n"


def test_stream_escapes_what_its_encoding_lacks() -> None:
    raw = io.BytesIO()
    stream = io.TextIOWrapper(raw, encoding="ascii")
    StreamDestination(stream).write(Level.INF, "caf\u00e9")
    assert raw.getvalue() == b"caf\\xe9\n"


def test_closed_stream_is_ignored() -> None:
    stream = io.StringIO()
    destination = StreamDestination(stream)
    destination.close()
    assert not stream.closed
    stream.close()
    destination.write(Level.INF, "into the void")
    StreamDestination(sys.stderr).close()


def test_processes_with_the_same_file_rotate_it_once(tmp_path: Path, errors: Lines) -> None:
    path = tmp_path / "log"
    one, other = (open_log(path, errors, size_limit=1000) for _ in range(2))
    for number in range(6):
        (one if number % 2 else other).write(Level.INF, f"{number} {'x' * 170}")
    # the line that made the file too long was the last one, whoever wrote it
    (backup,) = tmp_path.glob("log.*")
    assert backup.read_text().count("x\n") == 6
    one.write(Level.INF, "6")
    other.write(Level.INF, "7")
    other.write(Level.INF, "8")
    assert len(list(tmp_path.glob("log.*"))) == 1
    texts = backup.read_text() + path.read_text()
    assert all(f"{number}\n" in texts for number in (6, 7, 8))
    assert path.read_text().endswith("8\n")
