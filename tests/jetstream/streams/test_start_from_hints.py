"""A start finds ids, TTLs and schedules in hints, and has the same result without these."""

from __future__ import annotations

import errno
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from twisted.logger import capturedLogs

from pubsub.jetstream.store.files import hint_writer, hints, rollover
from pubsub.jetstream.streams.headers import MSG_ID
from pubsub.jetstream.streams.stored_headers import HeaderValues, each_part
from pubsub.steps import complete
from tests.jetstream.store.files.damaged import Directory
from tests.jetstream.store.files.hinted import hints_of, let_work
from tests.jetstream.store.files.released import check, unpack
from tests.jetstream.store.stores import CompressedFiles, EncryptedFiles, Files
from tests.jetstream.streams.restarting import Server, is_known

COUNT, SIZE, SECOND = 120, 1000, 10**9


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 16)
    # the size of the records must not decide how full the last segment is
    monkeypatch.setattr(rollover, "_RUN", 1 << 20)


def _filled(**config: Any) -> Server:
    """Each third message has a TTL of a minute."""
    server = Server()
    server.world.stream(allow_msg_ttl=True, **config)
    for number in range(COUNT):
        ttl = () if number % 3 else ("Nats-TTL: 60",)
        server.world.publish(f"S.{number}", bytes(SIZE), f"Nats-Msg-Id: <{number}>", *ttl)
    return server


def _restart(server: Server) -> float:
    """Restart with an empty page cache; return the share of the messages that is read."""
    read: Counter[str] = Counter()

    def counted(descriptor: int, size: int, offset: int, real: Any = server.disk.read) -> bytes:
        data: bytes = real(descriptor, size, offset)
        read[server.disk._open[descriptor][0][-4:]] += len(data)
        return data

    with pytest.MonkeyPatch.context() as patch:
        server.disk.drop_cache()
        patch.setattr(server.disk, "read", counted)
        assert is_known(server.restart(), "<0>")
    return read[".log"] / (COUNT * SIZE)


def _messages(server: Server) -> int:
    return int(server.world.request("STREAM.INFO.S")["state"]["messages"])


def _as_a_later_release(data: bytearray) -> None:
    data[-2:] = b"9\n"


def _corrupt_id(data: bytearray) -> None:
    data[data.index(b">\r\n") - 1] ^= 1


def _corrupt_ttl(data: bytearray) -> None:
    data[data.index(b"60\r\n")] ^= 1


def _corrupt_summary(data: bytearray) -> None:
    data[-50] ^= 1


@pytest.mark.parametrize(
    "change",
    [
        None,
        _as_a_later_release,
        _corrupt_id,
        _corrupt_ttl,
        _corrupt_summary,
    ],
)
def test_messages_are_read_only_without_the_copies_and_only_once(change: Any) -> None:
    server = _filled(allow_msg_schedules=True, allow_rollup_hdrs=True)
    server.world.request("STREAM.MSG.DELETE.S", {"seq": 5, "no_erase": True})
    for path in server.disk.tree if change else ():
        if path.endswith(".hint"):
            change(server.disk.file(path).data)
    for reads_all in (bool(change), False):
        share = _restart(server)
        assert share > 1 if reads_all else share < 0.4, (reads_all, share)
        assert all(is_known(server.world, f"<{number}>") for number in range(COUNT))
        expiry = server.world.jetstream.accounts["A"].streams["S"].stream.expiry
        assert sorted(seq for _, seq in expiry.ttls.ends) == [*range(1, COUNT, 3)]
    server.world.advance(59)
    assert _messages(server) == COUNT - 1
    server.world.advance(2)
    assert _messages(server) == COUNT * 2 // 3 - 1


