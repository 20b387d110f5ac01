"""What clients can queue at a stream is bounded, and refusals are logged."""

from unittest.mock import Mock

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.interfaces import RouterSettings
from pubsub.jetstream.consumers import consumer
from pubsub.jetstream.consumers.pull import PullRequests
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.store.files import cold_reads
from pubsub.jetstream.streams import direct
from tests.jetstream.cold import GET, Cold
from tests.jetstream.hanging import Hanging
from tests.jetstream.world import World
from tests.support.needs.router import native_backend

REFUSED = ["NATS/1.0 429 Too Many Requests"]


@pytest.fixture
def logged():
    """Returns the number of lines about overload that contain a text."""
    with capturedLogs() as events:
        yield lambda text: sum("overloaded" in it and text in it for it in map(formatEvent, events))


@pytest.mark.parametrize("body", [b'{"seq":1,"batch":1}', b'{"multi_last":["a"]}'])
def test_few_batches_load_at_a_time_and_a_growing_queue_refuses(monkeypatch, logged, body):
    monkeypatch.setattr(direct, "_MAX_RUNNING", 2)
    world = Hanging()
    sent = [world.send(f"$JS.API.{GET}", body) for _ in range(5)]
    world.advance(5)
    assert (sent, logged("direct gets")) == ([[]] * 5, 0)
    for _ in range(5):
        more = [world.send(f"$JS.API.{GET}", body) for _ in range(10)]
        world.advance(1)
    world.recover()
    assert [got[0].payload for got in sent[:2]] == [b"value"] * 2
    assert [answer.headers for (answer,) in sent[2:]] == [REFUSED] * 3
    assert all(more)
    assert logged("direct gets") == 1
    assert world.send(f"$JS.API.{GET}", body)[0].payload == b"value"
    # a handover waits for this
    assert not world.jetstream.accounts["A"].streams["S"]._direct.running


@pytest.mark.parametrize(("padding", "admitted"), [(0, 4), (1024, 2)])
def test_gets_that_wait_for_a_commit_are_bounded(monkeypatch, padding, admitted):
    monkeypatch.setattr(direct, "_MAX_GETS_BEHIND", 4)
    world = Hanging()
    sent = [world.send(f"$JS.API.{GET}", b'{"seq":1}' + b" " * padding) for _ in range(6)]
    assert [answer.headers for (answer,) in sent[admitted:]] == [REFUSED] * (6 - admitted)
    world.recover()
    assert [answer.payload for (answer,) in sent[:admitted]] == [b"value"] * admitted
    assert world.send(f"$JS.API.{GET}.a")[0].payload == b"value"


@pytest.mark.parametrize("is_compiled", [False, True])
def test_confirmations_that_wait_for_a_commit_are_bounded(monkeypatch, logged, is_compiled):
    monkeypatch.setattr(consumer, "_MAX_CONFIRMATIONS", 3)
    world = Hanging(native_backend().create(RouterSettings()) if is_compiled else None)
    for _ in range(2):
        sent = [world.send(world.delivery.reply, b"+ACK") for _ in range(5)]
        world.recover()
        assert [*map(len, sent)] == [1, 1, 1, 0, 0]
        world.threads.hold()
        world.send("b")
    assert logged("acknowledgements") == 1


def test_refused_pulls_and_batches_are_logged(logged):
    world = World(server_limits=ServerLimits(max_batch_inflight_per_stream=1))
    world.stream("S", "a", "b", allow_atomic=True, allow_batched=True)
    world.consumer(max_waiting=1, filter_subject="b")
    for name in "xyz":
        world.pull()
        world.send("a", b"", [f"Nats-Batch-Id: {name}", "Nats-Batch-Sequence: 1"])
        world.client().publish(b"a", b"", f"in.{name}.10.ok.1.0.$FI".encode())
    assert [*map(logged, ("max_waiting", "atomic batches", "fast batches"))] == [1, 1, 1]


def test_refused_reads_of_the_disk_are_logged(monkeypatch, logged):
    monkeypatch.setattr(cold_reads, "_MOST_WAITING", 1)
    world = Cold()
    world.chill()
    for seq in 1, 2, 3:
        world.ask(GET, seq=seq)
    assert logged("reads") == 1


def test_large_answers_are_bounded_and_none_is_loaded_for_a_client_that_has_left(monkeypatch):
    monkeypatch.setattr(direct, "_LARGE", 1)
    monkeypatch.setattr(direct, "_MOST_BEHIND", 1)
    monkeypatch.setattr(direct, "_MAX_RUNNING", 2)
    world = Hanging()
    gets = world.jetstream.accounts["A"].streams["S"]._direct
    gets._find = Mock(wraps=gets._find)
    sent = [world.send(f"$JS.API.{GET}.a") for _ in range(3)]
    for _ in range(10):
        world.client().publish(f"$JS.API.{GET}.a".encode(), b"", b"gone")
    sent += [world.send(f"$JS.API.{GET}.a") for _ in range(3)]
    assert gets._find.call_count == 2
    world.recover()
    assert [got[0].payload for got in sent] == [b"value"] * 6
    assert (gets._find.call_count, gets._loaded, gets.running) == (5, 0, 0)


def test_a_refused_pull_does_not_search_all_waiting_ones(monkeypatch):
    world, checked = World(), Mock(return_value=False)
    world.stream("S")
    world.consumer(max_waiting=100)
    got, client = world.listen("in"), world.client()
    monkeypatch.setattr(PullRequests, "_has_left", checked)
    for _ in range(200):
        client.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", b"in")
    world.advance()
    assert len(got) == 100
    assert 100 <= checked.call_count < 1000
