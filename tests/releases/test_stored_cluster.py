"""A cluster goes on with the files of an earlier release: Raft logs, catalog, ids of removed
messages, marks of keys and MQTT sessions. ``tests/testdata/stores/write_cluster.py`` wrote them."""

from __future__ import annotations

import re
import tarfile
from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pubsub.jetstream.catalog import founding, upgrade
from pubsub.jetstream.origins.positions import StoredPosition
from pubsub.mqtt.store.checkpoint import Checkpoint
from pubsub.values.levels import LEVEL, OLDEST
from tests.jetstream.catalog.kit import health, logged
from tests.mqtt.device import PUBLISH, text
from tests.releases import contents
from tests.releases.stored import poll
from tests.simulation.cluster import Cluster
from tests.simulation.hooks import Hooks
from tests.simulation.mqtt.connection import MqttConnection
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

STORES = Path(__file__).parents[1] / "testdata/stores"
RECORDED = sorted(each.name for each in STORES.glob("cluster-*.tar.gz"))
#: The stores have such a job on purpose.
_EXHAUSTED = re.compile(
    "^consumer c: messages that were given up earlier, such as 1, wait for their dead letters"
    "(: message size exceeds maximum allowed|: stream FULL does not answer)?"
)
#: And such a source.
_BEHIND = re.compile(
    "^Stream PICKED cannot copy its origin PARTS: "
    "message 2 is not stored: maximum messages exceeded\n?"
)
from_level_4 = pytest.mark.parametrize("cluster", RECORDED[3:], indirect=True)
from_level_5 = pytest.mark.parametrize("cluster", RECORDED[4:], indirect=True)
from_level_7 = pytest.mark.parametrize("cluster", RECORDED[6:], indirect=True)
of_level_5 = pytest.mark.parametrize("cluster", ["cluster-5.tar.gz"], indirect=True)


@pytest.fixture(params=RECORDED)
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(seed=2, more="mqtt { port: 1883 }", start=False) as cluster:
        with tarfile.open(STORES / request.param) as archive:
            for member in archive:
                name, _, path = member.name.partition("/")
                disk, file = cluster[name].disk, archive.extractfile(member)
                if file is not None:
                    disk.replace(f"/{path}", file.read())
                elif not disk.is_directory(f"/{path}"):
                    disk.make_directory(f"/{path}")
        for machine in cluster:
            machine.disk.sync_all()
            machine.config = machine.config.replace("{user: A,", contents.USERS + "{user: A,")
        cluster.advance(60)
        yield cluster


def _start(cluster: Cluster) -> None:
    for machine in cluster:
        machine.restart()
    cluster.settle()
    cluster.advance(4)
    texts = [_EXHAUSTED.sub("", _BEHIND.sub("", health(each))) for each in cluster]
    found = [(rest, each.meta.level) for rest, each in zip(texts, cluster, strict=True)]
    assert found == [("", LEVEL)] * 3, str(found)


def _mqtt(cluster: Cluster, name: str, *packets: tuple[int, bytes]) -> list[bytes]:
    """Resume a session, and send packets; return the payloads that arrive with QoS 1."""
    got: list[tuple[int, bytes]] = []
    hello = text("MQTT") + b"\x04\xc0\0\0" + text(name) + text("A") + text("secret")
    device = MqttConnection(cluster["n2"], hello, lambda *packet: got.append(packet))
    assert cluster.until(got.copy)[0] == (0x20, b"\1\0"), "the session is present"
    for packet in packets:
        device.send(*packet)
        cluster.advance(0.1)
    cluster.advance(0.3)
    device.leave(silently=False)
    return [body[body[1] + 4 :] for first, body in got if first >> 4 == PUBLISH]


def test_keys_keep_their_order_and_ids_stay_known(cluster: Cluster) -> None:
    client = cluster.client()
    # The second round reads what this release has made of the state.
    for acknowledged, free, waiting in (([], [b"5"], 3), ([1], [b"2"], 2)):
        _start(cluster)
        for name in ("STORED", "LOGGED"):
            answer = client.publish(f"{name}.c", b"", "Nats-Msg-Id: 6")
            assert (answer["seq"], answer.get("duplicate")) == (6, True)
            assert client.request(f"CONSUMER.INFO.{name}.c")["num_pending"] == waiting
            for seq in acknowledged:
                assert client.send(f"$JS.ACK.{name}.c.1.{seq}.{seq}.0.0")
            got = client.pull({"batch": 5}, stream=name)
            cluster.advance(0.5)
            assert [each.payload for each in got] == free


