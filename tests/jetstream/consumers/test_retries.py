"""With ``pubsub.retry_delays``, a rejected job waits without holding up the others."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.consumers.dead_letters import MOVE, SUBJECT
from pubsub.jetstream.consumers.key_rule import LIMIT
from pubsub.jetstream.consumers.retries import DELAYS
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.replicas.failover import SECOND, STORAGES, failover, seq_of
from tests.jetstream.streams.clocks import Server
from tests.jetstream.world import Received, World

_CONFIG: dict[str, Any] = {"max_ack_pending": 1, "metadata": {DELAYS: "10s, 1m"}}
#: A simulated cluster chooses its own router and store.
_once = pytest.mark.parametrize("backend", ["python"], indirect=True)


def _begin(world: World, subjects: str = "a", **config: Any) -> list[Received]:
    """Publish a job for each letter; return the list that will contain the deliveries."""
    world.stream(retention="workqueue")
    for subject in subjects:
        world.publish(f"S.{subject}")
    world.consumer(**_CONFIG | config)
    return world.listen("jobs") if "deliver_subject" in config else world.pull({"batch": 1000})


def _answer(world: World, job: Received, payload: bytes = b"-NAK") -> None:
    """Answer without a confirmation, as frameworks do."""
    world.client().publish(job.reply.encode(), payload)
    world.advance()


def _next_comes_after(world: World, got: list[Received], seconds: float) -> bool:
    before = len(got)
    world.advance(seconds - 0.01)
    is_early = len(got) > before
    world.advance(0.02)
    return not is_early and len(got) == before + 1


def _waiting(world: Any) -> Any:
    return world.request("CONSUMER.INFO.S.c").get("num_waiting_retry")


@pytest.mark.parametrize("config", [{}, {"deliver_subject": "jobs"}])
def test_delays_follow_each_other_and_the_delay_of_a_nak_wins(world: World, config: Any) -> None:
    got = _begin(world, **config)
    for nak, delay in (b"-NAK", 10), (b"-NAK", 60), (b"-NAK 2s", 2), (b"-NAK", 60):
        _answer(world, got[-1], nak)
        _answer(world, got[-1], b"+WPI")
        assert _waiting(world) == 1
        assert _next_comes_after(world, got, delay)
        assert _waiting(world) == 0
    assert _next_comes_after(world, got, 30), "a timeout is no NAK"


def test_without_the_entry_a_job_comes_again_at_once(world: World) -> None:
    got = _begin(world, "ab", metadata={})
    _answer(world, got[0])
    assert ([*map(seq_of, got)], _waiting(world)) == ([1, 1], None)


def test_due_retry_waits_for_room_and_then_precedes_new_jobs(world: World) -> None:
    got = _begin(world, "abcd")
    for at in range(2):
        _answer(world, got[at])
    world.advance(11)
    assert ([*map(seq_of, got)], _waiting(world)) == ([1, 2, 3], 2)
    for count in range(3, 6):
        assert len(got) == count
        _answer(world, got[-1], b"+ACK")
    assert [*map(seq_of, got)] == [1, 2, 3, 1, 2, 4]


def test_more_retries_than_one_turn_takes_are_all_delivered(world: World) -> None:
    got = _begin(world, "a" * 300, max_ack_pending=-1)
    for job in got:
        world.client().publish(job.reply.encode(), b"-NAK")
    world.advance()
    world.advance(11)
    assert sorted(map(seq_of, got[300:])) == [*range(1, 301)]


def test_jobs_beyond_the_limit_count_but_are_still_retried(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pubsub.jetstream.consumers.progress.MAX_UNCOUNTED", 2)
    got = _begin(world, "abcd")
    for at in range(3):
        _answer(world, got[at])
    assert _next_comes_after(world, got, 10)
    assert [*map(seq_of, got)] == [1, 2, 3, 1]


def test_waiting_job_blocks_its_key(world: World) -> None:
    got = _begin(world, "aab", metadata={DELAYS: "10s", LIMIT: "1"})
    _answer(world, got[0])
    _answer(world, got[1], b"+ACK")
    assert _next_comes_after(world, got, 10)
    _answer(world, got[2], b"+ACK")
    assert [*map(seq_of, got)] == [1, 3, 1, 2]


@pytest.mark.parametrize("seconds", [0, 11])
@pytest.mark.parametrize("end", [b"+ACK", b"+TERM", None])
def test_job_that_ends_while_it_waits_makes_no_room(world: World, end: Any, seconds: int) -> None:
    got = _begin(world, "abc")
    _answer(world, got[0])
    world.advance(seconds)
    _answer(world, got[0], end) if end else world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    assert (len(got), _waiting(world)) == (2, 0)
    _answer(world, got[1], b"+ACK")
    assert [*map(seq_of, got)] == [1, 2, 3]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    "update",
    [{}, {"ack_wait": SECOND}, {"backoff": [900 * SECOND]}, {"metadata": {DELAYS: "1s"}}],
)
def test_restarts_and_updates_move_no_retry(update: Any, restarts: bool) -> None:
    world = Server()
    got = _begin(world)
    _answer(world, got[0])
    world.consumer(**_CONFIG | update)
    world.advance(4)
    if restarts:
        world = world.restarted()
        got = world.pull({"batch": 5})
    world.publish("S.b")
    assert (seq_of(got[-1]), _waiting(world)) == (2, 1)
    _answer(world, got[-1], b"+ACK")
    assert _next_comes_after(world, got, 6)


def test_waiting_job_outlasts_the_entry(world: World) -> None:
    got = _begin(world)
    _answer(world, got[0])
    world.consumer()
    assert _next_comes_after(world, got, 10)


@_once
@pytest.mark.parametrize("storage", STORAGES)
def test_failover_tells_waiting_jobs_from_those_in_flight(storage: str) -> None:
    with failover(storage) as world:
        client, scheduler = world.client, world.cluster.scheduler
        world.stream(retention="workqueue")
        client.consumer(max_ack_pending=2, ack_wait=100 * SECOND, metadata={DELAYS: "20s"})
        for _ in range(4):
            client.publish("S.a")
        first, second = client.pull({"batch": 2})
        due = scheduler.now + 20
        world.confirm(first, b"-NAK")
        world.crash()
        got = client.pull({"batch": 5})
        assert ([*map(seq_of, got)], _waiting(client)) == ([3], 1)
        world.confirm(second)
        world.confirm(got[0])
        world.cluster.until(lambda: len(got) == 3)
        assert (seq_of(got[2]), scheduler.now) == (1, pytest.approx(due, abs=0.1))


def test_backup_has_the_waiting_jobs(world: World) -> None:
    _answer(world, _begin(world)[0])
    saved = back_up(world)[0], world.request("STREAM.INFO.S")["config"]
    new = World()
    restore(new, *saved)
    assert _waiting(new) == 1
    assert _next_comes_after(new, new.pull(), 10)


def _error(client: Any, metadata: Any, policy: str = "explicit") -> Any:
    config = {"durable_name": "c", "ack_policy": policy, "metadata": metadata}
    answer = client.request("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    return answer["error"]["description"]


def test_invalid_entry_is_rejected_with_the_reason() -> None:
    world = World()
    world.stream()
    for text, reason in {
        "": 'invalid duration ""',
        "1s,,2s": 'invalid duration ""',
        "1s,30": 'missing unit in duration "30"',
        "1d": 'unknown unit "d"',
        "0": 'from 1ms to 8760h, not "0"',
        "-1s": 'not "-1s"',
        "8761h": 'not "8761h"',
        "1s," * 64 + "1s": "more than 64 delays",
    }.items():
        assert reason in _error(world, {DELAYS: text})
    assert _error(world, {MOVE: "yes", SUBJECT: "d"}) == f"{MOVE} must be true or false"
    assert _error(world, {MOVE: "true"}) == f"{MOVE} requires {SUBJECT}"
    for metadata in {DELAYS: "1s"}, {MOVE: "true", SUBJECT: "d"}:
        assert "requires the ack policy explicit" in _error(world, metadata, "all")
