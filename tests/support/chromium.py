"""Drives headless Chromium over its DevTools protocol."""

from __future__ import annotations

import base64
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.support.browser import Browser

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
_KEYS: dict[str, dict[str, Any]] = {
    "Enter": {"text": "\r", "windowsVirtualKeyCode": 13},
    "Escape": {"windowsVirtualKeyCode": 27},
}


class Chromium(Browser):
    """Chromium with a new profile."""

    def _command(self, profile: Path) -> Sequence[str]:
        assert PROGRAM is not None
        return [PROGRAM, *_FLAGS, f"--user-data-dir={profile}/data", "about:blank"]

    def _begin(self) -> None:
        pass

    def _send(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Call a method of the current tab."""
        return self._call(method, self.tab, **parameters)

    def open_tab(self) -> None:
        target = self._call("Target.createTarget", url="about:blank", newWindow=True)["targetId"]
        self.tab = self._call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self._send(f"{domain}.enable")
        self.resize(*self._size)

    def close_tab(self) -> None:
        target = self._send("Target.getTargetInfo")["targetInfo"]["targetId"]
        self._call("Target.closeTarget", targetId=target)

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
        self._send("Page.navigate", url=url)

    def clear_cookies(self) -> None:
        """End the sessions of all sites."""
        self._send("Network.clearBrowserCookies")

    def send_headers(self, **headers: str) -> None:
        """Add headers to all requests."""
        self._send("Network.setExtraHTTPHeaders", headers=headers)

    def resize(self, width: int, height: int, scale: float = 1, *, mobile: bool = False) -> None:
        """Change the size of the page."""
        self._send(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=scale, mobile=mobile,
        )  # fmt: skip

    def prefer(self, scheme: str) -> None:
        """Prefer ``light`` or ``dark`` colors."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self._send("Emulation.setEmulatedMedia", features=[feature])

    def press(self, key: str) -> None:
        """Press a key."""
        text = _KEYS.get(key, {"text": key} if len(key) == 1 else {})
        self._send("Input.dispatchKeyEvent", type="keyDown", key=key, **text)
        self._send("Input.dispatchKeyEvent", type="keyUp", key=key)

    def run(self, script: str) -> Any:
        """Return the value of an expression in the page."""
        found = self._send(
            "Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True
        )
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def point(self, x: int, y: int) -> None:
        self._send("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)

    def choose_file(self, selector: str, path: Path) -> None:
        """Select a file in an input field."""
        found = self._send("Runtime.evaluate", expression=f"document.querySelector({selector!r})")
        self._send("DOM.setFileInputFiles", files=[str(path)], objectId=found["result"]["objectId"])

    def download_to(self, directory: Path) -> None:
        """Store downloads in a directory."""
        self._send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(directory))

    def accept_certificates(self) -> None:
        """Accept the certificates of the tests' own authorities."""
        self._send("Security.setIgnoreCertificateErrors", ignore=True)

    def picture(self, path: Path) -> None:
        """Store a picture of the page as PNG."""
        data = self._send("Page.captureScreenshot", format="png")["data"]
        path.write_bytes(base64.b64decode(data))
