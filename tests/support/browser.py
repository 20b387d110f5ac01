"""What the drivers of Chromium and Firefox share: a process, and numbered calls on a WebSocket."""

from __future__ import annotations

import json
import re
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TypeVar

from websockets.sync.client import connect

from tests.support.patience import PATIENCE, wait_for

__all__ = ["Browser"]

_Browser = TypeVar("_Browser", bound="Browser")


class Browser(ABC):
    """A headless browser.

    :ivar complaints: uncaught exceptions, errors on the console, and what the page was refused.
    :ivar tab: the tab that the methods act on.
    """

    #: follows the address that the browser prints
    _path = ""

    def __init__(self, width: int = 1280, height: int = 900) -> None:
        self._size = (width, height)
        self._number = 0
        self.tab = ""
        self.complaints: list[str] = []

    def __enter__(self: _Browser) -> _Browser:
        with ExitStack() as stack:
            profile = Path(stack.enter_context(TemporaryDirectory(ignore_cleanup_errors=True)))
            log = profile / "log"
            with log.open("wb") as output:
                process = subprocess.Popen(self._command(profile), stdout=output, stderr=output)
            stack.callback(process.wait)
            stack.callback(process.kill)

            def addresses() -> list[str]:
                return re.findall(r"listening on (ws://\S+)\s", log.read_text(errors="replace"))

            wait_for(addresses, f"the start of {type(self).__name__}")
            # events may wait for long until the next call reads them
            connection = connect(
                addresses()[0] + self._path,
                max_size=None, max_queue=None, compression=None, ping_interval=None,
            )  # fmt: skip
            self._socket = stack.enter_context(connection)
            self._begin()
            self.open_tab()
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def _call(self, method: str, session: str = "", /, **parameters: Any) -> dict[str, Any]:
        """Call a method, and return its result."""
        self._number += 1
        request = {"id": self._number, "method": method, "params": parameters}
        self._socket.send(json.dumps(request | ({"sessionId": session} if session else {})))
        while True:
            answer = json.loads(self._socket.recv(timeout=PATIENCE))
            if answer.get("id") == self._number:
                assert "error" not in answer, f"{method}: {answer}"
                result: dict[str, Any] = answer["result"]
                return result
            self._observe(answer.get("method", ""), answer.get("params", {}))

    def wait(self, script: str) -> None:
        """Wait until an expression is true."""

        def is_true() -> bool:
            if self.run(f"!!({script})"):
                return True
            # each question takes the browser some milliseconds
            time.sleep(0.04)
            return False

        wait_for(is_true, script)

    @abstractmethod
    def _command(self, profile: Path) -> Sequence[str]:
        """The command line, for an empty directory."""

    @abstractmethod
    def _begin(self) -> None:
        """Prepare the browser for its first tab."""

    @abstractmethod
    def _observe(self, event: str, details: dict[str, Any]) -> None:
        """Collect the complaints."""

    @abstractmethod
    def open_tab(self) -> None:
        """Open another tab, in a window of its own so that all stay visible, and act on it."""

    @abstractmethod
    def close_tab(self) -> None:
        """Close the current tab."""

    @abstractmethod
    def open(self, url: str) -> None:
        """Open a page."""

    @abstractmethod
    def run(self, script: str) -> Any:
        """Return the value of an expression in the page."""

    @abstractmethod
    def press(self, key: str) -> None:
        """Press a key: a character, ``Enter`` or ``Escape``."""

    @abstractmethod
    def point(self, x: int, y: int) -> None:
        """Move the mouse."""

    @abstractmethod
    def picture(self, path: Path) -> None:
        """Store a picture of the page as PNG."""
