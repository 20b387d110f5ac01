"""With an operator, streams follow the JWT of their account, whichever resolver has it."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from tests.jetstream.processes.clients import Client, Site, account_jwt, code
from tests.support.credentials.nsc import ACCOUNT_LIMITS, Key, Operator, token
from tests.support.patience import wait_for

STORAGE = {"disk_storage": -1}


class Shop:
    """An operator, and an account with JetStream."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self.operator, self.key = Operator(), Key("A")
        self.jwt = self.issue(**STORAGE)

    def issue(self, expires: int = 0, **limits: Any) -> str:
        return account_jwt(self.operator, self.key, expires, **limits)

    def config(self, resolver: str, name: str = "a") -> str:
        """A resolver of this type that has only the system account."""
        more = ", allow_delete: true" if resolver == "full" else ""
        block = f'resolver {{ type: {resolver}, dir: "{self._site.directory}/{name}-jwt"{more} }}'
        return self.operator.config().replace("resolver: MEMORY", block)

    def push(self, jwt: str, name: str = "a") -> None:
        answer = self.admin(name).request("$SYS.REQ.CLAIMS.UPDATE", jwt)
        assert answer["data"]["code"] == 200

    def admin(self, name: str = "a") -> Client:
        return self._site.client(self.operator.system, name)

    def fill(self, name: str = "a") -> Client:
        client = self._site.client(self.key, name)
        assert client.create() == 0
        assert client.request("S")["seq"] == 1
        return client


@pytest.fixture
def shop(site: Site) -> Shop:
    return Shop(site)


def served(site: Site) -> None:
    """Wait until the stream runs, without a client of its account."""
    wait_for(lambda: site.page("a", "jsz")["messages"] == 1, "the recovery")
    assert site.health() == ""


@pytest.mark.parametrize("resolver", ["memory", "full"])
@pytest.mark.parametrize("store", ["", "backend: sqlite", "key: abcdefghijklmnopqrstuvwxyz"])
def test_streams_are_there_after_a_crash(site: Site, shop: Shop, resolver: str, store: str) -> None:
    config = shop.operator.config(shop.jwt) if resolver == "memory" else shop.config("full")
    server = site.start("a", "native", site.jetstream(more=store) + config)
    if resolver == "full":
        shop.push(shop.jwt)
    shop.fill()
    server.kill()
    server.start()
    served(site)
    client = site.client(shop.key)
    assert (client.create(), client.request("S")["seq"]) == (0, 2)


@pytest.mark.parametrize("store", ["", "key: abcdefghijklmnopqrstuvwxyz"])
def test_order_per_key_outlasts_a_reload_a_new_jwt_and_a_crash(
    site: Site, shop: Shop, store: str
) -> None:
    config = site.jetstream(more=store) + shop.config("full")
    server = site.start("a", "native", f"max_payload: 65536\n{config}")
    shop.push(shop.jwt)
    client = site.client(shop.key)
    assert client.create(subjects=["S.*"]) == 0
    assert client.consumer(metadata={"pubsub.max_ack_pending_per_key": "1"}) == 0
    for number, key in enumerate(["stuck"] * 2 + ["moving"] * 4):
        client.request(f"S.{key}", str(number))

    def pull() -> Any:
        return client.api("CONSUMER.MSG.NEXT.S.c", {"no_wait": True})

    def reload() -> None:
        site.reload("a", "max_payload: 65536", "max_payload: 32768")
        wait_for(lambda: site.page("a", "varz")["max_payload"] == 32768, "the reload")

    def crash() -> None:
        server.kill()
        server.start()

    assert (pull(), pull()) == (0, 2)
    stuck, moving = client.replies
    changes = (reload, lambda: shop.push(shop.issue(consumer=5, **STORAGE)), crash)
    for number, change in enumerate(changes, 3):
        # the answer shows that the last delivery is on disk
        client.request(moving, "+WPI")
        change()
        client = site.client(shop.key)
        assert client.insist("CONSUMER.INFO.S.c")["waiting_keys"]["num_keys"] == 2
        assert code(pull()) == 404
        client.request(moving)
        assert pull() == number
        moving = client.replies[-1]
    client.request(stuck)
    assert pull() == 1
    server.stop()
    files = [path for path in (site.directory / "a-store").rglob("*") if path.is_file()]
    assert any(b"stuck" in path.read_bytes() for path in files) == (not store)


