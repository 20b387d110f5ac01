"""A crash at any moment loses no confirmed changes, and restores no removed messages."""

from __future__ import annotations

import errno
import struct
from random import Random

import pytest
from twisted.logger import capturedLogs

from pubsub.jetstream.store.files import commit, log, pending, records, rollover, startup
from pubsub.jetstream.store.files.journal import Replayed
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.crashes import Life, contents
from tests.jetstream.store.files.recovering import (
    after_crash,
    check_all_crashes,
    lives,
    open_again,
    small_segments,
)
from tests.jetstream.store.model import ModelStream, messages_of
from tests.jetstream.store.stores import Files
from tests.support.disk import Crash, TestDisk
from tests.support.thorough import rounds


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    small_segments(monkeypatch)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(4, 12)))
def test_crash_at_any_call(seed: int) -> None:
    check_all_crashes(seed)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(4, 12)))
def test_crash_at_any_call_with_zeros_ahead(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each write is followed by zeros for later ones."""
    monkeypatch.setattr(pending, "_OFTEN", 1)
    check_all_crashes(seed)


def test_zeros_behind_a_closed_segment_are_not_its_end() -> None:
    """The server may stop before a closed segment is shortened, while the next one is synced."""
    files = Files()
    stream = files.create()
    for number in range(40):
        stream.append(number, b"a", b"", bytes(100))
        assert files.settle(stream.commit()) is None
    (directory,) = {path.rpartition("/")[0] for path in files.disk.tree if path.endswith(".log")}
    names = [name for name in files.disk.list(directory) if name.endswith(".log")]
    assert len(names) > 1
    for name in names[:-1]:
        file = files.disk.tree[f"{directory}/{name}"]
        assert file is not None
        file.write(bytes(1000), len(file.data))
        file.sync()
    files.disk.kill()
    with capturedLogs() as events:
        files.restart()
    assert (files.streams["S"].messages, events) == (40, [])


@pytest.fixture
def _journal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let most commits use the journal, and start a new journal often."""
    monkeypatch.setattr(commit, "MANY", 1)
    monkeypatch.setattr(commit, "FULL", 2000)
    monkeypatch.setattr(commit, "SMALL", 1000)


@pytest.mark.usefixtures("_journal")
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(4, 12)))
def test_crash_at_any_call_with_a_journal(seed: int) -> None:
    check_all_crashes(seed)


@pytest.mark.usefixtures("_journal")
def test_a_journal_that_is_not_read_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """This fault shows that the test above can fail."""
    monkeypatch.setattr(startup, "replay_journals", lambda *arguments: Replayed())
    with pytest.raises((AssertionError, KeyError)):
        all(check_all_crashes(seed) for seed in range(12))


def test_a_disk_that_does_not_sync_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """This fault shows that the test above can fail."""
    monkeypatch.setattr(TestDisk, "sync", lambda self, descriptor: None)
    with pytest.raises((AssertionError, KeyError)):
        all(check_all_crashes(seed) for seed in range(12))


def _messages_after_crashes() -> set[int]:
    """The numbers of messages that power failures leave while five messages are stored together,
    after another one."""
    found = set()
    for seed in range(50):
        files = Files()
        stream = files.create()
        stream.append(1, b"a", b"", b"before")
        assert files.settle(stream.commit()) is None
        with stream.together():
            for _ in range(5):
                stream.append(2, b"a", b"", bytes(600))
        stream.commit()
        files.stop_before_sync()
        files.disk.crash(Random(seed))
        open_again(files)
        found.add(files.streams["S"].messages)
    return found


def test_a_crash_leaves_all_messages_of_a_group_or_none() -> None:
    assert _messages_after_crashes() == {1, 6}


def test_a_log_without_the_sizes_of_groups_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """This fault shows that the test above can fail."""
    monkeypatch.setattr(log.StreamLog, "end_group", lambda self, place: None)
    assert _messages_after_crashes() > {1, 6}


def _with_group(*texts: bytes) -> tuple[Files, str]:
    """A stream with one message, and a group after it; also the path of its log."""
    files = Files()
    stream = files.create()
    stream.append(1, b"a", b"", b"before")
    assert files.settle(stream.commit()) is None
    with stream.together():
        for text in texts:
            stream.append(2, b"a", b"", text)
    assert files.settle(stream.commit()) is None
    (path,) = (path for path in files.disk.tree if path.endswith(".log"))
    return files, path


