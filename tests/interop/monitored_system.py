"""A small system of this server or of nats-server: two servers in a cluster, one in another, a leaf
node.

Accounts, users, subscriptions and traffic are exactly the same, so that the monitoring data can be
compared.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from pubsub.testing.child import ChildServer
from tests.support.client import Client, pub
from tests.support.json_differences import Names
from tests.support.pages import response
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port
from tests.support.servers import Processes

__all__ = ["PlainClient", "System", "read_page", "running"]

#: Seconds without an answer after which no more are expected; each answer takes milliseconds.
_QUIET = 3.0
#: The health check of nats-server has a deadline of 1 ms. If it is preempted for that long, it
#: fails without looking at any listener, and so names none. Such a request is retried.
_PREEMPTED = b'"failed to be ready for connections after 1ms: "'
_ATTEMPTS = 3

_ACCOUNTS = """
accounts {
  SHOP {
    users: [ { user: shop, password: p }, { user: clerk, password: p } ]
    exports: [
      { stream: "news.>" }
      { stream: "secret", accounts: [ CUSTOMER ] }
      { service: "price.*", latency: { sampling: 100, subject: "latency.price" } }
      { service: "catalogue", response_type: stream, threshold: "3s" }
    ]
    mappings: { "old.*": "new.$1", "split": [ { destination: a, weight: 30% } ] }
  }
  CUSTOMER {
    users: [
      { user: customer, password: p }
      { user: guest, password: p, permissions: {
          publish: { allow: "$SYS.REQ.>", deny: "price.>" }
          subscribe: { allow: [ "shop.news.*", "_INBOX.>" ] }
          allow_responses: { max: 3, expires: "1m" } } }
    ]
    imports: [
      { stream: { account: SHOP, subject: "news.>" }, prefix: shop }
      { service: { account: SHOP, subject: "price.*" } }
      { service: { account: SHOP, subject: "catalogue" }, to: "shop.catalogue", share: true }
    ]
  }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
"""

#: The last subscriptions that reach each link: server, monitoring page, subject.
_INTEREST = (
    ("a1", "leafz?subs=1", "leafy.*"),
    ("l1", "leafz?subs=1", "group.*"),
    ("a1", "routez?subs=1", "group.*"),
    ("a2", "routez?subs=1", "leafy.*"),
    ("a1", "gatewayz?accs=1&subs=1", "distant"),
    ("b1", "gatewayz?accs=1&subs=1", "leafy.*"),
)

_SERVERS = {
    "a1": """
server_tags: [ "region:x", "disk:ssd" ]
server_metadata: { floor: "2" }
feature_flags: { js_ack_fc_v2: true, unheard_of: true }
max_connections: 100
max_subscriptions: 5000
ping_interval: "90s"
cluster {
  name: A, listen: "127.0.0.1:%(a1 route)d", pool_size: 1
}
gateway {
  name: A, listen: "127.0.0.1:%(a1 gateway)d"
  gateways: [ { name: B, url: "nats://127.0.0.1:%(b1 gateway)d" } ]
}
leafnodes { listen: "127.0.0.1:%(a1 leafnode)d" }
""",
    "b1": """
cluster { name: B, listen: "127.0.0.1:%(b1 route)d" }
gateway {
  name: B, listen: "127.0.0.1:%(b1 gateway)d"
  gateways: [ { name: A, url: "nats://127.0.0.1:%(a1 gateway)d" } ]
}
""",
    "a2": """
cluster {
  name: A, listen: "127.0.0.1:%(a2 route)d", pool_size: 1
  routes: [ "nats-route://127.0.0.1:%(a1 route)d" ]
}
gateway {
  name: A, listen: "127.0.0.1:%(a2 gateway)d"
  gateways: [ { name: B, url: "nats://127.0.0.1:%(b1 gateway)d" } ]
}
""",
    "l1": """
leafnodes {
  reconnect: "1s"
  remotes: [
    { url: "nats://shop:p@127.0.0.1:%(a1 leafnode)d", account: SHOP, deny_imports: "no.thanks" }
    # which is not there
    { url: "nats://customer:p@127.0.0.1:%(l1 leafnode)d", account: CUSTOMER }
  ]
}
""",
}


def read_page(server: ChildServer, page: str) -> tuple[int, Any]:
    """Return the status and the JSON of a monitoring page, or its text if it is not JSON."""
    for _ in range(_ATTEMPTS):
        code, body = response(server, page)
        if _PREEMPTED not in body.encode():
            break
    try:
        return code, json.loads(body)
    except ValueError:
        return code, body


class PlainClient(Client):
    """A client of a user with the password ``p``, which monitoring can tell from others.

    :param connect: further fields of its CONNECT.
    """

    def __init__(self, port: int, user: str, **connect: Any) -> None:
        super().__init__(port)
        self.log_in(**{"user": user, "pass": "p", "name": user, **connect})

    def log_in(self, **fields: Any) -> None:
        self.connect(**{"protocol": 1, "lang": "test", "version": "1.2", **fields})

    def error_received(self, line: bytes) -> None:
        """Only messages are compared."""

    def request(self, requests: Iterable[tuple[str, str]]) -> list[list[Any]]:
        """Send requests, each a subject and a payload; return the JSON answers to each.

        Reading ends after some time without an answer, since some requests have no answer, and
        others have answers from several servers.
        """
        self.sync("SUB _INBOX.* 9")
        due, answers = dict(enumerate(requests)), {}
        for attempt in range(_ATTEMPTS):
            inbox = f"_INBOX.{'r' * attempt}"
            self.sync(*(pub(to, it, f"{inbox}{n}") for n, (to, it) in due.items()))
            self._read_all()
            answers |= {n: self.received(f"{inbox}{n}") for n in due}
            due = {n: each for n, each in due.items() if _PREEMPTED in b"".join(answers[n])}
            if not due:
                break
        self.sync("UNSUB 9")
        # the server itself sends an empty answer if there is no subscriber
        return [
            [json.loads(answer or '{"name": "nobody"}') for answer in each]
            for each in answers.values()
        ]

    def received(self, subject: str) -> list[bytes]:
        """Return the payloads received on a subject so far."""
        return [each.payload for each in self.messages if each.subject == subject]

    def _read_all(self) -> None:
        """Read until no more data arrives."""
        self.socket.settimeout(_QUIET)
        try:
            while True:
                self.collect()
        except TimeoutError:
            self.socket.settimeout(PATIENCE)


class System:
    """The servers by name, and clients."""

    def __init__(self, directory: Path, command: Sequence[str], args: Sequence[str]) -> None:
        self._processes = Processes(directory)
        self.servers = self._processes.servers
        kinds = ("route", "gateway", "leafnode")
        self._ports = {f"{name} {kind}": free_port() for name in _SERVERS for kind in kinds}
        for name, text in _SERVERS.items():
            self._processes.start(name, command, _ACCOUNTS, text % self._ports, args=args)
            if name == "b1":
                # with only one server to choose from, all systems have the same gateways
                wait_for(lambda: self.page("b1", "gatewayz")[1]["outbound_gateways"], "a gateway")
        self.ids = {self.page(name, "varz")[1]["server_id"]: name for name in self.servers}

    def page(self, name: str, page: str) -> tuple[int, Any]:
        """See :func:`read_page`."""
        return read_page(self.servers[name], page)

    def client(self, server: str, user: str, **connect: Any) -> PlainClient:
        """Connect a client that stays connected."""
        client = PlainClient(self.servers[server].port, user, **connect)
        self._processes.callback(client.close)
        return client

    def names(self) -> Names:
        """Return the names for the ids and ports of the system."""
        ports = {port: use for use, port in self._ports.items()}
        for name, server in self.servers.items():
            ports[server.port] = f"{name} client"
            ports[int(server.http_url.rpartition(":")[2])] = f"{name} http"
        return Names(self.ids, ports)

    def close(self) -> None:
        """Stop all servers."""
        self._processes.close()

    def _linked(self) -> bool:
        pages = {name: self.page(name, "varz")[1] for name in self.servers}
        gateways = {name: self.page(name, "gatewayz")[1] for name in ("a1", "a2", "b1")}
        return (
            pages["a1"]["leafnodes"] == pages["l1"]["leafnodes"] == 1
            and all(pages[name]["remotes"] == 1 for name in ("a1", "a2"))
            and all(each["outbound_gateways"] for each in gateways.values())
            and sum(len(rows) for rows in gateways["b1"]["inbound_gateways"].values()) == 2
        )

    def play(self) -> None:
        """Connect clients that subscribe and publish."""
        wait_for(self._linked, "the links between the servers")
        shop = self.client("a1", "shop")
        shop.sync("SUB price.* 1", "SUB catalogue sellers 2", "UNSUB 2 5", "SUB own 3")
        customer = self.client("a1", "customer")
        customer.sync("SUB shop.> 1", "SUB _INBOX.c 2")
        self.client("a1", "guest").sync("SUB shop.news.* 1")
        self.client("a2", "clerk").sync("SUB far.* 1", "SUB group.* workers 2")
        self.client("b1", "customer").sync("SUB distant 1")
        self.client("l1", "shop").sync("SUB leafy 1", "SUB leafy.* pickers 2")
        shop.sync("PUB news.one 5\r\nhello", "PUB own 3\r\nabc")
        customer.sync("PUB price.tea _INBOX.c 0\r\n")
        shop.wait_until(lambda: shop.received("price.tea"))
        self.client("a1", "clerk").close()
        wait_for(lambda: self.page("a1", "connz?state=closed")[1]["total"] == 1, "its end")
        for name, page, subject in _INTEREST:
            wait_for(partial(self._lists, name, page, subject), f"{subject} in {page} of {name}")

    def _lists(self, name: str, page: str, subject: str) -> bool:
        return f'"{subject}"' in json.dumps(self.page(name, page)[1])


@contextmanager
def running(directory: Path, command: Sequence[str], args: Sequence[str] = ()) -> Iterator[System]:
    """A running system, after all events that are to be compared."""
    system = System(directory, command, args)
    try:
        system.play()
        yield system
    finally:
        system.close()
