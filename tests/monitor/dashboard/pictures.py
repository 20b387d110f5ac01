"""Makes the pictures of the dashboard in the documentation::

    python -m tests.monitor.dashboard.pictures

It takes about seven minutes, best on an idle machine: servers of two clusters and two leaf nodes
run, with clients that publish, subscribe and read slowly.
"""

from __future__ import annotations

import asyncio
import json
import random
import socket
import time
from base64 import b64encode
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread
from typing import Any

import nats

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.monitor.dashboard.page import Application, Page
from tests.support.chromium import Chromium
from tests.support.servers import Processes

PLACE = Path(__file__).parents[3] / "docs" / "topics" / "dashboard"
#: seconds that the plots show
HISTORY = 150

_ACCOUNTS = """
accounts {
  SHOP { jetstream: enabled, users: [ { user: shop, password: p }, { user: clerk, password: p } ] }
  SENSORS { users: [ { user: sensors, password: p } ] }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
"""
_HUB = """
http_users: [ { user: ops, password: p } ]
jetstream: enabled
leafnodes { listen: "%s" }
"""
_LEAF = 'leafnodes { remotes: [ { url: "nats://sensors:p@%s" } ] }'


class Shop:
    """The clients of the servers."""

    def __init__(self, servers: dict[str, ChildServer]) -> None:
        self._servers = servers
        self._clients: list[Any] = []
        self.ended = False

    async def run(self) -> None:
        """Publish and subscribe until ``ended``."""
        for number, name in enumerate(
            ("checkout", "inventory", "billing", "search", "mailer", "recommendations")
        ):
            client = await self._connect(name, "shop" if number % 2 else "clerk")
            await self._subscribe(client, "orders.>", "stock.*.updated")
        await self._subscribe(await self._connect("temperatures", "sensors"), "sensors.>")
        for number in range(80):
            await self._connect(f"till-{number:02}", "shop")
        await self._subscribe(await self._connect("reports", "shop", "paris-2"), "orders.paid")
        await self._subscribe(await self._connect("finance", "shop", "denver-1"), "orders.new")
        await self._subscribe(
            await self._connect("alarm", "", "factory-1"), "sensors.*.temperature"
        )
        stream = self._clients[0].jetstream()
        for name, subject in (("ORDERS", "orders.>"), ("PAYMENTS", "payments.*")):
            await stream.add_stream(name=name, subjects=[subject])
        pauses = {"shipping": 0.05, "invoices": 0.1, "analytics": 2.0}
        readers = [
            await stream.pull_subscribe("orders.>", durable=name, stream="ORDERS")
            for name in pauses
        ]
        tasks = map(self._consume, readers, pauses.values())
        await asyncio.gather(self._publish(), *tasks)

    async def _connect(self, name: str, user: str, server: str = "paris-1") -> Any:
        login = {"user": user, "password": "p"} if user else {}
        client = await nats.connect(self._servers[server].url, name=name, **login)
        self._clients.append(client)
        return client

    async def _subscribe(self, client: Any, *subjects: str) -> None:
        async def ignore(message: object) -> None:
            pass

        for subject in subjects:
            await client.subscribe(subject, cb=ignore)

    async def _consume(self, reader: Any, pause: float) -> None:
        while not self.ended:
            try:
                for message in await reader.fetch(100, timeout=1):
                    await message.ack()
            except nats.errors.TimeoutError:
                pass
            await asyncio.sleep(pause)

    async def _publish(self) -> None:
        shop, sensors = (
            await self._connect("web-frontend", "shop"),
            await self._connect("gateway-7", "sensors"),
        )
        while not self.ended:
            busy = 1 + random.random() / 2 + (0.8 if time.time() % 35 < 12 else 0)
            for _ in range(int(25 * busy)):
                subject = random.choice(["orders.new", "orders.paid", "stock.4711.updated"])
                order = {"id": random.randrange(10**6), "total": 24.9, "items": ["tea", "honey"]}
                await shop.publish(subject, json.dumps(order).encode() + b" " * 300)
            for _ in range(int(15 * busy)):
                await sensors.publish(f"sensors.{random.randrange(30)}.temperature", b"21.5")
            await shop.publish("payments.card", b"{}")
            await asyncio.sleep(0.04)


