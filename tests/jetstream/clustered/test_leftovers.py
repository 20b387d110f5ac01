"""Deleted streams and ended handovers leave little in memory, even before a garbage collection."""

import gc
import weakref

import pytest

from pubsub.consensus.interfaces import LoggedEntry
from pubsub.jetstream.replicas.handover_buffer import HandoverBuffer
from pubsub.jetstream.store.files.consumers import FileConsumer
from tests.simulation.cluster import Cluster


def count(kind):
    return sum(type(each) is kind for each in gc.get_objects())


@pytest.fixture
def without_collector():
    gc.collect()
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("without_collector")
@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_deleted_stream_frees_its_consumers_and_its_log(storage):
    with Cluster(3) as cluster:
        client = cluster.client()
        consumers = count(FileConsumer)
        client.stream(storage=storage)
        for number in range(40):
            body = {"stream_name": "S", "config": {"durable_name": f"c{number}"}}
            assert "error" not in client.request(f"CONSUMER.CREATE.S.c{number}", body)
        cluster.advance(1)
        assert count(FileConsumer) >= consumers + 120
        entries = count(LoggedEntry)
        assert client.request("STREAM.DELETE.S")["success"]
        cluster.advance(3)
        assert count(FileConsumer) == consumers
        # Each replica had an entry for each consumer. The catalog's log gets a few.
        assert count(LoggedEntry) < entries - 100


def test_a_stream_does_not_keep_the_buffer_of_its_handover(monkeypatch):
    """The buffer refers to routes, which would outlast their servers."""
    closed, close = [], HandoverBuffer.close

    def note(buffer, **options):
        closed.append(weakref.ref(buffer))
        return close(buffer, **options)

    monkeypatch.setattr(HandoverBuffer, "close", note)
    with Cluster(3) as cluster:
        client = cluster.client()
        client.stream()
        cluster.settle()
        assert client.request("STREAM.LEADER.STEPDOWN.S")["success"]
        cluster.advance(60)
        gc.collect()
        assert [each() for each in closed] == [None, None]
