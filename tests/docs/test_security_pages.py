"""The pages about security: their configurations and clients are run.

A page's Python of class ``client`` is run unchanged with the server of the test. The errors of
refused clients must be in the page, word for word.
"""

from __future__ import annotations

import asyncio
import json
import re
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import nats.errors
import nats.js.errors
import pytest

from pubsub import errors as faults
from pubsub.testing.child import ServerFailed
from tests.docs.howtos import (
    DOCS,
    EXAMPLES,
    HOWTO,
    PATIENCE,
    ROOT,
    VIOLATION,
    Certificates,
    Nsc,
    Page,
    Site,
    check_refused,
    connect,
    passwd,
    reachable,
    run,
    sites,
)

CONFIGS = sorted(EXAMPLES.rglob("*.conf"))
NAMES = sorted(path.stem for path in HOWTO.glob("*.rst"))

#: ``site("token")`` creates a site with that example
Sites = Callable[[str], Site]

#: For pages with several configurations: the page and the section that belong to each example
SECTIONS = {
    "token": ("authentication", "Tokens"),
    "password": ("authentication", "Passwords"),
    "nkeys": ("authentication", "NKeys"),
    "tls": ("authentication", "Client certificates"),
    "accounts": ("accounts", "Define accounts"),
    "system": ("accounts", "The system account"),
    "sharing": ("sharing", "Export and import subjects"),
    "latency": ("sharing", "Service latency"),
}


class Section(Page):
    """A page of which only the blocks for one example are run."""

    def __init__(self, example: str) -> None:
        name, heading = SECTIONS[example]
        super().__init__(name)
        parts = re.split(r"^(.+)\n-{3,}\n", self.text, flags=re.MULTILINE)
        self._part = Page(name)
        self._part.text = parts[parts.index(heading) + 1]

    def blocks(self, kind: str) -> list[str]:
        return self._part.blocks(kind)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Sites]:
    with sites(tmp_path, monkeypatch) as site:
        yield site


# the pages


@pytest.mark.parametrize("name", NAMES)
def test_page_is_reachable_and_complete(name: str) -> None:
    page = Page(name)
    assert page.path in reachable()
    if name == "oidc":
        # Its client is a web page, which tests/auth/oidc/test_shop.py runs.
        assert {path.name for path in page.includes()} >= {"server.conf", "shop.js"}
    else:
        assert any(EXAMPLES in path.parents for path in page.includes())
        assert page.blocks("client")
    for path in re.findall(r"``(pubsub/\S+?)``", page.text):
        assert (ROOT / path).exists(), path


@pytest.mark.parametrize("name", sorted({name for name, _ in SECTIONS.values()}))
def test_every_client_is_in_a_section_that_is_run(name: str) -> None:
    sections = [Section(example) for example, (page, _) in SECTIONS.items() if page == name]
    blocks = [block for section in sections for block in section.blocks("client")]
    assert blocks == Page(name).blocks("client")


@pytest.mark.slow
@pytest.mark.parametrize("path", CONFIGS, ids=lambda path: str(path.relative_to(EXAMPLES)))
def test_example_configuration_is_shown_on_a_page(path: Path) -> None:
    assert any(path in Page(name).includes() for name in NAMES)


@pytest.mark.parametrize("name", ["topics/security", "internals/architecture", "internals/formats"])
def test_modules_named_in_a_topic_exist(name: str) -> None:
    path = DOCS / f"{name}.rst"
    assert path in reachable()
    named = re.findall(r"\bpubsub/[\w/]+(?:\.pyx?\b|/)", path.read_text(encoding="utf-8"))
    assert named
    assert not [one for one in named if not (ROOT / one).exists()]


def test_architecture_lists_every_layer() -> None:
    text = (DOCS / "internals" / "architecture.rst").read_text(encoding="utf-8")
    (drawn,) = re.findall(r"^   (tap, .+?)\n\n", text, re.MULTILINE | re.DOTALL)
    words = {word for line in drawn.splitlines() for word in line[:31].replace(",", " ").split()}
    there = {path.stem for path in (ROOT / "pubsub").iterdir() if path.stem[0] != "_"}
    assert there - words - {"py", "cluster"} == set()


