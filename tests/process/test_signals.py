"""Signals and their effects."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from typing import Any

import pytest
from twisted.logger import Logger, formatEvent
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import ReloadRefused
from pubsub.process.signals import Signals
from pubsub.state.interfaces import IServerControl


@implementer(IServerControl)
class Control:
    """A server that records its calls."""

    def __init__(self) -> None:
        self.lame_duck = False
        self.calls: list[str] = []
        self.error: Exception | None = None

    def shutdown(self) -> None:
        self.calls.append("shutdown")

    def reload(self) -> None:
        self.calls.append("reload")
        if self.error is not None:
            raise self.error

    def reopen_log(self) -> None:
        self.calls.append("reopen_log")

    def enter_lame_duck(self) -> None:
        self.calls.append("enter_lame_duck")


class Installer:
    """A replacement of ``signal.signal`` that records the handlers."""

    def __init__(self) -> None:
        self.handlers: dict[int, Any] = {
            signal.SIGINT: signal.default_int_handler,
            signal.SIGTERM: None,
        }

    def __call__(self, number: int, handler: Any) -> Any:
        previous = self.handlers.get(number, signal.SIG_DFL)
        self.handlers[number] = handler
        return previous


@pytest.fixture
def control() -> Control:
    return Control()


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    lines: list[str] = []
    log = Logger("pubsub.test", observer=lambda event: lines.append(formatEvent(event)))
    monkeypatch.setattr(Signals, "_log", log)
    return lines


def test_fake_server_provides_i_server_control(control: Control) -> None:
    assert verifyObject(IServerControl, control)


@pytest.mark.parametrize(
    ("name", "text", "call"),
    [
        ("SIGINT", 'Trapped "interrupt" signal', "shutdown"),
        ("SIGTERM", 'Trapped "terminated" signal', "shutdown"),
        ("SIGHUP", 'Trapped "hangup" signal', "reload"),
        ("SIGUSR1", 'Trapped "user defined signal 1" signal', "reopen_log"),
        ("SIGUSR2", 'Trapped "user defined signal 2" signal', "enter_lame_duck"),
    ],
)
def test_each_signal_is_logged_and_has_its_effect(
    control: Control, logged: list[str], name: str, text: str, call: str
) -> None:
    Signals(control, lambda call: call(), Installer()).received(name)
    assert logged == [text]
    assert control.calls == [call]


def test_in_lame_duck_mode_sigterm_is_ignored_but_not_sigint(
    control: Control, logged: list[str]
) -> None:
    control.lame_duck = True
    signals = Signals(control, lambda call: call(), Installer())
    signals.received("SIGTERM")
    assert logged == ['Trapped "terminated" signal']
    assert control.calls == []
    signals.received("SIGINT")
    assert control.calls == ["shutdown"]


def test_refused_reload_is_logged_with_the_reason(control: Control, logged: list[str]) -> None:
    control.error = ReloadRefused("port", 4222, 4333)
    Signals(control, lambda call: call(), Installer()).received("SIGHUP")
    assert logged[-1] == (
        "Failed to reload server configuration: "
        "config reload not supported for port: old=4222, new=4333"
    )


def test_failed_reload_is_logged_with_its_exception(control: Control, logged: list[str]) -> None:
    control.error = ZeroDivisionError()
    Signals(control, lambda call: call(), Installer()).received("SIGHUP")
    assert logged[-1] == "Failed to reload server configuration"


def test_signal_handler_only_schedules_the_action(control: Control, logged: list[str]) -> None:
    scheduled: list[Callable[[], None]] = []
    installer = Installer()
    Signals(control, scheduled.append, installer).install()
    installer.handlers[signal.SIGHUP](signal.SIGHUP, None)
    assert control.calls == []
    assert logged == []
    scheduled.pop()()
    assert control.calls == ["reload"]


def test_real_signal_is_handled(control: Control, logged: list[str]) -> None:
    signals = Signals(control, lambda call: call())
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
    before = {number: signal.getsignal(number) for number in numbers}
    signals.install()
    try:
        os.kill(os.getpid(), signal.SIGUSR1)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    assert control.calls == ["reopen_log"]