def test_a_group_with_a_missing_end_is_removed() -> None:
    files, path = _with_group(b"one", b"two", b"three")
    data = files.disk.tree[path]
    assert data is not None
    size = data.data.index(b"two")
    for _ in range(2):
        data.truncate(size)
        data.sync()
        files.disk.kill()
        files.restart()
        assert [each.payload for each in messages_of(files.streams["S"]).values()] == [b"before"]


def test_damage_in_a_group_that_was_on_disk_affects_one_message() -> None:
    files, path = _with_group(b"one", b"two", b"three")
    stream = files.streams["S"]
    stream.append(3, b"a", b"", b"after")
    assert files.settle(stream.commit()) is None
    file = files.disk.tree[path]
    assert file is not None
    for data in (file.data, file.durable):
        data[data.index(b"two")] ^= 1
    files.disk.kill()
    with capturedLogs():
        files.restart()
    stream = files.streams["S"]
    found = [each.payload for each in messages_of(stream).values()]
    assert (found, list(stream.lost)) == ([b"before", b"one", b"three", b"after"], [3])


def test_a_group_with_an_erased_message_is_complete() -> None:
    files, _ = _with_group(b"one", b"two", b"three")
    stream = files.streams["S"]
    assert stream.remove(3, erase=True)
    assert files.settle(stream.commit()) is None
    for _ in range(20):
        files.clock.advance(1)
    files.disk.kill()
    files.restart()
    found = [each.payload for each in messages_of(files.streams["S"]).values()]
    assert found == [b"before", b"one", b"three"]


def test_time_of_an_erased_last_message_stays_the_last_time() -> None:
    files = Files()
    stream = files.create()
    stream.append(77, b"a", b"", b"secret")
    assert stream.remove(1, erase=True)
    assert files.settle(stream.commit()) is None
    for _ in range(20):
        files.clock.advance(1)
    assert b"secret" not in files.disk.copy_of(stream.log.active.path)
    files.reopen()
    assert files.streams["S"].last_time == 77


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(2, 6)))
def test_recovery_can_crash_too(seed: int) -> None:
    """Each recovery has the same result, even if the previous one was interrupted."""
    chance = Random(seed)
    for call in range(20, lives(seed), 7):
        files, life = after_crash(seed, call, chance)
        if life.confirmed is None:
            continue
        again = files.copy()
        first = again.disk.calls
        open_again(again)
        calls = again.disk.calls - first
        expected = contents(again.streams["S"])
        for last in range(1, calls + 1):
            again = files.copy()
            again.disk.last_call = again.disk.calls + last
            with pytest.raises(Crash):
                open_again(again)
            again.disk.crash(chance)
            open_again(again)
            assert contents(again.streams["S"]) == expected


def test_killed_server_leaves_what_it_wrote() -> None:
    """The operating system still has the data, and the server syncs it before it is used."""
    files = Files()
    stream = files.create()
    stream.append(1, b"a", b"", b"")
    stream.commit()
    files.stop_before_sync()
    files.disk.kill()
    open_again(files)
    assert files.streams["S"].messages == 1
    files.disk.crash(Random(1))
    open_again(files)
    assert files.streams["S"].messages == 1


def flip(files: Files, path: str, offset: int) -> None:
    """Change one bit of a file."""
    file = files.disk.tree[path]
    assert file is not None
    file.data[offset] ^= 1 << offset % 8
    file.sync()


def check_flips(seed: int) -> bool:
    """Flip single bits: only the messages that contain them are lost, and this is reported."""
    whole = Files()
    life = Life(whole, seed)
    assert life.live()
    whole.reopen()
    _, last_seq, expected = contents(whole.streams["S"])
    empty = [seq for seq, message in life.model.everything.items() if message is None]
    removed = {*life.model.removed, *empty}
    for path in [path for path in whole.disk.tree if path.endswith(".log")]:
        file = whole.disk.tree[path]
        assert file is not None
        for offset in range(3, len(file.data), 97):
            files = whole.copy()
            flip(files, path, offset)
            files.disk.kill()
            open_again(files)
            stream = files.streams["S"]
            found = contents(stream)[2]
            gone = expected.keys() - found.keys()
            assert len(gone) <= 1
            assert gone <= set(stream.lost)
            assert set(stream.lost) <= gone | removed
            assert {seq: found[seq] for seq in expected.keys() - gone} == {
                seq: expected[seq] for seq in expected.keys() - gone
            }
            assert found.keys() - expected.keys() <= removed
            assert stream.last_seq == last_seq
            assert stream.append(1, b"later", b"", b"") == last_seq + 1
            assert files.settle(stream.commit()) is None
    return True