def _known_words() -> list[str]:
    """Return the texts of ``-ERR`` in this server, up to the position of a subject."""
    classes = [getattr(faults, name) for name in faults.__all__]
    texts = [getattr(one, "wire", "") or getattr(one, "template", "") for one in classes]
    return [text.partition("%s")[0] for text in texts if isinstance(text, str) and text]


@pytest.mark.slow
def test_error_texts_in_pages_are_those_of_the_server() -> None:
    texts = [" ".join(Page(name).text.split()) for name in NAMES]
    errors = [words for text in texts for words in re.findall(r"-ERR '(.+?)'", text)]
    assert len(errors) > len(NAMES)
    for words in errors:
        assert any(words.startswith(known) for known in _known_words()), words


# token


@pytest.mark.slow
def test_token_page(site: Sites) -> None:
    page, place = Section("token"), site("token")
    place.setenv("TOKEN", "s3cr3t")

    async def exchange() -> None:
        for server in (place.serve(), place.serve_text(page.blocks("config")[0])):
            client = (await page.act(server.url))["client"]
            await client.flush()
            await client.close()
            await check_refused(page, VIOLATION, server.url, token="guess")
            await check_refused(page, VIOLATION, server.url)

    run(exchange)


# users and passwords


@pytest.mark.slow
def test_password_page(site: Sites) -> None:
    page, place = Section("password"), site("password")
    place.setenv("PASSWORD", "s3cr3t")

    async def exchange() -> None:
        server = place.serve()
        await (await page.act(server.url))["client"].close()
        for user in ("ann", "bob", "cid"):
            client, _ = await connect(server.url, user=user, password="s3cr3t")
            await client.close()
            await check_refused(page, VIOLATION, server.url, user=user, password="guess")
        await check_refused(page, VIOLATION, server.url, user="eve", password="s3cr3t")
        single = place.serve("single.conf")
        client, _ = await connect(single.url, user="app", password="s3cr3t")
        await client.close()
        await check_refused(page, VIOLATION, single.url, user="app", password="guess")

    run(exchange)


def test_hash_printed_by_pubsub_passwd_is_accepted(site: Sites) -> None:
    hashed = passwd("--cost", "4", entered="s3cr3t\n")

    async def exchange() -> None:
        server = site("password").serve_text(f'authorization {{ user: app, password: "{hashed}" }}')
        client, _ = await connect(server.url, user="app", password="s3cr3t")
        await client.close()

    run(exchange)


# grants


@pytest.mark.slow
def test_grants_page(site: Sites) -> None:
    server = site("grants").serve()

    async def exchange() -> None:
        names = await Page("grants").act(server.url)
        assert (await names["carts"].get("ann.tea")).value == b"2"
        with pytest.raises(nats.js.errors.APIError) as denied:
            await names["carts"].put("bob.tea", b"2")
        assert denied.value.code == 403
        await names["ann"].close()

    run(exchange)


# NKeys


@pytest.mark.slow
def test_nkeys_page(site: Sites) -> None:
    page, place = Section("nkeys"), site("nkeys")
    for name in ("sensor", "reader", "stranger"):
        place.setenv(name.upper(), place.new_key(name))

    async def exchange() -> None:
        server = place.serve()
        sensor = (await page.act(server.url))["client"]
        reader, errors = await connect(server.url, nkeys_seed="reader.nk")
        subscription = await reader.subscribe("temps.>")
        await reader.flush()
        await sensor.publish("temps.hall", b"19")
        assert (await subscription.next_msg(PATIENCE)).data == b"19"
        await reader.publish("temps.hall", b"20")
        assert 'permissions violation for publish to "temps.hall"' in await errors.next()
        await sensor.close()
        await reader.close()
        await check_refused(page, VIOLATION, server.url, nkeys_seed="stranger.nk")
        await check_refused(page, VIOLATION, server.url)
        place.setenv("SENSOR", (place.directory / "sensor.nk").read_text().strip())
        with pytest.raises(ServerFailed, match="Not a valid public nkey for a user"):
            place.serve()

    run(exchange)