def test_mqtt_sessions_go_on(cluster: Cluster) -> None:
    _start(cluster)
    for name in ("STORED", "LOGGED"):
        topic = text(f"to/{name}")
        repeated = (0x3C, topic + b"\0\2once"), (0x62, b"\0\2")
        _mqtt(cluster, f"{name}-sender", *repeated, (0x32, topic + b"\0\3new"))
        assert _mqtt(cluster, name) == [b"in flight", b"retained", b"once", b"new"]
        assert _mqtt(cluster, f"{name}-sender", (0x82, b"\0\1" + topic + b"\1")) == [b"retained"]


def _check_level_4(cluster: Cluster) -> str:
    """Return the first epoch of ``SAFE``."""
    # Clients cannot tell a stored position from one that a source has estimated by times.
    positions: list[tuple[str, int]] = []
    hooks = Hooks(cluster.patch, Counter())
    hooks.after(StoredPosition, "__init__", lambda it, *_: positions.append((it.index, it.seq)))
    _start(cluster)
    assert {seq for index, seq in positions if "SAFE" in index} == {2}
    contents.check(partial(cluster.client, "n1"), partial(poll, cluster))
    hosted = cluster.leader_of("SAFE").server.jetstream.accounts["A"].streams["SAFE"]
    first, *_, last = hosted.stream.context.epochs.all()
    assert (first.first, last.first) == (1, 3)
    return first.id


@from_level_4
def test_retries_protection_owners_and_epochs_last(cluster: Cluster) -> None:
    stored = [bytes(file.data) for file in cluster["n1"].disk.tree.values() if file]
    assert any(each.startswith(b"pubsub catalog ") and int(each.split()[2]) >= 5 for each in stored)
    epoch = _check_level_4(cluster)
    assert any(b'"version":2,"epochs":"%b:1' % epoch.encode() in each for each in stored)


@pytest.mark.parametrize("cluster", ["cluster-4.tar.gz"], indirect=True)
@pytest.mark.parametrize(
    ("reader", "result", "check"),
    [
        ("streams.protection._is_protected", False, "is protected"),
        ("consumers.progress.is_retry_time", False, "(job,) ="),
        ("store.server_records.OwnRecord.SOURCE.each", {}, "positions"),
    ],
)
def test_a_release_that_ignored_a_part_would_fail(
    cluster: Cluster, reader: str, result: object, check: str
) -> None:
    cluster.patch.setattr(f"pubsub.jetstream.{reader}", lambda *_: result)
    with pytest.raises((AssertionError, KeyError, ValueError)) as failure:
        _check_level_4(cluster)
    assert check in str(failure.traceback[-1].statement)


def _check_level_5(cluster: Cluster) -> None:
    _start(cluster)
    contents.check_quota(partial(cluster.client, "n1"))
    # The quota has evicted this message, so only a record has its id.
    assert cluster.client("n1", "owner").publish("QUOTA.a.b", b"", "Nats-Msg-Id: 2")["seq"] == 2
    contents.accept_dead_letter(cluster.client())
    _start(cluster)
    # If the queue gets its leader before the other stream, the dead letter waits for one retry.
    cluster.advance(30)
    assert contents.has_moved_job(cluster.client())


@from_level_5
def test_quotas_scoped_ids_filters_and_exhausted_jobs_last(cluster: Cluster) -> None:
    _check_level_5(cluster)


@of_level_5
@pytest.mark.parametrize(
    ("name", "value", "check"),
    [
        ("grants.consumers.REQUESTED", "unknown", "filter_subject"),
        ("jetstream.streams.quota_rule.MAX_MSGS", "unknown", "(5, 3)"),
        (
            "jetstream.consumers.exhausted.ExhaustedBacklog._recorded",
            lambda _: (),
            "were not moved",
        ),
    ],
)
def test_a_release_that_ignored_a_part_of_level_5_would_fail(cluster, name, value, check) -> None:
    cluster.patch.setattr(f"pubsub.{name}", value)
    with pytest.raises(AssertionError) as failure:
        _check_level_5(cluster)
    assert check in f"{failure.traceback[-1].statement} {failure.value}"


def _check_level_7(cluster: Cluster) -> None:
    _start(cluster)
    client, until = cluster.client(), partial(poll, cluster)
    contents.check_predecessor(client, until)
    contents.check_turns(client)
    contents.check_letters(client, until)


@from_level_7
def test_predecessors_turns_and_streams_of_letters_last(cluster: Cluster) -> None:
    stored = [bytes(file.data) for file in cluster["n1"].disk.tree.values() if file]
    assert any(each.startswith(b"pubsub catalog ") and int(each.split()[2]) >= 8 for each in stored)
    _check_level_7(cluster)


