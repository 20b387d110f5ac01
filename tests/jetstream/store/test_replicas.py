"""What replicas in files and in memory have in common: proposals, entries, and pieces."""

from __future__ import annotations

import struct
import sys
from collections.abc import Callable
from random import Random
from typing import Any
from zlib import crc32

import pytest
from zope.interface.verify import verifyObject

from pubsub.consensus.interfaces import NotLeader
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import changes, proposals
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.interfaces import (
    CommitAbandoned,
    Diverged,
    IReplicatedStream,
    IReplicatingStore,
)
from pubsub.jetstream.store.postgresql.store import DatabaseStore
from tests.jetstream.store.replicas import FIRST, GROUP, Group, Member, results_of, state_of
from tests.jetstream.store.stores import CREATED, Files, Memory
from tests.support.thorough import rounds

HEADERS = b"NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"


@pytest.fixture(params=[Files, Memory])
def group(request: pytest.FixtureRequest) -> Group:
    return Group(request.param(), request.param())


def publish(stream: Any, count: int = 1, size: int = 10, headers: bytes = b"") -> None:
    for _ in range(count):
        seq = stream.last_seq + 1
        stream.append(CREATED + seq % 2**20, b"s.%d" % (seq % 3), headers, b"x" * size)


def record(kind: int, seq: int = 0, subject: bytes = b"", payload: bytes = b"") -> bytes:
    out = bytearray()
    records.add_record(out, kind, 0, seq, 0, subject, payload=payload)
    return bytes(out)


def test_interfaces(group: Group) -> None:
    assert verifyObject(IReplicatedStream, group.stream)
    assert verifyObject(IReplicatingStore, group.leader.home.store)
    assert not IReplicatingStore.implementedBy(DatabaseStore)


# the leader


def test_commit_succeeds_when_its_entry_is_applied(group: Group) -> None:
    publish(group.stream)
    results = results_of(group.stream.commit())
    group.leader.work()
    assert (results, group.stream.uncommitted > 0) == ([], True)
    group.add(group.proposed.pop())
    group.apply(group.leader)
    assert (results, group.stream.uncommitted) == ([None], 0)


def test_commit_without_changes_proposes_nothing_and_follows_the_one_before(group: Group) -> None:
    assert (results_of(group.stream.commit()), group.proposed) == ([None], [])
    publish(group.stream)
    group.stream.commit()
    results = results_of(group.stream.commit())
    assert (results, len(group.proposed)) == ([], 1)
    group.commit()
    assert results == [None]


def test_commits_share_an_entry_while_too_many_are_under_way(group: Group) -> None:
    for _ in range(proposals.UNDER_WAY + 20):
        publish(group.stream)
        group.stream.commit()
    assert len(group.proposed) == proposals.UNDER_WAY
    group.commit()
    assert group.last.index - FIRST.index == proposals.UNDER_WAY + 1
    assert state_of(group.members[1].stream) == state_of(group.stream)


@pytest.mark.parametrize(("commits", "in_flight"), [(5, 4), (6, 5), (40, 16)])
def test_more_entries_are_under_way_if_they_are_full(group, commits, in_flight):
    """Four would limit a stream to 1 MiB for each sync of a slow disk."""
    for _ in range(commits):
        publish(group.stream, size=200_000)
        group.stream.commit()
    assert len(group.proposed) == in_flight
    group.commit()
    assert state_of(group.members[1].stream) == state_of(group.stream)


@pytest.mark.parametrize(("size", "in_flight"), [(100, 1), (100_000, 3)])
def test_near_replicas_get_small_entries_one_at_a_time(
    group: Group, size: int, in_flight: int
) -> None:
    group.stream.proposals.is_near = True
    for _ in range(3):
        group.stream.append(CREATED, b"a", b"", bytes(size))
        group.stream.commit()
    assert len(group.proposed) == in_flight
    group.commit()
    assert state_of(group.members[1].stream) == state_of(group.stream)


