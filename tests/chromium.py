"""Drives headless Chromium over its DevTools protocol."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from types import TracebackType
from typing import Any

from websockets.sync.client import connect

from tests.patience import PATIENCE, wait_for

__all__ = ["PROGRAM", "Chromium"]

#: The names of the browser in distributions.
_NAMES = ("chromium", "chromium-browser", "google-chrome")
#: The browser, ``None`` if it is not installed.
PROGRAM = next(filter(None, map(shutil.which, _NAMES)), None)

_FLAGS = (
    "--headless=new", "--remote-debugging-port=0", "--no-first-run", "--disable-gpu",
    "--disable-dev-shm-usage", "--hide-scrollbars", "--disable-background-networking",
    "--disable-quic", "--disable-component-update", "--disable-sync",
    # names below .test stand for other sites; no name is looked up
    "--host-resolver-rules=MAP *.test 127.0.0.1,MAP * ~NOTFOUND,EXCLUDE 127.0.0.1",
    # Chromium does not start as root with its sandbox
    *(["--no-sandbox"] if hasattr(os, "geteuid") and os.geteuid() == 0 else []),
)  # fmt: skip


class Chromium:
    """A browser with one page.

    :ivar complaints: uncaught exceptions, errors on the console, and what the page was refused.
    """

    def __init__(self, width: int = 1280, height: int = 900) -> None:
        self._size = (width, height)
        self._number = 0
        self._session = ""
        self.complaints: list[str] = []

    def __enter__(self) -> Chromium:
        assert PROGRAM is not None
        self._cleanup = ExitStack()
        self._profile = TemporaryDirectory(ignore_cleanup_errors=True)
        self._log = Path(self._profile.name, "log")
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                [PROGRAM, *_FLAGS, f"--user-data-dir={self._profile.name}/data", "about:blank"],
                stdout=log, stderr=log,
            )  # fmt: skip
        found: list[str] = []

        def listening() -> bool:
            found[:] = re.findall(r"listening on (ws://\S+)", self._log.read_text(errors="replace"))
            return bool(found)

        wait_for(listening, "the start of Chromium")
        # events may wait for long until the next call reads them
        connection = connect(
            found[0], max_size=None, max_queue=None, compression=None, ping_interval=None
        )
        self._socket = self._cleanup.enter_context(connection)
        target = self._call("Target.createTarget", url="about:blank")["targetId"]
        attached = self._call("Target.attachToTarget", targetId=target, flatten=True)
        self._session = attached["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self._call(f"{domain}.enable")
        self.resize(*self._size)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._cleanup.close()
        self._process.kill()
        self._process.wait()
        self._profile.cleanup()

    def _call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Call a method, and return its result."""
        self._number += 1
        request: dict[str, Any] = {"id": self._number, "method": method, "params": parameters}
        if self._session:
            request["sessionId"] = self._session
        self._socket.send(json.dumps(request))
        while True:
            answer = json.loads(self._socket.recv(timeout=PATIENCE))
            if answer.get("id") == self._number:
                assert "error" not in answer, f"{method}: {answer['error']}"
                result: dict[str, Any] = answer["result"]
                return result
            self._observe(answer.get("method", ""), answer.get("params", {}))

    def _observe(self, event: str, details: dict[str, Any]) -> None:
        if event == "Runtime.exceptionThrown":
            thrown = details["exceptionDetails"]
            self.complaints.append(thrown.get("exception", {}).get("description", thrown["text"]))
        elif event == "Log.entryAdded" and details["entry"]["level"] == "error":
            self.complaints.append(f"{details['entry']['text']} {details['entry'].get('url', '')}")
        elif event == "Runtime.consoleAPICalled" and details["type"] == "error":
            self.complaints.append(str(details["args"]))

    def open(self, url: str) -> None:
        """Open a page."""
        self._call("Page.navigate", url=url)

    def clear_cookies(self) -> None:
        """End the sessions of all sites."""
        self._call("Network.clearBrowserCookies")

    def send_headers(self, **headers: str) -> None:
        """Add headers to all requests."""
        self._call("Network.setExtraHTTPHeaders", headers=headers)

    def resize(self, width: int, height: int, scale: float = 1, *, mobile: bool = False) -> None:
        """Change the size of the page."""
        self._call(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=scale, mobile=mobile,
        )  # fmt: skip

    def prefer(self, scheme: str) -> None:
        """Prefer ``light`` or ``dark`` colors."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self._call("Emulation.setEmulatedMedia", features=[feature])

    def press(self, key: str) -> None:
        """Press a key."""
        text = {"text": key} if len(key) == 1 else {}
        self._call("Input.dispatchKeyEvent", type="keyDown", key=key, **text)
        self._call("Input.dispatchKeyEvent", type="keyUp", key=key)

    def run(self, script: str) -> Any:
        """Return the value of an expression in the page."""
        found = self._call(
            "Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True
        )
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def wait(self, script: str) -> None:
        """Wait until an expression is true."""

        def is_true() -> bool:
            if self.run(f"!!({script})"):
                return True
            # each question takes the browser some milliseconds
            time.sleep(0.04)
            return False

        wait_for(is_true, script)

    def choose_file(self, selector: str, path: Path) -> None:
        """Select a file in an input field."""
        found = self._call("Runtime.evaluate", expression=f"document.querySelector({selector!r})")
        self._call("DOM.setFileInputFiles", files=[str(path)], objectId=found["result"]["objectId"])

    def download_to(self, directory: Path) -> None:
        """Store downloads in a directory."""
        self._call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))

    def accept_certificates(self) -> None:
        """Accept the certificates of the tests' own authorities."""
        self._call("Security.setIgnoreCertificateErrors", ignore=True)

    def picture(self, path: Path) -> None:
        """Store a picture of the page as PNG."""
        data = self._call("Page.captureScreenshot", format="png")["data"]
        path.write_bytes(base64.b64decode(data))