@pytest.mark.parametrize("cluster", ["cluster-7.tar.gz"], indirect=True)
@pytest.mark.parametrize(
    ("name", "value", "check"),
    [
        ("origins.positions._read_predecessors", lambda *_: {}, "copies"),
        ("consumers.key_rule._read_priorities", lambda *_: ((), 0), "order"),
        ("store.server_records.OwnRecord.DEAD_LETTER_STREAM.get", lambda *_: None, "counts"),
    ],
)
def test_a_release_that_ignored_a_part_of_level_7_would_fail(cluster, name, value, check) -> None:
    cluster.patch.setattr(f"pubsub.jetstream.{name}", value)
    with pytest.raises(AssertionError) as failure:
        _check_level_7(cluster)
    assert check in str(failure.traceback[-1].statement)


@from_level_4
def test_interrupted_handover_of_mqtt_sessions_is_read(cluster: Cluster) -> None:
    """No start uses a checkpoint, but the successor in a rolling upgrade has to read this form."""
    remove, found = Checkpoint.remove, list[Any]()

    def read_first(self: Checkpoint) -> Any:
        copy, sessions = Checkpoint(self._state, self._pieces), self._state.sessions
        yield from copy.read()
        clients = [each[3][0] for part in copy._records for each in part if each[0] == "client"]
        found.append(
            (clients, sessions[b"member"].is_persistent, [*sessions[b"reserving"].reserved])
        )
        yield from remove(self)

    cluster.patch.setattr(Checkpoint, "remove", read_first)
    _start(cluster)
    assert found == [([b"member"], False, [7])]
    assert any("this server has not buffered the traffic" in line for line in cluster.log)
    _mqtt(cluster, "reserving", (0x3C, text("MQTT/a") + b"\0\7once"), (0x62, b"\0\7"))
    assert cluster.client().publish("MQTT.a")["seq"] == 2


def _start_only(cluster: Cluster, *names: str, level: int = LEVEL) -> None:
    """Start some servers, which announce a release of that level."""
    cluster.patch.setattr(founding, "LEVEL", level)
    for name in names:
        cluster[name].start()
        cluster.until(lambda name=name: cluster[name].is_ready)


@pytest.mark.parametrize("absent", ["n1", "n2", "n3"])
def test_two_members_of_three_have_all_streams(cluster: Cluster, absent: str) -> None:
    def states() -> Iterator[tuple[object, ...]]:
        for name in client.request("STREAM.NAMES")["streams"]:
            info = client.request(f"STREAM.INFO.{name}")
            # In the oldest recording, the streams of MQTT have two replicas.
            if info["config"]["num_replicas"] == 3:
                assert info["cluster"]["leader"]
                yield name, *map(info["state"].get, ("last_seq", "messages", "consumer_count"))

    present = [each.name for each in cluster.others(absent)]
    _start_only(cluster, *present)
    cluster.settle()
    cluster.advance(6)
    assert min(cluster[name].meta.level for name in present) >= OLDEST
    client = cluster.client(present[0])
    for name in ("STORED", "LOGGED"):
        answer = client.publish(f"{name}.c", b"", "Nats-Msg-Id: 6")
        assert (answer["seq"], answer.get("duplicate")) == (6, True)
        assert client.request(f"CONSUMER.INFO.{name}.c")["num_pending"] == 3
    with_two = [*states()]
    _start(cluster)
    assert [*states()] == with_two


with_control = pytest.mark.parametrize("has_rule", [True, False], ids=["", "control"])


@of_level_5
@with_control
def test_no_stream_runs_until_a_majority_has_raised_the_level(cluster, has_rule):
    """The control is a leader that waits for all members."""
    if not has_rule:
        cluster.patch.setattr(upgrade, "OLDEST", 0)
    _start_only(cluster, "n1")
    cluster.advance(6)
    assert f"has level 5, and this release needs level {OLDEST}" in health(cluster["n1"])
    assert logged(cluster, "this release needs level") == ["n1"]
    _start_only(cluster, "n2")
    cluster.advance(10)
    assert (cluster["n1"].meta.level, len(cluster.serving("STORED"))) == (
        (OLDEST, 1) if has_rule else (5, 0)
    )


@of_level_5
@with_control
def test_new_servers_raise_no_level_beside_an_old_one(cluster, has_rule):
    if not has_rule:
        cluster.patch.setattr(founding.Founding, "_too_old", lambda _: "")
    _start_only(cluster, "n3", level=5)
    _start_only(cluster, "n1", "n2")
    cluster.advance(10)
    new = cluster.others("n3")
    assert {each.meta.level for each in new} == {5 if has_rule else OLDEST}
    assert all("the release of n3 is too old" in health(each) for each in new) == has_rule
    assert not cluster["n3"].meta.leader, "it gets no frames"
    cluster["n3"].crash()
    assert cluster.leader_of("STORED") in new


def test_some_messages_are_only_in_the_raft_logs(cluster: Cluster) -> None:
    """Otherwise the other tests would not show that those are read."""
    files = [(path, file) for each in cluster for path, file in each.disk.tree.items() if file]
    places = {path.split("/")[3] for path, file in files if b"LOGGED.c" in file.data}
    assert places == {"raft"}
