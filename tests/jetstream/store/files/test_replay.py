"""The entries that a live stream writes give its whole state, after each commit.

:mod:`tests.jetstream.store.files.following` does the comparison. The histories with names show that
each kind of step has its effect; Hypothesis combines the same steps.
"""

from __future__ import annotations

import os
import subprocess
import sys
from typing import Any

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.placed import segment_of
from tests.jetstream.store.files.following import Disagreement, scene
from tests.jetstream.store.files.replaying import (
    _CONFIGS,
    _CONSUMERS,
    _HISTORIES,
    EVERY_SECOND,
    MIRROR,
    ONCE,
    SECOND,
    SOURCE,
    Step,
    play,
)
from tests.support.thorough import THOROUGH, rounds

pytestmark = pytest.mark.usefixtures("backend")


# messages

#: The configuration, the steps, and the sequences that remain.
REMOVALS: dict[str, tuple[dict[str, Any], list[Step], list[int]]] = {
    "max_msgs": ({"max_msgs": 2}, [("publish", "abc"), ("publish", "a")], [3, 4]),
    "max_bytes": ({"max_bytes": 300}, [("publish", "abcd", "", 100)], [3, 4]),
    "max_msgs_per_subject": ({"max_msgs_per_subject": 1}, [("publish", "abbcb")], [1, 4, 5]),
    "discard new": (
        {"max_msgs": 2, "discard": "new", "allow_msg_schedules": False},
        [("publish", "abc")],
        [1, 2],
    ),
    "first_seq": ({"first_seq": 4095, "max_msgs": 2}, [("publish", "abc")], [4096, 4097]),
    "purge": ({}, [("publish", "abc"), ("purge", {}), ("publish", "a")], [4]),
    "purge of a subject": ({}, [("publish", "abab"), ("purge", {"filter": "S.b"})], [1, 3]),
    "purge that keeps": ({}, [("publish", "abab"), ("purge", {"keep": 1})], [4]),
    "purge beyond the end": (
        {},
        [("publish", "a"), ("purge", {"seq": 9}), ("publish", "a")],
        [10],
    ),
    "delete": ({}, [("publish", "abc"), ("delete", 1)], [1, 3]),
    "erase": ({}, [("publish", "abc"), ("delete", 1, True)], [1, 3]),
    "rollup of a subject": ({}, [("publish", "abb"), ("publish", "b", "Nats-Rollup: sub")], [1, 4]),
    "rollup of all": ({}, [("publish", "abb"), ("publish", "b", "Nats-Rollup: all")], [4]),
    "max_age": (
        {"max_age": 2 * SECOND},
        [("publish", "ab"), ("wait", 1.5), ("publish", "c"), ("wait", 1.0)],
        [3],
    ),
    "TTL": ({}, [("publish", "a"), ("publish", "b", "Nats-TTL: 1s"), ("wait", 1.5)], [1]),
    "delete marker": (
        {"max_age": 2 * SECOND, "subject_delete_marker_ttl": 5 * SECOND},
        [("publish", "a"), ("wait", 2.5)],
        [2],
    ),
    "update": ({}, [("publish", "abc"), ("update", {"max_msgs": 1})], [3]),
    "atomic batch": ({}, [("atomic_batch", "abc"), ("atomic_batch", "ab", "", "")], [1, 2, 3]),
    "fast batch": ({"max_msgs": 3}, [("fast_batch", "abcde")], [3, 4, 5]),
    "repeated schedule": ({}, [("publish", "s", EVERY_SECOND), *[("wait", 1.0)] * 2], [1, 2, 3]),
    "single schedule": ({}, [("publish", "s", ONCE), ("wait", 2.5)], [2]),
    "work queue": (
        {"retention": "workqueue"},
        [("consumer", "c", {}), ("publish", "abc"), ("pull", "c", 3), ("answer", "+ACK", [1])],
        [1, 3],
    ),
    "interest": (
        {"retention": "interest"},
        [
            ("consumer", "c", {"filter_subject": "S.a"}),
            ("publish", "abaa"),
            ("pull", "c", 1),
            ("answer", "+ACK", [0]),
        ],
        [3, 4],
    ),
}


@pytest.mark.parametrize("name", REMOVALS)
def test_entries_give_the_remaining_messages(name: str) -> None:
    config, steps, remaining = REMOVALS[name]
    with scene(config) as live:
        play(live, steps)
        live.wait(0.1)
        assert live.follower().seqs == remaining


