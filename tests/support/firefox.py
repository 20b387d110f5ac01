"""Drives headless Firefox over WebDriver BiDi."""

from __future__ import annotations

import base64
import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.support.browser import Browser

__all__ = ["PROGRAM", "Firefox"]

#: The browser, ``None`` if it is not installed.
PROGRAM = shutil.which("firefox-esr")

_PREFERENCES = {
    # Firefox looks up no name, and so reaches none of its own services.
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    # fewer processes
    "fission.autostart": False,
    "dom.ipc.processCount": 1,
    "dom.ipc.processPrelaunch.enabled": False,
}
_KEYS = {"Enter": "\ue007", "Escape": "\ue00c"}


class Firefox(Browser):
    """Firefox with a new profile."""

    _path = "/session"

    def _command(self, profile: Path) -> Sequence[str]:
        assert PROGRAM is not None
        lines = (f'user_pref("{key}", {json.dumps(it)});\n' for key, it in _PREFERENCES.items())
        (profile / "user.js").write_text("".join(lines), encoding="ascii")
        flags = "--headless", "--no-remote", "--remote-debugging-port=0", "--profile", str(profile)
        return ["env", f"HOME={profile}", PROGRAM, *flags]

    def _begin(self) -> None:
        self._call("session.new", capabilities={})
        self._call("session.subscribe", events=["log.entryAdded"])

    def _observe(self, event: str, details: dict[str, Any]) -> None:
        if event == "log.entryAdded" and details["level"] == "error":
            self.complaints.append(details["text"])

    def open_tab(self) -> None:
        self.tab = self._call("browsingContext.create", type="window")["context"]
        size = dict(zip(("width", "height"), self._size, strict=True))
        self._call("browsingContext.setViewport", context=self.tab, viewport=size)

    def close_tab(self) -> None:
        self._call("browsingContext.close", context=self.tab)

    def open(self, url: str) -> None:
        self._call("browsingContext.navigate", context=self.tab, url=url, wait="interactive")

    def run(self, script: str) -> Any:
        # The policy of the page forbids eval, so only primitives and arrays are converted here.
        found = self._call(
            "script.evaluate", expression=script, target={"context": self.tab}, awaitPromise=True
        )
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return _value(found["result"])

    def _perform(self, kind: str, *actions: dict[str, Any]) -> None:
        source = {"type": kind, "id": kind, "actions": actions}
        self._call("input.performActions", context=self.tab, actions=[source])

    def press(self, key: str) -> None:
        value = _KEYS.get(key, key)
        self._perform("key", {"type": "keyDown", "value": value}, {"type": "keyUp", "value": value})

    def point(self, x: int, y: int) -> None:
        self._perform("pointer", {"type": "pointerMove", "x": x, "y": y})

    def picture(self, path: Path) -> None:
        data = self._call("browsingContext.captureScreenshot", context=self.tab)["data"]
        path.write_bytes(base64.b64decode(data))


def _value(remote: dict[str, Any]) -> Any:
    return [*map(_value, remote["value"])] if remote["type"] == "array" else remote.get("value")