# permissions


@pytest.mark.slow
def test_permissions_page(site: Sites) -> None:
    page, place = Page("permissions"), site("permissions")

    async def exchange() -> None:
        server = place.serve()
        acted = await page.act(server.url)
        assert acted["reply"].data == b"accepted"
        office, errors = await connect(server.url, user="office", password="office")
        subscription = await office.subscribe("orders.>")
        await office.flush()
        await office.publish("orders.secret.plans", b"")
        words = 'Permissions Violation for Publish to "orders.secret.plans"'
        assert page.contains(words)
        assert words.lower() in await errors.next()
        await office.publish("orders.status", b"1")
        assert (await subscription.next_msg(PATIENCE)).subject == "orders.status"
        worker, errors = await connect(server.url, user="worker", password="worker")
        for queue, behind in (("", ""), ("others", ' using queue "others"')):
            await worker.subscribe("orders.new", queue=queue)
            words = f'Permissions Violation for Subscription to "orders.new"{behind}'
            assert page.contains(f"-ERR '{words}'")
            assert (await errors.next()).rstrip("'").endswith(words.lower())
        await worker.publish("orders.status", b"")
        assert 'violation for publish to "orders.status"' in await errors.next()
        for client in (office, worker, acted["worker"], acted["shop"]):
            await client.close()

    run(exchange)


# certificates


@pytest.mark.slow
def test_tls_certificates_page(site: Sites) -> None:
    page, place = Section("tls"), site("tls")
    make = Certificates(place.directory)

    def context(name: str = "") -> ssl.SSLContext:
        made = ssl.create_default_context(cafile="ca.pem")
        if name:
            made.load_cert_chain(f"{name}-cert.pem", f"{name}-key.pem")
        return made

    async def exchange() -> None:
        make.client("ann", CN="Ann", email="ann@example.com")
        make.client("device", CN="device-7", OU="Sensors", O="Example")
        make.client("backup", CN="backup", O="Example")
        make.client("eve", CN="eve")
        server = place.serve()
        await (await page.act(f"tls://localhost:{server.port}"))["client"].close()
        device, errors = await connect(server.url, tls=context("device"))
        await device.publish("orders.new", b"")
        assert 'violation for publish to "orders.new"' in await errors.next()
        await device.close()
        backup, _ = await connect(server.url, tls=context("backup"), user="-", password="s3cr3t")
        await backup.close()
        await check_refused(page, VIOLATION, server.url, tls=context("backup"))
        await check_refused(page, VIOLATION, server.url, tls=context("eve"))
        with pytest.raises((nats.errors.Error, OSError)):
            await connect(server.url, tls=context())

    run(exchange)


# proxies


@pytest.mark.slow
def test_proxies_page(site: Sites) -> None:
    page, place = Page("proxies"), site("proxies")
    place.setenv("PROXY", place.new_key("proxy", "server"))
    place.new_key("other", "server")

    async def exchange() -> None:
        server = place.serve("server.conf", "-m", "-1")
        address = f"127.0.0.1:{server.port}"
        proxy = place.program("proxy.py", "proxy.nk", address)
        client = (await page.act(proxy))["client"]
        await client.close()
        admin, _ = await connect(server.url, user="admin", password="admin")
        await admin.close()
        await check_refused(page, VIOLATION, server.url, user="app", password="app")
        other = place.program("proxy.py", "other.nk", address)
        await check_refused(page, VIOLATION, other, user="admin", password="admin")
        closed = json.loads(urlopen(f"{server.http_url}/connz?state=closed").read())
        reasons = {connection["reason"] for connection in closed["connections"]}
        assert {"Proxy Required", "Proxy Not Trusted"} <= reasons
        assert page.contains("Proxy Required")
        assert page.contains("Proxy Not Trusted")

    run(exchange)


# accounts