def test_shared_entries_are_bounded_in_bytes_and_in_removals(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(proposals, "_SHARED_BYTES", 5000)
    for _ in range(100):
        publish(group.stream, 10, 100)
        group.stream.commit()
    group.commit()
    assert 3000 < max(len(body) for _, body in group.log.values()) <= 5000 + changes.HEADER_SIZE
    monkeypatch.setattr(proposals, "_SHARED_WORK", 100 + 3 * proposals._COMMIT - 1)
    for seq in range(1, 1000, 40):
        group.stream.remove_all(range(seq, seq + 40))
        group.stream.commit()
    follower, removed = group.members[1], set()
    while group.proposed:
        group.add(group.proposed.pop(0))
        before = follower.stream.messages
        for member in group.members:
            group.apply(member)
        removed.add(before - follower.stream.messages)
    assert (removed, follower.stream.messages) == ({40, 80}, 0)


def test_refused_proposal_waits_for_the_end_of_the_leadership(group: Group) -> None:
    def refuse(body: bytes) -> None:
        raise NotLeader

    stream = group.members[1].stream
    stream.lead(refuse)
    publish(stream)
    results = results_of(stream.commit()), results_of(stream.commit())
    assert results == ([], [])
    group.members[1].follow()
    assert all(each[0].check(CommitAbandoned) for each in results)
    assert group.members[1].stream.messages == 0


def test_leader_without_uncommitted_changes_follows_with_the_same_store(group: Group) -> None:
    publish(group.stream)
    group.commit()
    assert results_of(group.stream.follow()) == [group.stream]


@pytest.mark.parametrize("end", ["close", "destroy"])
def test_end_of_a_leader_leaves_the_outcome_unknown(group: Group, end: str) -> None:
    publish(group.stream)
    results = results_of(group.stream.commit())
    assert group.leader.settle(getattr(group.stream, end)()) is None
    assert results[0].check(CommitAbandoned)


def test_leader_refuses_an_entry_of_another(group: Group) -> None:
    publish(group.stream)
    group.stream.commit()
    group.add(group.proposed[0][:-1] + b"?")
    with pytest.raises(Diverged, match="not proposed"):
        group.apply(group.leader)


def test_deposed_leader_in_memory_keeps_its_messages_until_it_gets_others() -> None:
    group = Group(Memory())
    publish(group.stream, 3)
    group.leader.follow()
    former = group.stream.former
    assert (group.stream.applied, group.stream.messages, former.messages) == (None, 0, 3)
    group.stream.apply_piece(b"", 5)
    assert (group.stream.former, former.messages) == (None, 0)


# one replica, several, and one again


def test_running_stream_becomes_a_leader_and_a_single_stream_again(group: Group) -> None:
    home, member = group.leader.home, group.leader
    stream = home.create("T")
    kept = stream.add_consumer("C", b"{}")
    publish(stream, 2)
    stream.set_position(GROUP, FIRST)
    bodies: list[bytes] = []
    stream.lead(bodies.append)
    kept.delivered(1, 1, 5, 1)
    under_way = results_of(stream.commit())
    assert len(bodies) == 1
    publish(stream)
    assert member.settle(stream.drop_position()) is None
    assert under_way == [None]
    publish(stream)
    assert member.settle(stream.commit()) is None
    state = state_of(stream)
    home.reopen()
    stream = home.streams["T"]
    assert (stream.group, stream.applied, len(bodies), stream.messages) == (0, None, 1, 4)
    assert state_of(stream) == state


def test_position_of_another_group_forgets_the_indexes_of_the_old_one(group: Group) -> None:
    member = group.members[1]
    member.stream.apply_piece(b"", 90)
    member.settle(member.stream.set_position(GROUP, None, 80))
    member.home.reopen()
    stream = member.stream
    assert (stream.group, stream.applied, stream.ahead_until, stream.erased_at) == (
        77,
        None,
        90,
        80,
    )
    member.settle(stream.set_position(78, FIRST))
    assert (stream.ahead_until, stream.erased_at) == (0, 0)


# followers


def test_follower_reports_messages_with_headers_and_all_report_erasures(group: Group) -> None:
    publish(group.stream)
    publish(group.stream, headers=HEADERS)
    group.commit()
    group.stream.remove(1, erase=True)
    group.commit()
    assert [each.observer.headed for each in group.members] == [
        [],
        [(2, CREATED + 2, b"s.2", HEADERS)],
    ]
    for member in group.members:
        member.home.reopen()
        assert (member.observer.events, member.stream.erased_at) == (["erased"], group.last.index)


def test_follower_reports_new_records(group: Group) -> None:
    group.stream.add_consumer("server.ids.1", b"ids").update(b"more")
    group.commit()
    assert [each.observer.added for each in group.members] == [[], [("server.ids.1", b"ids")]]


def test_huge_gap_takes_no_time(group: Group) -> None:
    publish(group.stream, 5 * BLOCK + 1, 0)
    group.stream.skip(2**40)
    publish(group.stream, 6 * BLOCK, 0)
    group.commit()
    group.stream.remove_before(2**40 + 5 * BLOCK + 3)
    group.commit()
    assert group.members[1].stream.messages == 6 * BLOCK - 1


def _entry(group: Group, *parts: bytes) -> bytes:
    """An entry with the totals that the follower has."""
    return changes.encode_entry(0, changes.Totals(*state_of(group.stream).numbers[:4]), parts)


def _newer(body: bytes) -> bytes:
    fields = b"\2" + body[5 : changes.HEADER_SIZE]
    return crc32(fields).to_bytes(4, "little") + fields + body[changes.HEADER_SIZE :]


def _progress(*numbers: int) -> bytes:
    return record(records.PROGRESS_CHANGED, 0, b"C", struct.pack(f"<{len(numbers)}Q", *numbers))


BAD: dict[str, tuple[Callable[[Group], bytes], str]] = {
    "short": (lambda g: b"x", "header"),
    "newer": (lambda g: _newer(_entry(g)), "another version"),
    "cut": (lambda g: _entry(g, record(records.FLOOR))[:-32], "0 of 32 bytes"),
    "half a record": (lambda g: _entry(g, b"x" * 20), "incomplete"),
    "other totals": (lambda g: _entry(g, record(records.MESSAGE, 3, b"a")), "instead of"),
    "old message": (lambda g: _entry(g, record(records.MESSAGE, 2, b"a")), "not after 2"),
    "no subject": (lambda g: _entry(g, record(records.MESSAGE, 3)), "damaged"),
    "unknown kind": (lambda g: _entry(g, record(99)), "kind is 99"),
    "position": (lambda g: _entry(g, record(records.APPLIED)), "kind is 13"),
    "name": (lambda g: _entry(g, record(records.CONSUMER, 0, b"\xff")), "malformed"),
    "stream": (lambda g: _entry(g, record(records.STREAM, payload=b"x")), "malformed"),
    "ranges": (lambda g: _entry(g, record(records.REMOVED, payload=b"x")), "malformed"),
    "endless ranges": (
        lambda g: _entry(g, record(records.REMOVED, payload=records.pack_pairs([(5, 2**63)] * 2))),
        "not in order",
    ),
    "short progress": (lambda g: _entry(g, _progress(1, 1, 0, 0, 9)), "incomplete"),
    "endless run": (lambda g: _entry(g, _progress(1, 1, 0, 0, 1, 1, 1, 1, 2**63)), "too many"),
}


@pytest.mark.parametrize("name", BAD)
def test_bad_entry_is_refused_and_nothing_of_it_is_kept(group: Group, name: str) -> None:
    publish(group.stream, 2)
    group.stream.add_consumer("C", b"{}")
    group.commit()
    make, text = BAD[name]
    follower, position = group.members[1], group.last
    group.add(make(group))
    for _ in range(2):
        with pytest.raises(Diverged, match=text):
            group.apply(follower)
    follower.follow()
    if isinstance(follower.home, Memory):
        assert follower.stream.applied is None
    else:
        assert follower.stream.applied == position
        assert state_of(follower.stream) == state_of(group.stream)


def test_any_changed_bit_of_an_entry_is_noticed() -> None:
    group = Group(Memory())
    publish(group.stream, 2, headers=HEADERS)
    group.stream.add_consumer("C", b"{}").delivered(1, 1, 5, 1)
    group.stream.remove(2)
    group.commit()
    position, body = group.log[group.last.index]
    chance = Random(1)
    for at in range(len(body)):
        changed = bytearray(body)
        changed[at] ^= 1 << chance.randrange(8)
        with pytest.raises(Diverged):
            Member(Memory()).stream.apply(position, memoryview(changed))


@pytest.mark.parametrize("kind", [Files, Memory])
def test_nonsense_with_right_checksums_is_applied_or_refused(kind: type) -> None:
    chance, refused = Random(2), 0
    edges = (0, 1, 2, 3, 2**31, 2**32 - 1, 2**48, 2**63, 2**64 - 1)
    for _ in range(rounds(150, 5000)):
        stream, piece = Member(kind()).stream, b""
        stream.apply_piece(record(records.CONSUMER, 0, b"C") + record(records.MESSAGE, 2, b"a"), 1)
        for _ in range(chance.randint(1, 3)):
            numbers = chance.choices(edges[: chance.choice((3, 9))], k=chance.choice((0, 2, 5, 9)))
            payload = struct.pack(f"<{len(numbers)}Q", *numbers)
            made = bytearray(record(chance.randint(1, 12), chance.choice(edges), b"C", payload))
            if chance.random() < 0.3:
                made[chance.randint(9, 11)] = chance.choice((1, 255))
            made[4:8] = crc32(made[8:]).to_bytes(4, "little")
            piece += made
        try:
            stream.apply_piece(piece, 1)
        except Diverged:
            refused += 1
        else:
            assert len(state_of(stream).messages) == stream.messages
    assert 0 < refused < rounds(150, 5000)


def test_missing_entry_is_noticed(group: Group) -> None:
    group.add()
    group.add()
    with pytest.raises(Diverged, match="entry 3 follows entry 1"):
        group.members[1].stream.apply(*group.log[3])


def test_comparison_resumes_at_the_index_that_the_pieces_have_reached(group: Group) -> None:
    follower = group.members.pop()
    for _ in range(2):
        publish(group.stream)
        group.commit()
    follower.stream.apply_piece(group.stream.read_messages(1, 1000)[0], group.last.index)
    follower.stream.apply_piece(record(records.FLOOR, 2), group.last.index)
    group.apply(follower, 1)
    with pytest.raises(Diverged, match="instead of"):
        group.apply(follower)


@pytest.mark.skipif(not COMPILED, reason="needs the compiled modules")
def test_number_of_python_calls_does_not_depend_on_the_messages(group: Group) -> None:
    kept = group.stream.add_consumer("C", b"{}")

    def calls_for(count: int) -> int:
        stream, calls = group.stream, []
        first = stream.last_seq + 1
        publish(stream, 2 * count, 0, HEADERS)
        for seq in range(first, first + count):
            kept.delivered(seq, seq, 5, 1)
        kept.acknowledged(range(first, first + count, 2), (0, 0))
        stream.remove_all(range(first + 1, first + count))
        stream.remove_before(first + count + 10)
        for _ in range(count // 10):
            with stream.together():
                publish(stream, 2)
        sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame))
        try:
            stream.commit()
            group.add(group.proposed.pop())
            for member in group.members:
                group.apply(member)
        finally:
            sys.setprofile(None)
        return len(calls)

    calls_for(20)
    assert calls_for(1000) < calls_for(20) + 50
    assert state_of(group.members[1].stream) == state_of(group.stream)