def read_slowly(server: ChildServer) -> socket.socket:
    """Connect a client that subscribes and reads nothing."""
    client = socket.socket()
    # the less the system keeps for the client, the sooner the server notices
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.connect((server.host, server.port))
    login = {"user": "clerk", "pass": "p", "name": "old-printer", "verbose": False}
    client.sendall(f"CONNECT {json.dumps(login)}\r\nSUB orders.> 1\r\n".encode())
    return client


def start(stack: ExitStack) -> dict[str, ChildServer]:
    """Start the servers."""
    site = stack.enter_context(Processes(Path(stack.enter_context(TemporaryDirectory()))))
    hub = site.address("paris-1", "leafnodes")
    for name in ("paris-1", "paris-2", "paris-3", "denver-1"):
        cluster, seed = ("europe", "paris-1") if "paris" in name else ("america", name)
        config = [_ACCOUNTS, site.cluster(name, [seed], cluster)]
        config += [site.gateway(name, cluster, {"america": "denver-1"})]
        config += [_HUB % hub] * (name == "paris-1")
        site.start(name, OWN_COMMAND, *config, jetstream=name == "paris-1")
    for name in ("factory-1", "factory-2"):
        site.start(name, OWN_COMMAND, _LEAF % hub)
    return site.servers


def main() -> None:
    """Make the pictures."""
    with ExitStack() as stack:
        servers = start(stack)
        shop = Shop(servers)
        clients = Thread(target=lambda: asyncio.run(shop.run()))
        clients.start()
        stack.callback(clients.join)
        stack.callback(lambda: setattr(shop, "ended", True))
        browser = stack.enter_context(Chromium())
        browser.send_headers(Authorization=f"Basic {b64encode(b'ops:p').decode()}")
        browser.open(servers["paris-1"].http_url)
        time.sleep(HISTORY)
        PLACE.mkdir(exist_ok=True)
        for section, scheme, width, height in (
            ("overview", "dark", 1180, 1250),
            ("overview", "light", 1180, 1250),
            ("connections?sort=pending", "light", 1180, 560),
            ("streams", "light", 1180, 330),
            ("topology", "light", 1180, 470),
            ("overview", "dark", 390, 760),
        ):
            browser.resize(width, height, mobile=width < 600)
            browser.prefer(scheme)
            browser.run(f"location.hash = '{section}'")
            time.sleep(4)
            if "pending" in section:
                # the system takes some megabytes for the client before the server notices
                stack.enter_context(read_slowly(servers["paris-1"]))
                browser.wait("document.querySelector('tr.alarm')")
            name = section.partition("?")[0]
            kind = "phone" if width < 600 else scheme
            browser.picture(PLACE / f"{name}-{kind}.png")


def replicas() -> None:
    """Make the pictures of a cluster that loses one server, and then its quorum."""

    async def use(servers: list[ChildServer]) -> ChildServer:
        """Return the leader of the first stream."""
        client = await nats.connect(servers[0].url, user="shop", password="p")
        stream = client.jetstream(timeout=30)
        for name in ("ORDERS", "PAYMENTS", "STOCK"):
            await stream.add_stream(name=name, subjects=[f"{name.lower()}.>"], num_replicas=3)
        await stream.add_consumer("ORDERS", durable_name="shipping")
        servers[2].kill()
        await asyncio.sleep(3)
        for subject in random.choices(["orders.new", "payments.card", "stock.tea"], k=150):
            await stream.publish(subject, b" " * 300)
        info: Any = await stream.stream_info("ORDERS")
        await client.close()
        return servers[int(info.cluster.leader[-1]) - 1]

    names = "paris-1", "paris-2", "paris-3"
    with TemporaryDirectory() as place, Processes(Path(place)) as site:
        for name in names:
            block = site.cluster(name, names, "europe")
            site.start(name, OWN_COMMAND, _ACCOUNTS, block, jetstream=True)
        servers = [*site.servers.values()]
        time.sleep(5)
        leader = asyncio.run(use(servers))
        browser = site.enter_context(Chromium())
        page = Page(browser, leader.http_url)
        page.enter_login(None, user="sys", **{"pass": "p"})
        page.finish("Log in")
        browser.prefer("light")

        def picture(name: str, section: str, height: int, selector: str, words: str) -> None:
            page.go(section)
            browser.resize(1180, height, mobile=False)
            page.shows(selector, words)
            time.sleep(4)
            browser.picture(PLACE / f"{name}-light.png")

        picture("replicas", "streams", 400, ".replica.offline", "paris-3")
        picture("servers", "overview", 570, "#health h2", "is missing")
        servers[0 if leader is servers[1] else 1].kill()
        picture("no-quorum", "overview", 590, ".reasons", "meta leader")


