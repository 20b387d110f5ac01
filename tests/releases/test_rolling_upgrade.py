"""A busy cluster of the previous minor release is upgraded one server at a time, and rolled back if
that release has the current cluster level. An older cluster stops, and starts together.

``PUBSUB_RELEASE_<commit>`` is the path of that release's ``pubsub-server``. Without it, the release
is built from the history of the repository, with its own Raft library and no compiled modules.
"""

from __future__ import annotations

import re
import shutil
import time
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event

import pytest

from pubsub._release import VERSION
from pubsub.testing.child import OWN_COMMAND, ServerFailed
from pubsub.testing.cluster import ChildCluster, ClusterServer
from pubsub.values.levels import LEVEL, OLDEST
from tests.jetstream.processes.edge import WAYS, Edge
from tests.mqtt.device import Device
from tests.mqtt.fleet import Fleet
from tests.releases.earlier import RELEASES, previous
from tests.releases.load import Caller, Load, plain_publishers
from tests.releases.surge import QUEUE_LIMIT, create_consumers
from tests.support.needs.engine import needs_engine
from tests.support.pages import health, page_text
from tests.support.patience import PATIENCE, wait_for
from tests.support.servers import start_as

__all__ = ["previous"]

pytestmark = [needs_engine, pytest.mark.slow, pytest.mark.time_limit(900)]

_TOO_OLD, _PREVIOUS = (pytest.param(commit, level, id=name) for name, commit, level in RELEASES)
_CONFIG = 'mqtt { listen: "127.0.0.1:-1", stream_replicas: 3 }'
_QUEUE = f"\njetstream {{ request_queue_limit: {QUEUE_LIMIT} }}"
#: A step of a handover may take 2 s, which a few such stalls use up.
_STALLS = '\nlog_stalls: "500ms"'
#: a server logs these when it cannot read what another one has sent, or what it has stored
_MISREAD = re.compile(
    r".*(differs from its leader|cannot be applied|unreadable|rebuilt|malformed|damaged).*"
)
#: After a return to it, the previous release cannot use the hints of this one.
_NEWER_HINT = ".hint is damaged or of another version; its segment is read"


def _misread(log: str) -> list[str]:
    versions = dict(re.findall(r"(?m)^(\[\d+\]) .* Pubsub: +(\S+)", log))
    return [
        line
        for line in (found[0] for found in _MISREAD.finditer(log))
        if not line.endswith(_NEWER_HINT) or versions[line.split()[0]] == VERSION
    ]


def level_of(server: ClusterServer) -> int:
    """The level of the cluster."""
    found = re.search(r"(?m)^pubsub_meta_level\S* (\d+)", page_text(server, "metrics"))
    return int(found[1]) if found else 0


