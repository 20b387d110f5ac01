"""What systemd is told about the server, read from a socket like its own."""

from __future__ import annotations

import os
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogEvent, formatEvent, globalLogPublisher
from zope.interface.verify import verifyObject

from pubsub.config.options import Options
from pubsub.errors import ConfigError
from pubsub.part_interfaces import IServerPart, Reload
from pubsub.parts.systemd import SystemdNotifier


class Manager:
    """The socket at which systemd receives messages."""

    def __init__(self, address: str) -> None:
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(address)
        self.socket.setblocking(False)

    def messages(self) -> list[dict[str, str]]:
        """Return the messages since the last call."""
        found = []
        while True:
            try:
                lines = self.socket.recv(10_000).decode().split("\n")
            except BlockingIOError:
                return found
            found.append(dict(line.split("=", 1) for line in lines))


@pytest.fixture
def manager(socket_dir: Path) -> Iterator[Manager]:
    made = Manager(str(socket_dir / "notify"))
    yield made
    made.socket.close()


def notifier(socket_dir: Path, clock: Clock | None = None, **environ: str) -> SystemdNotifier:
    environ = {"NOTIFY_SOCKET": str(socket_dir / "notify"), **environ}
    return SystemdNotifier(Options(lame_duck_duration=200.0), clock or Clock(), environ)


READY = {"READY": "1", "STATUS": "Ready for clients"}


def test_ready_is_sent_when_the_last_part_starts(socket_dir: Path, manager: Manager) -> None:
    part = notifier(socket_dir)
    assert verifyObject(IServerPart, part)
    part.open()
    assert manager.messages() == []
    part.start()
    assert manager.messages() == [READY]
    part.stop()
    assert manager.messages() == [{"STOPPING": "1", "STATUS": "Stopping"}]
    part.close()
    assert manager.messages() == []


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has abstract sockets")
def test_abstract_socket_is_notified(socket_dir: Path) -> None:
    name = f"pubsub-test-{os.getpid()}"
    manager = Manager(f"\0{name}")
    notifier(socket_dir, NOTIFY_SOCKET=f"@{name}").start()
    assert manager.messages() == [READY]
    manager.socket.close()


def test_reload_is_reported_with_the_time_of_its_beginning(
    socket_dir: Path, manager: Manager
) -> None:
    part = notifier(socket_dir)
    part.start()
    manager.messages()
    before = time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000
    with part.reloading():
        (begun,) = manager.messages()
    after = time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000
    assert begun["RELOADING"] == "1"
    assert before <= int(begun["MONOTONIC_USEC"]) <= after
    assert manager.messages() == [READY]


def test_failed_reload_is_shown_in_the_status_until_the_next(
    socket_dir: Path, manager: Manager
) -> None:
    """A line break in the error does not begin another assignment."""
    part = notifier(socket_dir)
    part.start()
    with pytest.raises(ConfigError), part.reloading():
        raise ConfigError("s.conf:1:1: no\nSTOPPING=1")
    text = "Ready for clients; the last reload failed: s.conf:1:1: no STOPPING=1"
    assert manager.messages()[-1] == {"READY": "1", "STATUS": text}
    with part.reloading():
        pass
    assert manager.messages()[-1] == READY


def test_reload_does_not_make_a_server_ready_that_is_not(
    socket_dir: Path, manager: Manager
) -> None:
    """SIGHUP may come before the start, and in lame duck mode."""
    part = notifier(socket_dir)
    with part.reloading():
        pass
    assert manager.messages() == []
    part.start()
    part.enter_lame_duck()
    manager.messages()
    with part.reloading():
        pass
    assert manager.messages() == []


def test_lame_duck_mode_extends_the_time_to_stop(socket_dir: Path, manager: Manager) -> None:
    part = notifier(socket_dir)
    part.start()
    part.apply(Reload(Options(), Options(lame_duck_duration=300.0)), None)
    manager.messages()
    part.enter_lame_duck()
    part.stop()
    (only,) = manager.messages()
    assert only == {
        "STOPPING": "1",
        "STATUS": "Lame duck mode: clients are leaving",
        "EXTEND_TIMEOUT_USEC": "330000000",
    }


def test_server_that_could_not_start_reports_nothing(socket_dir: Path, manager: Manager) -> None:
    part = notifier(socket_dir)
    part.stop()
    part.close()
    assert manager.messages() == []


def test_reactor_feeds_the_watchdog_in_half_of_its_time(socket_dir: Path, manager: Manager) -> None:
    clock = Clock()
    part = notifier(socket_dir, clock, WATCHDOG_USEC="10000000", WATCHDOG_PID=str(os.getpid()))
    clock.advance(100)
    assert manager.messages() == []
    part.start()
    alive = {"WATCHDOG": "1"}
    assert manager.messages() == [READY, alive]
    clock.advance(4.9)
    assert manager.messages() == []
    clock.advance(0.2)
    assert manager.messages() == [alive]
    # clients may need minutes to leave
    part.enter_lame_duck()
    manager.messages()
    clock.advance(5)
    assert manager.messages() == [alive]
    part.close()
    assert clock.getDelayedCalls() == []


@pytest.mark.parametrize("environ", [{}, {"WATCHDOG_USEC": "10000000", "WATCHDOG_PID": "1"}])
def test_watchdog_of_another_process_is_not_fed(
    socket_dir: Path, manager: Manager, environ: dict[str, str]
) -> None:
    clock = Clock()
    notifier(socket_dir, clock, **environ).start()
    assert manager.messages() == [READY]
    assert clock.getDelayedCalls() == []


def test_server_runs_on_if_systemd_does_not_listen(socket_dir: Path) -> None:
    events: list[LogEvent] = []
    globalLogPublisher.addObserver(events.append)
    try:
        notifier(socket_dir).start()
    finally:
        globalLogPublisher.removeObserver(events.append)
    texts = [formatEvent(event) for event in events]
    assert texts == ["Could not notify systemd: No such file or directory"]
