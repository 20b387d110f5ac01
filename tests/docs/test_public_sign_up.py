"""With the configuration of the checklist, a greedy user takes nothing from another one.

The tests make the shared limits so small that a few seconds of greed would use them up.
"""

from __future__ import annotations

import json
import re
import textwrap
from contextlib import ExitStack, closing, suppress
from itertools import count

import pytest

from pubsub.config.table import TABLE
from pubsub.consensus.library import missing
from pubsub.testing.child import ChildServer
from pubsub.testing.cluster import ChildCluster
from tests.auth.oidc.logins import public, token
from tests.docs.howtos import ROOT
from tests.mqtt.device import Device
from tests.oracle.connection import Connection
from tests.support.pages import response
from tests.support.patience import PATIENCE, wait_for

PAGE = (ROOT / "docs/howto/public-sign-up.rst").read_text()
CHECKLIST = textwrap.dedent(re.search(r":class: config\n((?:\n|   .*\n)+)", PAGE)[1])
NUMBERS = count()
ISSUER = "https://login.example.com"
SMALL = {
    "max_connections: 10000": "max_connections: 20",
    "max_sessions: 100000": "max_sessions: 12",
    "max_inflight_per_stream: 500": "max_inflight_per_stream: 8",
    "max_bytes: 1GB": "max_bytes: 15KB",
    "max_msgs: 1000000, max_consumers: 10000": "max_msgs: 130, max_consumers: 15",
    "max_msgs: 1000000": "max_msgs: 30",
}
PER_USER = {row.name for row in TABLE if row.name.endswith("_per_user")}


def config(directory, *, replicas=1, has_user_limits=True):
    (keys := directory / "keys.json").write_text(json.dumps({"keys": [public()]}))
    additions = {
        "oidc {": "timeout: 60",
        "audience": f'jwks_file: "{keys}"',
        "port: 1883": "js_api_timeout: 30s",
        "max_inflight_per_stream": 'timeout: "10m"',
        **dict.fromkeys(("max_value_size", "allow_atomic", "allow_direct"), "num_replicas: R"),
    }
    text = CHECKLIST + 'http: "127.0.0.1:8222"\n'
    for old, new in [*SMALL.items(), *((k, f"{v}, {k}") for k, v in additions.items())]:
        assert text.count(old) == 1
        text = text.replace(old, new.replace(": R,", f": {replicas},"))
    if not has_user_limits:
        text = re.sub(r"hooks: [^]]*]|.*# each user", "", text)
    (path := directory / "server.conf").write_text(text)
    return path


def page(server, path):
    return json.loads(response(server, path)[1])


class User:
    """Each method takes one more of something, and returns whether the server has allowed it."""

    def __init__(self, name, server, stack):
        self.name, self.server, self.stack = name, server, stack
        self.token = token(iss=ISSUER, sub=name)
        self.nats = stack.enter_context(
            closing(Connection(server.port, {"auth_token": self.token}))
        )
        self.nats.send("SUB _INBOX.> inbox")
        self.device = stack.enter_context(closing(self.connect()))

    def connect(self, client_id="", **fields):
        device = Device(self.server.mqtt_port, 5)
        # a full server closes the connection at once
        with suppress(ConnectionError):
            device.connect(client_id, user=self.name, password=self.token, **fields)
        return device

    def request(self, subject, body=b"", headers=(), reply="_INBOX.r"):
        """Return the first answer. Batches and pull requests have further ones."""
        self.nats.publish(subject, body, reply, headers)
        while (answer := self.nats.take("inbox")).subject != reply:
            pass
        return json.loads(answer.payload or "{}")

    def succeeds(self, *request, **more):
        return "error" not in self.request(*request, **more)

    def session(self):
        with closing(self.connect(f"app-{next(NUMBERS)}", clean=False)) as device:
            if device.code == 0:
                assert device.subscribe(f"devices/{self.name}/commands") == [1]
                device.leave()
            return device.code == 0

    def retained(self):
        topic = f"devices/{self.name}/{next(NUMBERS)}"
        return self.device.publish(topic, retain=True) == 0

    def key(self):
        return self.succeeds(f"$KV.carts.{self.name}.{next(NUMBERS)}", bytes(100))

    def order(self):
        return self.succeeds(f"orders.{self.name}.new")

    def atomic_batch(self):
        headers = f"Nats-Batch-Id: {next(NUMBERS)}", "Nats-Batch-Sequence: 1"
        return self.succeeds(f"orders.{self.name}.new", b"", headers)

    def fast_batch(self):
        reply = f"_INBOX.{next(NUMBERS)}.10.fail.1.0.$FI"
        return self.succeeds(f"orders.{self.name}.new", reply=reply)

    def consumer(self, name=""):
        name = name or f"{self.name}{next(NUMBERS)}"
        fields = {"ack_policy": "explicit", "deliver_policy": "new", "max_waiting": 100_000}
        body = {"stream_name": "ORDERS", "config": {"durable_name": name, **fields}}
        return self.succeeds(f"$JS.API.CONSUMER.CREATE.ORDERS.{name}", json.dumps(body).encode())

    def connection(self):
        return self.stack.enter_context(closing(self.connect())).code == 0

    def orders(self):
        info = self.request("$JS.API.STREAM.INFO.ORDERS", b'{"subjects_filter": ">"}')
        return sum(info["state"].get("subjects", {}).values())


