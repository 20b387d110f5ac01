"""The fleet of ``tests/simulation/fleet`` with real processes, also of nats-server and of the last
release, as the hub and as sites."""

from __future__ import annotations

import base64
import shutil
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.mqtt.device import Nats
from tests.releases.earlier import RELEASES, previous  # noqa: F401
from tests.releases.load import Caller
from tests.simulation.fleet import template
from tests.simulation.fleet.template import DOWN, UP
from tests.support.needs.programs import followed_server  # noqa: F401
from tests.support.patience import wait_for
from tests.support.servers import Processes

pytestmark = pytest.mark.slow


class Node:
    """A server with a domain of its name, and a client."""

    def __init__(self, processes: Processes, name: str, config: str) -> None:
        self._processes, self.name = processes, name
        store = f'jetstream {{ domain: {name}, store_dir: "{processes.directory / name}" }}'
        self._config = store, config

    def start(self, command: Sequence[str]) -> None:
        self.server = self._processes.start(self.name, command, *self._config)
        self.client = self._processes.enter_context(closing(Caller([self.server.port])))

    def stream(self, verb: str, name: str, config: Any) -> None:
        self.client.api(f"STREAM.{verb}.{name}", name=name, **config)

    def wait_for(self, stream: str, **expected: int) -> None:
        def is_reached() -> bool:
            return expected.items() <= self.client.api(f"STREAM.INFO.{stream}")["state"].items()

        wait_for(is_reached, f"{expected} in {stream} at {self.name}")

    def payload(self, stream: str, seq: int) -> str:
        message = self.client.api(f"STREAM.MSG.GET.{stream}", seq=seq)["message"]
        return base64.b64decode(message["data"]).decode().strip('"')


class MixedFleet:
    """A hub with isolated sites, which have narrow permissions."""

    def __init__(self, processes: Processes) -> None:
        self._processes, self._address = processes, processes.address("hub", "leafnodes")
        listen = f'leafnodes {{ listen: "{self._address}", isolate_leafnode_interest: true }}'
        self.hub = Node(processes, "hub", template.accounts("abc") + listen)
        self.sites: list[Node] = []
        self._sent: list[str] = []

    def found(self, command: Sequence[str]) -> None:
        self.hub.start(command)
        for name, config in (DOWN | {each: template.collector(each, ()) for each in UP}).items():
            self.hub.stream("CREATE", name, config)

    def join(self, name: str, command: Sequence[str]) -> None:
        config = template.accounts() + template.remote(name, [self._address])
        self.sites.append(site := Node(self._processes, name, config))
        site.start(command)
        # nats-server waits long after a request that came before the connection
        self.hub.client.ask(f"$JS.{name}.API.CONSUMER.NAMES.LOG")
        for stream, fields in template.site_streams().items():
            site.stream("CREATE", stream, fields)

    def update_hub(self) -> None:
        for name in UP:
            self.hub.stream("UPDATE", name, template.collector(name, [s.name for s in self.sites]))
        for site, name in product(self.sites, ("QUEUE", "EVENTS")):
            site.wait_for(name, consumer_count=1)

    def publish(self) -> None:
        for site in self.sites * 2:
            self._sent.append(payload := f"{site.name}{len(self._sent):03}")
            for name in UP:
                assert "error" not in site.client.ask(f"local.{name}", payload)

    def check(self) -> None:
        """All arrives once and in order, in both directions, and nothing is left at the sites."""
        for name in UP:
            self.hub.wait_for(name, messages=len(self._sent))
            copies = [self.hub.payload(name, seq + 1) for seq in range(len(self._sent))]
            assert sorted(copies, key=lambda payload: payload[0]) == sorted(self._sent)
        for subject in ("plan", "$KV.B.key"):
            ack = self.hub.client.ask(subject, self._sent[-1])
            for site in self.sites:
                site.wait_for(ack["stream"], last_seq=ack["seq"])
                assert site.payload(ack["stream"], ack["seq"]) == self._sent[-1]
        for site in self.sites:
            for name in ("QUEUE", "EVENTS"):
                site.wait_for(name, messages=0, consumer_count=1)

    def work(self, one: Node, other: Node) -> None:
        """Equal jobs of two sites are acknowledged at the hub, one after the other."""
        worker = {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 3600 * 10**9}
        replies = []
        for site in (one, other):
            site.client.api("CONSUMER.CREATE.TASKS.worker", stream_name="TASKS", config=worker)
            site.client.ask("local.TASKS", "job")
            self.hub.client.ask(f"$JS.{site.name}.API.CONSUMER.INFO.TASKS.worker")
            with Nats(site.server.port) as puller:
                puller.publish(
                    "$JS.API.CONSUMER.MSG.NEXT.TASKS.worker", b"", f"_INBOX.{id(puller)}"
                )
                replies.append(puller.receive()[1])
        for reply, left in zip(replies, (1, 0), strict=True):
            self.hub.client.ask(reply)
            # this ends the subscription for further confirmations
            self.hub.client.close()
            self.hub.client.ask(f"$JS.{other.name}.API.CONSUMER.INFO.TASKS.worker")
            one.wait_for("TASKS", messages=0)
            other.wait_for("TASKS", messages=left)


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[MixedFleet]:
    with Processes(tmp_path) as processes:
        yield MixedFleet(processes)


