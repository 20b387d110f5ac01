"""Which consumers the first page calls stuck or failing."""

import pytest

from pubsub.monitor.dashboard.incidents import failing_consumers, stuck_consumers
from pubsub.monitor.dashboard.streams import ConsumerTable
from pubsub.monitor.query import Query
from tests.jetstream.world import World
from tests.support.finished import finished


@pytest.fixture
def world():
    world = World()
    world.stream()
    return world


def is_stuck(world):
    return bool(finished(stuck_consumers(world.jetstream)))


def test_jobs_that_are_given_up_are_trouble_for_ten_minutes(world):
    world.consumer(max_deliver=1)
    for count in range(3):
        assert sum(row["given_up"] for row in finished(failing_consumers(world.jetstream))) == count
        world.publish("S.a")
        world.pull()
        world.advance(31)
    world.advance(570)
    assert finished(failing_consumers(world.jetstream)) == [
        {
            "account": "A",
            "stream": "S",
            "name": "c",
            "retrying": 0,
            "has_dead_letters": False,
            "given_up": 3,
        }
    ]
    world.advance(60)
    assert finished(failing_consumers(world.jetstream)) == []


def test_worker_that_reports_progress_is_not_stuck_until_it_stops(world):
    world.consumer(ack_wait=10 * 10**9)
    world.publish("S.a")
    world.publish("S.b")
    reply = world.pull()[0].reply
    for _ in range(20):
        world.advance(5)
        world.send(reply, b"+WPI")
        assert not is_stuck(world)
    world.advance(31)
    assert is_stuck(world)


def test_worker_that_polls_a_quiet_subject_is_not_stuck_until_it_stops(world):
    world.consumer()
    for _ in range(3):
        world.advance(100)
        world.publish("S.a")
        world.advance(12)
        assert not is_stuck(world)
        world.send(world.pull()[0].reply)
    world.publish("S.a")
    world.advance(31)
    assert is_stuck(world)


@pytest.mark.parametrize("more_work", [False, True])
def test_job_that_its_worker_has_delayed_does_not_hide_others(world, more_work):
    world.consumer()
    world.publish("S.a")
    world.send(world.pull()[0].reply, b'-NAK {"delay": 3600000000000}')
    if more_work:
        world.publish("S.b")
    world.advance(100)
    assert is_stuck(world) == more_work


def test_new_consumer_of_old_messages_gets_its_time(world):
    world.publish("S.a")
    world.advance(100)
    world.consumer()
    world.advance(29)
    assert not is_stuck(world)
    world.advance(2)
    assert is_stuck(world)


def test_table_marks_the_stuck_consumer(server, world):
    server.jetstream = world.jetstream
    world.consumer()
    world.consumer("idle", filter_subject="S.other")
    world.publish("S.a")
    world.advance(31)
    server.clock.advance(1)
    rows = finished(ConsumerTable(server, server.clock, Query(b"account=A&stream=S")).update())
    assert {row["name"]: row["is_stuck"] for row in rows["rows"]} == {"c": True, "idle": False}
