"""Fast batches: messages are stored at once, and acknowledged together."""

from __future__ import annotations

import json

import pytest

from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.streams.fast_batches import FastReply, read_reply
from pubsub.store_interfaces import StoreFailed
from pubsub.values.jetstream import JetStreamLimits
from tests.jetstream.streams.fast_batches import Client, messages
from tests.jetstream.world import World


def ack(seq: int, count: int, **more: object) -> dict[str, object]:
    return {"stream": "S", "seq": seq, **more, "batch": "b", "count": count}


def test_every_few_messages_have_one_acknowledgement(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1)
    assert client.answers() == [("ack", 0, 4)]
    client.send(2, 3)
    assert (client.answers(), messages(world)) == ([], 3)
    client.send(4, 5, 6, 7, 8, 9)
    assert client.answers() == [("ack", 4, 4), ("ack", 8, 4)]
    client.send(10, end=2)
    assert client.answers() == [ack(10, 10)]


def test_a_batch_can_end_without_a_message(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1, 2, 3, end=3)
    assert client.answers() == [("ack", 0, 4), ack(2, 2)]
    assert messages(world) == 2


def test_a_missing_message_ends_the_batch_unless_gaps_are_allowed(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1, 2, 4, 5)
    first, *others = client.answers()
    assert others[:2] == [("gap", 3, 4), ack(2, 2)]
    assert others[2]["error"]["err_code"] == 10208
    client = Client(world, "ok", name="c")
    client.send(1, 2, 4, 5, 6, end=2)
    _, *others = client.answers()
    assert others == [("gap", 3, 4), ("ack", 4, 4), {**ack(7, 6), "batch": "c"}]
    assert first == ("ack", 0, 4)


def test_a_ping_repeats_the_last_acknowledgement(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1, 2, 3, 4, 5)
    client.answers()
    client.send(5, end=4)
    assert client.answers() == [("ack", 4, 4)]
    client.send(7, end=4)
    assert client.answers() == [("gap", 6, 8), ack(5, 5)]


def test_refused_and_repeated_messages(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world, "ok")
    client.send(1, 2, headers="Nats-Msg-Id: 1")
    assert client.answers() == [("ack", 0, 4)]
    client.send(3, headers="Nats-Expected-Last-Sequence: 9")
    (error,) = client.answers()
    assert (error[:2], error[2]["err_code"]) == (("err", 3), 10071)
    client.send(4, end=2)
    assert client.answers() == [ack(2, 4)]
    client.send(1, end=2, headers="Nats-Expected-Last-Msg-Id: 7")
    assert [each[0] for each in client.answers()[:1]] == ["err"]
    client = Client(world)
    client.send(1, end=2, headers="Nats-Msg-Id: 1")
    assert client.got[0].payload == (
        b'{"stream":"S","seq":1,"duplicate": true,"batch":"b","count":1}'
    )


@pytest.mark.parametrize("gap", ["fail", "ok"])
def test_a_message_above_the_limit_of_the_account_is_a_part_of_the_batch(gap: str) -> None:
    world = World(limits=JetStreamLimits(max_storage=1000))
    world.stream(allow_batched=True)
    client = Client(world, gap)
    client.send(1)
    client.send(2, payload=bytes(1000))
    first, error, *rest = client.answers()
    assert (first[0], error[:2], error[2]["err_code"]) == ("ack", ("err", 2), 10002)
    assert rest == ([ack(1, 1)] if gap == "fail" else [])
    if gap == "ok":
        client.send(3, end=2)
        assert client.answers() == [ack(2, 3)]


def test_several_clients_get_more_acknowledgements(world: World) -> None:
    world.stream(allow_batched=True)
    one, two = (Client(world, flow=400, name=name) for name in "bc")
    one.send(1)
    two.send(1)
    assert (one.answers(), two.answers()) == ([("ack", 0, 400)], [("ack", 0, 1), ("ack", 1, 2)])
    two.send(*range(2, 16))
    assert two.answers() == [("ack", 3, 4), ("ack", 7, 8), ("ack", 15, 16)]
    one.send(*range(2, 401))
    assert one.answers() == [("ack", 400, 250)]


