"""Links and pipes planted by other users where the server writes."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from pubsub.auth.jwt.resolvers.directory import AccountDirectory
from pubsub.logs.files import FileDestination, StreamDestination
from pubsub.logs.levels import Level
from pubsub.process.files import PortsFile, ServerPorts, write_pid_file
from pubsub.runtime.planted import refuse_planted

needs_root = pytest.mark.skipif(
    os.geteuid() != 0, reason="giving a link away needs root: run as root"
)

#: a user that is neither root nor the current one
OTHER = 65534


def log_to(path: Path) -> None:
    """Open a log, write a line, and close the log."""
    log = FileDestination(str(path), lambda level, text: text, StreamDestination(sys.stderr))
    log.write(Level.INF, "a line")
    log.close()


@pytest.fixture
def precious(tmp_path: Path) -> Path:
    """A file that only the current user may change."""
    path = tmp_path / "precious"
    path.write_text("kept")
    return path


def test_missing_and_ordinary_files_are_accepted(tmp_path: Path, precious: Path) -> None:
    refuse_planted(tmp_path / "nothing")
    refuse_planted(precious)


def test_own_links_are_followed(tmp_path: Path, precious: Path) -> None:
    link = tmp_path / "log"
    link.symlink_to(precious)
    log_to(link)
    assert precious.read_text() == "kepta line\n"


@needs_root
@pytest.mark.parametrize(
    ("write", "to_directory"),
    [(log_to, False), (lambda path: AccountDirectory(str(path)), True)],
    ids=["log", "account JWTs"],
)
def test_link_of_another_user_is_refused(
    tmp_path: Path, precious: Path, write: Callable[[Path], object], to_directory: bool
) -> None:
    link = tmp_path / "name"
    link.symlink_to(tmp_path if to_directory else precious)
    os.lchown(link, OTHER, OTHER)
    with pytest.raises(OSError, match="symbolic link that belongs to another user"):
        write(link)
    assert precious.read_text() == "kept"


@needs_root
@pytest.mark.parametrize(
    "write", [log_to, lambda path: write_pid_file(str(path))], ids=["log", "pid"]
)
def test_pipe_of_another_user_is_refused_without_blocking(
    tmp_path: Path, write: Callable[[Path], object]
) -> None:
    pipe = tmp_path / "name"
    os.mkfifo(pipe)
    os.chown(pipe, OTHER, OTHER)
    with pytest.raises(OSError, match="pipe that belongs to another user"):
        write(pipe)


def test_pid_and_ports_files_replace_links(tmp_path: Path, precious: Path) -> None:
    """Links are not followed, regardless of their owner."""
    ports = PortsFile(str(tmp_path), "me", 42)
    pid = tmp_path / "pid"
    for path in (pid, Path(ports.path)):
        path.symlink_to(precious)
    write_pid_file(str(pid), 42)
    ports.write(ServerPorts())
    assert precious.read_text() == "kept"
    assert pid.read_text() == "42"
    assert not pid.is_symlink()
    assert not Path(ports.path).is_symlink()


def test_name_of_the_temporary_file_is_random(
    tmp_path: Path, precious: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Even if guessed, a link with that name is not followed."""
    monkeypatch.setattr(os, "urandom", lambda size: bytes(size))
    (tmp_path / f"pid.{'00' * 8}.tmp").symlink_to(precious)
    with pytest.raises(FileExistsError):
        write_pid_file(str(tmp_path / "pid"))
    assert precious.read_text() == "kept"
    monkeypatch.undo()
    write_pid_file(str(tmp_path / "pid"), 42)
    assert (tmp_path / "pid").read_text() == "42"