def test_damage_is_distinguished_from_the_end_of_the_log() -> None:
    """The server was killed some time after the last commit."""
    files = Files()
    stream = files.create()
    for payload in (b"one", b"two", b"three"):
        stream.append(1, b"a", b"", payload)
    assert files.settle(stream.commit()) is None
    files.clock.advance(commit.SETTLED)
    file = files.disk.tree[stream.log.active.path]
    assert file is not None
    flip(files, stream.log.active.path, file.data.index(b"two"))
    files.disk.kill()
    open_again(files)
    stream = files.streams["S"]
    assert [each.payload for each in contents(stream)[2].values()] == [b"one", b"three"]
    assert list(stream.lost) == [2]
    with pytest.raises(StoreFailed, match="message 2 of stream S is damaged"):
        stream.load(2)


@pytest.mark.parametrize("seed", range(4))
def test_only_damaged_entries_are_lost(seed: int) -> None:
    check_flips(seed)


def test_damage_is_noticed_by_the_checksum(monkeypatch: pytest.MonkeyPatch) -> None:
    """This fault shows that the test above can fail."""
    monkeypatch.setattr(records, "crc32", lambda data, start=0: 0)
    with pytest.raises((AssertionError, KeyError, UnicodeDecodeError, struct.error)):
        all(check_flips(seed) for seed in range(4))


@pytest.mark.parametrize("seed", range(12))
def test_full_disk_reverts_only_the_failed_commit(seed: int) -> None:
    files = Files()
    life = Life(files, seed)
    assert life.live()
    stream = life.stream
    chance = Random(seed)
    for _ in range(20):
        expected = contents(stream)
        state = (stream.size, stream.messages, stream.subject_count, stream.last_time)
        subjects = dict(stream.subjects(None))
        for _ in range(chance.randint(1, 8)):
            chance.choice((life.append, life.replace, life.remove, life.purge, life.skip))()
        room = chance.randint(0, 60)
        files.disk.on_call = lambda name, path, room=room: room if name == "write" else None
        failure = files.settle(stream.commit())
        files.disk.on_call = lambda name, path: None
        if failure is None:
            continue
        assert failure.check(StoreFailed)
        assert failure.value.full
        assert contents(stream) == expected
        assert (stream.size, stream.messages, stream.subject_count, stream.last_time) == state
        assert dict(stream.subjects(None)) == subjects
        life.model = ModelStream()
        life.model.messages = dict(expected[2])
        life.model.last_seq = expected[1]
        assert stream.append(5, b"b", b"", b"") == life.model.append(5, b"b", b"", b"")
        assert files.settle(stream.commit()) is None
    expected = contents(stream)
    files.reopen()
    assert contents(files.streams["S"]) == expected


def test_message_with_entries_in_it_is_never_read_as_entries() -> None:
    """This also applies when the entry of the message itself is damaged."""
    files = Files()
    stream = files.create()
    forged = bytearray()
    for entry in range(10):
        records.add_record(forged, records.MESSAGE, entry, entry, 1, b"forged", b"", b"")
    assert stream.append(1, b"a", b"", bytes(forged)) == 1
    assert files.settle(stream.commit()) is None
    path = stream.log.active.path
    files.reopen()
    file = files.disk.tree[path]
    assert file is not None
    flip(files, path, file.data.index(forged) - 1)
    files.disk.kill()
    open_again(files)
    assert not files.streams["S"].messages
    assert list(files.streams["S"].lost) == [1]


