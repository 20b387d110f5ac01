"""Consumers with turns between keys, and with priorities."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.health.conditions import classified
from pubsub.jetstream.consumers import key_progress, sorted_order
from pubsub.jetstream.consumers.consumer import Consumer
from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.consumers.key_rule import (
    LIMIT,
    ORDER,
    PRIORITIES,
    PRIORITY_TOKEN,
    TOKENS,
    is_mark,
)
from pubsub.jetstream.consumers.progress import Progress
from pubsub.jetstream.consumers.retries import DELAYS
from pubsub.jetstream.store.files.consumers import FileConsumer
from pubsub.jetstream.streams.retention import Retention
from pubsub.values.levels import LEVEL_6, LEVEL_7
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.consumers.keyed import consumer_of, drain, fill
from tests.jetstream.consumers.servers import (
    BREAKS,
    HOUR,
    Restartable,
    fetch,
    fetch_together,
    sequences,
    standing,
)
from tests.jetstream.world import Received, World

TURNS = {ORDER: "turns", TOKENS: "2"}
RANKS = {PRIORITIES: "urgent,normal,bulk", PRIORITY_TOKEN: "3"}
BOTH = {**TURNS, **RANKS}


@pytest.fixture
def queue(world: World) -> World:
    world.stream(retention="workqueue")
    return world


def names(messages: Iterable[Received]) -> list[str]:
    return [each.subject.removeprefix("S.") for each in messages if each.reply]


def info(world: World) -> Any:
    return world.request("CONSUMER.INFO.S.c")


def refusal(world: World, metadata: dict[str, str], **config: Any) -> Any:
    fields = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": HOUR, **config}
    body = {"stream_name": "S", "config": {**fields, "metadata": metadata}}
    return world.request("CONSUMER.CREATE.S.c", body)["error"]


@pytest.mark.parametrize(
    ("metadata", "config", "reason"),
    [
        *(({ORDER: each}, {}, "must be turns") for each in ("", "Turns", "priority")),
        ({PRIORITIES: "a"}, {}, "require each other"),
        ({PRIORITY_TOKEN: "3"}, {}, "require each other"),
        ({**RANKS, TOKENS: "2"}, {}, f"requires {LIMIT} or {ORDER}"),
        *(
            ({**RANKS, PRIORITIES: each}, {}, "1 to 8 different tokens")
            for each in ("", "a,", "a,a", "a.b", "*", ">", "a b", "1,2,3,4,5,6,7,8,9")
        ),
        *(({**RANKS, PRIORITY_TOKEN: each}, {}, "1 to 16") for each in ("", "0", "17", "2,3")),
        (TURNS, {"ack_policy": "all"}, f"{ORDER} requires the ack policy explicit"),
        (RANKS, {"ack_policy": "none"}, f"{PRIORITIES} requires the ack policy explicit"),
        (RANKS, {"deliver_policy": "last_per_subject", "filter_subject": "S.>"}, "last_per"),
        (TURNS, {"replay_policy": "original"}, "original"),
    ],
)
def test_refusal_names_the_reason(
    world: World, metadata: dict[str, str], config: dict[str, Any], reason: str
) -> None:
    world.stream()
    error = refusal(world, metadata, **config)
    assert (error["err_code"], reason in error["description"]) == (10052, True)


@pytest.mark.parametrize(
    ("metadata", "expected"),
    [
        ({}, [1, 2, 3, 4, 5, 6, 7, 8, 9]),
        (TURNS, [1, 4, 9, 2, 6, 3, 8, 5, 7]),
        (RANKS, [5, 7, 8, 2, 3, 4, 1, 6, 9]),
        (BOTH, [5, 8, 7, 2, 4, 3, 1, 6, 9]),
    ],
)
@pytest.mark.parametrize("way", ["batch", "single", "push", "headers", "filters"])
def test_order(queue: World, metadata: dict[str, str], expected: list[int], way: str) -> None:
    config: dict[str, Any] = {
        "push": {"deliver_subject": "work"},
        "headers": {"headers_only": True},
        "filters": {"filter_subjects": ["S.a.*", "S.b.*", "S.c"]},
    }.get(way, {})
    got = queue.listen("work")
    jobs = "a.odd a.bulk a.bulk b.bulk a.urgent b.other a.urgent b.urgent c"
    fill(queue, jobs.split(), metadata, **config)
    for _ in range(0 if way == "push" else 9):
        got += fetch(queue, 1) if way == "single" else fetch_together(queue)
    assert sequences(got) == expected


@pytest.mark.parametrize(("metadata", "deliveries"), [(TURNS, 20), (RANKS, 10), (BOTH, 10)])
def test_ten_jobs_overtake_a_flood(queue: World, metadata: dict[str, str], deliveries: int) -> None:
    fill(queue, ["flood.bulk"] * 10_000 + ["small.urgent"] * 10, metadata)
    assert names(fetch_together(queue, deliveries)).count("small.urgent") == 10
    assert len(fetch(queue, 500)) == 500, "a key that is alone gets all"


def test_info_has_the_backlog_of_each_priority_and_the_keys(queue: World) -> None:
    fill(queue, ["a.bulk", "b.odd", "a.urgent", "a.urgent"], BOTH)
    fetch(queue, 1)
    state = info(queue)
    counts = [(each["name"], each["num_pending"]) for each in state["priorities"]]
    assert counts == [("urgent", 1), ("normal", 0), ("bulk", 1), ("", 1)]
    assert state["waiting_keys"]["longest"] == [
        {"key": "a", "num_pending": 2, "num_ack_pending": 1, "next_seq": 4},
        {"key": "b", "num_pending": 1, "num_ack_pending": 0, "next_seq": 2},
    ]
    assert (state["num_pending"], state["ack_floor"]["stream_seq"]) == (3, 0)


def test_a_due_retry_goes_first_and_ends_as_a_dead_letter(queue: World) -> None:
    queue.stream("DEAD", "dead")
    fill(queue, ["a.bulk"], {**BOTH, DELAYS: "5s", SUBJECT: "dead"}, max_deliver=2)
    queue.send(fetch(queue)[0].reply, b"-NAK")
    for _ in range(2):
        queue.publish("S.b.urgent")
    assert names(fetch(queue, 1)) == ["b.urgent"]
    queue.advance(5)
    got = fetch(queue)
    assert names(got) == ["a.bulk", "b.urgent"]
    queue.send(got[0].reply, b"-NAK")
    assert queue.request("STREAM.INFO.DEAD")["state"]["messages"] == 1


def test_a_paused_consumer_sorts(queue: World) -> None:
    fill(queue, ["a.bulk"], RANKS, pause_until="2200-01-01T00:00:00Z")
    queue.publish("S.a.urgent")
    assert (fetch(queue), info(queue)["sorting"]["num_unsorted"]) == ([], 0)
    queue.request("CONSUMER.PAUSE.S.c", {})
    assert sequences(fetch(queue)) == [2, 1]


def test_the_limit_counts_all_priorities_of_a_key(queue: World) -> None:
    fill(queue, ["a.bulk", "a.urgent", "b.bulk", "a.urgent"], {**RANKS, LIMIT: "1", TOKENS: "2"})
    got = fetch(queue)
    assert sequences(got) == [2, 3]
    assert drain(queue, got) == [4, 1]


def test_each_order_is_switched_on_and_off_with_a_backlog(queue: World) -> None:
    fill(queue, ["a.bulk"] * 9 + ["b.bulk"] * 9 + ["a.urgent"] * 3 + ["b.urgent"], {})
    for metadata, expected in [
        (TURNS, [1, 10]),
        (BOTH, [19, 22]),
        (TURNS, [2, 11]),
        ({}, [3, 4]),
        (RANKS, [20, 21, 5]),
        ({}, [6, 7, 8, 9, *range(12, 19)]),
    ]:
        queue.consumer(metadata=metadata, ack_wait=HOUR)
        got = fetch(queue, len(expected))
        assert sequences(got) == expected
        for job in got:
            queue.send(job.reply)
    queue.advance(1)
    assert (consumer_of(queue).sender.keys, standing(queue)["ack_floor"]) == (None, (22, 22))


def test_floor_stays_below_pending_jobs_of_a_removed_order(tmp_path: Path) -> None:
    server = Restartable("file-restart", tmp_path)
    fill(server.world, ["a.bulk", "a.normal", "a.urgent"], RANKS)
    got = fetch(server.world)
    server.world.consumer(ack_wait=HOUR)
    world, floors = server.interrupt(), []
    for at in (0, 2, 1):
        world.send(got[at].reply)
        floors.append(standing(world)["ack_floor"][1])
    world.close()
    assert floors == [0, 1, 3]


@pytest.mark.parametrize("metadata", [TURNS, RANKS])
def test_entries_are_refused_while_an_earlier_release_can_lead(
    queue: World, metadata: dict[str, str]
) -> None:
    account = queue.jetstream.accounts["A"]
    account.level = LEVEL_6
    for _ in ("creation", "update"):
        assert "cluster level 7" in refusal(queue, metadata)["description"]
        queue.consumer(ack_wait=HOUR)
    account.level = LEVEL_7
    queue.consumer(metadata=metadata, ack_wait=HOUR)
    # a server that has restarted may assume a lower level for a while
    account.level = LEVEL_6
    queue.consumer(metadata=metadata, ack_wait=2 * HOUR)
    config, archive = queue.request("STREAM.INFO.S")["config"], back_up(queue)[0]
    queue.request("STREAM.DELETE.S")
    assert "cluster level 7" in str(restore(queue, archive, config, 100_000))


def test_updates_that_cannot_keep_the_lines_are_refused(
    queue: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_order, "MOST_LINES", 2)
    fill(queue, ["a.bulk", "b.bulk", "c.bulk"], RANKS)
    assert "more than 2 keys wait" in refusal(queue, BOTH)["description"]
    monkeypatch.undo()
    queue.consumer(metadata=BOTH, ack_wait=HOUR)
    assert f"{TOKENS} can not be" in refusal(queue, {**BOTH, TOKENS: "1"})["description"]
    assert sequences(fetch(queue)) == [1, 2, 3]


@pytest.mark.parametrize("is_mended", [True, False])
@pytest.mark.parametrize("kind", BREAKS)
def test_marks_from_before_the_first_delivery_are_kept(
    kind: str, is_mended: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def store_mark(progress: Progress, seq: int) -> None:
        progress._store.delivered(progress.consumer_seq, seq, progress.marks[seq], 1)

    if not is_mended:
        monkeypatch.setattr(Progress, "store_mark", store_mark)
    monkeypatch.setattr(key_progress, "_MOST_UNSTORED", 2)
    server = Restartable(kind, tmp_path, retention="workqueue")
    fill(server.world, "abcdabcd", TURNS)
    server.world.request("STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True})
    for _ in range(2):
        server.world.advance(1)
        server.interrupt()
    assert standing(server.world)["delivered"] == (0, 8) or not is_mended
    is_complete = sorted(sequences(fetch(server.world))) == [*range(2, 9)]
    server.world.close()
    assert is_complete == (is_mended or kind not in ("file-restart", "file-crash"))


@pytest.mark.parametrize("is_ordered", [True, False])
def test_no_state_of_the_store_between_two_calls_skips_a_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_ordered: bool
) -> None:
    def delivered(store: FileConsumer, *arguments: int) -> None:
        write(store, *arguments)
        kept = store.progress()
        marks = [seq for seq, each in kept.pending.items() if is_mark(each.time)]
        for seq in {*range(1, kept.delivered[1] + 1)} - {*kept.pending}:
            if not any(mark < seq and jobs[mark - 1] == jobs[seq - 1] for mark in marks):
                skipped.append(seq)

    jobs, skipped = "aaaaaabbbbcc", list[int]()
    write, record = FileConsumer.delivered, Progress.delivered_unordered
    monkeypatch.setattr(FileConsumer, "delivered", delivered)
    if not is_ordered:
        monkeypatch.setattr(
            Progress,
            "delivered_unordered",
            lambda own, seqs, _, *rest: record(own, seqs, (), *rest),
        )
    server = Restartable("file-crash", tmp_path)
    fill(server.world, jobs, TURNS)
    assert len(fetch_together(server.world, 7) + fetch_together(server.world)) == len(jobs)
    is_batched = consumer_of(server.world).sender._compiled is not None
    server.world.close()
    assert bool(skipped) == (is_batched and not is_ordered)


def test_a_stream_starts_before_its_consumer_has_loaded_the_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def resume(consumer: Consumer, begin: Any = Consumer.resume) -> Any:
        yield from begin(consumer)
        counted.append(consumer.sender.keys.left)

    server, counted = Restartable("file-restart", tmp_path), list[int]()
    fill(server.world, ["a.bulk"] * 500 + ["b.urgent"] * 2, BOTH)
    assert sequences(fetch(server.world, 1)) == [501]
    monkeypatch.setattr(Consumer, "resume", resume)
    world = server.interrupt()
    assert (counted, sequences(fetch(world, 2))) == ([0], [502, 1])
    world.close()


@pytest.mark.parametrize("is_loaded", [True, False])
def test_the_search_for_finished_jobs_after_a_start_passes_over_the_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_loaded: bool
) -> None:
    def acknowledged(retention: Retention, seq: int, ask: Any = Retention.acknowledged) -> None:
        asked.append(seq)
        ask(retention, seq)

    server, asked = Restartable("file-restart", tmp_path, retention="workqueue"), list[int]()
    fill(server.world, ["a.bulk"] * 500 + ["b.urgent"], BOTH)
    assert sequences(fetch(server.world, 1)) == [501]
    world = server.interrupt()
    monkeypatch.setattr(Retention, "acknowledged", acknowledged)
    if not is_loaded:
        consumer_of(world).sender.keys.purged()
    world.advance(10)
    assert bool(asked) != is_loaded
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 501
    world.close()


@pytest.mark.parametrize("api", ["INFO", "MSG.NEXT"])
def test_requests_wait_until_the_lines_are_loaded(queue: World, api: str) -> None:
    fill(queue, [f"{number}.bulk" for number in range(3000)] + ["a.urgent"], BOTH)
    consumer = consumer_of(queue)
    consumer.sender.keys.purged()
    body = b'{"batch":1,"no_wait":true}' * (api != "INFO")
    (answer,) = queue.send(f"$JS.API.CONSUMER.{api}.S.c", body)
    if api == "INFO":
        assert [each["num_pending"] for each in answer.json["priorities"]] == [1, 0, 3000, 0]
    else:
        assert sequences([answer]) == [3001]


def test_the_answer_to_an_update_counts_all_lines(queue: World) -> None:
    fill(queue, [f"{number}.bulk" for number in range(3000)], TURNS)
    state = queue.consumer(metadata=BOTH, ack_wait=HOUR)
    assert state["waiting_keys"]["num_keys"] == state["priorities"][2]["num_pending"] == 3000


def test_jobs_are_delivered_while_a_backlog_is_sorted(
    queue: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_order, "_TOGETHER", 4)
    fill(queue, [], RANKS)
    got, steps = queue.pull({"batch": 1000}), []
    keys = consumer_of(queue).sender.keys
    sort = keys.sort
    monkeypatch.setattr(keys, "sort", lambda: steps.append((keys._cursor.left, len(got))) or sort())
    # the deliveries of one turn
    monkeypatch.setattr("pubsub.jetstream.consumers.delivery._AT_ONCE", 32)
    for _ in range(300):
        queue.client().publish(b"S.a.bulk", b"")
    queue.publish("S.a.urgent")
    assert len(got) == 301
    assert sequences(got)[0] == 1
    assert (301 - 32, 32) in steps, "a step sorts eight parts, and these go out before the next"


@pytest.mark.parametrize("cause", ["lines", "budget"])
def test_beyond_the_bound_jobs_get_their_places_in_the_order_of_arrival(
    queue: World, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    fill(queue, "aabbcde", {})
    monkeypatch.setattr(sorted_order, "MOST_LINES" if cause == "lines" else "_FEWEST_LINES", 2)
    if cause == "budget":
        queue.jetstream.accounts["A"].memory.configure(1, 1)
    queue.consumer(metadata=TURNS, ack_wait=HOUR)
    state = info(queue)
    assert state["sorting"] == {"num_unsorted": 3, "at_limit": True}
    assert (state["waiting_keys"]["num_keys"], state["num_pending"]) == (2, 7)
    assert sequences(fetch(queue)) == [1, 3, 2, 4, 5, 6, 7]
    assert info(queue)["sorting"] == {"num_unsorted": 0, "at_limit": False}


def test_the_bound_shows_once_in_the_log_and_in_the_health_while_it_lasts(
    queue: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_order, "MOST_LINES", 2)
    fill(queue, "ab", TURNS)
    assert not queue.jetstream.problems()
    for _ in range(2):
        with capturedLogs() as events:
            for key in "abcdef":
                queue.publish(f"S.{key}")
            (problem,) = map(classified, queue.jetstream.problems())
            assert (problem.condition.name, problem.stream) == ("limit_reached", "S")
            assert problem.text.startswith("consumer c: it has 2 lines")
            assert names(fetch(queue))[-1] == "f"
        assert ["S > c: it has 2 lines" in formatEvent(each) for each in events] == [True]
        assert not queue.jetstream.problems()


def test_keys_without_room_keep_no_other_key_out(
    queue: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_order, "MOST_LINES", 2)
    fill(queue, "aabbccdde", {**TURNS, LIMIT: "1"})
    assert names(fetch(queue)) == [*"abcde"]


def test_the_budget_counts_the_lines(queue: World) -> None:
    budget = queue.jetstream.accounts["A"].memory
    budget.configure(2**40, 2**39)
    fill(queue, [f"tenant{number % 1000}.bulk" for number in range(5000)], {})
    before = budget.used
    tracemalloc.start()
    queue.consumer(metadata=BOTH, ack_wait=HOUR)
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert 0.7 < (budget.used - before) / taken < 1.5
    queue.request("CONSUMER.DELETE.S.c")
    assert budget.used == before