@pytest.mark.slow
def test_accounts_page(site: Sites) -> None:
    page, place = Section("accounts"), site("accounts")

    async def exchange() -> None:
        server = place.serve()
        acted = await page.act(server.url)
        shop, visitor = acted["shop"], acted["visitor"]
        office, _ = await connect(server.url, user="office", password="office")
        other_subscription = await office.subscribe(">")
        here = await shop.subscribe("sales.>")
        await asyncio.gather(shop.flush(), office.flush())
        till, errors = await connect(server.url, user="till", password="till")
        await till.publish("sales.shoes", b"1")
        assert (await here.next_msg(PATIENCE)).data == b"1"
        await office.flush()
        assert not other_subscription.pending_msgs
        # the third client
        third, _ = await connect(server.url, user="shop", password="shop")
        words = "maximum account active connections exceeded"
        await check_refused(page, words, server.url, user="shop", password="shop")
        await check_refused(page, VIOLATION, server.url, user="shop", password="guess")
        for number in range(101):
            await third.subscribe(f"s{number}")
        await third.flush()
        await till.publish("sales.shoes", b"x" * 4097)
        assert "maximum payload violation" in await errors.next()
        for client in (shop, visitor, office, third):
            await client.close()

    run(exchange)


@pytest.mark.slow
def test_sharing_page(site: Sites) -> None:
    page, place = Section("sharing"), site("sharing")

    async def exchange() -> None:
        server = place.serve()
        acted = await page.act(server.url)
        factory, office = acted["factory"], acted["office"]
        assert acted["temperature"].subject == "factory.temps.north.hall"
        assert acted["answer"].data == b"done: calibrate.7"
        visitor, _ = await connect(server.url, user="visitor", password="visitor")
        hall = await visitor.subscribe("hall.north")
        await visitor.flush()
        await factory.publish("temps.north.hall", b"18")
        assert (await hall.next_msg(PATIENCE)).data == b"18"

        async def report(request: Any) -> None:
            assert request.subject == "report.OFFICE.latest"
            assert set(json.loads(request.headers["Nats-Request-Info"])) == {"acc", "rtt"}
            await request.respond(b"1")
            await request.respond(b"2")

        await factory.subscribe("report.*.latest", cb=report)
        requests = await factory.subscribe("calibrate.8")
        inbox = await office.subscribe(office.new_inbox())
        await asyncio.gather(factory.flush(), office.flush())
        await office.publish("report", b"", reply=inbox.subject)
        assert [(await inbox.next_msg(PATIENCE)).data for _ in "12"] == [b"1", b"2"]
        await office.request("factory.8.calibrate", b"")
        request = await requests.next_msg(PATIENCE)
        requester = json.loads(request.headers["Nats-Request-Info"])
        assert (requester["acc"], requester["user"]) == ("OFFICE", "office")
        with pytest.raises(nats.errors.NoRespondersError):
            await visitor.request("calibrate.7", b"")
        for client in (factory, office, visitor):
            await client.close()

    run(exchange)


@pytest.mark.parametrize("number", [0, 1])
def test_invalid_imports_are_refused_with_the_printed_error(site: Sites, number: int) -> None:
    block = Page("sharing").blocks("refused")[number]
    words = block.partition("\n")[0].lstrip("# ")
    with pytest.raises(ServerFailed) as failed:
        site("sharing").serve_text(block)
    assert words in str(failed.value)


@pytest.mark.slow
def test_latency_page(site: Sites) -> None:
    page, place = Section("latency"), site("latency")

    async def exchange() -> None:
        acted = await page.act(place.serve().url)
        assert acted["answer"].data == b"12.50"
        measured = json.loads(acted["measurement"].data)
        (shown,) = re.findall(r"code-block:: json\n\n((?:   .*\n)+)", page.text)
        expected = json.loads(shown)
        assert list(measured) == list(expected)
        for name in ("type", "status"):
            assert measured[name] == expected[name]
        for side in ("requestor", "responder"):
            for name in ("acc", "name", "user"):
                assert measured[side][name] == expected[side][name]
        await acted["shop"].close()
        await acted["web"].close()

    run(exchange)


# the system account