@pytest.fixture
def release() -> str:
    return RELEASES[-1][1]


def test_a_hub_is_upgraded_and_serves_sites_of_all_kinds(
    fleet: MixedFleet,
    previous: Sequence[str],  # noqa: F811
    followed_server: str,  # noqa: F811
) -> None:
    fleet.found(previous)
    fleet.join("a", OWN_COMMAND)
    fleet.update_hub()
    fleet.join("b", previous)
    fleet.update_hub()
    fleet.publish()
    fleet.check()
    fleet.hub.server.kill()
    fleet.publish()
    # the consumers at the first site have the names from when it was alone
    fleet.hub.start(OWN_COMMAND)
    fleet.join("c", [followed_server])
    fleet.update_hub()
    fleet.publish()
    fleet.check()
    fleet.work(fleet.sites[2], fleet.sites[0])
    leaving, fleet.sites = fleet.sites, []
    fleet.update_hub()
    for site in leaving:
        site.wait_for("QUEUE", consumer_count=0)


@pytest.mark.parametrize("release", ["41a81a87"])
@pytest.mark.parametrize("older", ["hub", "site", "image", "nats-server"])
def test_a_restore_without_epochs_repeats_messages_and_loses_none(
    fleet: MixedFleet,
    previous: Sequence[str],  # noqa: F811
    followed_server: str,  # noqa: F811
    older: str,
    tmp_path: Path,
) -> None:
    at_hub = previous if older == "hub" else OWN_COMMAND
    at_site = {"site": previous, "nats-server": [followed_server]}.get(older, OWN_COMMAND)
    fleet.found(at_hub)
    fleet.join("a", previous if older == "image" else at_site)
    fleet.update_hub()
    fleet.publish()
    fleet.check()
    (site,) = fleet.sites
    site.server.stop()
    shutil.copytree(tmp_path / "a", tmp_path / "image")
    site.start(at_site)
    fleet.publish()
    for name in UP:
        fleet.hub.wait_for(name, messages=4)
    for node in (fleet.hub, site):
        node.server.stop()
    shutil.rmtree(tmp_path / "a")
    (tmp_path / "image").rename(tmp_path / "a")
    site.start(at_site)
    fleet.publish()
    fleet.hub.start(at_hub)
    for name in UP:
        expected = [f"a00{number}" for number in ("01230145" if name == "LOG" else "012345")]
        fleet.hub.wait_for(name, messages=len(expected))
        assert [fleet.hub.payload(name, seq + 1) for seq in range(len(expected))] == expected
    assert "was restored" in fleet.hub.server.log_path.read_text()


def test_nats_server_is_the_hub(fleet: MixedFleet, followed_server: str) -> None:  # noqa: F811
    fleet.found([followed_server])
    for name in "ab":
        fleet.join(name, OWN_COMMAND)
    # both at once: for a second site, nats-server deletes its consumers at the first one
    fleet.update_hub()
    fleet.publish()
    fleet.check()
    fleet.work(*fleet.sites)
    assert "Not sending" not in fleet.sites[0].server.log_path.read_text()
