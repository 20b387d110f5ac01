"""A replica copies the state of a stream while that changes, and ends exactly like the others.

The stores are real. The group is a list, so that the tests decide when each step happens.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any
from unittest import mock

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock

from pubsub.consensus.interfaces import Follower, NoAnswer, Position, server_of
from pubsub.jetstream.replicas import pieces, scrub, source, transfer
from pubsub.jetstream.replicas.catchup import Recovery
from pubsub.jetstream.replicas.pieces import BadPiece, Piece, PieceKind, PieceRequest, State
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.interfaces import Diverged
from pubsub.steps import Slices
from tests.jetstream.store.interleavings import use_small_segments
from tests.jetstream.store.replica_histories import History
from tests.jetstream.store.replicas import GROUP, Member, results_of, state_of
from tests.jetstream.store.stores import (
    CREATED,
    ArchivedFiles,
    CompressedFiles,
    DistantArchiveInMemory,
    DistantFiles,
    EncryptedFiles,
    Files,
    Memory,
    use_small_blocks,
)
from tests.support.thorough import rounds

JOINER = 4


class Turns(Clock):
    """Time passes whenever it is read, so that each turn has time for one step only."""

    def seconds(self) -> float:
        self.rightNow += 0.002
        return self.rightNow

    def turn(self) -> None:
        if self.calls:
            self._sortCalls()
            call = self.calls.pop(0)
            self.rightNow, call.called = max(self.rightNow, call.getTime()), 1
            call.func(*call.args, **call.kw)


class Site:
    """A replica and its group, as a ``Recovery`` sees them."""

    id = GROUP
    reopening = leads = False
    servers = (1, 2, 3, JOINER)
    applied = Position(1, 1, b"known")

    def __init__(self, world: Copying, server: int, home: Any, member: Member | None) -> None:
        self.world, self.home, self.member, self.replica = world, home, member, server << 32 | 1
        self.group, self.slices = self, Slices(world.clock)
        self.recovery = Recovery(
            self, home.store, "A", "S", CREATED, GROUP, world.clock, self.slices
        )

    @property
    def store(self) -> Any:
        return self.home.streams.get("S")

    def adopt(self, store: Any) -> None:
        self.home.streams["S"] = store

    def server_name(self, key: int) -> str:
        return f"n{key}"

    def free_memory(self, copy: Any) -> int:
        return 1

    def recovery_changed(self) -> None:
        self.world.problems.append(self.recovery.problem)

    def committed(self) -> Deferred[None]:
        world = self.world
        has_changes = self.store.uncommitted or self.store._has_own_changes
        if self.member is not world.leader or not has_changes or world.shows_uncommitted:
            return succeed(None)
        state, done, results = state_of(self.store), self.store.commit(), list[Any]()
        world.commits.append((state, results))
        world.awaited.append(done)
        return done.addBoth(lambda result: results.append(result) or result)

    @property
    def leader(self) -> int:
        return self.world.members.index(self.world.leader) + 1 << 32 | 1

    @property
    def log_range(self) -> tuple[int, int]:
        return 0, self.world.last.index

    def followers(self) -> list[Follower]:
        return [Follower(each << 32 | 1, True, True, 0, 0.0) for each in self.servers]

    def keep_log(self, replica: int) -> None:
        """The list keeps all entries."""

    def restored(self, position: Position) -> None:
        assert position == self.store.applied == self.world.log[position.index][0]
        self.world.seen["restored"] += 1

    def erased(self) -> None:
        self.world.seen["erased"] += 1

    def request_window(self, server: int, size: int) -> int:
        return self.world.window

    def request(self, server: int, data: bytes, size: int) -> Deferred[bytes]:
        world, answer = self.world, Deferred[bytes]()
        world.requests.append(PieceRequest.decode(data))
        if world.chance.random() < world.loss:
            return fail(NoAnswer())

        def send() -> None:
            done = world.sites[server].recovery.answer(self.replica, data)
            done.addCallback(world.change_answer).addBoth(lambda it: later(answer.callback, it))

        def later(*call: Any) -> None:
            world.clock.callLater(world.chance.random() / 50, *call)

        later(send)
        return answer


class Copying(History):
    """The random history of three replicas, and a fourth one that falls behind again and again."""

    loss = 0.0
    window = 4
    shows_uncommitted = False

    def __init__(self, kind: type, seed: int = 0) -> None:
        super().__init__(kind, seed)
        self.clock = Turns()
        self.requests: list[PieceRequest] = []
        self.problems: list[str] = []
        self.awaited: list[Deferred[None]] = []
        self.change_answer: Callable[[bytes], bytes] = lambda answer: answer
        self.sites = {n: Site(self, n, m.home, m) for n, m in enumerate(self.members, 1)}
        self.joiner = Site(self, JOINER, kind(), None)

    def mix(self, steps: int) -> None:
        weights = {
            self.change_messages: 12,
            self.change_consumers: 8,
            self.begin_commit: 6,
            self.commit_entry: 10,
            self.change_leader: 0.5,
            self.turns: 30,
            self.follow: 5,
            self.fall_behind: 1,
            self.rebuild: 0.3,
        }
        if self.in_files:
            weights |= {self.work: 1, self.crash: 0.2, self.cut_power: 0.4}
        self.joiner.recovery.check()
        for step in self.chance.choices([*weights], [*weights.values()], k=steps):
            step()
        self.finish()

    def change_leader(self, *, crashed: bool = False) -> None:
        super().change_leader(crashed=crashed)
        # the requests to a server that has crashed fail, but nothing ends its commits
        awaited, self.awaited = self.awaited, []
        for commit in awaited if crashed else ():
            commit.cancel()

    def turns(self) -> None:
        for _ in range(self.chance.choice((1, 3, 8, 40))):
            self.clock.turn()
        for site in (*self.sites.values(), self.joiner) if self.in_files else ():
            site.home.clock.advance(0)

    def finish(self) -> None:
        """Let the stream stand still until the joiner is equal to it."""
        self.begin_commit()
        for _ in range(20_000):
            self.commit_entry()
            self.turns()
            if not self.joiner.recovery.busy and not self.proposed:
                break
        assert self.joiner.recovery.problem == ""
        self.follow()
        assert state_of(self.joiner.store) == state_of(self.stream)

    def follow(self) -> None:
        store = self.joiner.store
        while not self.joiner.recovery.busy and store.applied.index < self.last.index:
            store.apply(*self.log[store.applied.index + 1])
            self.seen["ahead"] += store.applied.index < store.ahead_until
            self.check(store)

    def fall_behind(self) -> None:
        self.joiner.recovery.catch_up()

    def rebuild(self) -> None:
        self.joiner.recovery.rebuild("a test wants it", keep=False)
        self.seen["rebuilt"] += 1

    def cut_power(self) -> None:
        self.joiner.slices.stop()
        self.joiner.home.crash(self.chance.randrange(1000))
        self.joiner = Site(self, JOINER, self.joiner.home, None)
        store = self.joiner.store
        if store is not None and store.applied is not None:
            self.check(store)
        self.seen["incomplete"] += store is not None and store.applied is None
        self.joiner.recovery.check()

    def fill(self, count: int, size: int = 20) -> None:
        for _ in range(count):
            self.time += 1
            self.stream.append(self.time, b"s.%d" % (self.time % 7), b"", bytes(size))

    def copy_all(self) -> Counter[PieceKind]:
        """Commit, and let the joiner catch up; count its requests."""
        self.requests.clear()
        self.begin_commit()
        while self.proposed:
            self.commit_entry()
        self.fall_behind()
        self.finish()
        return Counter(each.kind for each in self.requests)


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_segments(monkeypatch)
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(pieces, "LARGEST", 400)
    monkeypatch.setattr(pieces, "MOST_BLOCKS", 2)
    monkeypatch.setattr(source, "_NEAR", 500)
    monkeypatch.setattr(source, "_PART", 4)
    monkeypatch.setattr(transfer, "_TOGETHER", 8)
    monkeypatch.setattr(transfer, "_BETWEEN_SYNCS", 1000)


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize(
    "kind", [Files, Memory, EncryptedFiles, CompressedFiles, ArchivedFiles, DistantFiles]
)
def test_copy_of_a_changing_stream_becomes_equal_to_it(kind: type) -> None:
    seen: Counter[str] = Counter()
    for seed in range(rounds(3 if kind in (Files, Memory) else 1, 200)):
        world = Copying(kind, seed)
        world.loss = 0.1 * (seed % 2)
        world.mix(500)
        seen += world.seen
        assert not any("lacks messages" in each for each in world.problems)
    assert seen["restored"] > 1
    assert kind is not Files or {"ahead", "rebuilt", "erased", "incomplete"} <= seen.keys()


@pytest.mark.usefixtures("small")
def test_copy_of_uncommitted_changes_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Copying, "shows_uncommitted", True)
    with pytest.raises((AssertionError, Diverged)):
        [Copying(Files, seed).mix(500) for seed in range(20)]  # type: ignore[func-returns-value]


@pytest.mark.parametrize("kind", [Files, Memory])
def test_empty_stream_takes_one_request(kind: type) -> None:
    assert Copying(kind).copy_all() == {PieceKind.STATE: 1}


def test_replica_keeps_the_messages_that_it_has() -> None:
    world = Copying(Files)
    world.fill(500)
    world.copy_all()
    world.fill(10)
    world.stream.remove(77)
    world.copy_all()
    # its last message is compared
    assert [each.start for each in world.requests if each.kind == PieceKind.MESSAGES] == [500, 501]


@pytest.mark.parametrize("kind", [Files, Memory])
def test_donor_that_is_behind_does_not_set_the_last_time_back(kind: type) -> None:
    world = Copying(kind)
    world.fill(3)
    world.commit()
    earlier = {"position": world.last, "last_seq": 3, "last_time": world.time}
    world.fill(1)
    world.copy_all()

    def outdate(answer: bytes) -> bytes:
        if world.requests[-1].kind != PieceKind.STATE:
            return answer
        piece = Piece.decode(answer)
        return piece._replace(body=State.decode(piece.body)._replace(**earlier).encode()).encode()

    world.change_answer = outdate
    world.copy_all()
    assert world.joiner.store.last_time == world.time


def test_holes_cost_no_requests() -> None:
    world = Copying(Files)
    for _ in range(5):
        world.fill(3)
        world.stream.skip(10**12)
    assert world.copy_all()[PieceKind.MESSAGES] < 50
    world.stream.remove(world.stream.first_seq + 1)
    assert world.copy_all() == {PieceKind.STATE: 1, PieceKind.PRESENT: 1, PieceKind.MESSAGES: 1}


def test_message_larger_than_a_piece_is_copied() -> None:
    world = Copying(Files)
    world.fill(3, 3 * pieces.LARGEST)
    world.fill(3)
    world.copy_all()
    assert world.joiner.store.messages == 6


@pytest.mark.parametrize("kind", [Files, Memory])
def test_many_consumers_with_many_pending_messages_are_copied_in_pieces(kind: type) -> None:
    world = Copying(kind)
    for number in range(1500):
        world.stream.add_consumer(f"c{number}", b"%0200d" % number)
    kept = world.stream.consumers()["c7"][1]
    for seq in range(1, 15_000):
        kept.delivered(seq, 2 * seq, seq, 1 + seq % 2)
    sizes: list[int] = []
    world.change_answer = lambda answer: sizes.append(len(answer)) or answer  # type: ignore[func-returns-value]
    assert world.copy_all()[PieceKind.CONSUMERS] >= 4
    assert max(sizes) < pieces.LARGEST + 70_000


def has_text(home: Any, text: bytes) -> bool:
    return any(text in file.data for file in home.disk.tree.values() if file)


@pytest.mark.parametrize("removed", [1, 200])
def test_message_that_was_erased_meanwhile_is_not_left_on_the_disk(
    removed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfer, "_MOST_ERASED", 100)
    world = Copying(Files)
    world.stream.append(1, b"s.a", b"", b"a secret")
    world.fill(300)
    world.copy_all()
    assert has_text(world.joiner.home, b"a secret")
    world.stream.remove(1, erase=True)
    world.stream.remove_before(1 + removed)
    world.copy_all()
    world.joiner.home.reopen()
    assert not has_text(world.joiner.home, b"a secret")
    assert world.seen["erased"] == 1


def test_first_message_is_erased_although_the_state_was_read_before_that_was_committed() -> None:
    world = Copying(Files)
    world.stream.append(1, b"s.a", b"", b"a secret")
    world.fill(3)
    world.copy_all()
    world.stream.remove(1, erase=True)
    world.fall_behind()
    while not world.proposed:
        world.turns()
    world.finish()
    world.joiner.home.reopen()
    assert not has_text(world.joiner.home, b"a secret")


def test_erasure_among_many_removals_does_not_begin_a_copy_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(transfer, "_MOST_ERASED", 10)
    monkeypatch.setattr(source, "_NEAR", 500)
    world = Copying(Files)
    world.stream.append(1, b"s.a", b"", b"a secret")
    world.fill(1200, 1000)
    world.commit()
    world.fall_behind()
    while "%" not in world.joiner.recovery.problem:
        world.turns()
    world.stream.remove(1, erase=True)
    world.stream.remove_before(30)
    world.finish()
    assert not any("rebuilt" in each for each in world.problems)
    world.joiner.home.reopen()
    assert not has_text(world.joiner.home, b"a secret")


def test_replica_that_lacks_an_old_message_is_rebuilt_and_keeps_its_files() -> None:
    world = Copying(Files)
    world.fill(10)
    world.copy_all()
    store = world.joiner.store
    store.apply_piece(pieces.record(records.REMOVED, payload=records.pack_ranges([4])), 0)
    world.copy_all()
    assert world.joiner.store.load(4) is not None
    assert len(world.joiner.home.disk.list("/store/lost+found")) == 1


def test_fault_that_returns_does_not_fill_the_disk_with_copies() -> None:
    world = Copying(Files)
    world.fill(10)
    world.copy_all()
    for _ in range(3):
        world.joiner.recovery.rebuild("it differs from its leader")
        world.finish()
    assert len(world.joiner.home.disk.list("/store/lost+found")) == 1


def test_replica_that_is_behind_keeps_its_position_while_no_other_has_a_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = Copying(Memory)
    world.copy_all()
    monkeypatch.setattr(Site, "leader", 0)
    for member in world.members:
        member.home.streams.clear()
    world.fall_behind()
    for _ in range(50):
        world.turns()
    assert world.joiner.recovery.problem.endswith("see pubsub-admin choose")
    assert world.joiner.store.applied == world.last


def test_progress_shows_in_the_problem() -> None:
    world = Copying(Files)
    world.fill(1200, 1000)
    world.copy_all()
    assert "the replica is catching up: 100% of the messages from n1" in world.problems
    assert len([each for each in world.problems if "% of the messages" in each]) > 3
    assert world.problems[-1] == ""


def test_stop_ends_a_rebuild_and_deletes_its_copy() -> None:
    world = Copying(Files)
    world.fill(1200, 1000)
    world.copy_all()
    world.rebuild()
    while "%" not in world.joiner.recovery.problem:
        world.turns()
    stopped = results_of(world.joiner.recovery.stop())
    for _ in range(100):
        world.turns()
    assert stopped == [None]
    assert world.joiner.home.disk.list("/store/building") == []
    assert state_of(world.joiner.store) == state_of(world.stream)


def test_rebuild_does_not_keep_a_disk_full() -> None:
    world = Copying(Files)
    world.fill(1200, 1000)
    world.copy_all()
    disk = world.joiner.home.disk
    world.rebuild()
    while "%" not in world.joiner.recovery.problem:
        world.turns()
    disk.free = 0
    for _ in range(200):
        world.turns()
    assert "free bytes" in world.joiner.recovery.problem
    assert disk.list("/store/building") == []
    disk.free = 2**40
    world.finish()


@pytest.mark.usefixtures("small")
def test_scrub_finds_damage_but_leaves_a_distant_archive_alone() -> None:
    world = Copying(DistantFiles)
    for _ in range(30):
        world.fill(10, 100)
        world.commit()
        world.leader.home.clock.advance(1)
    home, stream = world.leader.home, world.stream
    assert len(home.disk.list("/archive")) > 3
    stream.append(world.time, b"s.a", b"", b"the last one")
    world.commit()
    home.clock.advance(1)
    data = home.disk.file(stream.log.active.path).data
    data[data.index(b"the last one")] ^= 1
    reader = scrub.Scrub(home.clock, lambda: [world.sites[1]])
    with mock.patch.object(DistantArchiveInMemory, "read", side_effect=AssertionError) as read:
        home.clock.pump([scrub.FIRST] + [0.1] * 100)
    reader.stop()
    assert ([*stream.losses.lost], read.call_count) == ([301], 0)


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("kind", [Files, Memory])
def test_malformed_records_change_nothing_for_good(kind: type) -> None:
    chance = Random(1)

    def garble(answer: bytes) -> bytes:
        piece = Piece.decode(answer)
        if records.read_record(piece.body) is None or chance.random() < 0.8:
            return answer
        # a rebuild needs dozens of sound pieces in a row
        if world.seen["garbled"] == 50:
            return answer
        world.seen["garbled"] += 1
        at = chance.randrange(len(piece.body))
        body = piece.body[:at] + bytes([piece.body[at] ^ 4]) + piece.body[at + 1 :]
        return piece._replace(body=body).encode()

    world = Copying(kind)
    world.change_answer = garble
    world.mix(400)
    assert world.seen["garbled"] > 3


def test_decoders_refuse_random_bytes_or_return_something_bounded() -> None:
    chance, refused = Random(0), 0
    decoders = (
        PieceRequest.decode,
        Piece.decode,
        State.decode,
        pieces.decode_blocks,
        pieces.Standing.decode,
    )
    for _ in range(3000):
        data = bytes(chance.choices((0, 0, 0, 1, 255), k=chance.choice((0, 9, 34, 80, 600))))
        try:
            chance.choice(decoders)(data)
        except BadPiece:
            refused += 1
    assert 1000 < refused < 3000


def test_run_of_billions_of_pending_messages_is_refused() -> None:
    numbers = 1, 1, 0, 0, 1, 1, 1, 1, 1 + (2**31 << 32)
    payload = b"".join(number.to_bytes(8, "little") for number in numbers)
    with pytest.raises(BadPiece, match="too many"):
        [*pieces.consumer_records(pieces.record(records.PROGRESS, name="c", payload=payload))]


@pytest.mark.parametrize(
    "request_",
    [
        b"",
        b"\2" + PieceRequest(PieceKind.STATE, CREATED).encode()[1:],
        PieceRequest(PieceKind.STATE, 5).encode(),
    ],
)
def test_request_of_another_version_or_incarnation_is_refused(request_: bytes) -> None:
    world = Copying(Memory)
    results = results_of(world.sites[2].recovery.answer(JOINER << 32, request_))
    world.turns()
    assert results[0].check(NoAnswer)


def test_request_cannot_make_a_piece_large() -> None:
    world = Copying(Memory)
    world.fill(1200, 1000)
    world.copy_all()
    request = PieceRequest(PieceKind.MESSAGES, CREATED, 1, 2**63, 2**63).encode()
    results = results_of(world.sites[server_of(world.joiner.leader)].recovery.answer(9, request))
    while not results:
        world.turns()
    assert pieces.LARGEST <= len(results[0]) < pieces.LARGEST + 2000