def test_entries_give_the_ids_of_removed_messages() -> None:
    with scene({"max_msgs": 1}) as live:
        play(live, [("publish", "a", "Nats-Msg-Id: first"), ("publish", "b")])
        kept = live.follower().contents.consumers.all
        assert any(b"first" in pages for pages, _ in kept.values())
        play(live, [("restart",), ("publish", "a", "Nats-Msg-Id: first")])
        assert live.answers[-1].json == {"stream": "S", "seq": 1, "duplicate": True}


def test_entries_give_the_totals_of_counters() -> None:
    with scene({}) as live:
        play(live, [("count", "ab", 5), ("count", "a", -2)])
        assert live.follower("C").load(3).payload == b'{"val":"3"}'


def test_entries_give_the_messages_of_mirrors_and_the_positions_of_sources() -> None:
    with scene({}) as live:
        play(live, [("publish", "abc"), ("delete", 1), ("create", "M", MIRROR)])
        play(live, [("create", "T", SOURCE), ("wait", 1.0), ("publish", "d"), ("wait", 1.0)])
        assert live.follower("M").seqs == [1, 3, 4]
        source = live.follower("T")
        (position,) = {*source.contents.consumers.all} - {"stream.epochs"}
        assert (source.seqs, source.progress(position).delivered) == ([1, 2, 3], (4, 3))


# consumers

DELIVERED = [("consumer", "c", {"max_deliver": 2}), ("publish", "abc"), ("pull", "c", 3)]
#: The steps after ``DELIVERED``, the pending messages, and the counts of deliveries.
PROGRESS: dict[str, tuple[list[Step], list[int], dict[int, int]]] = {
    "delivery": ([], [1, 2, 3], {}),
    "ACK": ([("answer", "+ACK", [0, 2])], [2], {}),
    "TERM": ([("answer", "+TERM", [1])], [1, 3], {}),
    "NAK": ([("answer", "-NAK", [1]), ("pull", "c", 1)], [1, 2, 3], {2: 2}),
    "ack_wait": ([("wait", 2.5), ("pull", "c", 1)], [1, 2, 3], {1: 2}),
    "max_deliver": ([("answer", "-NAK", [0]), ("pull", "c", 1)] * 2, [1, 2], {3: 2}),
    "removal": ([("delete", 1)], [1, 3], {}),
    "reset": ([("request", "CONSUMER.RESET.S.c", {"seq": 3}), ("pull", "c", 3)], [3], {}),
}


@pytest.mark.parametrize("name", PROGRESS)
def test_entries_give_the_progress(name: str) -> None:
    steps, pending, counts = PROGRESS[name]
    with scene({}) as live:
        play(live, [*DELIVERED, *steps, ("wait", 0.1)])
        progress = live.follower().progress()
        assert (sorted(progress.pending), dict(progress.redelivered.items())) == (pending, counts)


# segments


@pytest.mark.parametrize("in_steps", [False, True])
def test_entries_give_the_state_while_segments_begin_and_go(in_steps: bool) -> None:
    with scene({"max_msgs_per_subject": 1}, in_steps=in_steps) as live:
        play(live, [*DELIVERED, *[("publish", "xxy", "", 400)] * 12, ("wait", 1.0)])
        follower = live.follower()
        segments = len({segment_of(place) for place, _ in follower.writes})
        assert segments > 4
        assert live.seen["rename new"], "no segments were joined"
        assert (follower.seqs, sorted(follower.progress().pending)) == (
            [1, 2, 3, 38, 39],
            [1, 2, 3],
        )
        # a checkpoint in steps divides the progress of three messages into changes; the record of
        # the epochs has an empty progress in each segment after the first
        assert (follower.kinds[records.PROGRESS] - (segments - 1) < segments) == in_steps
        play(live, [("restart", True), ("purge", {}), ("wait", 1.0), ("wait", 1.0)])
        assert not any(path.endswith("00000001.log") for path in live.disk.tree)


def test_entries_give_the_place_of_a_message_to_erase() -> None:
    with scene({}) as live:
        play(live, [("publish", "abc")])
        follower = live.follower()
        place, secret = follower.contents.index.place_of(2), follower.load(2).payload
        play(live, [("delete", 1, True)])
        assert follower.contents.erased == [(2, place)]
        assert not any(file and secret in file.data for file in live.disk.tree.values())