def test_a_silent_client_loses_its_batch(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1)
    world.advance(9)
    client.send(2)
    world.advance(9)
    client.send(3)
    client.answers()
    world.advance(10.1)
    client.send(4)
    assert client.answers()[0]["error"]["err_code"] == 10208
    assert messages(world) == 3


def test_the_server_can_limit_batches() -> None:
    limits = ServerLimits(max_batch_inflight_per_stream=1, max_batch_inflight_total=2)
    world = World(server_limits=limits)
    world.stream(allow_batched=True)
    Client(world).send(1)
    client = Client(world, name="c")
    client.send(1)
    assert client.answers()[0]["error"]["err_code"] == 10211


def test_an_update_that_forbids_batches_ends_them(world: World) -> None:
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1)
    config = {"name": "S", "subjects": ["S.>"]}
    for allowed, code in ((False, 10205), (True, 10208)):
        world.request("STREAM.UPDATE.S", {**config, "allow_batched": allowed})
        client.answers()
        client.send(2)
        assert client.answers()[0]["error"]["err_code"] == code


def test_lost_messages_are_not_acknowledged(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.stream(allow_batched=True, storage="memory")
    client = Client(world)
    client.send(1, 2, 3)
    client.answers()
    stream = world.jetstream.accounts["A"].find("S").stream
    queue, full = stream.store.commit_queue, StoreFailed("no space", full=True)
    monkeypatch.setattr(stream.context.commits, "_begin", lambda it: queue.fail(full, it.number))
    client.send(4)
    assert client.answers()[0]["error"]["err_code"] in (10023, 10077)
    monkeypatch.undo()
    client.send(5)
    assert client.answers()[0]["error"]["err_code"] == 10208


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        (b"a.b.5.ok.1.0.$FI", FastReply(b"b", 5, True, 1, 0)),
        (b"_INBOX.x.id.0.fail.2.1.$FI", FastReply(b"id", 10, False, 2, 1)),
        (b"a.b.99999.fail.2.4.$FI", FastReply(b"b", 65535, False, 2, 4)),
        (b"b.5.ok.1.0.$FI", None),
        (b"a.b.5.maybe.1.0.$FI", None),
        (b"a.b.5.ok.0.0.$FI", None),
        (b"a.b.5.ok.2.0.$FI", None),
        (b"a.b.5.ok.1.1.$FI", None),
        (b"a.b.5.ok.1.3.$FI", None),
        (b"a.b.5.ok.1.5.$FI", None),
        (b"a.b.5.ok.x.1.$FI", None),
        (b"a.b.5.ok.18446744073709551615.1.$FI", None),
    ],
)
def test_instructions_of_reply_subjects(reply: bytes, expected: FastReply | None) -> None:
    assert read_reply(reply) == expected


@pytest.mark.parametrize(
    "reply",
    [
        ".1.$FI",
        "2.1.$FI",
        ".2.1.$FI",
        "x.b.4.fail..1.$FI",
        "x.b.4.fail.2x.1.$FI",
        "x.c.4.fail.2.1.$FI",
        "x.bb.4.fail.2.1.$FI",
    ],
)
def test_compiled_code_recognizes_only_the_next_message(world: World, reply: str) -> None:
    """Others have the same effect as without compiled code: they do not continue the batch."""
    world.stream(allow_batched=True)
    client = Client(world)
    client.send(1)
    world.client().publish(b"S.a", b"x", f"reply.{reply}".encode())
    world.advance()
    client.answers()
    client.send(2, end=2)
    assert json.dumps(client.answers()[-1:]) == json.dumps([ack(2, 2)])
