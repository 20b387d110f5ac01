"""One stream of an open store is read again, put aside, or replaced by one built beside it."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.interleavings import use_small_segments
from tests.jetstream.store.replicas import GROUP, Group, Member, results_of, state_of
from tests.jetstream.store.stores import CREATED, ArchivedFiles, EncryptedFiles, Files


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_segments(monkeypatch)


def filled(kind: type = Files) -> Group:
    group = Group(kind(), kind())
    for _ in range(6):
        for _ in range(10):
            group.stream.append(CREATED, b"a", b"", b"x" * 100)
        group.commit()
    return group


def build(group: Group, member: Member) -> Any:
    new = member.home.store.create_beside("A", "S", b"{}", CREATED, 1)
    new.set_position(GROUP, None)
    seq = 1
    while seq <= group.stream.last_seq:
        piece, seq = group.stream.read_messages(seq, 1000)
        new.apply_piece(piece, group.last.index)
        member.work()
        # the piece is empty while its first message is fetched
        group.leader.work()
    assert member.settle(new.set_position(GROUP, group.last)) is None
    return new


def listed(member: Member, directory: str) -> list[str]:
    names: list[str] = member.home.disk.list(f"/store/{directory}")
    return names


@pytest.mark.parametrize("keep", [True, False])
@pytest.mark.parametrize("kind", [Files, EncryptedFiles, ArchivedFiles])
def test_replica_that_was_built_beside_replaces_the_old_one(kind: type, keep: bool) -> None:
    group = filled(kind)
    member = group.members[1]
    old = listed(member, "streams/A")
    new = member.settle(member.home.store.swap(member.stream, build(group, member), keep))
    assert new.observer is member.observer
    member.use(new)
    group.stream.remove(5)
    group.commit()
    member.home.reopen()
    assert (member.stream.applied, state_of(member.stream)) == (group.last, state_of(group.stream))
    assert (listed(member, "lost+found"), listed(member, "building")) == (old * keep, [])
    assert (member.home.store.faults, member.home.store.problems()) == ([], [])


@pytest.mark.parametrize("keep", [True, False])
def test_crash_during_a_swap_leaves_one_whole_replica(keep: bool) -> None:
    for call in range(1, 200):
        group = Group(Files(), Files())
        group.stream.append(CREATED, b"a", b"", b"x")
        group.commit()
        member, home = group.members[1], group.members[1].home
        member.settle(member.stream.sync())
        new = build(group, member)
        home.disk.last_call = home.disk.calls + call
        results = results_of(home.store.swap(member.stream, new, keep))
        try:
            member.work()
        except BaseException as error:  # noqa: BLE001  (the crash)
            results.append(error)
        has_ended = not home.disk.stopped
        home.crash(call)
        assert state_of(member.stream) == state_of(group.stream)
        assert (len(listed(member, "streams/A")), listed(member, "building")) == (1, [])
        assert home.store.problems() == []
        if has_ended:
            break
    assert 10 < call < 199


def test_replica_that_cannot_be_opened_is_replaced() -> None:
    group = filled()
    member, home = group.members[1], group.members[1].home
    member.settle(member.stream.close())
    directory = member.stream.log.directory
    for name in home.disk.list(directory):
        home.disk.remove(f"{directory}/{name}")
    home.disk.replace(f"{directory}/00000001.log", b"rubbish" * 20)
    home.reopen()
    assert [each.unopened for each in home.store.problems()] == [True]
    member.use(member.settle(home.store.swap(None, build(group, member))))
    assert (home.store.problems(), len(listed(member, "lost+found"))) == ([], 1)
    home.reopen()
    assert (home.store.problems(), state_of(member.stream)) == ([], state_of(group.stream))


def test_stream_that_is_put_aside_keeps_its_files_and_frees_its_name() -> None:
    member = filled().members[1]
    home, names = member.home, member.home.disk.list(member.stream.log.directory)
    path = member.settle(home.store.put_aside(home.streams.pop("S")))
    assert (path.startswith("/store/lost+found/S."), home.disk.list(path)) == (True, names)
    home.crash(0)
    assert (home.streams, home.store.problems()) == ({}, [])
    assert member.settle(home.create().commit()) is None


def test_stream_is_read_in_a_thread_for_which_the_store_waits() -> None:
    member = filled().members[1]
    home = member.home
    member.settle(member.stream.close())
    home.threads.hold()
    reopened = results_of(home.store.reopen(member.stream))
    closed = results_of(home.store.close())
    member.work()
    assert (reopened, closed) == ([], [])
    home.threads.release()
    member.work()
    assert (reopened[0].check(StoreFailed), closed) == (StoreFailed, [None])
    assert not home.disk.open_files


@pytest.mark.parametrize("is_replaced", [False, True])
def test_stream_that_cannot_be_reopened_is_a_problem_until_it_is_read_or_replaced(
    is_replaced: bool,
) -> None:
    group = filled()
    member = group.members[1]

    def fail(name: str, path: str) -> None:
        if name == "read":
            raise OSError(5, "Input/output error")

    member.home.disk.on_call = fail
    assert "Input/output" in member.settle(member.home.store.reopen(member.stream)).value.args[0]
    member.home.disk.on_call = lambda name, path: None
    store = member.home.store
    assert [(each.stream, each.unopened) for each in store.problems()] == [("S", True)]
    if is_replaced:
        member.use(member.settle(store.swap(None, build(group, member))))
    else:
        member.follow()
    assert (store.problems(), len(listed(member, "streams/A"))) == ([], 1)
    assert state_of(member.stream) == state_of(group.stream)
