"""Invariants 30 and 31 in each operation, in rare situations, and with faults built in."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any
from unittest import mock

import pytest

from pubsub.jetstream.lifecycle.fence import Fence
from pubsub.mqtt import pieces
from pubsub.mqtt.channel import NEARBY
from pubsub.mqtt.clients.store_channel import StoreChannel
from pubsub.mqtt.names import STATE_STREAM
from pubsub.mqtt.store.checkpoint import Checkpoint
from pubsub.mqtt.store.queues import Queues
from pubsub.mqtt.store.records import Records
from pubsub.mqtt.store.service import SessionService
from pubsub.mqtt.store.sessions import SessionStore
from tests.simulation.cluster import Cluster
from tests.simulation.hooks import Hooks
from tests.simulation.model import Violation
from tests.simulation.mqtt.connection import PORT
from tests.simulation.mqtt.continuity import CRASHES, Continuity
from tests.simulation.mqtt.resident import Resident
from tests.support.hints import any_seed
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_MQTT = f"mqtt {{ port: {PORT}, stream_replicas: 3 }}\nlame_duck_grace_period: 500ms\n"


@contextmanager
def _cluster(seed: int = 1, more: str = "") -> Iterator[tuple[Cluster, Hooks]]:
    # a real process takes its channels with it
    with mock.patch.dict(NEARBY), Cluster(seed=seed, more=_MQTT + more) as cluster:
        first = Resident(cluster["n1"], Random(0), 5, False)
        cluster.until(lambda: first.is_ready)
        yield cluster, Hooks(cluster.patch, Counter())


def _store(cluster: Cluster) -> Any:
    account = cluster.leader_of(STATE_STREAM).server.jetstream.accounts["A"]
    return account.streams[STATE_STREAM].service.state


def _kinds_of_records(cluster: Cluster) -> set[bytes]:
    store = _store(cluster).stream.store
    return {store.subject_of(seq)[:1] for seq in range(1, store.last_seq + 1)} - {b""}


@pytest.mark.parametrize("operation", ["step_down", "sigterm", "lame_duck", "slow_disk", *CRASHES])
def test_sessions_continue_and_leave_nothing_behind(operation: str) -> None:
    with _cluster() as (cluster, _):
        devices = Continuity(cluster, Random(operation))
        devices.perform(operation)
        devices.end()
        cluster.advance(0.5)
        assert (_kinds_of_records(cluster), _store(cluster).members) == ({b"s", b"p", b"g"}, set())


def test_sessions_continue_through_a_single_replica() -> None:
    with _cluster(more="router: python") as (cluster, _):
        devices = Continuity(cluster, Random(1))
        devices.scaling(devices.leader, 1)
        devices.check()


@pytest.mark.parametrize("operation", ["step_down", "kill"])
def test_sessions_continue_on_a_leaf_node(operation: str) -> None:
    with _cluster(more="leafnodes { port: 7422 }") as (cluster, _):
        hub, leaf = cluster.others(cluster.leader_of(STATE_STREAM))[0], cluster.add()
        cluster.machines.remove(leaf)
        leaf.config = f"""
            server_name: leaf, host: {leaf.address}, {_MQTT}
            accounts {{ A {{ users: [{{user: A, password: secret}}] }} }}
            default_js_domain {{ A: "" }}
            leafnodes {{ remotes: [{{url: "nats://A:secret@{hub.address}:7422", account: A}}] }}
        """
        leaf.start()
        cluster.advance(1)
        Continuity(cluster, Random(1), machines=[hub, leaf, leaf]).perform(operation)
        cluster.machines.append(leaf)


@pytest.mark.parametrize("operation", ["step_down", "kill"])
def test_open_connections_get_the_guarantees_when_the_store_gets_successors(operation: str) -> None:
    with _cluster() as (cluster, _):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(SessionStore, "has_successors", False)
            patch.setattr(Checkpoint, "begin", None)
            cluster.client().request(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}")
            devices = Continuity(cluster, Random(1))
            devices.burst()
            assert not _store(cluster).members
        cluster.advance(2.1 * (operation in CRASHES))
        devices.perform(operation)


def test_members_that_die_with_the_leader_expire() -> None:
    with _cluster() as (cluster, _):
        leader = cluster.leader_of(STATE_STREAM)
        member = Resident(leader, Random(1), 5, True, ("$share/g/jobs",), 1)
        other = Resident(leader, Random(2), 5, True, ("$share/g/jobs",), 1)
        cluster.until(lambda: member.is_ready and other.is_ready)
        leader.crash()
        cluster.advance(2)
        assert (len(_store(cluster).members), _store(cluster).persistent) == (2, 1)
        namesake = Resident(cluster.others(leader)[0], Random(1), 5, False)
        cluster.until(lambda: namesake.is_ready)
        assert not _store(cluster).sessions[member.client_id.encode()].filters
        namesake.publish("jobs", b"", 1)
        cluster.advance(15)
        assert _kinds_of_records(cluster) == {b"s", b"p"}


def lists_are_overtaken(cluster: Cluster, hooks: Hooks, devices: Continuity) -> None:
    leader = devices.leader
    successor, other = cluster.others(leader)
    shape = cluster.network.shape
    hooks.before(SessionService, "drained", lambda _: shape(leader.address, other.address, 0.7, 0))
    devices.burst()
    request = {"placement": {"preferred": successor.name}}
    cluster.client(successor).request(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}", request)
    devices.check()


def a_list_is_cut_between_its_pieces(cluster: Cluster, hooks: Hooks, devices: Continuity) -> None:
    leader = devices.leader
    channel = cluster.others(leader)[0].server.mqtt.broker.accounts["A"].channel
    held: list[tuple[Any, ...]] = []

    def publish(original: Any, subject: bytes, *rest: Any, **named: Any) -> Any:
        if subject == channel._store and cluster.serving(STATE_STREAM) == [leader]:
            held.append(rest)
            return len(held) > 1 or original(subject, *rest)
        while len(held) > 1:
            original(channel._store, *held.pop(1))
        return original(subject, *rest, **named)

    cluster.patch.setattr(pieces, "_LONGEST", 64)
    hooks.around(channel._publisher, "publish", publish)
    devices.burst()
    cluster.until(lambda: held)
    cluster.patch.setattr(pieces, "_LONGEST", 32 * 1024)
    cluster.client().request(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}")
    devices.check()


def the_successor_reads_for_long(cluster: Cluster, hooks: Hooks, devices: Continuity) -> None:
    def later(original: Any, service: SessionService) -> None:
        service._next_attempt = 12

    with pytest.MonkeyPatch.context() as patch:
        Hooks(patch, Counter()).around(SessionService, "_open", later)
        devices.burst()
        cluster.client().request(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}")
        devices.burst()
        cluster.advance(11)
    devices.check()


def channels_end(cluster: Cluster, hooks: Hooks, devices: Continuity) -> None:
    for machine in cluster.others(devices.leader):
        devices.burst()
        machine.process.arrive(machine.server.mqtt.broker.accounts["A"].channel._end, "a lost list")
    devices.check(is_exact=False)


def the_checkpoint_is_incomplete(cluster: Cluster, hooks: Hooks, devices: Continuity) -> None:
    hooks.around(Checkpoint, "complete", _nothing)
    devices.step_down(devices.leader)
    devices.check(is_exact=False)
    assert any("MQTT sessions go on as after a failover" in line for line in cluster.log)
    assert b"c" not in _kinds_of_records(cluster)


_Script = Callable[[Cluster, Hooks, Continuity], None]


@pytest.mark.parametrize(
    "script",
    [
        lists_are_overtaken,
        a_list_is_cut_between_its_pieces,
        the_successor_reads_for_long,
        channels_end,
        the_checkpoint_is_incomplete,
    ],
)
def test_sessions_continue_if(script: _Script) -> None:
    with _cluster() as (cluster, hooks):
        script(cluster, hooks, Continuity(cluster, Random(1)))


def _nothing(*_: object) -> tuple[()]:
    return ()


def _without_the_queue(original: Any, records: Records, queue: Any) -> None:
    cursor = queue.cursor
    queue.cursor += 1000 * hasattr(queue, "members")
    original(records, queue)
    queue.cursor = cursor


def _start(original: Any, store: SessionStore, attachment: Any, tokens: bytes) -> None:
    store.start(attachment)


def _strictly(original: Any, channel: StoreChannel, number: int, operations: Any) -> None:
    original(channel, number * (number == channel._expected + 1), operations)


def _impatiently(original: Any, channel: StoreChannel) -> None:
    channel.is_moving = False
    original(channel)


def _with_dup(original: Any, queues: Queues, attachment: Any, run: list[Any]) -> None:
    original(queues, attachment, run)
    run[:] = [(packet_id, flags | 8, *rest) for packet_id, flags, *rest in run]


def _slow(*control: object) -> object:
    return pytest.param(*control, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("event", "owner", "name", "fault", "finding"),
    [
        ("step_down", Checkpoint, "read", _nothing, "30: .* twice"),
        _slow("kill", Records, "_write", _without_the_queue, "31: .* lacks"),
        _slow("step_down", Checkpoint, "_flights", _nothing, "30: .* twice"),
        _slow("kill", SessionStore, "keep_member", _nothing, "31: .* is disconnected"),
        _slow("kill", SessionStore, "rejoin", _start, "31: .* twice"),
        _slow(channels_end, Queues, "_repeat", _with_dup, "14: .* DUP"),
        _slow(lists_are_overtaken, StoreChannel, "_take", _strictly, "30"),
        _slow(a_list_is_cut_between_its_pieces, pieces.Pieces, "save", _nothing, "30"),
        _slow(the_successor_reads_for_long, StoreChannel, "tick", _impatiently, "30"),
    ],
)
def test_a_control_is_found(
    event: str | _Script, owner: type, name: str, fault: Any, finding: str
) -> None:
    def violation(seed: int) -> str:
        with _cluster(seed) as (cluster, hooks):
            hooks.around(owner, name, fault)
            devices = Continuity(cluster, Random(seed))
            try:
                devices.perform(event) if isinstance(event, str) else event(cluster, hooks, devices)
            except Violation as found:
                return str(found)
        return ""

    assert any_seed(lambda seed: re.search(f"invariant {finding}", violation(seed)), range(1, 17))


@pytest.mark.parametrize("is_fenced", [True, False], ids=["", "control"])
def test_the_successor_drops_the_delayed_copy_of_a_message(is_fenced: bool) -> None:
    with _cluster() as (cluster, _):
        if not is_fenced:
            cluster.patch.setattr(Fence, "protect", lambda *_: None)
        old = cluster.leader_of(STATE_STREAM)
        successor, third = cluster.others(old)
        reader = Resident(old, Random(1), 5, False, ("a",), 1)
        writer = Resident(third, Random(2), 5, False)
        cluster.advance(1)
        cluster.block([third], [successor])
        body = b'{"placement":{"preferred":"%b"}}' % successor.name.encode()
        cluster.client(old).begin(f"$JS.API.STREAM.LEADER.STEPDOWN.{STATE_STREAM}", body)
        cluster.advance(0.5)
        writer.publish("a", b"once", 1)
        cluster.advance(4)
        assert (writer.confirmed, cluster.leader_of(STATE_STREAM)) == ({b"once"}, successor)
        cluster.heal()
        cluster.advance(1)
        assert reader.received == {b"once": 1 if is_fenced else 2}
