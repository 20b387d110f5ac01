"""API requests share their round trips between servers, and stay linearizable."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.consensus.group import RaftGroup
from pubsub.jetstream.api.dispatcher import PREFIX, ROWS, find_row
from pubsub.jetstream.catalog.operations import MetaOperations
from pubsub.jetstream.lifecycle.shared import SharedCatalog
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

COUNT, ROUND_TRIP = 100, 0.02
#: The round trips of most requests: to the leader, a confirmation in flight, their own, and disks.
FEW = 8

_STREAM = {"name": "S#", "subjects": ["S#"], "num_replicas": 3}
_PINNED = {"ack_policy": "explicit", "priority_policy": "pinned_client", "priority_groups": ["g"]}


def _consumer(**config: Any) -> dict[str, Any]:
    return {"stream_name": "S", "config": config}


#: Subject, body, the error codes of the answers, and the most round trips. ``#`` is the number of
#: the request. Each row finds what the earlier ones have made.
REQUESTS: list[tuple[str, Any, int | set[int], int]] = [
    ("INFO", None, 0, FEW),
    ("STREAM.NAMES", {"subject": "S.#"}, 0, FEW),
    ("STREAM.LIST", None, 0, FEW),
    ("STREAM.INFO.S", None, 0, FEW),
    ("STREAM.CREATE.S", {"name": "S", "subjects": ["S.>"], "num_replicas": 3}, 0, FEW),
    ("STREAM.MSG.GET.S", {"last_by_subj": "S.#"}, 0, FEW),
    ("CONSUMER.NAMES.S", None, 0, FEW),
    ("CONSUMER.LIST.S", None, 0, FEW),
    ("STREAM.MSG.DELETE.S", '{"seq": #}', 0, FEW),
    ("STREAM.PURGE.S", {"filter": "S.#"}, 0, FEW),
    ("CONSUMER.CREATE.S", _consumer(), 0, FEW),
    ("CONSUMER.CREATE.S.a#", _consumer(), 0, FEW),
    ("CONSUMER.CREATE.S.b#.S.#", _consumer(filter_subject="S.#"), 0, FEW),
    ("CONSUMER.DURABLE.CREATE.S.c#", _consumer(durable_name="c#", **_PINNED), 0, FEW),
    ("CONSUMER.INFO.S.c#", None, 0, FEW),
    ("CONSUMER.PAUSE.S.c#", None, 0, FEW),
    ("CONSUMER.UNPIN.S.c#", {"group": "g"}, 0, FEW),
    ("CONSUMER.RESET.S.c#", None, 0, FEW),
    ("CONSUMER.PEER.REMOVE.S.c#", {"peer": "n1"}, 10075, FEW),
    ("CONSUMER.PEER.EVACUATE.S.c#", {"peer": "n1"}, 10075, FEW),
    ("CONSUMER.DELETE.S.c#", None, 0, FEW),
    ("STREAM.INFO.S#", None, 10059, FEW),
    ("STREAM.UPDATE.S#", _STREAM, 10059, FEW),
    ("STREAM.DELETE.S#", None, 10059, FEW),
    ("STREAM.PEER.REMOVE.S#", {"peer": "n1"}, 10059, FEW),
    ("STREAM.CREATE.S#", _STREAM, 0, 4 * FEW),
    ("STREAM.UPDATE.S#", _STREAM | {"max_msgs": 9}, 0, 2 * FEW),
    ("CONSUMER.CREATE.S#.c", {"stream_name": "S#", "config": {"durable_name": "c"}}, 0, FEW),
    ("STREAM.LEADER.STEPDOWN.S#", None, 0, 2 * FEW),
    ("CONSUMER.LEADER.STEPDOWN.S#.c", None, 0, 2 * FEW),
    # Three servers leave no place to move to, which these learn from a current catalog.
    ("STREAM.PEER.REMOVE.S#", {"peer": "n1"}, 10075, FEW),
    ("STREAM.PEER.EVACUATE.S#", {"peer": "n1"}, 10075, FEW),
    ("ACCOUNT.STREAM.MOVE.A.S#", {"server": "n1"}, 10005, FEW),
    ("ACCOUNT.STREAM.CANCEL_MOVE.A.S#", None, 10129, FEW),
    ("STREAM.CANCEL_MOVE.S#", None, 10129, FEW),
    ("STREAM.SNAPSHOT.S#", {"deliver_subject": "backup.#"}, 0, FEW),
    ("STREAM.DELETE.S#", None, 0, 3 * FEW),
    # An account may have only 16 restores under way.
    ("STREAM.RESTORE.S#", {"config": _STREAM}, {0, 10062}, FEW),
]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3) as cluster:
        cluster.client().stream()
        yield cluster
        assert not cluster.failures


def _roles(cluster: Cluster) -> list[Machine]:
    """The meta leader, and its followers."""
    return sorted(cluster, key=lambda machine: not machine.meta.leads)


def _burst(cluster: Cluster, subject: str, body: Any) -> tuple[set[int], float]:
    """Send requests through all servers; return the error codes, and the round trips of all."""
    text = body if isinstance(body, str) else json.dumps(body) if body else ""
    clients = [cluster.client(machine) for machine in cluster]
    assert all(client.connection.is_open for client in clients)
    start = cluster.scheduler.now
    answers = [
        clients[number % 3].begin(
            PREFIX + subject.replace("#", str(number)), text.replace("#", str(number)).encode()
        )
        for number in range(1, COUNT + 1)
    ]
    cluster.until(lambda: all(answers), 10)
    codes = {answer.json.get("error", {}).get("err_code", 0) for (answer,) in answers}
    return codes, (cluster.scheduler.now - start) / ROUND_TRIP


def test_the_table_has_every_request() -> None:
    found = filter(None, (find_row(request[0].encode()) for request in REQUESTS))
    assert {row.subject for row, _ in found} == {row.subject for row in ROWS}


def test_a_hundred_requests_take_a_few_round_trips(cluster: Cluster) -> None:
    for number in range(2 * COUNT):
        cluster.client().begin(f"S.{number % COUNT + 1}")
    cluster.links(delay=ROUND_TRIP / 2)
    wrong = []
    for subject, body, code, most in REQUESTS:
        cluster.advance(0.2)
        codes, trips = _burst(cluster, subject, body)
        if codes != (code if isinstance(code, set) else {code}) or trips > most:
            wrong.append((subject, codes, trips))
    assert not wrong


def test_control_lookups_that_share_nothing_take_many(cluster: Cluster) -> None:
    refresh = SharedCatalog.refresh
    cluster.patch.setattr(SharedCatalog, "refresh", lambda self, since, **_: refresh(self))
    cluster.links(delay=ROUND_TRIP / 2)
    cluster.patch.setattr("pubsub.jetstream.api.requests.ApiRequest.repeats", lambda *_: False)
    assert _burst(cluster, "STREAM.NAMES", None)[1] > COUNT / 3


@pytest.mark.parametrize("control", ["", "catalog", "group"])
def test_a_read_shares_no_confirmation_that_began_before_it(cluster: Cluster, control: str) -> None:
    """A stream is deleted while the confirmation of an earlier lookup is on a slow link. The
    controls let later requests use that one."""
    refresh, confirm = SharedCatalog.refresh, RaftGroup.confirm

    def join(group: RaftGroup, *read: Any) -> None:
        group._asked[-1][1].append(read) if group._asked else confirm(group, *read)

    if control == "catalog":
        cluster.patch.setattr(
            SharedCatalog, "refresh", lambda self, since: refresh(self, max(since - 1, 0))
        )
    elif control == "group":
        cluster.patch.setattr(RaftGroup, "confirm", join)
    leader, reader, _ = _roles(cluster)
    client, writer = cluster.client(reader), cluster.client(leader)
    assert client.connection.is_open
    cluster.network.shape(leader.address, reader.address, 0.25, 0)
    early = client.begin(f"{PREFIX}STREAM.NAMES")
    cluster.advance(0.02)
    writer.begin(f"{PREFIX}STREAM.DELETE.S")
    cluster.advance(0.05)
    assert writer.request("STREAM.NAMES")["total"] == 0
    assert not early
    late = client.begin(f"{PREFIX}STREAM.NAMES")
    # This read waits in no queue, so it reaches the group while the first is in flight.
    seen: list[object] = []
    with reader.process.entered():
        reader.meta.refresh().addCallback(lambda _: seen.append(reader.meta.catalog.find("A", "S")))
    cluster.until(lambda: late and seen)
    assert early[0].json["streams"] == ["S"]
    assert (bool(late[0].json["streams"]), bool(seen[0])) == (
        control == "catalog",
        control == "group",
    )


def test_a_meta_leader_that_is_cut_off_answers_no_lookup(cluster: Cluster) -> None:
    client = cluster.client(_roles(cluster)[0])
    assert client.request("STREAM.NAMES")["streams"] == ["S"]
    cluster.partition(client.machine)
    answers = [client.begin(f"{PREFIX}STREAM.NAMES") for _ in range(3)]
    cluster.advance(9)
    assert answers == [[], [], []]


@pytest.mark.parametrize("control", [False, True])
def test_a_meta_step_down_that_reaches_the_successor_late_has_one_effect(
    control: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if control:
        monkeypatch.setattr(MetaOperations, "_note_taken", lambda *_: None)
    with Cluster(3) as cluster:
        _, successor, third = _roles(cluster)
        client = cluster.client(third, "SYS")
        assert client.connection.is_open
        cluster.network.shape(third.address, successor.address, 0.2, 0)
        body = json.dumps({"placement": {"preferred": successor.name}}).encode()
        answers = client.begin(f"{PREFIX}META.LEADER.STEPDOWN", body)
        cluster.advance(1)
        assert (len(answers), successor.meta.leads) == (1 + control, True)
        assert client.request("META.LEADER.STEPDOWN")["success"]
