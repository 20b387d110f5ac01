"""Servers in which each way leads from a client to a stream, of this server or of nats-server.

    edge ──leaf──▶ east: e1 e2 e3 plain ◀──gateways──▶ west: w1 ◀──leaf── far          solo

The two clusters are the domain ``hub``, and each leaf node is one of its own. ``plain`` has no
JetStream, and ``solo`` two workers. The account A has the streams, and B imports their subjects.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from pubsub.testing.child import OWN_COMMAND
from tests.oracle.servers import Server
from tests.support.patience import wait_for
from tests.support.servers import UNCOMPILED, Processes

EAST = ("e1", "e2", "e3")
API = "$JS.API"
#: A further user of the account A.
RESTRICTED = {
    "user": "restricted",
    "password": "p",
    "permissions": {
        "streams": {"GRANTED": {"read": "data.granted.a", "consume": "shared"}},
        "publish": ["data.granted.a", "sync.>"],
        "subscribe": "to.sync.>",
    },
}


class Way(NamedTuple):
    #: that of the client; ``leader`` and ``follower`` are those of each stream
    server: str
    #: the servers of the streams
    homes: Sequence[str] = EAST
    prefix: str = API
    account: str = "A"


WAYS = {
    "leader": Way("leader"),
    "follower": Way("follower"),
    "without-jetstream": Way("plain"),
    "worker": Way("solo", ["solo"]),
    "gateway": Way("w1"),
    "leaf-to-hub": Way("edge", EAST, "$JS.hub.API"),
    "hub-to-leaf": Way("e2", ["edge"], "$JS.edge.API"),
    "domain": Way("follower", EAST, "$JS.hub.API"),
    "import": Way("edge", ["edge"], "from.A", "B"),
    "import-at-follower": Way("follower", EAST, "from.A", "B"),
    "import-at-worker": Way("solo", ["solo"], "from.A", "B"),
    "import-behind-gateway": Way("w1", EAST, "from.A", "B"),
    "from-leaf-behind-gateway": Way("far", EAST, "$JS.hub.API"),
    "to-leaf-behind-gateway": Way("e2", ["far"], "$JS.far.API"),
}


def _accounts(has_grants: bool) -> dict[str, Any]:
    services = ["$JS.ACK.>", "$JS.FC.>", "$JS.SNAPSHOT.>", "$KV.>", "$O.>", "data.>", "sync.>"]
    streams = ["to.>", "$JS.EVENT.>"]
    exports = [{"service": each, "response": "stream"} for each in [f"{API}.>", *services]]
    imports = [
        {"service": {"account": "A", "subject": f"{API}.>"}, "to": "from.A.>"},
        *({"service": {"account": "A", "subject": each}} for each in services),
        *({"stream": {"account": "A", "subject": each}} for each in streams),
    ]
    accounts = {
        "A": {"jetstream": True, "exports": exports + [{"stream": each} for each in streams]},
        "B": {"jetstream": True, "imports": imports},
        "SYS": {},
    }
    more = {"A": [RESTRICTED]} if has_grants else {}
    return {
        name: {"users": [{"user": name, "password": "p"}, *more.get(name, ())], **block}
        for name, block in accounts.items()
    }


def _links(site: Processes) -> dict[str, dict[str, Any]]:
    """By server, the blocks that connect it."""
    found: dict[str, dict[str, Any]] = {"solo": {}}
    for cluster, members in ("east", [*EAST, "plain"]), ("west", ["w1"]):
        for name in members:
            found[name] = {
                **site.cluster(name, members[:3], cluster),
                **site.gateway(name, cluster, {"east": "e1", "west": "w1"}),
                "leafnodes": {"listen": site.address(name, "leafnodes"), "no_advertise": True},
            }
    for name, hub in ("edge", "e1"), ("far", "w1"):
        remote = {"url": f"nats://A:p@{site.address(hub, 'leafnodes')}", "account": "A"}
        found[name] = {"leafnodes": {"remotes": [remote]}}
    return found


def _is_linked(name: str, server: Server) -> bool:
    if name in ("edge", "far"):
        return bool(server.page("leafz")["leafnodes"])
    return name == "solo" or bool(server.page("gatewayz")["outbound_gateways"])


@contextmanager
def running(
    directory: Path, command: Sequence[str] = OWN_COMMAND, *, compiled: bool = True
) -> Iterator[dict[str, Server]]:
    """Start all servers. At the end, none may have logged an exception."""
    with Processes(directory, Server) as site:
        for name, links in _links(site).items():
            config = {"accounts": _accounts(command == OWN_COMMAND), "system_account": "SYS"}
            # all features connect at once, also to servers that the sanitizers slow down
            config["authorization"] = {"timeout": 60}
            config["jetstream"] = {
                "enabled": name != "plain",
                "store_dir": str(directory / name / "store"),
                "domain": "hub" if "cluster" in links else name,
            }
            if command == OWN_COMMAND:
                # A handover would change the way that a test has chosen.
                config["jetstream"]["balance_leaders"] = False
            has_workers = name == "solo" and command == OWN_COMMAND
            config |= {"workers": 2} if has_workers else {}
            variables = {} if compiled else UNCOMPILED
            site.start(name, command, links, config, variables=variables).has_workers = has_workers
        site.await_jetstream(*EAST, "w1")
        wait_for(lambda: all(_is_linked(*each) for each in site.servers.items()), "the links")
        site.await_health("solo", "plain", *EAST, "w1")
        yield site.servers
