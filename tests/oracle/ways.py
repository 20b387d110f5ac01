"""The ways by which the clients of a history reach the streams. The observers use none.

With three servers, the direct way leads to leaders and to followers, as the elections fall.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from tests.oracle.steps import API


class Way(NamedTuple):
    """The servers with JetStream are ``n0`` and so on; all others have none."""

    #: the server of the clients
    entry: str = "n0"
    #: the fewest servers with JetStream: nats-server has no meta group of one
    servers: int = 1
    #: the cluster of each further server, ``""`` for none. Several clusters have gateways.
    others: Mapping[str, str] = {}
    #: the hub of each leaf node
    hubs: Mapping[str, str] = {}
    #: whether requests name the domain ``hub``
    has_domain: bool = False
    #: whether the clients have accounts of their own, which import all subjects
    imports: bool = False
    #: whether they are on our second worker
    has_workers: bool = False

    def address(self, subject: str) -> str:
        """Where a client publishes for a subject of the streams' account."""
        if self.has_domain and subject.startswith((API, "$KV.")):
            return "$JS.hub.API." + subject.removeprefix(API)
        return f"via.{subject}" if self.imports else subject

    def user(self, account: str) -> str:
        return f"guest-{account}" if self.imports else account


WAYS = {
    "direct": Way(),
    "without-jetstream": Way("plain", 3, {"plain": "X"}),
    "worker": Way(has_workers=True),
    "gateway": Way("west", 3, {"west": "W"}),
    "leaf-to-hub": Way("leaf", 1, {"leaf": ""}, {"leaf": "n0"}, has_domain=True),
    "hub-to-leaf": Way("hub", 1, {"hub": ""}, {"n0": "hub"}, has_domain=True),
    "domain": Way(has_domain=True),
    "import": Way(imports=True),
    "leaf-behind-gateway": Way(
        "west", 1, {"hub": "E", "west": "W"}, {"n0": "hub"}, has_domain=True
    ),
}


def add_guests(accounts: dict[str, Any]) -> None:
    """Give A and B each an account that imports everything."""
    for name in "AB":
        exports = [{"service": ">", "response": "stream"}, {"stream": ">"}]
        # these cover the other exports
        accounts[name]["exports"] = exports
        everything = {"account": name, "subject": ">"}
        accounts[f"guest-{name}"] = {
            "users": [{"user": f"guest-{name}", "password": "p"}],
            "imports": [{"service": everything, "to": "via.>"}, {"stream": everything}],
        }
