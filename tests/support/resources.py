"""Fixtures for what is scarce on some systems: descriptors, and the length of a socket's path."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

#: More than any test opens that does not set a limit itself.
MANY_DESCRIPTORS = 4096


@pytest.fixture
def socket_dir() -> Iterator[Path]:
    """A directory for Unix sockets. On macOS, ``tmp_path`` alone exceeds their 103 bytes."""
    if not hasattr(socket, "AF_UNIX"):
        pytest.skip("Windows has no Unix sockets")
    with TemporaryDirectory(dir="/tmp") as directory:
        yield Path(directory)


@pytest.fixture
def many_descriptors() -> Iterator[None]:
    """Raise the soft limit of open files, which is 256 on macOS, for one test."""
    resource = pytest.importorskip("resource", reason="Windows has no limit to raise")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= hard < MANY_DESCRIPTORS:
        pytest.skip(f"needs {MANY_DESCRIPTORS} open files, but `ulimit -Hn` is {hard}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, MANY_DESCRIPTORS), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
