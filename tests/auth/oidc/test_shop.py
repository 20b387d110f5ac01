"""``examples/shop`` in Chromium. Only its ports and the lifetime of one token are replaced."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.auth.oidc.clients import EXAMPLE
from tests.interop.web_site import Site
from tests.support.chromium import PROGRAM, Chromium
from tests.support.oidc_provider import node, packages
from tests.support.pages import page_text
from tests.support.paths import ROOT
from tests.support.patience import wait_for
from tests.support.ports import free_port

_SHORT_AT_FIRST = "(context, it) => it.accountId === 'sam' && context.oidc.params.code ? 8 : 300"
#: What Bob can try in the console of his browser.
_PRYING = """(async () => {
  const { connect } = await import("./node_modules/nats.ws/esm/nats.js");
  const token = JSON.parse(Object.values(sessionStorage)[0]).access_token;
  const connection = await connect({ servers: "%s", token });
  const [jetstream, manager] = [connection.jetstream(), await connection.jetstreamManager()];
  const carts = await jetstream.views.kv("carts", { bindOnly: true });
  const results = await Promise.allSettled([
    manager.streams.getMessage("ORDERS", { seq: 2 }),
    manager.streams.getMessage("ORDERS", { seq: 1 }),
    carts.put("ann.gift", "tea"),
    carts.watch({ key: "ann.>" }),
    jetstream.publish("orders.ann.new", "tea"),
  ]);
  return results.map((each) => each.reason?.message ?? "allowed");
})()"""


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[tuple[str, ChildServer]]:
    (tmp_path / "node_modules").symlink_to(packages() / "node_modules")
    (tmp_path / "server").mkdir()
    issuer = f"127.0.0.1:{free_port()}"
    with closing(Site(str(tmp_path))) as site:

        def read(name: str) -> str:
            text = (EXAMPLE / name).read_text(encoding="utf-8")
            return text.replace("127.0.0.1:9000", issuer).replace("http://127.0.0.1:8000", site.url)

        (config := tmp_path / "server.conf").write_text(read("server.conf"))
        script = read("provider.mjs").replace("AccessToken: 300", f"AccessToken: {_SHORT_AT_FIRST}")
        with node(script) as provider:
            assert any("is ready" in line for line in provider.stdout)
            with ChildServer(tmp_path / "server", config, ["-m", "-1"]) as server:
                for name in "index.html", "shop.js":
                    text = read(name).replace("ws://127.0.0.1:8080", server.websocket_url)
                    (tmp_path / name).write_text(text, encoding="utf-8")
                yield site.url, server


def log_in(browser: Chromium, url: str, name: str) -> None:
    browser.open(url)
    browser.wait("document.forms[0]?.password")
    browser.run(f"f = document.forms[0]; f.login.value = f.password.value = '{name}'; f.submit()")
    browser.wait("document.forms[0]?.prompt?.value === 'consent'")
    browser.run("document.forms[0].submit()")
    browser.wait("document.querySelector('fieldset:enabled, #error:not(:empty)')")
    assert browser.run("[user.textContent, error.textContent]") == [f"Logged in as {name}", ""]


def click(browser: Chromium, selector: str) -> None:
    browser.run(f"document.querySelector('{selector}').click()")


def see(browser: Chromium, *lines: str) -> None:
    shown = "[...document.querySelectorAll('li')].map((each) => each.textContent).join('|')"
    browser.wait(f"{shown} === {'|'.join(lines)!r}")


@pytest.mark.interop
@pytest.mark.slow
@pytest.mark.skipif(PROGRAM is None, reason="Chromium is not installed: apt-get install chromium")
def test_each_user_sees_only_its_own_cart_and_orders(shop: tuple[str, ChildServer]) -> None:
    url, server = shop
    anns, bobs = "orders.ann.new: tea", "orders.bob.new: coffee"
    with Chromium() as ann, Chromium() as bob:
        log_in(ann, url, "ann")
        log_in(bob, url, "bob")
        for browser, product, order in (ann, "tea", anns), (bob, "coffee", bobs):
            click(browser, f"[value={product}]")
            see(browser, product)
            click(browser, "#order")
            see(browser, order)
            click(browser, f"[value={product}]")
            see(browser, product, order)
        own, *others = bob.run(_PRYING % server.websocket_url)
        assert own == "allowed"
        assert [each for each in others if "permission" not in each.lower()] == []

        support = bob
        support.clear_cookies()
        log_in(support, url, "sam")
        see(support, anns, bobs)
        wait_for(lambda: "Authentication Expired" in page_text(server, "connz?state=closed"))
        wait_for(lambda: '"sam"' in page_text(server, "connz?auth=1"))
        click(ann, "#order")
        see(ann, anns, anns)
        click(support, "[value=tea]")
        see(support, "tea", anns, bobs, anns)


def test_ci_installs_the_versions_of_the_example() -> None:
    pinned = json.loads((EXAMPLE / "package.json").read_text())["dependencies"]
    script = (ROOT / ".ci" / "run").read_text()
    assert [name for name in pinned if f"{name}@{pinned[name]}" not in script] == []
