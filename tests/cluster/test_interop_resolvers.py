"""Account JWTs across real processes, with full and cache resolvers.

nats-server is looked for on PATH (Debian's) and in the environment variable NATS_SERVER (a newer
one).
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import nats
import pytest
from nats.aio.client import Client

from pubsub.credentials.nkeys import KeyPair
from tests.auth.jwt.world import World
from tests.support.aio import until
from tests.support.credentials.tokens import encode, format_credentials
from tests.support.patience import PATIENCE
from tests.support.ports import free_port
from tests.support.servers import Cluster

pytestmark = pytest.mark.compared

#: the server with all JWTs, and the one that requests them
PAIRS = [
    ("native", "native"),
    ("python", "python"),
    *(("native", other) for other in ("debian", "newer")),
    *((other, "native") for other in ("debian", "newer")),
    ("newer", "python"),
]
UPDATE = "$SYS.REQ.CLAIMS.UPDATE"
DELETE = "$SYS.REQ.CLAIMS.DELETE"
LIST = "$SYS.REQ.CLAIMS.LIST"
PACK = "$SYS.REQ.CLAIMS.PACK"


class Site:
    """A cluster in operator mode; each server has its own directory of JWTs."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.world = World(now=time.time())
        self.cluster = stack.enter_context(Cluster(directory))
        self._directory = directory

    def jwts(self, name: str) -> Path:
        """The directory of a server."""
        return self._directory / f"{name}-jwts"

    def join(
        self,
        name: str,
        kind: str,
        resolver: str,
        *routes: str,
        alone: bool = False,
        extra: str = "",
    ) -> None:
        """Start another server, which has the JWT of the system account.

        :param alone: the server is not a member of the cluster; ``extra``: options for its other
            links.
        """
        system = self.world.system
        top = (
            f"operator: {self.world.operator_jwt()}\n"
            f'resolver {{ dir: "{self.jwts(name)}", {resolver} }}\n'
            f"resolver_preload {{ {system.public_key}: {self.system_jwt()} }}\n"
        )
        self.jwts(name).mkdir(exist_ok=True)
        if alone:
            self.cluster.start(name, kind, f"{top}\n{extra}")
            return
        self.cluster.join(name, kind, *routes, top=f"{top}\n{extra}")

    def system_jwt(self) -> str:
        """Return the JWT of the system account, which is always the same."""
        return self.world.account_jwt(self.world.system, name="SYS")

    def put(self, name: str, account: KeyPair, token: str) -> None:
        """Store a JWT in a server's directory before the server starts."""
        self.jwts(name).mkdir(exist_ok=True)
        (self.jwts(name) / f"{account.public_key}.jwt").write_text(token)

    def files(self, name: str) -> dict[str, str]:
        """Return the JWTs in a directory, without that of the system account."""
        return {
            path.stem: path.read_text()
            for path in self.jwts(name).glob("*.jwt")
            if path.stem != self.world.system.public_key
        }

    async def meshed(self) -> None:
        """Wait until all members of the cluster are connected."""
        await until(self.cluster.meshed)

    async def connect(self, name: str, account: KeyPair, **user: object) -> Client:
        """Connect a client with a new user of an account."""
        client: Client = await nats.connect(
            self.cluster.servers[name].url, user_credentials=self.credentials(account, **user),
            allow_reconnect=False,
        )  # fmt: skip
        return client

    def credentials(self, account: KeyPair, **user: object) -> str:
        """Create a user of an account, and return the path of its credentials file."""
        of, key = World(of=self.world), KeyPair.generate("U")
        of.account = account
        path = self._directory / f"{key.public_key}.creds"
        path.write_text(format_credentials(of.user_jwt(key, **user), key.seed))
        return str(path)

    async def request(
        self, client: Client, subject: str, payload: bytes, answers: int
    ) -> list[dict]:
        """Send a request, and return the answers of this number of servers."""
        inbox = await client.subscribe("answers.>")
        await client.publish(subject, payload, reply=f"answers.{time.monotonic_ns()}")
        found = [json.loads((await inbox.next_msg(PATIENCE)).data) for _ in range(answers)]
        await inbox.unsubscribe()
        return found

    async def push(self, name: str, token: str, answers: int) -> None:
        """Push a JWT to one server, as ``nsc push`` does; this number of servers must store it."""
        client = await self.connect(name, self.world.system)
        for answer in await self.request(client, UPDATE, token.encode(), answers):
            assert answer["data"]["code"] == 200, answer
        await client.close()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def run(check: Callable[[], Awaitable[None]]) -> None:
    asyncio.run(asyncio.wait_for(check(), PATIENCE))