class Upgrade:
    """A cluster with its clients."""

    def __init__(self, cluster: ChildCluster, stack: ExitStack) -> None:
        self.cluster, self._numbers = cluster, count()
        for server in cluster.servers:
            path = server.directory / "server.conf"
            path.write_text(path.read_text().replace(":-1", f":{server.mqtt_port}"))
        for name, qos in ("once", 2), ("often", 1):
            device = Device(cluster.servers[0].mqtt_port).connect(name, clean=False)
            assert device.subscribe("t", options=qos) == [qos]
            device.leave()
        ports = [server.port for server in cluster.servers]
        self.caller = stack.enter_context(closing(Caller(ports)))
        self.load = stack.enter_context(closing(Load(ports)))
        ports = [server.mqtt_port for server in cluster.servers]
        self.fleet = stack.enter_context(closing(Fleet(ports, ["once", "often"])))
        self.fleet.busy = self.load.busy

    @contextmanager
    def busy(self) -> Iterator[None]:
        """Apply the full load, which would only slow down the waits in between."""
        self.load.busy.set()
        # for messages to be under way
        time.sleep(0.05)
        yield
        self.load.busy.clear()

    def work(self) -> None:
        """Wait for progress of all clients, and add a stream."""
        self.load.advance(30)
        self.fleet.advance(30)
        self.create(2 if all(server.running for server in self.cluster.servers) else 3)

    def settle(self) -> None:
        """Wait under the light load: saturated servers are rarely all current at one moment."""
        self.cluster.wait_until_ready(timeout=3 * PATIENCE)

    def create(self, replicas: int) -> None:
        """Create a stream through the next server, fill it, erase in it, and scale it to three."""
        caller, name = self.caller, f"NEW{next(self._numbers)}"
        caller.close()
        caller.api(f"STREAM.CREATE.{name}", name=name, num_replicas=replicas)
        for seq in (1, 2):
            assert caller.ask(name, seq, f"Nats-Msg-Id: {seq}")["seq"] == seq
        caller.ask(f"$JS.API.STREAM.MSG.DELETE.{name}", {"seq": 1})
        if replicas < 3:
            caller.api(f"STREAM.UPDATE.{name}", name=name, num_replicas=3)
            self.settle()

    def replace(self, server: ClusterServer, command: Sequence[str], *, wipe: bool = False) -> None:
        """Stop a server, let it miss some work, and start a release in its place."""
        with self.busy():
            server.stop()
        self.work()
        if wipe:
            shutil.rmtree(server.directory / "jetstream")
        start_as(server, command)
        self.settle()

    def lead(self, server: ClusterServer, *names: str) -> None:
        """Let a server lead some streams; by default, all."""

        def leads(name: str) -> bool:
            body = {"placement": {"preferred": server.name}}
            self.caller.ask(f"$JS.API.STREAM.LEADER.STEPDOWN.{name}", body)
            return self.cluster.leader(name) is server

        for name in names or self.caller.api("STREAM.NAMES")["streams"]:
            # no client uses the added streams
            with nullcontext() if name.startswith("NEW") else self.busy():
                wait_for(partial(leads, name), f"the move of {name}")

    def hand_over_exactly(self, one: ClusterServer, other: ClusterServer) -> None:
        """A stream moves to the other server and back, and stores each message once.

        The retries and message IDs of the other clients would hide a misread handover record.
        """

        def attempt() -> tuple[list[str], list[str]]:
            starts = {server: len(server.log) for server in self.cluster.servers}
            stored, sent = self._hand_over(one, other)
            log = "\n".join(server.log[start:] for server, start in starts.items())
            failovers = re.findall(r".*PLAIN.*messages may be lost.*", log)
            assert failovers or stored == sent
            return failovers, re.findall(r".*The reactor stalled.*", log)

        failovers, stalls = attempt()
        # A handover rightly becomes a failover if the machine has starved a server.
        if failovers and stalls:
            warnings.warn(f"a handover was repeated: {failovers[0]}; {stalls[0]}", stacklevel=1)
            failovers, _ = attempt()
        assert not failovers

    def _hand_over(self, one: ClusterServer, other: ClusterServer) -> tuple[dict, dict]:
        self.caller.api("STREAM.CREATE.PLAIN", name="PLAIN", subjects=["plain.*"], num_replicas=3)
        self.lead(one, "PLAIN")
        with plain_publishers([server.port for server in self.cluster.servers]) as sent:
            for server in (other, one):
                self.lead(server, "PLAIN")
        info = self.caller.api("STREAM.INFO.PLAIN", subjects_filter=">")
        self.caller.ask("$JS.API.STREAM.DELETE.PLAIN")
        return info["state"]["subjects"], sent

    def surge(self, old: ClusterServer, new: ClusterServer) -> None:
        """Overload the API of each release, under a leader of either one. Each request is
        answered, and one that is refused has had no effect."""
        self.caller.api("STREAM.CREATE.SURGE", name="SURGE", num_replicas=3, storage="memory")
        created: set[str] = set()
        for number, (entry, leader) in enumerate([(new, old), (old, new), (new, new)]):
            if self.cluster.leader("SURGE") is not leader:
                self.lead(leader, "SURGE")
            accepted, refused = create_consumers(entry.port, "SURGE", f"c{number}")
            assert len(accepted) >= QUEUE_LIMIT
            assert refused
            created |= accepted
        self.load.advance(5)
        assert {*self.caller.api("CONSUMER.NAMES.SURGE")["consumers"]} == created
        self.caller.ask("$JS.API.STREAM.DELETE.SURGE")

    def check(self) -> None:
        """Each replica has all that was acknowledged, and each client has got it."""
        self.fleet.finish()
        self.load.finish()
        got, sent = self.fleet.received, [*range(self.fleet.published)]
        wait_for(lambda: all(sent[-1] in each for each in got.values()), "the last delivery")
        assert got["once"] == [*dict.fromkeys(got["often"])] == sent
        done = self.load.done
        kept = {"JOBS": 0, "LOG": done["LOG"], "MEMORY": 40, "KV_b": 10}
        expected = {name: (done[name], number) for name, number in kept.items()}
        expected |= {f"NEW{number}": (2, 1) for number in range(next(self._numbers))}
        expected["COPY"] = expected["LOG"]
        wait_for(lambda: self.caller.api("STREAM.INFO.COPY")["state"]["last_seq"] >= done["LOG"])
        for server in self.cluster.servers:
            self.lead(server)
            states = {name: self.caller.api(f"STREAM.INFO.{name}")["state"] for name in expected}
            assert {key: (it["last_seq"], it["messages"]) for key, it in states.items()} == expected
            refusal = self.caller.ask("$JS.API.STREAM.DELETE.LOG")["error"]
            assert "is protected" in refusal["description"]
            assert "its quota" in self.caller.ask("$KV.b.new")["error"]["description"]
            assert _misread(server.log) == []


