"""The metrics of streams and consumers."""

from __future__ import annotations

import pytest

from pubsub.monitor.jsz import JszOptions, jsz
from pubsub.values.accounts import AccountOptions
from tests.monitor.metrics.everything import Everything, page_of, samples
from tests.support.finished import finished

STREAM = ("A", "A", "A", "true", "S")


@pytest.fixture
def busy() -> Everything:
    """A stream with three messages; its consumer has delivered two and has one acknowledgement."""
    server = Everything("A", "B")
    world = server.world
    world.stream(max_msgs=100)
    world.consumer()
    for number in range(3):
        world.publish(f"S.{number % 2}", b"hello")
    first, _ = world.pull({"batch": 2})
    world.send(first.reply, b"+ACK")
    return server


def test_streams_have_the_numbers_of_jsz(busy: Everything) -> None:
    found = samples(page_of(busy))
    page = finished(jsz(busy, JszOptions(consumers=True)))
    (stream,) = page["account_details"][0]["stream_detail"]
    state = stream["state"]
    for name, key in {
        "total_messages": "messages", "total_bytes": "bytes", "first_seq": "first_seq",
        "last_seq": "last_seq", "subject_count": "num_subjects", "consumer_count": "consumer_count",
    }.items():  # fmt: skip
        assert found[f"jetstream_stream_{name}"] == {STREAM: state[key]}, name
    assert found["jetstream_stream_limit_messages"] == {STREAM: 100}
    assert found["jetstream_stream_limit_bytes"] == {STREAM: -1}
    assert state["messages"] == 3


@pytest.mark.parametrize("most", [-1, 20_000])
def test_memory_budget_and_its_use(busy: Everything, most: int) -> None:
    budget = busy.world.jetstream.usage.memory
    budget.configure(1 << 28, most)
    found = samples(page_of(busy))
    assert [*found["pubsub_memory_budget_bytes"].values()] == [most]
    assert [*found["pubsub_memory_budget_used_bytes"].values()] == [budget.used]
    assert (budget.used > 0) == (most > 0)
    budget.configure(0, -1)
    assert [*samples(page_of(busy))["pubsub_memory_budget_used_bytes"].values()] == [0]


def test_sources_are_listed_worst_first(busy: Everything) -> None:
    busy.world.request("STREAM.MSG.DELETE.S", {"seq": 2})
    busy.world.request(
        "STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S", "opt_start_seq": 1}}
    )
    sources = [{"name": "S"}, {"name": "S", "filter_subject": "S.0"}, {"name": "GONE"}]
    busy.world.request("STREAM.CREATE.N", {"name": "N", "sources": sources})
    busy.world.advance(1)
    found = samples(page_of(busy))
    assert [*found["pubsub_stream_source_error"].values()] == [10059, 0, 0]
    assert [*found["jetstream_stream_source_active_duration_ns"].values()] == [-1, 0, 0]
    assert [*found["pubsub_stream_source_missed_messages_total"].values()] == [0, 1, 0]
    assert [*found["jetstream_stream_mirror_lag"].values()] == [0]


def test_consumers_of_mirrors_are_left_out(busy: Everything) -> None:
    busy.world.consumer("hidden", durable_name="", direct=True, deliver_subject="d")
    found = samples(page_of(busy))
    assert found["jetstream_stream_consumer_count"] == {STREAM: 1}
    assert len(found["jetstream_consumer_num_pending"]) == 1


def test_consumers_have_the_numbers_of_jsz(busy: Everything) -> None:
    found = samples(page_of(busy))
    page = finished(jsz(busy, JszOptions(consumers=True)))
    (consumer,) = page["account_details"][0]["stream_detail"][0]["consumer_detail"]
    expected = {name: consumer[name] for name in consumer if name.startswith("num_")}
    for part in ("delivered", "ack_floor"):
        expected |= {
            f"{part}_{name}": consumer[part][name] for name in ("consumer_seq", "stream_seq")
        }
    shown = {name: found[f"jetstream_consumer_{name}"] for name in expected}
    labels = ("A", "A", "A", "c", "true", "true", "S")
    assert shown == {name: {labels: value} for name, value in expected.items()}
    assert (expected["num_pending"], expected["num_ack_pending"]) == (1, 1)
    assert (expected["delivered_stream_seq"], expected["ack_floor_stream_seq"]) == (2, 1)


def test_server_has_the_sums_of_its_streams(busy: Everything) -> None:
    busy.world.stream("T", storage="memory")
    busy.world.publish("T.x", b"1")
    found = samples(page_of(busy))
    page = finished(jsz(busy, JszOptions()))
    for name in ("streams", "consumers", "messages"):
        assert found[f"jetstream_server_total_{name}"] == {(): page[name]}, name
    assert found["jetstream_server_total_message_bytes"] == {(): page["bytes"]}
    assert found["jetstream_server_jetstream_disabled"] == {(): 0}
    assert page["streams"] == 2


def test_accounts_have_their_stored_bytes(busy: Everything) -> None:
    found = samples(page_of(busy))["jetstream_account_storage_used"]
    assert set(found) == {("A", "A", "A"), ("B", "B", "B")}
    assert found["A", "A", "A"] > found["B", "B", "B"] == 0


def test_syncs_of_the_store_are_counted(busy: Everything) -> None:
    before = samples(page_of(busy))["pubsub_store_sync_seconds_count"]["file",]
    busy.world.publish("S.x", b"1")
    assert samples(page_of(busy))["pubsub_store_sync_seconds_count"] == {("file",): before + 1}


def test_name_tags_of_accounts_are_shown(busy: Everything) -> None:
    busy.accounts.options["A"] = AccountOptions("A", name_tag="sales")
    assert ("sales", "A", "sales") in samples(page_of(busy))["jetstream_account_memory_used"]
