"""Messages to systemd."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from pubsub.process.notify import notify_systemd


def test_message_reaches_sockets_with_and_without_a_file(socket_dir: Path) -> None:
    for address, name in (
        (str(socket_dir / "notify"), str(socket_dir / "notify")),
        (f"@pubsub-{os.getpid()}", f"\0pubsub-{os.getpid()}"),
    ):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(name)
            notify_systemd(address, "READY=1")
            assert manager.recv(100) == b"READY=1"


def test_missing_socket_is_an_error(socket_dir: Path) -> None:
    with pytest.raises(FileNotFoundError):
        notify_systemd(str(socket_dir / "missing"), "READY=1")
