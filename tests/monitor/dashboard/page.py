"""Uses the dashboard as a person does, by the words on its buttons; and nats.py beside it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import nats

from tests.support.browser import Browser
from tests.support.chromium import Chromium
from tests.support.patience import PATIENCE

__all__ = ["Application", "Page"]

#: the part of the page that takes input
_FRONT = "([...document.querySelectorAll('dialog')].at(-1) ?? document)"


def _all(selector: str, within: str = "document") -> str:
    found = f"[...{within}.querySelectorAll({json.dumps(selector)})]"
    return f"{found}.filter(each => each.checkVisibility())"


class Page:
    """The dashboard at ``url``."""

    def __init__(self, browser: Browser, url: str) -> None:
        self.browser = browser
        self.open(url)

    def open(self, url: str) -> None:
        """Load the page, also if it is open."""
        self.url = url
        self.browser.run("window.isOld = true")
        self.browser.open(url)
        self._wait("!window.isOld && document.querySelector('.dot.live')")

    def _wait(self, script: str) -> None:
        try:
            self.browser.wait(script)
        except AssertionError as error:
            shown = self.browser.run("document.body.innerText")
            raise AssertionError(f"{error}\n{shown[-1500:]}\n{self.browser.complaints}") from None

    def go(self, section: str, **parameters: object) -> None:
        """Follow a link to a section, and wait until it is loaded."""
        self.browser.run(f"history.pushState(null, '', '#{section}?{urlencode(parameters)}')")
        self.browser.run("dispatchEvent(new Event('hashchange'))")
        self._wait("!document.querySelector('[aria-busy]')")

    def click(self, words: str, within: str = "") -> None:
        """Click the first button or link with these words."""
        controls = _all(f"{within} :is(button:enabled, a)", _FRONT)
        found = f"{controls}.find(each => each.textContent === {json.dumps(words)})"
        self._wait(f"(found => (found?.click(), found))({found})")

    def fill(self, **values: str) -> None:
        """Type into fields."""
        for name, value in values.items():
            control = f"{_FRONT}.querySelector('[name=\"{name}\"]')"
            self._wait(control)
            self.browser.run(
                f"{control}.value = {json.dumps(value)}; for (const kind of ['input', 'change'])"
                f"{control}.dispatchEvent(new Event(kind, {{bubbles: true}}))"
            )

    def type(self, text: str, *keys: str) -> None:
        """Press a key for each character, and then keys such as ``Enter``."""
        for key in (*text, *keys):
            self.browser.press(key)

    def value(self, name: str) -> str:
        """The contents of a field."""
        return str(self.browser.run(f"{_FRONT}.querySelector('[name=\"{name}\"]').value"))

    def point_at(self, selector: str) -> None:
        """Move the mouse to the first of these elements."""
        self._wait(f"{_all(selector)}.length")
        box = f"{_all(selector)}[0].getBoundingClientRect()"
        middle = self.browser.run(f"(b => [b.x + b.width / 2, b.y + b.height / 2])({box})")
        self.browser.point(*map(int, middle))

    def begin(self, words: str, within: str = "", /, **values: str) -> None:
        """Open a form, and fill it in."""
        self.click(words, within)
        self._wait("document.querySelector('dialog')")
        self.fill(**values)

    def finish(self, words: str) -> None:
        """Click a button that closes the form."""
        self.click(words)
        self._wait("!document.querySelector('dialog')")

    def fails(self, words: str, reason: str) -> None:
        """Send a form, which must show this reason, and cancel it."""
        self.click(words)
        self.shows("dialog .problem", reason)
        self.finish("Cancel")

    def enter_login(self, file: Path | None = None, **values: str) -> None:
        """Fill in the form for a login."""
        if "Log out" in self.text("#user"):
            self.click("Log out")
        self.go("messages")
        self.begin("Log in", **values)
        if file is not None:
            self.fill(method="Credentials file")
            assert isinstance(self.browser, Chromium)
            self.browser.choose_file("dialog [type=file]", file)

    def log_in(self, user: str, **values: str) -> None:
        """Log in with the password that all users in the tests have."""
        self.enter_login(None, user=user, **{"pass": "s3cr3t-pä55"}, **values)
        self.finish("Log in")

    def texts(self, selector: str) -> list[str]:
        """The texts of the visible elements."""
        found: list[str] = self.browser.run(f"{_all(selector)}.map(each => each.textContent)")
        return found

    def text(self, selector: str) -> str:
        """The same as one text."""
        return "\n".join(self.texts(selector))

    def shows(self, selector: str, words: str) -> None:
        """Wait until an element contains these words."""
        self._wait(f"{_all(selector)}.some(each => each.textContent.includes({json.dumps(words)}))")

    def lists(self, selector: str, texts: list[str]) -> None:
        """Wait until the elements have exactly these texts."""
        found = f"{_all(selector)}.map(each => each.textContent)"
        self._wait(f"JSON.stringify({found}) === JSON.stringify({json.dumps(texts)})")


class Application:
    """A client of nats.py for blocking tests: ``app(app.js.stream_info("S"))``."""

    def __init__(self, url: str, **options: Any) -> None:
        self._loop = asyncio.new_event_loop()
        self.client = self(nats.connect(url, **options))
        self.js = self.client.jetstream(timeout=PATIENCE)

    def __call__(self, work: Awaitable[Any]) -> Any:
        return self._loop.run_until_complete(work)

    def api(self, subject: str, **body: object) -> Any:
        """The answer to a request to JetStream."""
        payload = json.dumps(body).encode() if body else b""
        return json.loads(self(self.client.request(f"$JS.API.{subject}", payload, PATIENCE)).data)

    def stream(self, name: str, *tokens: str, **config: object) -> None:
        """Create a stream, with a message on ``name.token`` for each token."""
        made = self.api(f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.>"], **config)
        assert "error" not in made, made
        for token in tokens[:-1]:
            self(self.client.publish(f"{name}.{token}", b"hello"))
        if tokens:
            self(self.js.publish(f"{name}.{tokens[-1]}", b"hello"))

    def messages(self, stream: str) -> int:
        """The number of messages in a stream."""
        return int(self.api(f"STREAM.INFO.{stream}")["state"]["messages"])

    def close(self) -> None:
        """Disconnect."""
        self(self.client.close())
        self._loop.close()
