"""Observes calls inside the simulated servers."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from tests.simulation.model import Violation
from tests.simulation.surroundings import running

if TYPE_CHECKING:
    import pytest

__all__ = ["Hooks"]


class Hooks:
    """Wraps methods until a patch is undone. An observer gets the arguments of the call.

    :ivar findings: the exceptions of observers, which the server must not get to see.
    """

    def __init__(self, patch: pytest.MonkeyPatch, totals: Counter[str]) -> None:
        self.findings: list[Exception] = []
        self._patch = patch
        self._totals = totals

    def around(self, owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
        """Call ``wrapper`` instead, with the method as its first argument."""
        method = getattr(owner, name)

        def call(*arguments: Any, **named: Any) -> Any:
            return wrapper(method, *arguments, **named)

        is_bound = hasattr(method, "__self__")
        self._patch.setattr(owner, name, staticmethod(call) if is_bound else call)

    def before(self, owner: Any, name: str, observer: Callable[..., object]) -> None:
        """Call ``observer`` before a method."""

        def wrapper(method: Any, *arguments: Any, **named: Any) -> Any:
            self.check(observer, *arguments)
            return method(*arguments, **named)

        self.around(owner, name, wrapper)

    def after(self, owner: Any, name: str, observer: Callable[..., object]) -> None:
        """Call ``observer`` when a method has returned."""

        def wrapper(method: Any, *arguments: Any, **named: Any) -> Any:
            result = method(*arguments, **named)
            self.check(observer, *arguments)
            return result

        self.around(owner, name, wrapper)

    def count(self, owner: Any, name: str, what: str) -> None:
        """Count the calls of a method."""
        self.before(owner, name, lambda *_: self._totals.update([what]))

    def check(self, observer: Callable[..., object], *arguments: Any) -> None:
        """Call an observer, unless the process has ended in the middle of its turn."""
        process = running()
        # the collector may be closing a generator of an earlier history
        if process is not None and process.is_alive and sys.exc_info()[0] is not GeneratorExit:
            slow_calls = [*process.slow_calls]
            try:
                observer(*arguments)
            except Violation as violation:
                violation.args = (f"{violation} (on {process.machine})",)
                self.findings.append(violation)
            except Exception as error:  # noqa: BLE001  it is raised outside of the server
                self.findings.append(error)
            # what the observer has read takes no time
            process.slow_calls = slow_calls
