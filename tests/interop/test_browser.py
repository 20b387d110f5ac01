"""nats.js in a real browser.

``NATS_JS`` names a directory with the packages::

    npm install nats.ws @nats-io/nats-core esbuild
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.conftest import Start
from tests.interop.web_site import Site
from tests.support.chromium import PROGRAM, Chromium
from tests.support.paths import ROOT
from tests.support.patience import PATIENCE

pytestmark = [
    pytest.mark.interop,
    pytest.mark.slow,
    pytest.mark.skipif(
        PROGRAM is None, reason="Chromium is not installed: apt-get install chromium"
    ),
]

CONFIG = """
listen: "127.0.0.1:-1"
authorization { user: web, password: secret }
websocket {
  listen: "127.0.0.1:-1", no_tls: true
  allowed_origins: [ "%s" ], user_cookie: "nats-user", pass_cookie: "nats-password"
  %s
}
"""
#: `connect` and `url` are defined before
SCRIPT = """
const encode = (text) => new TextEncoder().encode(text);
const decode = (message) => new TextDecoder().decode(message.data);

async function communicate() {
  const client = await connect({ servers: url });
  const news = client.subscribe("news.*");
  client.subscribe("length", {
    callback: (error, message) => message.respond(encode(`${message.data.length}`)),
  });
  for (let number = 0; number < 1000; number++) client.publish("news.a", encode(`${number}`));
  let inOrder = 0;
  for await (const message of news) {
    if (decode(message) !== `${inOrder++}`) throw new Error("lost or repeated");
    if (inOrder === 1000) break;
  }
  const lengths = [];
  for (const size of [0, 125, 70000, 1000000]) {
    const reply = await client.request("length", new Uint8Array(size), { timeout: 60000 });
    lengths.push(decode(reply));
  }
  await client.drain();
  return lengths;
}

document.cookie = "nats-user=web";
document.cookie = "nats-password=secret";
communicate().then(
  (lengths) => { window.result = lengths; },
  (error) => { window.result = `${error.stack}`; },
);
"""


@pytest.fixture(scope="module")
def packages() -> str:
    """The directory with the packages."""
    found = os.environ.get("NATS_JS", "")
    if not (Path(found) / "node_modules" / "esbuild").is_dir():
        names = "nats.ws @nats-io/nats-core esbuild"
        pytest.skip(f"run npm install {names}, and set NATS_JS to the directory")
    return found


@pytest.fixture(scope="module")
def site(packages: str) -> Iterator[Site]:
    site = Site(packages)
    yield site
    site.close()


@pytest.fixture(scope="module", params=["nats-core", "nats.ws"])
def library(request: pytest.FixtureRequest, packages: str) -> str:
    """Code that defines ``connect``: the current package, which needs a bundler, or the older one
    for browsers."""
    if request.param == "nats.ws":
        return 'import { connect } from "/node_modules/nats.ws/esm/nats.js";'
    done = subprocess.run(
        ["node_modules/.bin/esbuild", "--bundle", "--format=iife", "--global-name=nats"],
        input='export { wsconnect } from "@nats-io/nats-core";',
        cwd=packages, capture_output=True, text=True, timeout=PATIENCE,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return f"{done.stdout}\nconst connect = nats.wsconnect;"


@pytest.fixture(scope="module")
def browser() -> Iterator[Chromium]:
    with Chromium() as chromium:
        yield chromium


def address(server: ChildServer) -> str:
    return server._listener("websocket")


def show(site: Site, browser: Chromium, path: str, page: str) -> None:
    """Open a page with this text."""
    site.pages[path] = page
    browser.complaints.clear()
    browser.open(site.url + path)
    browser.wait(f"location.pathname === '{path}' && document.readyState !== 'loading'")


@pytest.mark.parametrize("compression", ["", "compression: true"], ids=["plain", "compressed"])
def test_page_publishes_subscribes_and_requests(
    start: Start, site: Site, browser: Chromium, library: str, compression: str
) -> None:
    """It has the credentials in cookies."""
    server = start(CONFIG % (site.url, compression))
    script = f"{library}\nconst url = '{address(server)}';\n{SCRIPT}"
    path = f"/{server.port}"
    show(site, browser, path, f"<!doctype html><script type=module>{script}</script>")
    browser.wait("window.result")
    assert browser.run("result") == ["0", "125", "70000", "1000000"]
    assert browser.complaints == []


def test_page_of_another_origin_is_refused(start: Start, site: Site, browser: Chromium) -> None:
    server = start(CONFIG % ("http://example.com", ""))
    show(site, browser, "/other", "<!doctype html>")
    outcome = browser.run(
        f"""new Promise((resolve) => {{
          const socket = new WebSocket("{address(server)}");
          socket.onopen = () => resolve("open");
          socket.onclose = (event) => resolve(event.code);
        }})"""
    )
    assert outcome == 1006


def test_page_of_the_documentation_is_a_chat(start: Start, site: Site, browser: Chromium) -> None:
    server = start('listen: "127.0.0.1:-1"\nwebsocket { listen: "127.0.0.1:-1", no_tls: true }')
    page = (ROOT / "examples" / "browser" / "index.html").read_text(encoding="utf-8")
    page, replaced = re.subn("https://.*/npm/nats.ws@[0-9.]+/", "/node_modules/nats.ws/", page)
    assert replaced == 1
    assert "ws://localhost:8080" in page
    show(site, browser, "/chat", page.replace("ws://localhost:8080", address(server)))
    # Until the page is connected, submitting the form would open another page.
    browser.run("document.forms[0].addEventListener('submit', (event) => event.preventDefault())")
    browser.wait(
        "(document.forms[0].text.value = 'hello', document.forms[0].requestSubmit(),"
        " document.querySelector('li'))"
    )
    assert browser.run("document.querySelector('li').textContent") == "hello"