def test_failed_sync_stops_one_stream_only() -> None:
    files = Files()
    stream, other = files.create(), files.create("T")
    stream.append(1, b"kept", b"", b"")
    assert files.settle(stream.commit()) is None

    def fail(name: str, path: str) -> None:
        if name == "sync" and "/S." in path:
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    stream.append(2, b"lost", b"", b"")
    other.append(2, b"kept", b"", b"")
    done, other_done = stream.commit(), other.commit()
    failure = files.settle(done)
    assert failure.check(StoreFailed)
    assert not failure.value.full
    assert files.settle(other_done) is None
    files.disk.on_call = lambda name, path: None
    for _ in range(2):
        assert [each.subject for each in contents(stream)[2].values()] == [b"kept"]
        stream.append(3, b"refused", b"", b"")
        assert files.settle(stream.commit()).check(StoreFailed)
    files.settle(stream.close())
    other.append(3, b"kept", b"", b"")
    assert files.settle(other.commit()) is None
    files.settle(other.close())
    files.settle(files.store.close())
    files.open()
    assert files.streams["S"].load(1).subject == b"kept"
    files.streams["S"].append(4, b"works again", b"", b"")
    assert files.settle(files.streams["S"].commit()) is None


def test_messages_of_a_failed_first_sync_do_not_exist() -> None:
    files = Files()
    stream = files.create(first_seq=5)
    stream.append(1, b"a", b"", b"")

    def fail(name: str, path: str) -> None:
        if name == "sync":
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    assert files.settle(stream.commit()).check(StoreFailed)
    assert (stream.messages, stream.first_seq, stream.last_seq) == (0, 5, 4)
    assert stream.append(2, b"a", b"", b"") == 5
    assert files.settle(stream.commit()).check(StoreFailed)
    assert stream.messages == 0


def test_failed_sync_of_an_unreadable_stream_fails_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commit, "MANY", 3)
    files = Files()
    streams = [files.create(name) for name in ("S", "T")]
    for stream in streams:
        assert files.settle(stream.commit()) is None

    def fail(name: str, path: str) -> None:
        if name in ("read", "sync") and "/S." in path:
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    for stream in streams:
        stream.append(1, b"a", b"", b"")
    first, second = (stream.commit() for stream in streams)
    assert files.settle(first).check(StoreFailed)
    assert files.settle(second) is None


def test_full_disk_while_the_commit_before_is_synced() -> None:
    """Each commit has its own result, and the results are in order."""
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    files.threads.hold()
    fates = []
    for number in range(6):
        stream.append(1, b"%d" % number, b"", b"")
        full = number in (2, 3)
        files.disk.on_call = lambda name, path, full=full: 10 if full else None
        stream.commit().addCallbacks(
            lambda _, number=number: fates.append(number),
            lambda failure, number=number: fates.append(-number),
        )
        if number in (1, 3):
            assert fates == []
            files.clock.advance(0)
            files.threads.step()
    files.threads.release()
    for _ in range(4):
        files.clock.advance(0)
    # the last two were requested before the store had noticed that the disk had room again
    assert fates == [0, 1, -2, -3, -4, -5]
    assert [each.subject for each in contents(stream)[2].values()] == [b"0", b"1"]
    assert stream.append(1, b"next", b"", b"") == 3
    assert files.settle(stream.commit()) is None


def test_commits_of_an_interval_share_one_sync() -> None:
    files = Files(sync_interval=2.0)
    stream = files.create()
    syncs = []
    files.disk.on_call = lambda name, path: syncs.append(path) if name == "sync" else None
    for _ in range(3):
        stream.append(1, b"a", b"", b"")
        assert files.settle(stream.commit()) is None
        files.clock.advance(0.5)
    assert syncs == []
    files.clock.advance(0.5)
    assert len(syncs) == 1
    files.disk.crash(Random(1))
    open_again(files)
    assert files.streams["S"].messages == 3


def test_changes_between_a_failed_commit_and_its_end_are_refused_too() -> None:
    """The failed commit has undone these changes, so their own commit must fail, too."""
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    stream.append(1, b"a", b"", b"")
    files.disk.free = 10
    first = stream.commit()
    stream.append(1, b"b", b"", b"")
    assert files.settle(first).check(StoreFailed)
    files.disk.free = 2**40
    stream.append(1, b"c", b"", b"")
    assert files.settle(stream.commit()).check(StoreFailed)
    assert not stream.messages
    stream.append(1, b"d", b"", b"")
    assert files.settle(stream.commit()) is None
    assert stream.load(1).subject == b"d"