@pytest.mark.parametrize("damaged", [None, *range(0, records.FIXED, 4)])
def test_the_start_of_a_batch_between_messages_is_checked(
    group: Group, damaged: int | None
) -> None:
    follower, start = group.members[1].stream, bytearray(record(records.GROUP))
    if damaged is not None:
        start[damaged] ^= 1
    piece = record(records.MESSAGE, 1, b"a") + start + record(records.MESSAGE, 2, b"a")
    if damaged is None:
        follower.apply_piece(piece, 9)
    else:
        with pytest.raises(Diverged, match="malformed"):
            follower.apply_piece(piece, 9)
    assert follower.messages == (2 if damaged is None else 1)


# pieces


@pytest.mark.parametrize(("apart", "most"), [(BLOCK + 3, 2), (40 * BLOCK, 40), (2**30, 75)])
def test_a_piece_has_the_messages_of_many_thin_blocks(group: Group, apart: int, most: int) -> None:
    stream, follower = group.stream, group.members.pop().stream
    for _ in range(300):
        stream.skip(apart - 1)
        publish(stream, 1, 10)
    group.commit()
    seq, end, count = 1, stream.last_seq, 0
    while seq < end:
        piece, seq = stream.read_messages(seq, 10**6, end)
        follower.apply_piece(piece, 9)
        count += 1
    assert seq == end
    assert count <= most
    assert [*state_of(follower).messages.items()] == [*state_of(stream).messages.items()][:-1]


def test_pieces_have_the_messages_of_a_range(group: Group) -> None:
    stream, follower = group.stream, group.members.pop().stream
    publish(stream, 30, 100)
    stream.skip(9 * BLOCK)
    publish(stream, 30, 100)
    stream.remove_all([*range(1, 30, 2)])
    group.commit()
    seq, end, sizes = 1, stream.last_seq - 9, []
    while seq < end:
        piece, seq = stream.read_messages(seq, 500, end)
        follower.apply_piece(piece, 9)
        sizes.append(len(piece))
    assert (seq, max(sizes)) == (end, 4 * 135)
    expected = {seq: each for seq, each in state_of(stream).messages.items() if seq < end}
    assert state_of(follower).messages == expected
    assert stream.read_messages(stream.last_seq + 1, 500) == (b"", stream.last_seq + 1)
    assert stream.present(0) == (b"\0" + b"\0\1" * 15).ljust(BLOCK, b"\0")
    assert stream.present(1) == b""
