"""Restricted users ask who holds the stuck jobs, and where an order is: in a real browser, on three
servers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.monitor.dashboard.page import Application, Page
from tests.releases.earlier import RELEASES, previous  # noqa: F401
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for
from tests.support.servers import Processes

pytestmark = [needs_engine, pytest.mark.time_limit(240)]

CONFIG = """
no_auth_user: app, system_account: SYS, authorization { timeout: 60 }
jetstream { domain: hub }
P: "s3cr3t-pä55"
accounts {
  SHOP { jetstream: enabled, users: [
    { user: app, password: $P }
    { user: support, password: $P, permissions {
      streams { JOBS { read: ">", consume: [workers, pushed] }, ORDERS { read: "ORDERS.eu.>" } }
      buckets { carts { read: "eu.>" } }
      publish: "$SYS.REQ.ACCOUNT.PING.CONNZ"
    } }
    { user: worker, password: $P, permissions { streams { JOBS { consume: workers } } } }
    { user: blind, password: $P, permissions {
      publish: [ "$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.INFO.*.*", "$JS.API.DIRECT.GET.ORDERS" ]
    } }
  ] }
  OTHER { users: [ { user: other, password: $P } ] }
  SYS { users: [ { user: sys, password: $P } ] }
}
"""
PASSWORD = "s3cr3t-pä55"
ROWS, FOUND, STATE = ".receivers li", ".messages .seq", ".searched span"
NEXT = "$JS.hub.API.CONSUMER.MSG.NEXT.JOBS.workers"


class Shop(Processes):
    """The servers a, b and c, and a port for leaf nodes on c. The streams are on b."""

    def open(self, **commands) -> None:
        """:param commands: for the servers that are not of this release."""
        self.hub = self.address("c", "leafnodes")
        for name in "abc":
            config = [CONFIG, f"server_tags: [{name}]", self.cluster(name, "abc")]
            config += [{"leafnodes": {"listen": self.hub}}] * (name == "c")
            self.start(name, commands.get(name, OWN_COMMAND), *config, jetstream=True)
        self.app = self.connect("a", "app")

    def connect(self, server: str, name: str, user: str = "") -> Application:
        login = {"user": user, "password": PASSWORD} if user else {}
        made = Application(self.servers[server].url, name=name, **login)
        return self.enter_context(closing(made))

    def stream(self, name: str, *tokens: str, **config: object) -> None:
        self.app.stream(name, *tokens, placement={"tags": ["b"]}, **config)

    def take(self, client: Application, inbox: str = ""):
        """Fetch a job as nats.go does, with an inbox of its own; return that subscription."""
        inbox = inbox or client.client.new_inbox()
        subscription = client(client.client.subscribe(inbox))
        client(client.client.publish(NEXT, b"1", inbox))
        client(subscription.next_msg(PATIENCE))
        return subscription


@pytest.fixture(scope="module")
def shop(tmp_path_factory) -> Iterator[Shop]:
    with Shop(tmp_path_factory.mktemp("shop")) as made:
        made.open()
        yield made


def row_with(page: Page, *words: str) -> None:
    def is_shown() -> bool:
        return any(all(each in row for each in words) for row in page.texts(ROWS))

    try:
        wait_for(is_shown, f"a row with {words}")
    except AssertionError:
        pytest.fail(f"no row has {words}: {page.text('main')}")


def test_who_holds_the_stuck_jobs(chromium, shop: Shop) -> None:
    app = shop.app
    shop.stream("JOBS", *"x" * 60)
    app(app.js.add_consumer("JOBS", durable_name="workers", ack_wait=3600))
    app(app.js.add_consumer("JOBS", durable_name="secret"))
    stuck = shop.connect("c", "stuck-worker", "worker")
    stuck(stuck(stuck.js.pull_subscribe_bind("workers", "JOBS")).fetch(2, PATIENCE))
    fetcher, crashed = shop.connect("a", "go-fetcher"), shop.connect("b", "crashed-worker")
    fetcher(shop.take(fetcher).unsubscribe())
    fetcher(fetcher.client.flush())
    shop.take(crashed)
    crashed(crashed.client.close())
    remote = f'leafnodes {{ remotes: [ {{ url: "nats://{shop.hub}" }} ] }}'
    for leaf, more in ("factory", "no_system_account: true"), ("branch", ""):
        shop.start(leaf, OWN_COMMAND, remote, more)
        far = shop.connect(leaf, f"{leaf}-worker")
        wait_for(lambda far=far: far(_is_answered(far)), "the leaf node")
        shop.take(far, f"_INBOX.{leaf}")
    # Neither of these receives for the consumer.
    stranger, watcher = shop.connect("c", "stranger", "other"), shop.connect("b", "watcher")
    for client, subject in (stranger, "_INBOX.branch"), (watcher, ">"):
        client(client.client.subscribe(subject))
        client(client.client.flush())
    busy = shop.connect("b", "busy-worker")
    jobs = busy(busy.js.pull_subscribe_bind("workers", "JOBS"))
    for _ in range(50):
        busy(busy(jobs.fetch(1, PATIENCE))[0].ack_sync(PATIENCE))

    page = Page(chromium, shop.servers["a"].http_url)
    page.log_in("support")
    page.go("consumer", stream="JOBS", consumer="workers")
    row_with(page, "stuck-worker", "on c", "2 unacknowledged: #1, #2", "Last activity")
    row_with(page, "Cannot be named", "1 unacknowledged: #3", "nats.go drops it")
    row_with(page, "crashed-worker", "1 unacknowledged: #4", "Closed")
    row_with(page, "factory", "1 unacknowledged: #5", "behind this leaf node")
    row_with(page, "branch-worker", "on branch", "1 unacknowledged: #6")
    row_with(page, "busy-worker", "on b", "Nothing unacknowledged")
    names = "stuck-worker,Cannot be named,crashed-worker,factory,branch-worker,busy-worker"
    page.lists(f"{ROWS} b", names.split(","))
    watcher(watcher.client.close())
    page.click("stuck-worker")
    page.shows(".facts", "Userworker")
    page.shows("td.wrapped", "_INBOX.")

    app(app.js.add_consumer("JOBS", durable_name="pushed", deliver_subject="out.jobs"))
    page.go("consumer", stream="JOBS", consumer="pushed", tab="delivered")
    page.shows(".receivers", "No connection subscribes")
    receiver = shop.connect("c", "push-receiver")
    receiver(receiver.client.subscribe("out.*"))
    receiver(receiver.client.flush())
    page.lists(f"{ROWS} b", ["push-receiver"])
    page.go("consumer", stream="JOBS", consumer="workers", tab="delivered")
    page.shows(".messages .attempt", "Attempt 1")

    page.go("consumer", stream="JOBS", consumer="secret")
    page.shows(".problem", "permission denied")
    assert not page.texts(ROWS)
    page.go("connection", server="c", cid=stranger.client.client_id)
    page.shows(".problem", "knows no connection")
    page.go("connection", server="c", id="earlier", cid=stuck.client.client_id)
    page.shows(".problem", "has restarted")
    page.log_in("blind")
    page.go("consumer", stream="JOBS", consumer="workers")
    row_with(page, "Cannot be named", "#1, #2", "may not list connections")
    assert "-worker" not in page.text("main")
    page.go("connection", server="c", cid=stuck.client.client_id)
    page.shows(".problem", "Permissions Violation")
    assert not chromium.complaints


async def _is_answered(far: Application) -> bool:
    try:
        await far.client.request("$JS.hub.API.CONSUMER.INFO.JOBS.workers", b"", 1)
    except Exception:  # noqa: BLE001  no responders, or a timeout
        return False
    return True


def search(page: Page, **values: str) -> None:
    page.fill(**values)
    page.click("Search", "form")


def test_where_is_the_order(chromium, shop: Shop) -> None:
    app = shop.app
    app.stream("ORDERS", num_replicas=3, allow_direct=True)
    for number in range(10000, 10100):
        for region in "eu", "us":
            app(app.client.publish(f"ORDERS.{region}.new", b'{"order": %d}' % number))
    app(app.js.publish("ORDERS.eu.paid", b"<b>paid</b>", headers={"Order": "10042"}))
    app(app.js.publish("ORDERS.eu.label", b"x" * 900_000 + b"for ORDER 10042"))
    carts = app(app.js.create_key_value(bucket="carts", history=2))
    for key, value in ("eu.ann", b"10042"), ("us.bob", b"10042"), ("eu.ann", b"empty"):
        app(carts.put(key, value))

    page = Page(chromium, shop.servers["c"].http_url)
    page.log_in("support")
    page.go("stream", stream="ORDERS")
    page.click("Search text")
    search(page, text="10042")
    page.lists(STATE, ["Done: 3 matches in 102 messages."])
    assert page.texts(FOUND) == ["#202", "#201", "#85"]
    assert page.texts(".excerpt")[1:] == ["Headers: Order: 10042", 'Payload: {"order": 10042}']
    assert page.texts(".excerpt")[0].endswith("xfor ORDER 10042")
    search(page, filter="ORDERS.*.new")
    page.lists(FOUND, ["#85"])
    search(page, filter="ORDERS.us.>")
    page.shows(".problem", "permission denied")
    assert not page.texts(FOUND)
    search(page, filter="", until="2020-01-01T00:00")
    page.lists(STATE, ["Done: 0 matches in 0 messages."])

    search(page, text='"order"', until="", since="2020-01-01T00:00")
    page.shows(STATE, "Stopped: 25 matches")
    # The second click stops the search before any answer.
    chromium.run("for (const _ of '12') document.querySelector('.searched button').click()")
    page.shows(STATE, "Stopped: 25 matches")
    for number in (50, 75, 100):
        page.click("Continue")
        page.shows(STATE, f"Stopped: {number} matches" if number < 100 else "100 matches")
    assert page.texts(FOUND) == [f"#{seq}" for seq in range(199, 0, -2)]
    page.click("ORDERS.eu.new")
    wait_for(lambda: page.texts(FOUND)[:2] == ["#199", "#197"] and not page.texts(STATE), "a page")

    page.go("keys", bucket="carts")
    page.click("Search text")
    search(page, text="10042")
    page.lists(STATE, ["Done: 1 match in 2 messages."])
    assert (page.texts(".messages b"), page.text(".remark")[:10]) == (["eu.ann"], "An earlier")

    page.log_in("blind")
    page.go("search", stream="ORDERS", text="10042")
    page.shows(STATE, "Done: 4 matches in 202 messages. The page reads each message itself")
    page.go("search-keys", bucket="carts", text="10042")
    page.shows(".problem", "Permissions Violation")
    assert app.api("STREAM.INFO.ORDERS")["state"]["consumer_count"] == 0
    assert not chromium.complaints


@pytest.mark.slow
@pytest.mark.parametrize("release", [RELEASES[-1][1]])
def test_server_of_the_last_release_is_named_as_the_reason(chromium, previous, tmp_path) -> None:  # noqa: F811
    with Shop(tmp_path) as shop:
        shop.open(b=previous)
        app = shop.app
        shop.stream("OLD", "needle", "x")
        app.stream("JOBS", "x", "y", placement={"tags": ["c"]})
        for stream in "OLD", "JOBS":
            app(app.js.add_consumer(stream, durable_name="workers", ack_wait=3600))
        for name in "bc":
            shop.take(shop.connect(name, f"worker-{name}"))
        page = Page(chromium, shop.servers["a"].http_url)
        page.log_in("app")
        page.go("consumer", stream="JOBS", consumer="workers")
        page.lists(f"{ROWS} b", ["Cannot be named", "worker-c"])
        page.shows(".receivers", "An earlier release or nats-server cannot look it up: b.")
        page.go("consumer", stream="OLD", consumer="workers")
        page.shows(".receivers", "does not record its receivers")
        page.go("search", stream="OLD", text="needle")
        page.shows(STATE, "Done: 1 match in 2 messages. The page reads each message itself")
