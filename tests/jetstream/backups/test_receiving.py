"""Restoring a stream from an archive."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.logger import capturedLogs, formatEvent

from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.backups.packing import PACKERS
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.natsfiles.blocks import DELETED
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.long_json import MOST_NAMES
from pubsub.wire.s2 import frames
from tests.jetstream.backups.archives import make_tar
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.natsfiles.writing import make_block, make_index, make_record, meta
from tests.jetstream.world import World

_CONFIG = {"name": "S", "subjects": ["S.>"], "metadata": {"_nats.ver": "2.15.3"}}
_STATE = ArchiveEntry(b"state.json", payload=b'{"first_seq":3,"last_seq":6}')


_SEQS = {"consumer_seq": 0, "stream_seq": 0}
_PROGRESS = {"delivered": _SEQS, "ack_floor": _SEQS}


def _consumer(
    name: bytes = b"c", state: dict[str, Any] | None = None, **config: object
) -> ArchiveEntry:
    fields = {
        "config": {"ack_policy": "explicit", **config},
        "state": {**_PROGRESS, **(state or {})},
    }
    return ArchiveEntry(b"consumers/" + name, payload=json.dumps(fields).encode())


def _archive(*entries: ArchiveEntry) -> bytes:
    return frames(MAGIC + b"".join(map(pack_entry, entries)), first=True)


@pytest.mark.parametrize("backup_format", PACKERS)
def test_messages_and_consumers_are_as_they_were(world: World, backup_format: str) -> None:
    limits = ServerLimits(backup_format=backup_format)
    world.jetstream.change_server_limits(limits, world.jetstream.usage.most)
    world.stream()
    world.consumer()
    for number in range(5):
        world.publish("S.a", b"%d" % number, f"Number: {number}")
    world.request("STREAM.MSG.DELETE.S", {"seq": 2})
    first, second = world.pull({"batch": 2})
    world.client().publish(first.reply.encode(), b"+ACK")
    world.advance()
    archive, _ = back_up(world)

    other = World()
    answers = restore(other, archive, _CONFIG, size=100)
    assert set(map(repr, answers[:-1])) == {"None"}
    info = answers[-1]
    assert info is not None
    assert info["type"] == "io.nats.jetstream.api.v1.stream_create_response"
    before = world.request("STREAM.INFO.S")["state"]
    assert info["state"] == before
    message = {"seq": 3}
    assert other.request("STREAM.MSG.GET.S", message) == world.request("STREAM.MSG.GET.S", message)
    one, two = (each.request("CONSUMER.INFO.S.c") for each in (world, other))
    for name in ("num_ack_pending", "num_pending"):
        assert two[name] == one[name]
    for name in ("delivered", "ack_floor"):
        assert two[name]["consumer_seq"] == one[name]["consumer_seq"] > 0
        assert two[name]["stream_seq"] == one[name]["stream_seq"] > 0
    assert second.payload == b"2"
    assert other.publish("S.a")["seq"] == 6


def test_sequences_without_messages_stay_free() -> None:
    world = World()
    archive = _archive(_STATE, ArchiveEntry(b"S.a", 100, 4, b"", b"x"), END)
    assert restore(world, archive, _CONFIG)[-1]
    state = world.request("STREAM.INFO.S")["state"]
    assert (state["messages"], state["first_seq"], state["last_seq"]) == (1, 4, 6)


@pytest.mark.parametrize(
    ("entries", "reason"),
    [
        ((_STATE,), "the backup is not complete"),
        ((), "the backup is not complete"),
        ((ArchiveEntry(b"S.a", 0, 1),), "expected state.json first"),
        ((ArchiveEntry(b"state.json", payload=b'{"first_seq":9,"last_seq":1}'),), "inconsistent"),
        ((_STATE, ArchiveEntry(b"S.a", 0, 2)), "message 2 is out of order or out of range"),
        ((_STATE, ArchiveEntry(b"S.a", 0, 2**63)), "is out of order or out of range"),
        ((ArchiveEntry(b"state.json", payload=b'{"first_seq":-1,"last_seq":1}'),), "inconsistent"),
        (
            (ArchiveEntry(b"state.json", payload=b'{"first_seq":1,"last_seq":%d}' % 2**63),),
            "inconsistent",
        ),
        # subscribers of the restored stream would take the rest for lines of the server
        ((_STATE, ArchiveEntry(b"S.a 1 0\r\n\r\nPING", 0, 3)), "message 3 has an invalid subject"),
        ((_STATE, ArchiveEntry(b"S.*", 0, 3)), "message 3 has an invalid subject"),
        ((_STATE, ArchiveEntry(b"consumers/c", payload=b"{}"), END), "invalid consumer state"),
        ((_STATE, _consumer(b"../c"), END), "invalid name of a consumer: '../c'"),
        ((_STATE, _consumer(b""), END), "invalid name of a consumer"),
        ((_STATE, _consumer(), _consumer(), END), "invalid name of a consumer"),
        (
            (_STATE, _consumer(state={"ack_floor": {"consumer_seq": -1, "stream_seq": 0}}), END),
            "-1 is not a valid sequence",
        ),
        ((_STATE, _consumer(state={"redelivered": {"3": 2**70}}), END), "is not a valid sequence"),
        (
            (_STATE, _consumer(state={"pending": {"3": {"Sequence": -1, "Timestamp": 0}}}), END),
            "message 3, delivery -1",
        ),
    ],
)
def test_a_damaged_archive_leaves_no_stream(
    world: World, entries: tuple[ArchiveEntry, ...], reason: str
) -> None:
    error: Any = (restore(world, _archive(*entries), _CONFIG)[-1] or {})["error"]
    assert error["err_code"] == 10062
    assert reason in error["description"]
    assert world.refused("STREAM.INFO.S") == 10059
    world.stream()


def test_a_consumer_may_have_more_redeliveries_than_a_request_has_names(world: World) -> None:
    last = MOST_NAMES + 1
    state = {
        "delivered": {"consumer_seq": 2 * last, "stream_seq": last},
        "redelivered": {str(seq): 1 for seq in range(1, last + 1)},
    }
    stream = ArchiveEntry(b"state.json", payload=b'{"first_seq":1,"last_seq":%d}' % last)
    answer: Any = restore(world, _archive(stream, _consumer(state=state), END), _CONFIG)[-1]
    assert answer["state"]["consumer_count"] == 1


def test_a_consumer_that_breaks_a_rule_is_refused(world: World) -> None:
    archive = _archive(_STATE, _consumer(deliver_subject="x 1 0\r\n\r\nPING"), END)
    answer: Any = restore(world, archive, _CONFIG)[-1]
    assert answer["error"]["err_code"] == 10112
    assert world.refused("STREAM.INFO.S") == 10059


def test_deliveries_before_1970_count_as_old(world: World) -> None:
    pending = {"3": {"Sequence": 1, "Timestamp": -(2**62)}}
    archive = _archive(
        _STATE, _consumer(state={"pending": pending}), ArchiveEntry(b"S.a", 1, 3), END
    )
    assert restore(world, archive, _CONFIG)[-1]
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1


@pytest.mark.parametrize(("name", "code"), [("S", 10130), ("T", 10065)])
def test_stream_that_is_created_during_a_restore_stays(world: World, name: str, code: int) -> None:
    archive = _archive(ArchiveEntry(b"state.json", payload=b"{}"), END)
    begun = world.request("STREAM.RESTORE.S", {"config": _CONFIG})
    assert world.send(begun["deliver_subject"], archive)
    world.stream(name, "S.a")
    world.publish("S.a", b"1")
    (answer,) = world.send(begun["deliver_subject"])
    assert answer.json["error"]["err_code"] == code
    assert world.request("STREAM.NAMES")["streams"] == [name]
    assert world.publish("S.a", b"2") == {"stream": name, "seq": 2}
    world.request(f"STREAM.DELETE.{name}")
    world.stream()


def test_a_backup_of_an_older_server_is_restored(world: World) -> None:
    """Its index tells which messages were deleted, after the messages."""
    messages = [StoredMessage(seq, 100, b"S.a", b"", b"%d" % seq) for seq in range(3, 6)]
    state = bytes((0x16, 2, 0, 0, 1, 3, 1, 0, 3, 1, 0, 0))
    files = {
        "meta.inf": meta(name="S"),
        "msgs/1.blk": make_block(messages) + make_record(messages[1], flag=DELETED),
        "obs/c/meta.inf": meta(durable_name="c", ack_policy="explicit"),
        "obs/c/o.dat": state,
    }
    assert restore(world, frames(make_tar(files), first=True), _CONFIG)[-1]
    info = world.request("STREAM.INFO.S")["state"]
    assert (info["messages"], info["first_seq"], info["last_seq"]) == (2, 3, 5)
    consumer = world.request("CONSUMER.INFO.S.c")
    assert (consumer["num_ack_pending"], consumer["num_pending"]) == (1, 1)
    assert consumer["created"] == "2026-01-02T03:04:05.000000006Z"


_FILES = {
    "meta.inf": meta(name="S"),
    "msgs/1.idx": make_index(3, 5, [4]),
    "msgs/1.blk": make_block(
        StoredMessage(seq, 100, b"S.a", b"", b"%d" % seq) for seq in range(3, 6)
    ),
    "obs/c/meta.inf": meta(durable_name="c", ack_policy="explicit"),
    "obs/c/o.dat": bytes((0x16, 2, 0, 0, 1, 3, 1, 0, 3, 1, 0, 0)),
}


@given(st.sampled_from([*_FILES]), st.integers(0, 500), st.binary(min_size=1, max_size=4))
def test_a_backup_of_changed_files_is_restored_or_refused(name: str, at: int, new: bytes) -> None:
    """Each chunk has an answer, and nothing else is raised."""
    data = bytearray(_FILES[name])
    at %= len(data)
    data[at : at + len(new)] = new
    archive = frames(make_tar({**_FILES, name: bytes(data)}), first=True)
    world = World()
    answer = restore(world, archive, _CONFIG, size=100_000)[-1]
    assert answer is not None
    found = answer.get("error", answer.get("state"))
    assert found.get("err_code", 0) >= 10000 or found["messages"] <= 3


def test_other_data_is_refused(world: World) -> None:
    (answer,) = restore(world, b"\x01\x00\x00\x00", _CONFIG)[:1]
    assert answer is not None
    assert answer["error"]["description"] == "restore failed: no S2 stream"


def test_a_client_that_stops_sending_leaves_no_stream(world: World) -> None:
    subject = world.request("STREAM.RESTORE.S", {"config": _CONFIG})["deliver_subject"]
    world.send(subject, _archive(_STATE))
    with capturedLogs() as events:
        world.advance(6)
    assert [*map(formatEvent, events)] == [
        "Stream A > S: a restore has failed: restore for stream 'A > S' is stalled"
    ]
    assert world.send(subject, b"x") == []
    world.stream()