@pytest.fixture
def upgrade(tmp_path: Path, previous: Sequence[str]) -> Iterator[Upgrade]:
    with (
        ChildCluster(tmp_path, _CONFIG + _QUEUE + _STALLS, command=previous) as cluster,
        ExitStack() as stack,
    ):
        yield Upgrade(cluster, stack)


def _is_kept_out(upgrade: Upgrade, previous: Sequence[str]) -> None:
    """A release of a lower level cannot replace the third server, with its store or without."""
    one, _, three = upgrade.cluster.servers
    with pytest.raises(ServerFailed, match=r"later (release|version)"):
        upgrade.replace(three, previous)
    store = three.directory / "jetstream"
    kept = store.rename(three.directory / "kept")
    three.start()
    wait_for(lambda: "server n3 cannot take part" in one.log and "is suspended" in three.log)
    upgrade.load.advance(30)
    three.stop()
    shutil.rmtree(store)
    kept.rename(store)


def _roll_back(upgrade: Upgrade, previous: Sequence[str]) -> None:
    """Return each server to the earlier release."""
    last = upgrade.cluster.servers[-1]
    for server in upgrade.cluster.servers:
        upgrade.replace(server, previous)
        if server is not last:
            upgrade.hand_over_exactly(last, server)
        upgrade.work()


@pytest.mark.parametrize(("release", "level"), [_PREVIOUS])
def test_nothing_is_lost_or_repeated(upgrade: Upgrade, previous: Sequence[str], level: int) -> None:
    one, two, three = upgrade.cluster.servers
    assert level == OLDEST
    wait_for(lambda: level_of(one) == level, "the level of the earlier release")
    # a server can go back, also after it has led
    for command in (OWN_COMMAND, previous, OWN_COMMAND):
        upgrade.replace(one, command)
        upgrade.lead(one)
        upgrade.work()
    # each release copies all streams from the other
    upgrade.lead(one)
    upgrade.replace(three, previous, wipe=True)
    upgrade.lead(three)
    upgrade.replace(two, OWN_COMMAND, wipe=True)
    upgrade.lead(two)
    upgrade.surge(three, two)
    for _ in range(6):
        upgrade.create(3)
    upgrade.work()
    assert level_of(one) == level_of(two) == level
    assert "upgrade all servers first" in upgrade.load.take_turns(upgrade.caller)
    upgrade.replace(three, OWN_COMMAND)
    wait_for(lambda: {*map(level_of, (one, two, three))} == {LEVEL}, "the next level")
    upgrade.load.protect(upgrade.caller)
    upgrade.load.add_quotas(upgrade.caller)
    assert upgrade.load.take_turns(upgrade.caller) == ""
    upgrade.work()

    if level < LEVEL:
        _is_kept_out(upgrade, previous)
        upgrade.replace(three, OWN_COMMAND)
    else:
        _roll_back(upgrade, previous)
    upgrade.check()


