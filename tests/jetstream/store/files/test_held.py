"""The files of a replica have whole, committed entries only, whatever happens to the disk."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from pubsub.jetstream.store.files import held, records, recovery
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.reserve import Reserve
from pubsub.jetstream.store.interfaces import CommitAbandoned
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.interleavings import use_small_segments
from tests.jetstream.store.replicas import FIRST, GROUP, Group, Member, results_of, state_of
from tests.jetstream.store.stores import CREATED, CompressedFiles, EncryptedFiles, Files
from tests.support.disk import SmallDisk


class Small(Files):
    disk: Disk  # type: ignore[assignment]
    capacity = 1_000_000

    def open(self) -> None:
        self.disk = SmallDisk(self.capacity)
        super().open()


@pytest.fixture
def group() -> Group:
    return Group(Files(), Files())


def publish(stream: Any, count: int = 1, size: int = 60) -> None:
    for _ in range(count):
        stream.append(CREATED, b"a", b"", (b"message %d;" % (stream.last_seq + 1)).ljust(size))


def wait_for_writes(member: Member) -> None:
    member.home.clock.advance(held._LATE)


def bytes_of(member: Member) -> bytes:
    wait_for_writes(member)
    return b"".join(bytes(file.data) for file in member.home.disk.tree.values() if file)


def damage(member: Member, text: bytes) -> None:
    wait_for_writes(member)
    for path, file in member.home.disk.tree.items():
        if file and path.endswith(".log") and text in file.data:
            file.data[file.data.index(text)] ^= 1


def fail_calls(member: Member, name: str) -> None:
    def fail(called: str, path: str) -> None:
        if called == name and path.endswith(".log"):
            raise OSError(errno.EIO, "Input/output error")

    member.home.disk.on_call = fail


def test_leader_reads_what_it_has_not_written(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_segments(monkeypatch)
    publish(group.stream, 2)
    group.commit()
    for _ in range(20):
        publish(group.stream, 3)
        group.stream.commit()
    group.leader.work()
    assert len(group.stream.log.segments) > 2
    assert b"message 3;" not in bytes_of(group.leader)
    state = state_of(group.stream)
    # with compiled code, this needs no ``load``
    monkeypatch.setattr(type(group.stream), "load", None)
    piece, seq = group.stream.read_messages(1, 10**6)
    assert (len(state.messages), seq) == (62, 63)
    assert all(each.payload in piece for each in state.messages.values())
    group.commit()
    assert b"message 62;" in bytes_of(group.leader)


def test_entries_are_not_synced_until_the_log_asks_or_time_passes(group: Group) -> None:
    follower, calls = group.members[1], []
    follower.home.disk.on_call = lambda name, path: calls.append(name)
    publish(group.stream)
    group.commit()
    wait_for_writes(follower)
    assert calls == ["write"]
    group.add(members=b"three")
    group.apply(follower)
    assert follower.settle(follower.stream.sync()) == group.last.index
    follower.home.crash(0)
    assert follower.stream.applied == group.last
    wait_for_writes(group.leader)
    assert not group.stream.log.is_synced
    group.leader.home.clock.advance(10)
    assert group.stream.log.is_synced


@pytest.mark.parametrize("number", [0, 1])
def test_many_entries_share_a_write_after_their_answers(group: Group, number: int) -> None:
    member, calls = group.members[number], []
    member.home.disk.on_call = lambda name, path: calls.append(name)
    for _ in range(50):
        publish(group.stream)
        group.commit()
    assert (len(state_of(member.stream).messages), calls) == (50, [])
    # this one shares their buffer on the leader
    publish(group.stream)
    group.stream.commit()
    written = bytes_of(member)
    assert (b"message 50;" in written, b"message 51;" in written, calls) == (True, False, ["write"])
    group.commit()
    member.home.reopen()
    assert (member.stream.applied, len(state_of(member.stream).messages)) == (group.last, 51)


def test_large_entry_is_answered_first_and_written_next(group: Group) -> None:
    calls = []
    group.leader.home.disk.on_call = lambda name, path: calls.append(name)
    publish(group.stream, 1, held._MOST)
    group.stream.commit().addCallback(lambda _: calls.append("answer"))
    group.commit()
    assert calls == ["answer", "write"]


@pytest.mark.parametrize(("capacity", "grows"), [(10**7, False), (10**8, True)])
def test_many_replicas_hold_more_only_if_the_reserve_has_grown(
    capacity: int, grows: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Small, "capacity", capacity)
    home = Small()
    streams = [home.create(f"S{number}") for number in range(20)]
    for stream in streams:
        home.settle(stream.set_position(GROUP, FIRST))
    reserve = streams[0]._reserve
    before, most = reserve._file.size, 0
    for seq in range(1, 4):
        for stream in streams:
            piece = bytearray()
            records.add_record(piece, records.MESSAGE, 0, seq, CREATED, b"a", b"", bytes(20_000))
            stream.apply_piece(bytes(piece), 0)
            home.settle(reserve.changed())
            assert reserve.promised <= held._MOST + reserve._file.size - before
            most = max(most, reserve.promised)
    assert (most > held._MOST) == grows


@pytest.mark.parametrize("control", [False, True])
def test_late_writes_of_many_streams_fit_into_the_reserve(
    control: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The control has no bound for them."""
    if control:
        monkeypatch.setattr(Reserve, "watch", lambda *_: None)
    home = Small()
    streams = [home.create(f"S{number}") for number in range(20)]
    for stream in streams:
        home.settle(stream.set_position(GROUP, FIRST))
    for stream in streams:
        if not home.store.is_full():
            piece = bytearray()
            records.add_record(piece, records.MESSAGE, 0, 1, CREATED, b"a", b"", bytes(60_000))
            stream.apply_piece(bytes(piece), 0)
    home.clock.advance(held._LATE)
    assert home.store.is_full()
    assert any(stream.write_error for stream in streams) == control


