"""A server that has every kind of object with metrics."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from twisted.internet.task import Clock

from pubsub.monitor.metrics.page import MetricsPage
from pubsub.router.python.backend import PythonBackend
from pubsub.steps import Steps
from pubsub.store_interfaces import IStore
from tests.cluster.gateways.raw import command, inbound, outbound
from tests.cluster.gateways.world import World as GatewayWorld
from tests.cluster.leafnodes.world import World as LeafWorld
from tests.cluster.network import Network
from tests.cluster.raw import member
from tests.jetstream.world import World, file_store
from tests.monitor.fakes import FakeAccounts, FakeServer
from tests.monitor.links import Clustered, LinkedGateways, LinkedLeafs
from tests.support.finished import finished

__all__ = ["Everything", "Samples", "linked_server", "page_of", "samples"]


class Everything(FakeServer):
    """A server with accounts, streams and consumers.

    :ivar world: its streams.
    """

    def __init__(self, *accounts: str) -> None:
        super().__init__()
        self.accounts = FakeAccounts(*accounts)
        self.world = World(accounts=accounts, files=_files)
        self.jetstream = self.world.jetstream

    def account_statz(
        self, names: Sequence[str] | None, unused: bool
    ) -> Steps[list[dict[str, Any]]]:
        yield
        self.statz_asked.append((names, unused))
        traffic = {"msgs": 2, "bytes": 20}
        return [
            {
                "acc": name, "name": f"{name} & co", "conns": 3, "leafnodes": 1, "total_conns": 4,
                "num_subscriptions": 5, "sent": traffic, "received": traffic, "slow_consumers": 6,
            }
            for name in names or ()
        ]  # fmt: skip


def _files(clock: Clock) -> IStore:
    return file_store(clock)


def linked_server() -> Everything:
    """A server with a stream, a consumer, a route, gateways and a leaf node."""
    server = Everything("A")
    server.world.stream()
    server.world.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    server.world.request("STREAM.CREATE.N", {"name": "N", "sources": [{"name": "S"}]})
    entries = {"max_ack_pending_per_key": "1", "retry_delays": "1s", "dead_letter_subject": "d"}
    server.world.consumer(metadata={f"pubsub.{key}": each for key, each in entries.items()})
    network = Network()
    route = member(network.node("a"))
    network.settle(2)
    route.send(b"PONG", b"RS+ $G foo", b"RMSG $G bar 2", b"hi")
    server.cluster = Clustered(route.node.members)  # type: ignore[assignment]
    own = GatewayWorld().server("a", "A", to={"B": ["x"]}, accounts=["$G"])
    own.gateways.start(7222)
    outbound(own).send(command(2), b"RS+ $G foo", command(3))
    own.client().send("PUB foo 5", "hello")
    inbound(own).send(b"RMSG $G baz 2", b"hi")
    server.gateways = LinkedGateways(own)  # type: ignore[assignment]
    server.options = replace(own.context.options)
    hub, spoke = LeafWorld(PythonBackend()).pair()
    hub.client().subscribe("s")
    spoke.client().publish("s", b"hello")
    server.leafs = LinkedLeafs(hub)  # type: ignore[assignment]
    return server


def page_of(server: FakeServer) -> str:
    """The text of ``/metrics``."""
    page = MetricsPage(server, Clock())
    code, body, _ = finished(page.answer())
    page.stop()
    assert code == 200
    return b"".join(body).decode()


#: The values by name and labels, except the name of the server.
Samples = dict[str, dict[tuple[str, ...], float]]


def samples(text: str) -> Samples:
    """The samples of a page, as the library reads them. Its names end in ``_total`` and so on."""
    from prometheus_client.parser import text_string_to_metric_families

    found: Samples = {}
    for family in text_string_to_metric_families(text):
        for each in family.samples:
            labels = {name: value for name, value in each.labels.items() if name != "server_id"}
            series = found.setdefault(each.name, {})
            key = tuple(labels.values())
            assert key not in series, f"{each.name} {labels} is there twice"
            series[key] = each.value
    return found
