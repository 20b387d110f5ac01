"""A compiled run of entries has the same effect as each of them in Python."""

from __future__ import annotations

import struct
from random import Random

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.placed import place_at
from pubsub.jetstream.store.files.replay import Contents

pytestmark = pytest.mark.skipif(not COMPILED, reason="not compiled: pip install -e .")

START = place_at(1, 0)


def make_log(random: Random, *, skips: bool = False) -> bytes:
    """A consumer, and then the entries of ordinary commits.

    :param skips: whether marks may name later sequences than those of the messages.
    """
    data, seq = bytearray(), 0
    records.add_record(data, records.CONSUMER, 0, 0, 0, b"c")
    kinds = (records.MESSAGE, records.SYNCED, records.PROGRESS_CHANGED, records.APPLIED)
    for entry in range(1, 30):
        kind = random.choice(kinds)
        seq += kind == records.MESSAGE or (skips and kind == records.SYNCED)
        progress = struct.pack("<9Q", entry, seq, 0, 0, 1, entry, entry, 5, 1)
        fields = {
            records.MESSAGE: (seq, entry, b"a", b"", b"text"),
            records.SYNCED: (1, random.choice((9, len(data))), b"", b"", records.pack_number(seq)),
            records.PROGRESS_CHANGED: (0, 0, random.choice((b"c", b"unknown")), b"", progress),
            records.APPLIED: (entry, 1, b"", b"", struct.pack("<QQQI", 7, 0, 0, 0)),
        }
        records.add_record(data, kind, entry, *fields[kind])
    return bytes(data)


def replay(data: bytes, *, in_runs: bool) -> tuple[object, int]:
    """The state at the first damage or the end, and the number of entries that Python has read."""
    contents, at, count = Contents(), 0, 0
    while record := records.read_record(data, at):
        size = records.record_size(data, at)
        contents.apply(record, START + at, size - records.UNCOUNTED)
        at, count = at + size, count + 1
        if in_runs:
            at = contents.apply_messages(data, at, START, 0)
    progress = [kept.progress() for _, kept in contents.consumers.all.values()]
    return (
        (at, contents.entry, contents.synced, contents.marked, vars(contents.position)),
        (contents.index.last_seq, contents.index.size, contents.last_time),
        [(each.delivered, dict(each.pending.items())) for each in progress],
    ), count


def test_ordinary_commits_are_one_run() -> None:
    data = make_log(Random(0))
    assert [replay(data, in_runs=each)[1] for each in (True, False)] == [1, 30]


@pytest.mark.parametrize("skips", [False, True])
def test_run_has_the_same_effect_and_ends_at_damage(skips: bool) -> None:
    for random in map(Random, range(200)):
        whole = make_log(random, skips=skips)
        at = random.randrange(len(whole))
        changed = whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]
        for data in (whole, whole[:at], changed):
            assert replay(data, in_runs=True)[0] == replay(data, in_runs=False)[0]