@pytest.fixture
def account_server() -> Iterator[tuple[str, dict[str, str]]]:
    """The URL of a service for JWTs, and those that it has."""
    tokens: dict[str, str] = {}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            name = self.path.rpartition("/")[2]
            self.send_response(200 if not name or name in tokens else 500)
            self.end_headers()
            self.wfile.write(tokens.get(name, "").encode())

        def log_message(self, *arguments: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/jwt/", tokens
        server.shutdown()


def test_streams_wait_for_an_account_server_that_fails_at_the_start(
    site: Site, shop: Shop, account_server: tuple[str, dict[str, str]]
) -> None:
    url, tokens = account_server
    system = shop.operator.system
    tokens |= {system.public: shop.operator.account(system), shop.key.public: shop.jwt}
    config = f'operator: {shop.operator.jwt}\nresolver: "URL({url})"\n'
    server = site.start("a", "native", site.jetstream() + config)
    shop.fill()
    del tokens[shop.key.public]
    server.restart()
    wait_for(lambda: "500" in site.health(), "the report")
    assert f"account '{shop.key.public}' could not be resolved" in site.health()
    tokens[shop.key.public] = shop.jwt
    served(site)


def test_streams_wait_for_the_server_that_a_cache_asks(site: Site, shop: Shop) -> None:
    full = site.join("b", "native", top=shop.config("full", "b"))
    shop.push(shop.jwt, "b")
    cache = site.join("a", "native", "b", top=site.jetstream() + shop.config("cache"))
    wait_for(lambda: site.page("a", "routez")["num_routes"] >= 4, "the routes")
    shop.fill()
    cache.stop()
    full.stop()
    (site.directory / "a-jwt" / f"{shop.key.public}.jwt").unlink()
    cache.start()
    assert "could not be resolved" in site.health()
    full.start()
    served(site)


def test_a_pushed_jwt_changes_limits_takes_jetstream_away_and_gives_it_back(
    site: Site, shop: Shop, kind: str
) -> None:
    site.start("a", kind, site.jetstream() + shop.config("full"))
    shop.push(shop.jwt)
    client = shop.fill()
    shop.push(shop.issue(disk_storage=500, streams=1))
    assert (client.create("T"), code(client.request("S", "x" * 600))) == (10027, 10002)
    shop.push(shop.issue())
    assert (client.stored(), code(client.request("S"))) == (-10039, 503)
    shop.push(shop.issue(**STORAGE))
    assert client.request("S")["seq"] == 2


def test_streams_of_a_single_replica_stop_storing_without_their_tier(
    site: Site, shop: Shop
) -> None:
    site.start("a", "native", site.jetstream() + shop.config("full"))
    shop.push(shop.jwt)
    client = shop.fill()
    shop.push(shop.issue(tiered_limits={"R3": STORAGE}))
    assert (client.stored(), code(client.request("S")), client.consumer()) == (1, 10120, 10120)


def test_a_deleted_account_keeps_its_streams_and_the_server_stays_healthy(
    site: Site, shop: Shop
) -> None:
    server = site.start("a", "native", site.jetstream() + shop.config("full"))
    shop.push(shop.jwt)
    shop.fill()
    signer = shop.operator.key
    deletion = {"sub": signer.public, "nats": {"accounts": [shop.key.public], "version": 2}}
    answer = shop.admin().request("$SYS.REQ.CLAIMS.DELETE", token(deletion, signer))
    assert answer["data"]["code"] == 200
    assert (site.page("a", "jsz")["streams"], site.health()) == (0, "")
    server.restart()
    wait_for(lambda: site.health() == "", "health")
    assert site.page("a", "jsz")["streams"] == 0
    nats = {"type": "account", "version": 2, "limits": {"conn": -1, **STORAGE}}
    again = {"sub": shop.key.public, "iat": int(time.time()) + 5, "nats": nats}
    shop.push(token(again, signer))
    served(site)


def test_the_streams_of_an_expired_account_store_imports_and_the_server_stays_healthy(
    site: Site, shop: Shop, kind: str
) -> None:
    server = site.start("a", kind, site.jetstream() + shop.config("full"))
    supplier, subject = Key("A"), {"subject": "S", "type": "stream"}

    def push(key: Key, claims: dict[str, int], **fields: Any) -> None:
        nats = {"type": "account", "version": 2, "limits": ACCOUNT_LIMITS | STORAGE, **fields}
        shop.push(token({"sub": key.public, "iat": 1, "nats": nats, **claims}, shop.operator.key))

    push(supplier, {}, exports=[subject])
    push(shop.key, {})
    publisher, client = site.client(supplier), site.client(shop.key)
    assert client.create() == 0
    expiry = {"iat": 2, "exp": int(time.time()) + 3}
    push(shop.key, expiry, imports=[subject | {"account": supplier.public}])
    with pytest.raises(AssertionError, match="Account Authentication Expired"):
        wait_for(client.sync, "the expiry")
    publisher.sync("PUB S 0", "")
    served(site)
    assert ("run until this server restarts" in server.log) == (kind == "native")
    wait_for(lambda: time.time() > expiry["exp"] + 1, "the end of the JWT's last second")
    server.restart()
    assert site.page("a", "jsz")["streams"] == 0
    shop.push(shop.issue(**STORAGE))
    if kind != "native":
        # nats-server loads an account for its first client
        site.client(shop.key)
    served(site)


@pytest.mark.parametrize("router", ["native", "python"])
def test_the_first_request_of_an_account_reaches_jetstream_on_another_server(
    site: Site, shop: Shop, router: str
) -> None:
    config = shop.operator.config(shop.jwt)
    site.join("a", router, top=site.jetstream() + config)
    site.join("b", router, "a", top=config)
    wait_for(lambda: shop.admin("b").request("$JS.ACCOUNT.FETCH") == {}, "the route")
    wait_for(lambda: site.page("b", "routez")["num_routes"] >= 4, "the routes")
    shop.fill("b")


def test_the_first_request_of_an_account_reaches_jetstream_in_another_worker(site: Site) -> None:
    operator, keys = Operator(), [Key("A") for _ in range(10)]
    tokens = [account_jwt(operator, key, **STORAGE) for key in keys]
    site.start("a", "native", f"workers: 2\n{site.jetstream()}{operator.config(*tokens)}")
    assert [site.client(key).create() for key in keys] == [0] * len(keys)


@pytest.mark.interop
def test_an_account_with_clients_on_nats_server_gets_jetstream(site: Site, shop: Shop) -> None:
    config = shop.operator.config(shop.jwt)
    site.join("a", "native", top=site.jetstream() + config)
    site.join("b", "newer", "a", top=config)
    client = site.client(shop.key, "b")
    wait_for(lambda: client.create() == 0, "the stream")