def fill_shop(app: Application) -> None:
    """Store orders with dead letters, keys and an object."""
    app(app.js.add_stream(name="ORDERS", subjects=["orders.>"]))
    app(app.js.add_stream(name="FAILED", subjects=["failed.>"]))
    metadata = {"pubsub.dead_letter_subject": "failed.orders", "pubsub.retry_delays": "10s,1m"}
    app(app.js.add_consumer("ORDERS", durable_name="shipping", metadata=metadata, ack_wait=10))
    for number in range(120):
        order = b'{"order":%d,"total":24.90}' % (1234567890123456670 + number)
        app(app.js.publish("orders.new", order, headers={"Nats-Msg-Id": f"web-{number}"}))
    app(app.js.publish("orders.label", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR" + bytes(range(12))))
    app(app.js.publish("orders.note", b"Leave the parcel at the back door"))
    postcodes = [f"ValueError: unknown postcode {75100 + number}" for number in range(7)]
    for reason in "TimeoutError", *postcodes, *["KeyError: 'width'"] * 64:
        job = app(app.client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.shipping", b"", 30, True))
        app(job.respond(f"+TERM {reason}".encode()))
    bucket = app(app.js.create_key_value(bucket="settings", history=5))
    for key, value in {"banner": b"Winter sale", "shipping.fees": b'{"eu":4.90}'}.items():
        app(bucket.put(key, value))
    app(app(app.js.create_object_store("invoices")).put("march.pdf", bytes(200_000)))


def hold_jobs(stack: ExitStack, server: ChildServer) -> None:
    """Connect three workers, of which the first acknowledges nothing."""
    for number in 1, 2, 3:
        login = {"name": f"printer-{number}", "user": "clerk", "password": "p"}
        app = stack.enter_context(closing(Application(server.url, **login)))
        if number == 1:
            app.stream("JOBS", *["label"] * 20)
            app(app.js.add_consumer("JOBS", durable_name="labels", ack_wait=600))
        for job in app(app(app.js.pull_subscribe_bind("labels", "JOBS")).fetch(2)):
            if number > 1:
                app(job.ack_sync())
        time.sleep(20 if number == 1 else 0)


def contents() -> None:
    """Make the pictures of the sections with a login."""
    with ExitStack() as stack:
        place = stack.enter_context(TemporaryDirectory())
        config = f"server_name: paris-1, http_port: -1\n{_ACCOUNTS}"
        server = stack.enter_context(ChildServer(place, config, jetstream=True))
        app = stack.enter_context(closing(Application(server.url, user="shop", password="p")))
        fill_shop(app)
        page = Page(stack.enter_context(Chromium()), server.http_url)
        page.enter_login(None, user="shop", **{"pass": "p"})
        page.finish("Log in")

        def picture(name: str, scheme: str, width: int, height: int) -> None:
            page.browser.resize(width, height, mobile=width < 600)
            page.browser.prefer(scheme)
            time.sleep(2)
            page.browser.picture(PLACE / f"{name}.png")

        page.go("stream", stream="ORDERS")
        picture("stored-light", "light", 1180, 530)
        page.browser.resize(390, 640, mobile=True)
        page.go("keys", bucket="settings")
        picture("keys-phone", "dark", 390, 640)
        page.go("consumer", stream="ORDERS", consumer="shipping", tab="dead")
        picture("dead-letters-light", "light", 1180, 700)
        page.click("Details")
        worker = app(app.js.pull_subscribe_bind("shipping", "ORDERS"))
        for second in range(60):
            for _ in range(14 if second < 25 else 3):
                app(app.js.publish("orders.new"))
            failed, *done = app(worker.fetch(9))
            app(failed.nak())
            for job in done:
                app(job.ack())
            time.sleep(1)
        picture("consumer-dark", "dark", 1180, 760)
        page.go("consumers", account="SHOP", stream="ORDERS")
        picture("consumers-light", "light", 1180, 300)
        page.go("search", stream="ORDERS", text="1234567890123456712")
        picture("search-light", "light", 1180, 450)
        hold_jobs(stack, server)
        page.go("consumer", stream="JOBS", consumer="labels")
        page.shows(".receivers", "printer-3")
        picture("receivers-light", "light", 1180, 450)


if __name__ == "__main__":
    main()
    replicas()
    contents()
