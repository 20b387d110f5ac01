"""The servers of a new stream are chosen by the rules of nats-server."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from pubsub.jetstream.catalog.placement import Candidate, choose_servers
from pubsub.jetstream.catalog.records import ServerRecord
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import StreamConfig
from tests.jetstream.catalog.kit import formed, meta_of, reload, servers_of
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

NO_PEERS = "no suitable peers for placement"


def server(name: str, *tags: str, cluster: str = "C", **fields: Any) -> Candidate:
    load = {"is_online": True, "available": 1000, "streams": 0, "replicated": 0}
    load |= {key: fields.pop(key) for key in [*fields] if key in load}
    values: Any = load.values()
    return Candidate(ServerRecord(name, cluster=cluster, tags=tags, **fields), *values)


def chosen(servers: list[Candidate], unique: str = "", keep: str = "", **config: Any) -> str:
    """The names of the servers in their order, or the reasons of the refusal."""
    keys = {each.record.name: each.record.key for each in servers}
    names = {key: name for name, key in keys.items()}
    parsed = StreamConfig.from_json({"name": "S", "storage": "file", "num_replicas": 3, **config})
    try:
        found = choose_servers(parsed, servers, "CD", unique, [keys[name] for name in keep])
    except ApiError as error:
        assert (error.problem.number, error.text[: len(NO_PEERS)]) == (10005, NO_PEERS)  # noqa: PT017
        return error.text[len(NO_PEERS) :]
    return "".join(names[key] for key in found)


ZONES = [
    server("a", "az:1", "ssd"),
    server("b", "az:1", "ssd", "old"),
    server("c", "az:2", "ssd"),
    server("d", "az:3"),
    server("e", "ssd"),
]


@pytest.mark.parametrize(
    ("tags", "unique", "expected"),
    [
        (["SSD"], "", "abc"),
        (["ssd", "!OLD"], "", "ace"),
        (["az:1"], "", ", tags not matched ['az:1']"),
        (["ssd", "!az:1", "x"], "", ", tags not matched ['x', 'ssd'], tags excluded ['az:1']"),
        ([], "AZ:", "acd"),
        (["ssd"], "az:", ", server tag not unique, tags not matched ['ssd']"),
        # naming a value turns the rule off
        (["!az:3"], "az:", "abc"),
    ],
)
def test_tags_select_servers(tags: list[str], unique: str, expected: str) -> None:
    assert chosen(ZONES, unique, placement={"tags": tags}) == expected


def test_servers_that_stay_come_first_and_count_for_the_unique_tag() -> None:
    assert chosen(ZONES, "az:", keep="eb") == "ebc"
    assert chosen(ZONES, keep="edcb") == "edc"


@pytest.mark.parametrize(
    ("third", "config", "expected"),
    [
        (server("c", "!jetstream"), {}, ", exclude tag set"),
        (server("c", evacuating=True), {}, ", exclude tag set"),
        (server("c", available=9), {"max_bytes": 10}, ", insufficient storage"),
        (server("c", available=10), {"max_bytes": 10}, "abc"),
        (server("c", max_ha_assets=2, replicated=2), {}, ", miscellaneous issue"),
        (server("c", max_ha_assets=2, replicated=1), {}, "abc"),
        (server("c", replicates=False), {}, ", only the store 'file' supports replicas"),
        (server("c", replicates=False), {"storage": "memory"}, "abc"),
        (server("c", cluster="D"), {}, ""),
        (server("c", is_online=False), {}, "abc"),
    ],
)
def test_each_reason_is_named(third: Candidate, config: dict[str, Any], expected: str) -> None:
    assert chosen([third, server("a"), server("b")], **config).replace("cab", "abc") == expected


def test_a_majority_has_to_be_online_and_the_first_is() -> None:
    absent = [server(name, is_online=False) for name in "ab"]
    assert chosen([*absent, server("c")]) == ", peer offline"
    assert chosen([*absent, server("c"), server("d")]) == "cda"
    assert chosen(absent, num_replicas=1) == ", peer offline"


def test_another_cluster_is_tried_unless_one_is_named() -> None:
    servers = [server("a"), *(server(name, cluster="D") for name in "bcd")]
    assert chosen(servers, num_replicas=1) == "a"
    assert chosen(servers) == "bcd"
    assert chosen(servers, placement={"cluster": "C"}) == ""


def test_space_decides_for_one_replica_and_the_number_of_groups_for_several() -> None:
    servers = [
        server("a", available=5000, replicated=1, streams=9),
        server("b", available=4900, replicated=1, streams=2),
        server("c"),
    ]
    assert chosen(servers, num_replicas=1) == "b"
    assert chosen(servers) == "cba"


@needs_engine
@pytest.mark.slow
def test_the_options_have_their_effect_also_after_a_reload() -> None:
    options = 'unique_tag: "AZ:", limits { max_ha_assets: 1 }'
    with Cluster(4, jetstream=options, start=False) as cluster:
        for machine, zone in zip(cluster, "1123", strict=True):
            machine.config += f'server_tags: ["Az:{zone}"]'
            machine.start()
        client = cluster.client()
        client.stream()
        assert servers_of(cluster)[1:] == ["n3", "n4"]
        refusal = client.request("STREAM.CREATE.T", {"name": "T", "num_replicas": 2})["error"]
        assert refusal["description"] == f"{NO_PEERS}, miscellaneous issue"
        cluster["n4"].config = cluster["n4"].config.replace("max_ha_assets: 1", "max_ha_assets: 2")
        reload(cluster["n4"])
        cluster.advance(1.5)
        client.stream("T", num_replicas=2)


@needs_engine
def test_streams_that_are_created_at_once_on_all_servers_keep_the_limits() -> None:
    with Cluster(3, jetstream="limits { max_ha_assets: 4 }") as cluster:
        formed(cluster)
        answers = [
            cluster.client(machine).begin(
                f"$JS.API.STREAM.CREATE.{machine.name}{number}",
                b'{"name": "%b%d", "num_replicas": 3}' % (machine.name.encode(), number),
            )
            for number in range(3)
            for machine in cluster
        ]
        cluster.until(lambda: all(answers))
        outcomes = Counter(b'"err_code":10005' in each.payload for (each,) in answers)
        assert outcomes == {False: 4, True: 5}
        assert len([*meta_of(cluster["n1"]).catalog.streams()]) == 4