FULL = "type: full, allow_delete: true, interval: '1s'"
CACHE = "type: cache, ttl: '1h'"


@pytest.mark.parametrize(("full", "cache"), PAIRS)
def test_cache_fetches_an_unknown_account(site: Site, full: str, cache: str) -> None:
    account = site.world.account
    site.put("a", account, site.world.account_jwt())
    site.join("a", full, FULL)
    site.join("b", cache, CACHE, "a")

    async def check() -> None:
        await site.meshed()
        here, there = await site.connect("b", account), await site.connect("a", account)
        subscription = await here.subscribe("hello")
        await here.flush()

        async def arrives() -> bool:
            await there.publish("hello", b"there")
            await there.flush()
            return subscription.pending_msgs > 0

        await until(arrives)
        await here.close()
        await there.close()
        assert site.files("b") == site.files("a")

    run(check)


@pytest.mark.parametrize(("one", "other"), PAIRS)
def test_directories_of_two_servers_become_equal(site: Site, one: str, other: str) -> None:
    """Accounts were pushed to each while the other one was down."""
    site.join("a", one, FULL)
    mine = [KeyPair.generate("A") for _ in range(3)]
    theirs = [KeyPair.generate("A") for _ in range(3)]

    async def check() -> None:
        for key in mine:
            await site.push("a", site.world.account_jwt(key), 1)
        old = site.world.account_jwt(mine[0], issued=site.world.now - 900, name="old")
        site.put("b", mine[0], old)
        for key in theirs:
            site.put("b", key, site.world.account_jwt(key))
        site.join("b", other, FULL, "a")
        await until(lambda: site.files("a") == site.files("b"))
        assert set(site.files("a")) == {key.public_key for key in mine + theirs}
        assert site.files("b")[mine[0].public_key] != old

    run(check)


@pytest.mark.parametrize(("one", "other"), PAIRS)
def test_update_and_deletion_apply_on_all_servers(site: Site, one: str, other: str) -> None:
    site.join("a", one, FULL)
    site.join("b", other, FULL, "a")
    account = site.world.account

    async def check() -> None:
        await site.meshed()
        await until(lambda: site.cluster.servers["a"].running)
        await site.push("a", site.world.account_jwt(), 2)
        clients = [await site.connect(name, account) for name in "ab"]
        closed = [client.is_closed for client in clients]
        assert closed == [False, False]
        # a revoked user is disconnected from any server
        await site.push("b", site.world.account_jwt(revocations={"*": int(time.time()) + 5}), 2)
        await until(lambda: all(client.is_closed for client in clients))
        assert site.files("a") == site.files("b")
        admin = await site.connect("b", site.world.system)
        token = encode(
            {"sub": site.world.operator.public_key, "nats": {"accounts": [account.public_key]}},
            site.world.operator,
        )
        for answer in await site.request(admin, DELETE, token.encode(), 2):
            assert answer["data"]["message"] == "deleted 1 accounts"
        for answer in await site.request(admin, LIST, b"", 2):
            assert answer["data"] == [site.world.system.public_key]
        await admin.close()
        assert site.files("a") == site.files("b") == {}

    run(check)