@pytest.mark.parametrize(("release", "level"), [_PREVIOUS])
def test_no_change_from_elsewhere_runs_twice(tmp_path, previous, level):
    """Its clients never retry. The upgrade loses none of their changes."""
    with Edge(tmp_path) as edge:
        edge.begin(OWN_COMMAND, previous)
        numbers = count()
        assert edge.client("a", "n1").create(num_replicas=3) == 0
        assert level_of(edge.members[0]) == level
        # The links of the other ways end with a member.
        clients = {way: edge.client(*WAYS[way][1::-1]) for way in ("second hub", "plain member")}
        sent, stop = [], Event()

        def send():
            while not stop.wait(0.02):
                for way, client in clients.items():
                    name = f"c{(number := next(numbers))}"
                    api = f"CONSUMER.DELETE.S.{name}" if number % 4 > 1 else f"STREAM.DELETE.{name}"
                    client.sync(f"PUB {WAYS[way][2]}.{api} {way[0]}.{name} 0", "")
                    sent.append((api, f"{way[0]}.{name}"))

        def restart(servers):
            """Return for each change of that time its way, its runs and its answers."""
            stop.clear()
            with ThreadPoolExecutor(1) as pool:
                sending = pool.submit(send)
                try:
                    for server in servers:
                        server.stop()
                        start_as(server, OWN_COMMAND)
                        edge.settle()
                    wait_for(lambda: {*map(level_of, edge.members)} == {LEVEL}, "the next level")
                    goal = len(sent) + 20
                    wait_for(lambda: sending.done() or len(sent) > goal, "further changes")
                finally:
                    stop.set()
                sending.result()

            def have_last_answers():
                for client in clients.values():
                    client.sync()
                answers.update(it.subject for each in clients.values() for it in each.messages)
                for client in clients.values():
                    client.messages.clear()
                runs.update(edge.runs())
                return all(answers[inbox] and runs[api] for api, inbox in sent[-4:])

            wait_for(have_last_answers, "the last answers")
            return {(inbox[0], runs[api], answers[inbox]) for api, inbox in sent}

        runs, answers = Counter(), Counter()
        for way, client in clients.items():
            client.sync(f"SUB {way[0]}.* 1")
        assert restart(edge.members) == {("p", 1, 1), ("s", 1, 1)}


@pytest.mark.parametrize(("release", "level"), [_TOO_OLD])
def test_an_older_cluster_serves_beside_a_new_server_and_is_upgraded_together(
    tmp_path: Path, previous: Sequence[str], level: int
) -> None:
    with ChildCluster(tmp_path, command=previous) as cluster, ExitStack() as stack:
        one, two, three = cluster.servers
        caller = stack.enter_context(closing(Caller([two.port])))
        sent = Counter[str]()

        def work(replicas: int) -> None:
            """Add a stream, and a message to each stream."""
            name = f"S{len(sent)}"
            caller.api(f"STREAM.CREATE.{name}", name=name, num_replicas=replicas)
            sent.update({*sent, name})
            for name, seq in sent.items():
                assert caller.ask(name, seq, f"Nats-Msg-Id: {seq}")["seq"] == seq

        wait_for(lambda: level_of(one) == level, "the level of the earlier release")
        work(3)
        one.stop()
        start_as(one, OWN_COMMAND)
        cause = "the release of n2, n3 is too old for a rolling upgrade"
        wait_for(lambda: cause in one.log and cause in health(one), "the refusal")
        # Streams would be placed on the new server, too, if the others took it for online.
        for _ in range(3):
            work(2)
        assert [(level_of(each), health(each)) for each in (two, three)] == [(level, "")] * 2

        one.stop()
        start_as(one, previous)
        cluster.wait_until_ready(timeout=PATIENCE)
        work(3)

        for server in cluster.servers:
            server.stop()
        for server in cluster.servers:
            start_as(server, OWN_COMMAND)
        cluster.wait_until_ready(timeout=PATIENCE)
        wait_for(lambda: {*map(level_of, cluster.servers)} == {LEVEL}, "the next level")
        work(3)
        for name, last in sent.items():
            assert caller.api(f"STREAM.INFO.{name}")["state"]["messages"] == last
        assert [_misread(each.log) for each in cluster.servers] == [[]] * 3


def test_nothing_is_lost_while_a_cluster_gets_a_domain(tmp_path: Path) -> None:
    with ChildCluster(tmp_path, _CONFIG) as cluster, ExitStack() as stack:
        upgrade = Upgrade(cluster, stack)
        # Each domain has its queue group for gets, and a handover between two joins both briefly.
        upgrade.load.repeats_gets = True
        upgrade.load.protect(upgrade.caller)
        upgrade.load.add_quotas(upgrade.caller)
        for server in cluster.servers:
            path = server.directory / "server.conf"
            path.write_text(path.read_text() + "jetstream { domain: hub }\n")
            upgrade.replace(server, OWN_COMMAND)
            upgrade.lead(server)
            upgrade.work()
        assert upgrade.caller.ask("$JS.hub.API.INFO")["domain"] == "hub"
        upgrade.check()
