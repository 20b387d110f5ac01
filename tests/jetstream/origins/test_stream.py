"""The origins of one stream: updates, and changes that the store has lost."""

from __future__ import annotations

import json

import pytest
from zope.interface.verify import verifyObject

from pubsub import steps
from pubsub.jetstream.origins import stream as origins
from pubsub.jetstream.origins.interfaces import ICopier
from pubsub.jetstream.origins.mirror import MirrorCopier
from pubsub.jetstream.origins.positions import StoredPosition
from pubsub.jetstream.origins.source import SourceCopier
from pubsub.jetstream.streams.config import StreamSource
from tests.jetstream.origins.worlds import add, fill, messages, wait
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


def test_the_contracts_are_kept(world: World) -> None:
    world.stream()
    stream = world.jetstream.accounts["A"].find("S").stream
    source = StreamSource(name="O")
    position = StoredPosition("O > >", stream.store)
    assert verifyObject(ICopier, MirrorCopier(stream.context, stream.copies, source, position))
    assert verifyObject(ICopier, SourceCopier(stream.context, stream.copies, source, position))


def test_removed_sources_are_not_read_any_more(world: World) -> None:
    world.stream("O")
    world.stream("W", retention="workqueue")
    add(world, subjects=["m"], sources=[{"name": "O"}, {"name": "W"}])
    world.advance(1)
    fill(world, 1)
    fill(world, 1, "W.a")
    assert len(messages(world)) == 2
    (name,) = world.request("CONSUMER.NAMES.W")["consumers"]
    assert name.startswith("JS_SRC_")
    world.request("STREAM.UPDATE.M", {"name": "M", "subjects": ["m"], "sources": [{"name": "O"}]})
    world.advance(1)
    assert world.request("CONSUMER.NAMES.W")["consumers"] == []
    fill(world, 1, "W.a")
    fill(world, 1)
    assert len(messages(world)) == 3
    assert [each["name"] for each in world.request("STREAM.INFO.M")["sources"]] == ["O"]


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("returns", [False, True])
def test_a_refused_deletion_is_repeated_unless_the_source_returns(
    world: World, monkeypatch: pytest.MonkeyPatch, is_deleted: bool, returns: bool
) -> None:
    world.stream("W", retention="workqueue")
    config = {"name": "M", "subjects": ["m"], "sources": [{"name": "W"}]}
    world.request("STREAM.CREATE.M", config)
    world.advance(1)
    entry, deletions = world.jetstream.entry, []
    submit = entry.admission.submit

    def refuse_twice(request):
        deletions.extend([request] * (request.row.type == "consumer_delete"))
        entry._refuse(request, request) if request in deletions[:2] else submit(request)

    monkeypatch.setattr(entry.admission, "submit", refuse_twice)
    if is_deleted:
        world.request("STREAM.DELETE.M")
    else:
        world.request("STREAM.UPDATE.M", config | {"sources": []})
    if returns:
        world.request("STREAM.CREATE.M" if is_deleted else "STREAM.UPDATE.M", config)
    wait(world, 20)
    assert len(deletions) == (1 if returns else 3)
    assert len(world.request("CONSUMER.NAMES.W")["consumers"]) == returns


def test_a_deleted_mirror_leaves_no_consumer(world: World) -> None:
    world.stream("O")
    add(world, mirror={"name": "O"})
    world.advance(1)
    hosted = world.jetstream.accounts["A"].find("O")
    assert len(hosted.consumers) == 1
    assert hosted.listed_consumers == []
    world.request("STREAM.DELETE.M")
    wait(world, 12)
    assert hosted.consumers == {}


def test_a_work_queue_keeps_messages_until_the_mirror_has_them(world: World) -> None:
    world.stream("W", retention="workqueue")
    fill(world, 3000, "W.a")
    add(world, mirror={"name": "W"})
    wait(world, 3)
    assert world.request("STREAM.INFO.M")["state"]["messages"] == 3000
    assert world.request("STREAM.INFO.W")["state"]["messages"] == 0


@pytest.mark.parametrize("origin", [{"mirror": {"name": "O"}}, {"sources": [{"name": "O"}]}])
def test_copies_continue_when_the_disk_has_space_again(
    backend: None, origin: dict[str, object]
) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream("O", storage="memory")
    add(world, **origin)
    fill(world, 3)
    wait(world, 1)
    disk.free = 0
    fill(world, 3)
    assert world.request("STREAM.INFO.M")["state"]["messages"] == 3
    disk.free = 2**40
    wait(world, 15)
    fill(world, 1)
    assert [each.payload for each in messages(world)] == [b"0", b"1", b"2"] * 2 + [b"0"]


@pytest.mark.parametrize("name", ["index_name", "StoredPosition"])
def test_many_sources_are_prepared_in_steps(
    world: World, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    calls: list[object] = []
    original = getattr(origins, name)

    def record(*given: object) -> object:
        calls.append(given)
        return original(*given)

    monkeypatch.setattr(origins, name, record)
    monkeypatch.setattr(steps, "TURN", 0.0)
    config = {"name": "M", "sources": [{"name": f"O{number}"} for number in range(100)]}
    answers = world.begin("$JS.API.STREAM.CREATE.M", json.dumps(config).encode())
    while not calls and not answers:
        world.turn()
    assert 0 < len(calls) < 100
    world.advance()
    assert len(answers[0].json["sources"]) == 100