@pytest.mark.parametrize("stopped", [False, True])
def test_uncached_messages_expire_and_leave_markers(stopped: bool) -> None:
    server = _filled(max_age=100 * SECOND, subject_delete_marker_ttl=60 * SECOND)
    for seconds, markers in ((61, COUNT // 3), (40, COUNT)):
        server.disk.drop_cache()
        if stopped:
            server.world.jetstream.accounts["A"].streams["S"].stream.expiry.close()
        server.world.advance(seconds)
        world = server.restart() if stopped else server.world
        state = world.request("STREAM.INFO.S")["state"]
        assert (state["messages"], state["last_seq"]) == (COUNT, COUNT + markers)


def test_unreadable_ids_refuse_only_messages_with_ids_and_only_meanwhile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(hint_writer, "collect_pages", lambda *_: None)
    server = _filled()
    failing = ["00000003.log"]

    def read(descriptor: int, size: int, offset: int, real: Any = server.disk.read) -> Any:
        if size > SIZE and server.disk._open[descriptor][0].endswith((*failing,)):
            raise OSError(errno.EIO, "Input/output error")
        return real(descriptor, size, offset)

    monkeypatch.setattr(server.disk, "read", read)
    world = server.restart()
    assert "Input/output" in world.publish("S.a", b"", "Nats-Msg-Id: <40>")["error"]["description"]
    assert world.publish("S.a")["seq"] == COUNT + 1
    failing.clear()
    world.advance(1.1)
    assert is_known(world, "<40>")


@pytest.mark.parametrize("erase", [True, False])
@pytest.mark.parametrize("kind", [Files, EncryptedFiles, CompressedFiles])
def test_an_erased_id_is_overwritten_in_its_hint_before_a_stop(
    kind: type[Files], erase: bool
) -> None:
    files = kind()
    stream = files.create()
    for seq in range(1, 40):
        stream.append(seq, b"a", b"NATS/1.0\r\n%b: <id %d>\r\n\r\n" % (MSG_ID, seq), b"")
        files.settle(stream.commit())
    let_work(files)
    path, disk = hints_of(files)[0], stream.log.files.disk
    old = files.disk.file(path)
    assert (b"<id 3>" in old.data) == (kind is not EncryptedFiles)
    stream.remove(3, erase)
    files.settle(stream.close())
    contents = bytes(disk.map(path))
    assert (b"<id 3>" in contents, b"<id 4>" in contents) == (not erase, True)
    assert any(old.data) != erase


def test_hints_of_an_earlier_release_get_an_appendix(tmp_path: Path) -> None:
    store = unpack("file-5", tmp_path)
    paths = [*tmp_path.rglob("*.hint")]
    assert {each.read_bytes().endswith(hints._APPENDIX) for each in paths} == {False}
    for _ in paths:
        store.start()
        check(store, "A", 40)
        store.stop()
    assert {each.read_bytes().endswith(hints._APPENDIX) for each in paths} == {True}


def _first_appendix(root: Path) -> tuple[Directory, Path]:
    """A started store of 0.4, and the path of its first hint."""
    store = unpack("hints-1", root)
    store.start()
    return store, min(root.rglob("*.hint"))


def _values(store: Directory, name: bytes) -> list[bytes]:
    parts: list[HeaderValues] = []
    complete(each_part(store.streams["A"], name, range(1, 21), parts.append))
    store.work()
    return [value for part in parts for value in part.values]


def test_the_first_appendix_serves_until_ids_are_needed(tmp_path: Path) -> None:
    store, path = _first_appendix(tmp_path)
    assert _values(store, b"Nats-TTL") == [b"60"] * 20
    assert path.read_bytes().endswith(b"appendix 1\n")
    keys = [b"$USER.%032d.id-%d" % (0, seq) for seq in range(1, 21)]
    for _ in range(2):
        assert _values(store, MSG_ID) == keys
        assert keys[0] in path.read_bytes()
        assert path.read_bytes().endswith(b"appendix 2\n")
    store.stop()


def test_a_hint_that_gets_the_second_appendix_is_not_taken_for_damaged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, path = _first_appendix(tmp_path)
    meanwhile, write = [], store.disk.write

    def read_before(descriptor: int, data: bytes, offset: int) -> None:
        if not path.stat().st_size:
            parts: list[HeaderValues] = []
            complete(each_part(store.streams["A"], b"Nats-TTL", range(1, 21), parts.append))
            meanwhile.extend(value for part in parts for value in part.values)
        write(descriptor, data, offset)

    monkeypatch.setattr(store.disk, "write", read_before)
    with capturedLogs() as events:
        _values(store, MSG_ID)
    assert (meanwhile, [*events]) == ([b"60"] * 20, [])
    store.stop()


def test_the_second_appendix_has_the_scoped_ids(tmp_path: Path) -> None:
    store = unpack("hints-2", tmp_path)
    path = min(tmp_path.rglob("*.hint"))
    recorded = path.read_bytes()
    assert recorded.endswith(b"appendix 2\n")
    store.start()
    assert _values(store, MSG_ID) == [b"$USER.%032d.id-%d" % (0, seq) for seq in range(1, 21)]
    assert (path.read_bytes(), store.problems()) == (recorded, [])
    store.stop()


def test_plain_ids_are_erased_and_stay_unused_in_a_renewed_hint(tmp_path: Path) -> None:
    store, path = _first_appendix(tmp_path)
    store.streams["A"].remove(2, True)
    store.commit("A")
    store.work()
    assert [b"id-%d\r\n" % seq in path.read_bytes() for seq in (1, 2)] == [True, False]
    assert [each[:6] for each in _values(store, MSG_ID)] == [b"$USER."] * 19
    store.stop()