#: how often the greedy user tries, and what the checklist gives it
GREED = {
    User.session: (14, 5),
    User.retained: (32, 20),
    User.key: (130, 50),
    User.atomic_batch: (9, 2),
    User.fast_batch: (9, 2),
    User.consumer: (16, 10),
}


def take_all(user, kinds=GREED):
    return {take: sum(take(user) for _ in range(GREED[take][0])) for take in kinds}


def hoard(user):
    """Leave messages, subscriptions and pull requests; return how many the server keeps."""
    assert all(user.order() for _ in range(135))
    assert not any(user.device.publish(f"devices/{user.name}/commands") for _ in range(70))
    codes = user.device.subscribe(*(f"devices/{user.name}/f/{n}" for n in range(120)))
    name = user.request("$JS.API.CONSUMER.NAMES.ORDERS")["consumers"][0]
    for number in range(30):
        pull = json.dumps({"batch": 1000, "expires": 600 * 10**9}).encode()
        user.nats.publish(
            f"$JS.API.CONSUMER.MSG.NEXT.ORDERS.{name}", pull, f"_INBOX.pulls.{number}"
        )
    wait_for(lambda: user.request(f"$JS.API.CONSUMER.INFO.ORDERS.{name}")["num_waiting"] >= 10)
    return {
        "orders": user.orders(),
        "filters": codes.count(1),
        "pulls": user.request(f"$JS.API.CONSUMER.INFO.ORDERS.{name}")["num_waiting"],
    }


def queued(servers):
    found = (page(each, "mqttz?sessions=1")["accounts"] for each in servers)
    lists = (account.get("session_list", ()) for accounts in found for account in accounts)
    return max(session["queued"] for each in lists for session in each)


def warnings(server):
    return page(server, "healthz?details=true").get("warnings", [])


def test_checklist_sets_every_limit_for_a_user():
    assert "max_sessions_per_user" in PER_USER
    assert {*re.findall(r"(\w+_per_user): (?=.*# each user)", CHECKLIST)} == PER_USER


@pytest.mark.slow
@pytest.mark.skipif(bool(missing()), reason="needs the Raft library")
def test_greedy_user_takes_nothing_from_another_on_any_server_or_after_a_crash(tmp_path):
    with ChildCluster(tmp_path, config(tmp_path, replicas=3)) as cluster, ExitStack() as stack:
        servers = cluster.servers
        for stream in "ORDERS", "KV_carts", "$MQTT_rmsgs":
            cluster.leader(stream, timeout=PATIENCE)
        bob, ann = (User(name, servers[0], stack) for name in ("bob", "ann"))
        assert bob.order()
        assert take_all(ann) == {take: most for take, (_, most) in GREED.items()}
        assert ann.device.subscribe("$share/g/devices/ann/a") == [0x87]
        assert ann.device.subscribe("devices/bob/#") == [0x87]
        assert ann.device.subscribe("devices/ann/#") == [1]
        assert ann.device.unsubscribe("devices/ann/#") == [0]
        assert ann.device.publish("devices/bob/a", retain=True) == 0x87
        assert not ann.succeeds("$KV.carts.bob.a")
        assert hoard(ann) == {"orders": 100, "filters": 100, "pulls": 10}
        assert queued(servers) == 50
        elsewhere = User("ann", servers[2], stack)
        assert not any(take(elsewhere) for take in GREED)
        # All her logins together stay within the burst of the rate limit.
        assert sum(ann.connection() for _ in range(12)) == 8

        assert bob.orders() == 1
        assert all(take(bob) for take in (*GREED, User.connection))
        limits = {name for it in servers for name in page(it, "varz").get("limit_rejections", ())}
        assert limits == PER_USER | {"max_keys_per_prefix", "max_msgs_per_prefix"}
        texts = [each["warning"] for server in servers for each in warnings(server)]
        assert [each for each in texts if "max_consumers_per_user" not in each] == []

        stack.close()
        for server in servers:
            server.kill()
        for server in servers:
            server.start()
        cluster.wait_until_ready()
        bob, ann = (User(name, servers[1], stack) for name in ("bob", "ann"))
        stored = User.session, User.retained, User.key, User.consumer
        assert [take(bob) for take in stored] == [True] * 4
        assert [take(ann) for take in stored] == [False] * 4


@pytest.mark.slow
def test_without_the_marked_lines_the_same_greed_locks_others_out_and_healthz_warns(tmp_path):
    path = config(tmp_path, has_user_limits=False)
    (tmp_path / "server").mkdir()
    with ChildServer(tmp_path / "server", path) as server, ExitStack() as stack:
        bob, ann = (User(name, server, stack) for name in ("bob", "ann"))
        assert bob.order()
        assert warnings(server) == []
        take_all(ann)
        assert hoard(ann) == {"orders": 130, "filters": 120, "pulls": 30}
        assert queued([server]) == 70
        assert bob.orders() == 0
        assert not any(take(bob) for take in GREED)
        text = str(warnings(server))
        for words in "max_sessions (12)", "new retained", "KV_carts", "atomic", "max_consumers":
            assert words in text
        assert not all(ann.connection() for _ in range(20))
        assert not bob.connection()
        assert page(server, "healthz")["condition"] == "connection_limit"