HOSTILE = {
    "garbage": lambda site, key: b"garbage",
    "no JWT": lambda site, key: f"{key.public_key}|x.y.z".encode(),
    "a path": lambda site, key: f"../{key.public_key}|{site.world.account_jwt(key)}".encode(),
    "wrong signature": lambda site, key: (
        f"{key.public_key}|{site.world.account_jwt(key)[:-4]}AAAA".encode()
    ),
    "unknown issuer": lambda site, key: (
        f"{key.public_key}|{site.world.account_jwt(key, KeyPair.generate('O'))}".encode()
    ),
    "oversized": lambda site, key: f"{key.public_key}|".encode() + b"a" * 1000000,
}


@pytest.mark.parametrize(("one", "other"), [("native", "native"), ("native", "newer")])
def test_invalid_accounts_in_an_exchange_are_ignored(site: Site, one: str, other: str) -> None:
    """Valid ones are still accepted."""
    site.join("a", one, FULL)
    site.join("b", other, CACHE, "a")
    keys = {kind: KeyPair.generate("A") for kind in HOSTILE}
    good = KeyPair.generate("A")
    old, known = site.world.account_jwt(issued=site.world.now - 900), site.world.account

    async def check() -> None:
        await site.meshed()
        await site.push("a", site.world.account_jwt(known), 2)
        before = site.files("a")
        admin = await site.connect("b", site.world.system)
        requests = await admin.subscribe(PACK)
        inbox = (await requests.next_msg(PATIENCE)).reply
        for kind, make in HOSTILE.items():
            await admin.publish(inbox, make(site, keys[kind]))
        await admin.publish(inbox, f"{known.public_key}|{old}".encode())
        token = site.world.account_jwt(good)
        await admin.publish(inbox, f"{good.public_key}|{token}\n".encode())
        await admin.publish(inbox, b"")
        await until(lambda: good.public_key in site.files("a"))
        assert site.files("a") == {**before, good.public_key: token}
        await admin.close()

    run(check)


@pytest.mark.parametrize(("full", "cache"), [*PAIRS[:1], *PAIRS[3:4], *PAIRS[5:6]])
def test_cache_fetches_through_a_gateway(site: Site, full: str, cache: str) -> None:
    gates = {name: free_port() for name in "ab"}
    account = site.world.account
    site.put("a", account, site.world.account_jwt())
    for name, kind, resolver in (("a", full, FULL), ("b", cache, CACHE)):
        others = ", ".join(
            f'{{ name: {other}, url: "nats://127.0.0.1:{gates[other]}" }}' for other in "ab"
        )
        gateway = (
            f'gateway {{ name: {name}, listen: "127.0.0.1:{gates[name]}", gateways: [{others}] }}'
        )
        site.join(name, kind, resolver, alone=True, extra=gateway)

    async def check() -> None:
        await until(lambda: site.cluster.page("b", "gatewayz")["outbound_gateways"].get("a"))
        client = await site.connect("b", account)
        await client.flush()
        await client.close()
        assert site.files("b") == site.files("a")

    run(check)


@pytest.mark.parametrize(("full", "cache"), [*PAIRS[:1], *PAIRS[3:4], *PAIRS[5:6]])
def test_cache_fetches_from_the_hub(site: Site, full: str, cache: str) -> None:
    """Through a leaf node connection of the system account."""
    port, account = free_port(), site.world.account
    site.put("a", account, site.world.account_jwt())
    site.join(
        "a", full, FULL, alone=True, extra=f'leafnodes {{ listen: "127.0.0.1:{port}" }}'
    )  # fmt: skip
    remote = (
        f'{{ url: "nats-leaf://127.0.0.1:{port}", account: {site.world.system.public_key},'
        f' credentials: "{site.credentials(site.world.system)}" }}'
    )
    site.join("b", cache, CACHE, alone=True, extra=f"leafnodes {{ remotes: [{remote}] }}")

    async def check() -> None:
        await until(lambda: site.cluster.page("b", "leafz")["leafnodes"] == 1)
        client = await site.connect("b", account)
        await client.flush()
        await client.close()
        assert site.files("b") == site.files("a")

    run(check)