# failed commits


@pytest.mark.parametrize("part", [0, 50])
def test_failed_write_leaves_no_trace_but_the_progress(part: int) -> None:
    with scene({"max_msgs": 3}) as live:
        play(live, [*DELIVERED, ("wait", 0.1), ("fail_writes", 100, part), ("answer", "+ACK", [0])])
        play(live, [("publish", "de")])
        assert "error" in live.answers[-1].json
        assert live.seen["revert"]
        play(live, [("fail_writes", 0), ("publish", "f")])
        follower = live.follower()
        assert (follower.seqs, sorted(follower.progress().pending)) == ([2, 3, 4], [2])
        assert follower.load(4).subject == b"S.f"


def test_failed_sync_returns_to_the_synced_entries() -> None:
    with scene({"max_msgs": 3}) as live:
        play(live, [*DELIVERED, ("fail_sync", "de")])
        assert "error" in live.answers[-1].json
        assert (live.seen["reload"], live.seen["restart"]) == (1, 1)


# the negative control

#: A history that needs each kind of entry, and the difference without that kind.
NEEDED: dict[int, tuple[list[Step], str]] = {
    records.MESSAGE: ([("publish", "a")], "numbers"),
    records.SKIPPED: ([("publish", "a"), ("purge", {"seq": 9})], "numbers"),
    records.REMOVED: ([("publish", "abc"), ("delete", 1)], "numbers"),
    records.ERASED: ([("publish", "abc"), ("delete", 1, True)], "numbers"),
    records.FLOOR: ([("publish", "abc"), ("delete", 0)], "numbers"),
    records.STREAM: ([("update", {"max_msgs": 9})], "stream"),
    records.CONSUMER: ([("consumer", "c", {})], "consumers"),
    records.CONSUMER_REMOVED: ([*DELIVERED, ("request", "CONSUMER.DELETE.S.c")], "consumers"),
    records.PROGRESS: ([*DELIVERED, ("request", "CONSUMER.RESET.S.c", {"seq": 3})], "progress"),
    records.PROGRESS_CHANGED: ([*DELIVERED, ("wait", 0.1)], "progress"),
    records.SYNCED: ([("publish", "a", "", 5000), ("publish", "a")], "the synced part"),
    records.GROUP: ([("atomic_batch", "ab")], "atomic batches"),
}


def test_the_control_has_every_kind_of_entry() -> None:
    kinds = [kind for kind in range(256) if records._candidate.match(bytes([kind]) + bytes(24))]
    # ``test_held.py`` has the control for the entries of replicas
    assert sorted([*NEEDED, records.APPLIED]) == kinds


@pytest.mark.parametrize("kind", NEEDED)
def test_comparison_fails_without_one_kind_of_entry(kind: int) -> None:
    steps, difference = NEEDED[kind]
    with scene({}) as live:
        play(live, steps)
    with pytest.raises(Disagreement, match=f"commit, {difference} of S"), scene({}, kind) as live:
        play(live, steps)


# random histories


@settings(
    max_examples=rounds(30, 200),
    derandomize=not THOROUGH,
    # shrinking a history takes longer than a test may
    phases=[Phase.reuse, Phase.generate],
)
@given(_CONFIGS, _CONSUMERS, _HISTORIES, st.booleans(), st.booleans())
def any_history(
    config: dict[str, Any],
    consumer: dict[str, Any],
    history: list[tuple[Step, int | None]],
    in_runs: bool,
    in_steps: bool,
) -> None:
    with scene(config, in_runs=in_runs, in_steps=in_steps) as live:
        play(live, [("consumer", "c", consumer)])
        for (name, *arguments), turns in history:
            getattr(live, name)(*arguments)
            if turns is None:
                live.world.advance()
            for _ in range(turns or 0):
                live.turn()
                live.check()
            live.check()


def test_entries_give_the_state_after_any_history() -> None:
    # pytest-twisted cannot run a test of Hypothesis once for each backend
    any_history()


@pytest.mark.parametrize("backend", ["python"], indirect=True)
@pytest.mark.skipif(not COMPILED, reason="these tests have just run without compiled code")
@pytest.mark.slow
def test_all_this_holds_without_any_compiled_code() -> None:
    """With the Python router, the index and the progress of consumers are still compiled."""
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-k", "python", __file__],
        env={**os.environ, "PUBSUB_NO_EXTENSIONS": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
