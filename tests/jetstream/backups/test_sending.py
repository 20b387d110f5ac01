"""Sending the archive of a stream to a client."""

from __future__ import annotations

from twisted.logger import capturedLogs, formatEvent

from pubsub.jetstream.backups.archive import ArchiveEntry, ArchiveReader
from pubsub.wire.s2 import S2Reader
from tests.jetstream.backups.copies import back_up
from tests.jetstream.world import World


def _entries(archive: bytes) -> list[ArchiveEntry]:
    frames, reader = S2Reader(), ArchiveReader()
    found = [entry for part in frames.feed(archive) for entry in reader.feed(part)]
    assert reader.is_complete
    return found


def test_an_archive_has_state_consumers_and_messages(world: World) -> None:
    world.stream()
    world.consumer()
    world.publish("S.a", b"1", "A: b")
    world.publish("S.b", b"2")
    archive, last = back_up(world)
    assert last.headers[0] == "NATS/1.0 204"
    state, consumer, *messages = _entries(archive)
    assert (state.name, consumer.name) == (b"state.json", b"consumers/c")
    assert b'"consumer_count":1' in state.payload
    assert [(each.name, each.seq, each.payload) for each in messages] == [
        (b"S.a", 1, b"1"),
        (b"S.b", 2, b"2"),
    ]
    assert b"A: b\r\n" in messages[0].headers
    archive, _ = back_up(world, no_consumers=True)
    assert [entry.name for entry in _entries(archive)] == [b"state.json", b"S.a", b"S.b"]


def test_large_streams_are_sent_in_chunks_as_fast_as_the_client_reads(world: World) -> None:
    world.stream()
    for _ in range(20):
        world.publish("S.a", b"x" * 1000)
    archive, _ = back_up(world, chunk_size=1024, window_size=2048)
    assert len(_entries(archive)) == 21
    got = world.listen("backup2")
    world.request(
        "STREAM.SNAPSHOT.S",
        {"deliver_subject": "backup2", "chunk_size": 1024, "window_size": 2048},
    )
    world.advance(0.1)
    assert [len(chunk.payload) for chunk in got] == [1024, 1024]
    with capturedLogs() as events:
        world.advance(5)
    assert got[-1].headers[0] == "NATS/1.0 408 No Flow Response"
    assert [*map(formatEvent, events)] == ["Stream A > S: a backup has failed: No Flow Response"]


def test_a_client_that_does_not_subscribe_gets_nothing(world: World) -> None:
    events = world.listen("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S")
    world.stream()
    world.request("STREAM.SNAPSHOT.S", {"deliver_subject": "nobody"})
    world.advance(1)
    assert events == []
    for _ in range(150):
        world.advance(0.01)
    assert events[0].json["error"] == "No Interest"


def test_subscription_with_wildcards_does_not_count(world: World) -> None:
    """Clients use such a subscription for other answers."""
    others = world.listen("in.*")
    world.stream()
    world.request("STREAM.SNAPSHOT.S", {"deliver_subject": "in.x"})
    world.advance(0.5)
    assert others == []
    got = world.listen("in.x")
    world.advance(0.02)
    assert got[0].payload.startswith(b"\xff\x06\x00\x00S2sTwO")


def test_stream_that_is_deleted_meanwhile_gives_no_archive(world: World) -> None:
    world.stream()
    for _ in range(40):
        world.publish("S.a", bytes(5000))
    got = world.listen("backup")
    request = {"deliver_subject": "backup", "chunk_size": 1024, "window_size": 1024}
    world.request("STREAM.SNAPSHOT.S", request)
    world.advance(0.1)
    world.request("STREAM.DELETE.S")
    while got[-1].reply:
        world.send(got[-1].reply)
    assert got[-1].headers == ["NATS/1.0 500 stream was deleted, has stopped or has a new leader"]
