"""The rows for the features of streams. In each, the stored data stays the same."""

from __future__ import annotations

from pubsub.jetstream.store.files.commit import SETTLED
from tests.simulation.memory.app import DAY, EACH, FIRST, SECOND, App

_TTL = "Nats-TTL: 24h"


def _bucket(app: App, **config: object) -> None:
    """A stream whose first message outlives the others."""
    app.stream(**{"max_msgs_per_subject": 1, "allow_msg_ttl": True, **config})
    app.put(range(1), "Nats-TTL: 23h", subject="S.first")


def overwritten_keys_with_a_ttl(app: App) -> None:
    _bucket(app)
    for numbers in app.rounds():
        app.put(numbers, _TTL)


def overwritten_keys_that_never_expire(app: App) -> None:
    _bucket(app, max_age=DAY)
    for numbers in app.rounds():
        app.put(numbers, "Nats-TTL: never")


def keys_that_expire_and_leave_markers(app: App) -> None:
    _bucket(app, subject_delete_marker_ttl=SECOND)
    for numbers in app.rounds():
        app.put(numbers, "Nats-TTL: 1s", subject="S.{n}")
        app.cluster.advance(1)


def max_age_and_ids(app: App) -> None:
    app.stream(max_age=SECOND // 5, duplicate_window=SECOND // 10)
    for numbers in app.rounds():
        for _ in range(2):
            app.put(numbers, "Nats-Msg-Id: {n}", subject="S.{n}")
        app.cluster.advance(0.25)


def ids_of_removed_messages(app: App) -> None:
    app.stream(max_msgs=1, duplicate_window=SECOND // 10)
    for numbers in app.rounds():
        app.put(numbers, "Nats-Msg-Id: {n}")
        app.cluster.advance(0.15)


def limits_with_new_subjects(app: App) -> None:
    app.stream(max_msgs=EACH, max_bytes=10_000, max_msgs_per_subject=2, compression="s2")
    for numbers in app.rounds():
        app.put(numbers, subject="S.{n}.a.{n}")
        app.api([("STREAM.INFO.S", {"subjects_filter": f"S.{numbers[0]}.*.*"})])


def many_blocks_of_messages(app: App) -> None:
    _bucket(app)
    for numbers in app.rounds(2050):
        for n in numbers[1:]:
            app.client.connection.publish(f"S.{n % EACH}")
        app.put(numbers[:1])


def expected_sequences_and_rejected_messages(app: App) -> None:
    app.stream(max_msgs_per_subject=1, max_msgs=EACH, discard="new")
    seqs = [0] * EACH
    for numbers in app.rounds():
        expected = [f"Nats-Expected-Last-Subject-Sequence: {seq}" for seq in seqs]
        seqs = [a["seq"] for a in app.must((f"S.{k}.a", b"", h) for k, h in enumerate(expected))]
        pattern = "Nats-Expected-Last-Subject-Sequence-Subject: S.{}.*"
        refused = app.ask(
            (
                f"S.{n}.a",
                b"",
                f"Nats-Msg-Id: {n}",
                "Nats-Expected-Last-Subject-Sequence: 0",
                pattern.format(n),
            )
            for n in numbers
        )
        assert all("error" in each.json for each in refused)


def replaced_schedules(app: App) -> None:
    app.stream(allow_msg_schedules=True, allow_msg_ttl=True)
    target = "Nats-Schedule-Target: S.target"
    app.put(range(1), "Nats-Schedule: @every 23h", target, subject="S.first")
    for numbers in app.rounds():
        app.put(numbers, "Nats-Schedule: @every 24h", target)


def schedules_that_fire(app: App) -> None:
    _bucket(app, allow_msg_schedules=True)
    more = "Nats-Schedule-Target: S.target.{key}", "Nats-Schedule-TTL: 24h"
    app.put(range(EACH), "Nats-Schedule: @every 1s", *more)
    for numbers in app.rounds():
        app.put(numbers, "Nats-Schedule: @at 2001-01-01T00:00:00Z", *more, subject="S.{n}")
        app.cluster.advance(0.5)


def counters(app: App) -> None:
    app.stream(allow_msg_counter=True, max_msgs_per_subject=1)
    for numbers in app.rounds():
        app.must((f"S.{n % EACH}", b"", "Nats-Incr: +1") for n in numbers)


def atomic_batches(app: App) -> None:
    _bucket(app, allow_atomic=True)
    for numbers in app.rounds():
        first = "Nats-Batch-Id: {}", "Nats-Batch-Sequence: 1", _TTL
        app.must((f"S.{n % EACH}", b"", *(h.format(n) for h in first)) for n in numbers)
        # every other one has a gap, and is abandoned
        ends = [(f"Nats-Batch-Id: {n}", f"Nats-Batch-Sequence: {2 + n % 2}") for n in numbers]
        answers = app.ask(("S.end", b"", *end, "Nats-Batch-Commit: 1") for end in ends)
        assert sum("error" in each.json for each in answers) == EACH // 2


def fast_batches(app: App) -> None:
    app.stream(allow_batched=True, max_msgs=EACH)
    got = app.client.listen("fast.>")
    for numbers in app.rounds():
        for n in numbers:
            app.client.connection.publish("S.a", reply=f"fast.{n}.10.fail.1.0.$FI")
            app.client.connection.publish("S.a", reply=f"fast.{n}.10.fail.2.2.$FI")
        assert sum(each.json.get("count") == 2 for each in app.take(got, 2 * EACH)) == EACH


def rollups(app: App) -> None:
    app.stream(allow_rollup_hdrs=True, allow_msg_ttl=True)
    for numbers in app.rounds():
        app.put(numbers, _TTL, "Nats-Rollup: sub", subject="S.{n}")
        app.put(numbers[:1], _TTL, "Nats-Rollup: all")


def purges_and_deletions(app: App) -> None:
    _bucket(app)
    for numbers in app.rounds():
        seqs = app.put(numbers, _TTL, subject="S.{n}.a")
        app.api(("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True}) for seq in seqs[:5])
        app.api(("STREAM.PURGE.S", {"filter": f"S.{n}.*"}) for n in numbers[5:])


def a_purge_after_all_messages(app: App) -> None:
    app.stream(allow_msg_ttl=True)
    for count, numbers in enumerate(app.rounds(), 1):
        app.put(numbers, _TTL, subject="S.{n}")
        if count in (FIRST, 10 * FIRST):
            app.api([("STREAM.PURGE.S", {})])


def interest_retention(app: App) -> None:
    app.stream(retention="interest", allow_msg_ttl=True)
    app.consumer(filter_subject="S.a.>")
    for numbers in app.rounds():
        app.put(numbers, _TTL, subject="S.a.{n}")
        app.put(numbers, _TTL, subject="S.unwanted.{n}")
        app.answer(app.pull())


def mirrors_and_sources(app: App) -> None:
    transform = {"src": "S.>", "dest": "T.>"}
    source = {"name": "S", "subject_transforms": [transform]}
    # One at a time, since the noise of three streams' heaps and segments would add up.
    for origin in {"mirror": {"name": "S"}}, {"sources": [source]}:
        _bucket(app)
        app.stream("T", max_msgs_per_subject=1, allow_msg_ttl=True, **origin)
        app.cluster.advance(1)
        for numbers in app.rounds():
            last = app.put(numbers, _TTL)[-1]
            app.cluster.advance(0.02)
        assert app.api([("STREAM.INFO.T", b"")])[0]["state"]["last_seq"] == last
        app.api((f"STREAM.DELETE.{name}", b"") for name in "TS")


def republishing(app: App) -> None:
    app.stream(max_msgs=EACH, republish={"src": ">", "dest": "out.>"})
    got = app.client.listen("out.>")
    for numbers in app.rounds():
        app.put(numbers, subject="S.{n}")
        app.take(got, EACH)


def direct_gets(app: App) -> None:
    app.stream(max_msgs=EACH, allow_direct=True)
    for numbers in app.rounds():
        seqs = app.put(numbers, subject="S.{n}.a")
        app.cluster.advance(0.02)
        app.ask((f"$JS.API.DIRECT.GET.S.S.{n}.a", b"") for n in numbers)
        app.api(("STREAM.MSG.GET.S", {"seq": seq}) for seq in seqs)
        several = {"multi_last": [f"S.{numbers[0]}.*"]}, {"seq": seqs[-1], "batch": 5}
        app.ask([("$JS.API.DIRECT.GET.S", body) for body in several], 4)


def streams_that_come_and_go(app: App) -> None:
    # The file store refers to a stream for up to two such periods after its last commit.
    for numbers in app.rounds(1, rest=2 * SETTLED):
        name = f"S{numbers[0]}"
        app.stream(name, allow_msg_ttl=True)
        app.client.consumer("c", name)
        app.put(numbers, _TTL, subject=f"{name}.a")
        app.api([(f"STREAM.UPDATE.{name}", app.config(name, allow_msg_ttl=True, max_msgs=5))])
        app.api([(f"STREAM.DELETE.{name}", b"")])


def requests_for_missing_streams(app: App) -> None:
    for numbers in app.rounds():
        for api in ("STREAM.INFO.S{}", "STREAM.DELETE.S{}", "CONSUMER.INFO.S{}.c"):
            app.ask((f"$JS.API.{api.format(n)}", b"") for n in numbers)


def changes_of_the_leader(app: App) -> None:
    _bucket(app)
    app.consumer()
    for numbers in app.rounds():
        app.put(numbers, _TTL)
        if len(app.cluster.machines) > 1:
            wanted = {"preferred": f"n{numbers[0] // EACH % 3 + 1}"}
            app.ask([("$JS.API.STREAM.LEADER.STEPDOWN.S", {"placement": wanted})])
            app.cluster.leader_of()