@pytest.mark.parametrize("regular", [True, False])
def test_messages_of_a_failed_sync_are_written_again(regular: bool) -> None:
    """If they cannot be cut, a restart reads them, but the system will never write them to disk."""
    files = Files()
    stream = files.create()
    stream.append(1, b"a", b"", b"first")
    assert files.settle(stream.commit()) is None

    def fail(name: str, path: str) -> None:
        if name in ("sync", "truncate"):
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    stream.append(2, b"a", b"", b"second")
    assert files.settle(stream.commit()).check(StoreFailed)
    files.disk.on_call = lambda name, path: None
    if regular:
        files.settle(stream.close())
        files.settle(files.store.close())
    else:
        files.disk.kill()
    open_again(files)
    stream = files.streams["S"]
    assert stream.load(2).payload == b"second"
    stream.append(3, b"a", b"", bytes(1000))
    assert files.settle(stream.commit()) is None
    files.disk.crash(Random(1))
    open_again(files)
    stream = files.streams["S"]
    assert list(stream.lost) == []
    assert [*messages_of(stream)] == [1, 2, 3]


def test_damage_after_a_restart_is_not_the_end_of_the_log() -> None:
    """What a start has read is on disk then, even if a crash has prevented a record of that."""
    files = Files()
    stream = files.create()
    for text in (b"first message" * 9, b"second message" * 9):
        stream.append(1, b"a", b"", text)
    assert files.settle(stream.commit()) is None
    files.disk.kill()
    open_again(files)
    files.reopen()
    (path,) = (path for path in files.disk.tree if path.endswith(".log"))
    file = files.disk.tree[path]
    assert file is not None
    file.data[file.data.index(b"first")] ^= 1
    files.disk.kill()
    open_again(files)
    stream = files.streams["S"]
    assert list(stream.lost) == [1]
    assert [*messages_of(stream)] == [2]


def test_stream_that_cannot_be_synced_after_a_crash_stays_closed() -> None:
    """Its last messages are readable, but may never reach the disk."""
    files = Files()
    for name in ("S", "T"):
        stream = files.create(name)
        stream.append(1, b"a", b"", b"")
        assert files.settle(stream.commit()) is None
    files.disk.kill()

    def fail(name: str, path: str) -> None:
        if name == "sync" and "/S." in path:
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    files.restart()
    assert list(files.streams) == ["T"]
    files.disk.kill()
    files.restart()
    assert sorted(files.streams) == ["S", "T"]


def test_incomplete_state_at_the_beginning_of_a_segment(monkeypatch: pytest.MonkeyPatch) -> None:
    """The consumer is in an older segment then, whose hint does not contain it."""
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 100)
    whole = Files()
    stream = whole.create()
    consumer = stream.add_consumer("c", b"{}")
    for seq in range(1, 201):
        stream.append(1, b"a", b"", bytes(100))
        consumer.delivered(seq, seq, 1, 1)
    acknowledged = list(range(2, 201, 2))
    consumer.acknowledged(acknowledged, (0, 0))
    # this ends the segment, and the next commit writes the state of the stream into a new one
    assert whole.settle(stream.commit()) is None
    for _ in range(10):
        whole.clock.advance(0)
    assert whole.disk.list(stream.log.directory) == [
        "00000001.hint",
        "00000001.log",
        "00000002.log",
    ]
    stream.append(1, b"a", b"", b"")
    assert whole.settle(stream.commit()) is None
    path, size = stream.log.active.path, stream.log.active.size
    file = whole.disk.tree[path]
    assert file is not None
    entries = records.undamaged(bytes(file.data), records.HEADER_SIZE, stream.log.salt)
    for end in (*range(0, size, 50), *(at for at, _ in entries)):
        files = whole.copy()
        file = files.disk.tree[path]
        assert file is not None
        file.truncate(end)
        file.sync()
        files.disk.kill()
        open_again(files)
        for _ in range(2):
            stream = files.streams["S"]
            _, consumer = stream.consumers()["c"]
            assert consumer.progress().pending.keys() == set(range(1, 201, 2))
            stream.append(1, b"a", b"", b"")
            assert files.settle(stream.commit()) is None
            files.reopen()