@pytest.mark.slow
def test_system_account_page(site: Sites) -> None:
    page, place = Section("system"), site("system")

    async def exchange() -> None:
        server = place.serve()
        acted = await page.act(server.url)
        assert acted["event"]["client"]["name"] == "shop"
        assert [client["name"] for client in acted["page"]["connections"]] == ["shop"]
        assert (acted["me"]["user"], acted["me"]["account"]) == ("app", "APP")
        with pytest.raises(nats.errors.Error):
            await connect(server.url, user="app", password="guess")
        refusal = json.loads((await acted["refusals"].next_msg(PATIENCE)).data)
        assert refusal["reason"] == "Authentication Failure"
        with pytest.raises(nats.errors.NoRespondersError):
            await acted["app"].request("$SYS.REQ.SERVER.PING.VARZ", b"")
        await acted["admin"].close()
        await acted["app"].close()
        words = 'error resolving system account: account missing: "ADMIN"; define it in accounts'
        with pytest.raises(ServerFailed, match=re.escape(words)):
            place.serve_text("system_account: ADMIN")

    run(exchange)


# a program


@pytest.mark.slow
def test_live_page(site: Sites) -> None:
    page, url = Page("live"), site("live").program("people.py", "-1")

    async def exchange() -> None:
        acted = await page.act(url)
        assert acted["answer"].data == b"added"
        clerk, joe = acted["clerk"], acted["joe"]
        jane, errors = await connect(url, user="joe", password="s3cr3t")
        answer = await clerk.request("people.drop", b'{"name": "joe"}')
        assert answer.data == b"dropped"
        assert "violation" not in await errors.next()
        assert jane.is_closed
        await check_refused(page, VIOLATION, url, user="joe", password="s3cr3t")
        answer = await clerk.request("people.drop", b'{"name": "joe"}')
        assert answer.data == b"not there"
        assert (await clerk.request("people.add", b"{")).data.startswith(b"refused: ")
        await joe.close()
        await clerk.close()

    run(exchange)


# operators


@contextmanager
def web_server(accounts: dict[str, str]) -> Iterator[str]:
    """A web server that answers ``/<public key>`` with the JWT of that account."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            token = accounts.get(self.path.rpartition("/")[2], "").encode()
            self.send_response(200 if token else 404)
            self.send_header("Content-Length", str(len(token)))
            self.end_headers()
            self.wfile.write(token)

        def log_message(self, *arguments: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}/jwt/v1/accounts/"
    server.shutdown()
    server.server_close()


@pytest.mark.slow
@pytest.mark.parametrize("config", ["memory.conf", "cache.conf", "url.conf"])
def test_operator_page(site: Sites, config: str) -> None:
    page, place = Page("operator"), site("operator")
    nsc = Nsc(place)

    async def exchange() -> None:
        with web_server(nsc.accounts) as url:
            place.setenv("ACCOUNTS", f"URL({url})")
            server = place.serve(config)
            await (await page.act(server.url))["client"].close()
            await check_refused(page, VIOLATION, server.url, user_credentials="stranger.creds")
            await check_refused(page, VIOLATION, server.url)

    run(exchange)


@pytest.mark.slow
def test_operator_page_with_a_full_resolver(site: Sites) -> None:
    page, place = Page("operator"), site("operator")
    nsc = Nsc(place)

    async def exchange() -> None:
        server = place.serve("full.conf")
        await check_refused(page, VIOLATION, server.url, user_credentials="app.creds")
        admin, _ = await connect(server.url, user_credentials="admin.creds")

        async def push(token: str) -> None:
            answer = await admin.request("$SYS.REQ.CLAIMS.UPDATE", token.encode())
            assert json.loads(answer.data)["data"]["code"] == 200

        await push(nsc.app_jwt)
        await (await page.act(server.url))["client"].close()
        assert (place.directory / "jwt" / f"{nsc.app.public_key}.jwt").exists()
        _, subscription = await connect(server.url, user_credentials="app.creds")
        await push(nsc.revoked())
        words = faults.UserAuthenticationRevoked.wire
        assert page.contains(f"-ERR '{words}'")
        assert words.lower() in await subscription.next()
        await check_refused(page, VIOLATION, server.url, user_credentials="app.creds")
        await admin.close()

    run(exchange)