def test_run_of_entries_ends_the_commits_in_all_of_them(group: Group) -> None:
    results = []
    for _ in range(3):
        publish(group.stream)
        results.append(results_of(group.stream.commit()))
    bodies, last = [b"", *group.proposed[:2], b""], FIRST._replace(index=FIRST.index + 4)
    for member in group.members:
        member.stream.apply(last, *bodies)
    assert results == [[None], [None], []]
    for member in group.members:
        member.follow()
        assert (member.stream.applied, member.stream.messages) == (last, 2)


def test_sync_of_a_leader_does_not_wait_for_the_group(group: Group) -> None:
    publish(group.stream)
    group.commit()
    publish(group.stream)
    group.stream.commit()
    assert group.leader.settle(group.stream.sync()) == group.last.index


@pytest.mark.parametrize("control", [False, True])
def test_crash_leaves_whole_entries(
    group: Group, control: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also those with several commits. The control does not cut the log."""
    if control:
        monkeypatch.setattr(recovery._Reader, "cut_entry", lambda self: False)
    states, follower = {1: state_of(group.stream)}, group.members[1]
    path, start = group.stream.log.active.path, group.stream.log.active.size
    kept = group.stream.add_consumer("C", b"{}")
    for seq in range(1, 8):
        publish(group.stream, 2, 0)
        kept.delivered(seq, seq, 5, 1)
        group.stream.commit()
    while group.proposed:
        group.add(group.proposed.pop(0))
        group.apply(group.leader)
        group.apply(follower)
        states[group.last.index] = state_of(follower.stream)
    wait_for_writes(group.leader)
    found, are_whole = set(), True
    for size in range(start, group.stream.log.active.size + 23, 23):
        copy = group.leader.home.copy()
        copy.disk.kill()
        copy.disk.file(path).truncate(size)
        copy.restart()
        stream = copy.streams["S"]
        found.add(stream.applied.index)
        are_whole &= (state_of(stream), stream.damage) == (states[stream.applied.index], "")
    assert (found, are_whole) == ({*states}, not control)


def test_members_that_change_behind_held_writes_are_not_lost(group: Group) -> None:
    publish(group.stream)
    group.stream.commit()
    group.add(members=b"longer than the members for which there was room")
    group.apply(group.leader)
    group.commit()
    state, home = state_of(group.stream), group.leader.home
    wait_for_writes(group.leader)
    home.disk.kill()
    home.restart()
    assert (group.stream.applied, group.stream.ahead_until) == (FIRST, 3)
    group.apply(group.leader)
    assert (group.stream.applied, state_of(group.stream)) == (group.last, state)


def test_reopened_leader_has_the_position_of_entries_without_changes(group: Group) -> None:
    group.stream.add_consumer("C", b"{}")
    group.commit()
    state = state_of(group.stream)
    group.stream.consumers()["C"][1].delivered(1, 1, 5, 1)
    group.add(term=2)
    group.apply(group.leader)
    group.leader.follow()
    assert (group.stream.applied, state_of(group.stream)) == (group.last, state)


def test_upkeep_goes_on_while_entries_are_always_under_way(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_segments(monkeypatch)
    group = Group(CompressedFiles(), CompressedFiles())
    stream = group.stream
    for number in range(40):
        stream.add_consumer(f"C{number}", b"")
    for _ in range(400):
        publish(stream, 3, 300)
        stream.remove(stream.last_seq - 1, erase=stream.last_seq == 30)
        stream.remove_before(stream.last_seq - 400)
        stream.commit()
        while len(group.proposed) > 2:
            group.add(group.proposed.pop(0))
        for member in group.members:
            group.apply(member)
            member.work()
        if stream.last_seq == 90:
            assert not any(each.stream._eraser.segments() for each in group.members)
    assert stream.uncommitted
    for member in group.members:
        segments = member.stream.log.in_order()
        assert sum(each.size for each in segments) < 3 * stream.size
        assert segments[0].last_seq > 600
        assert sum(each.hinted for each in segments) >= len(segments) - 3 > 0


def test_erased_message_is_overwritten_on_all_replicas_when_that_is_committed(group: Group) -> None:
    publish(group.stream, 3)
    group.commit()
    group.stream.remove(2, erase=True)
    group.stream.commit()
    group.leader.work()
    assert b"message 2;" in bytes_of(group.leader)
    group.commit()
    assert [b"message 2;" in bytes_of(each) for each in group.members] == [False, False]


def test_single_stream_stays_one_when_the_end_of_its_replication_is_joined(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_segments(monkeypatch)
    stream, member = group.stream, group.leader
    publish(stream, 40)
    group.commit()
    member.settle(stream.drop_position())
    for _ in range(3):
        publish(stream, 40)
        stream.remove_all(range(stream.last_seq - 38, stream.last_seq + 1))
        member.settle(stream.commit())
    assert any(each.key != each.number for each in stream.log.segments.values())
    for path in [path for path in member.home.disk.tree if path.endswith(".hint")]:
        member.home.disk.remove(path)
    member.home.reopen()
    assert (member.stream.group, member.stream.messages) == (0, 43)


# errors of the disk


@pytest.mark.parametrize("number", [0, 1])
def test_failed_write_is_no_error_of_the_commit_and_is_repeated(group: Group, number: int) -> None:
    member = group.members[number]
    fail_calls(member, "write")
    for _ in range(2):
        publish(group.stream)
        group.commit()
        wait_for_writes(member)
    assert (member.observer.events, member.stream.messages) == (["stalled"], 2)
    assert "Input/output error" in member.stream.write_error
    assert [each.text for each in member.home.store.problems()] == [member.stream.write_error]
    assert member.settle(member.stream.sync()) == FIRST.index
    member.home.disk.on_call = lambda name, path: None
    member.home.clock.advance(1)
    assert (member.observer.events, member.home.store.problems()) == (["stalled"] * 2, [])
    member.home.reopen()
    assert (member.stream.applied, len(state_of(member.stream).messages)) == (group.last, 2)


def test_replica_that_stops_with_a_write_error_continues_from_the_log(group: Group) -> None:
    follower = group.members[1]
    follower.home.disk.free = 20
    publish(group.stream, 2)
    group.commit()
    assert follower.settle(follower.stream.close()) is None
    follower.home.disk.free = 2**40
    follower.home.reopen()
    assert (follower.stream.applied, follower.stream.damage) == (FIRST, "")
    group.apply(follower)
    assert state_of(follower.stream) == state_of(group.stream)


@pytest.mark.parametrize("kind", [Files, EncryptedFiles, CompressedFiles])
def test_replica_with_a_write_error_is_read_again_while_the_disk_fails(kind: type) -> None:
    group = Group(kind(), kind())
    follower = group.members[1]
    fail_calls(follower, "write")
    publish(group.stream, 2)
    group.commit()
    wait_for_writes(follower)
    again = follower.settle(follower.home.store.reopen(follower.stream))
    assert (again.applied, again.damage) == (FIRST, "")
    assert follower.home.disk.list(again.log.directory) == ["00000001.log"]
    follower.home.disk.on_call = lambda name, path: None
    follower.use(again)
    group.apply(follower)
    follower.home.reopen()
    assert state_of(follower.stream) == state_of(group.stream)


def test_full_disks_take_the_entries_under_way_and_a_purge() -> None:
    group = Group(Small(), Small())
    while not group.leader.home.store.is_full():
        publish(group.stream, 20, 1000)
        group.commit()
    group.stream.remove_before(group.stream.last_seq + 1)
    group.commit()
    for member in group.members:
        member.home.clock.pump([1, 1])
        assert (member.observer.events, member.home.store.is_full()) == ([], False)


def test_failed_sync_stops_the_leader_until_it_is_read_again(group: Group) -> None:
    publish(group.stream)
    group.commit()
    state, leader = state_of(group.stream), group.leader
    fail_calls(leader, "sync")
    assert leader.settle(group.stream.sync()).check(StoreFailed)
    leader.home.disk.on_call = lambda name, path: None
    assert leader.settle(group.stream.sync()).check(StoreFailed)
    assert (sorted(leader.observer.events), bool(group.stream.damage)) == (
        ["damaged", "stalled"],
        True,
    )
    publish(group.stream)
    results = results_of(group.stream.commit())
    leader.follow()
    assert (results[0].check(CommitAbandoned), group.proposed) == (CommitAbandoned, [])
    assert (group.stream.damage, leader.home.store.problems()) == ("", [])
    leader.home.crash(0)
    assert (group.stream.applied, state_of(group.stream)) == (group.last, state)


# damage


def test_leader_does_not_pass_a_damaged_message_over(group: Group) -> None:
    publish(group.stream, 3)
    group.commit()
    damage(group.leader, b"message 2;")
    for read in (lambda: group.stream.load(2), lambda: group.stream.next_message(None, 2)):
        with pytest.raises(StoreFailed, match="damaged"):
            read()
    assert (group.stream.messages, group.leader.observer.events[0]) == (3, "damaged")
    # readers pass over lost messages
    assert not group.stream.lost
    assert "copy from the other" in group.leader.home.store.problems()[0].text
    group.stream.remove(2)
    results = results_of(group.stream.commit())
    assert (results, group.proposed) == ([], [])
    group.leader.follow()
    assert ([*group.stream.losses.lost], group.stream.applied) == ([2], group.last)
    assert "is damaged" in group.stream.damage


def test_leader_that_cannot_read_its_disk_stops_until_it_can(group: Group) -> None:
    publish(group.stream)
    group.commit()
    wait_for_writes(group.leader)
    fail_calls(group.leader, "read")
    with pytest.raises(StoreFailed):
        group.stream.load(1)
    assert group.leader.observer.events == ["damaged"]
    group.leader.home.disk.on_call = lambda name, path: None
    group.leader.follow()
    assert (group.stream.damage, group.leader.home.store.problems()) == ("", [])
    assert state_of(group.stream) == state_of(group.members[1].stream)


@pytest.mark.parametrize("restarts", [False, True])
def test_piece_ends_before_a_damaged_message(group: Group, restarts: bool) -> None:
    publish(group.stream, 3)
    group.commit()
    member = group.members[1]
    damage(member, b"message 2;")
    if restarts:
        member.home.reopen()
    piece, seq = member.stream.read_messages(1, 1000)
    assert (records.record_size(piece, 0), seq) == (len(piece), 2)
    with pytest.raises(StoreFailed, match="damaged"):
        member.stream.read_messages(2, 1000)
    assert member.stream.read_messages(3, 1000)[1] == 4
    assert member.stream.damage


def test_damaged_members_are_not_replaced_by_older_ones(group: Group) -> None:
    follower = group.members[1]
    group.add(members=b"the new members")
    for _ in range(2):
        publish(group.stream)
        group.apply(group.leader)
        group.commit()
    follower.home.reopen()
    damage(follower, b"the new members")
    follower.home.reopen()
    stream = follower.stream
    assert (stream.group, stream.applied, stream.ahead_until) == (GROUP, FIRST, group.last.index)
    assert stream.damage
