"""The message ids of a restricted user are its own."""

from __future__ import annotations

import pytest

from tests.grants.shop import User
from tests.jetstream.world import World, file_store
from tests.support.needs.router import native_backend

ID = "Nats-Msg-Id: 1"


@pytest.fixture(params=["python", "compiled"])
def world(request, monkeypatch):
    if request.param == "compiled":
        monkeypatch.setattr(World, "backend", native_backend())
        monkeypatch.setattr(World, "files", staticmethod(file_store))
    world = World()
    world.stream(allow_atomic=True, allow_direct=True)
    # Python stores the first id of a stream.
    world.publish("S.x", b"", "Nats-Msg-Id: first")
    return world


def _send(world, name, *headers):
    user = User(world, name, ["S.>", "$GRANT.READ.S.>"])
    return user.send("S.x", b"", *headers)[0].json


@pytest.mark.parametrize("is_batch", [False, True])
def test_equal_ids_are_stored_and_sourced_once_for_each_user(world, is_batch):
    world.stream("COPY", sources=[{"name": "S"}], duplicate_window=10**11)
    batch = ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"] * is_batch
    assert [_send(world, name, ID, *batch)["seq"] for name in "ab"] == [2, 3]
    assert world.publish("S.x", b"", ID)["seq"] == 4
    world.advance(2)
    assert world.request("STREAM.INFO.COPY")["state"]["messages"] == 4
    world.request("STREAM.PURGE.S")
    assert [_send(world, name, ID)["seq"] for name in "abc"] == [2, 3, 5]


def test_readers_and_conditions_see_the_id_as_it_was_sent(world):
    _send(world, "a", ID)
    assert ID in world.send("$JS.API.DIRECT.GET.S.S.x")[0].headers
    wrong, right = (world.publish("S.x", b"", f"Nats-Expected-Last-Msg-Id: {n}") for n in "21")
    assert (wrong["error"]["description"], right["seq"]) == ("wrong last msg ID: 1", 3)


def test_copied_headers_put_no_other_id_or_user_into_the_scope(world):
    _send(world, "a", ID)
    (scoped,) = (h for h in world.send("$JS.API.DIRECT.GET.S.S.x")[0].headers if "Scoped" in h)
    assert _send(world, "b", scoped, ID)["seq"] == 3
    assert world.publish("S.x", b"", scoped, "Nats-Msg-Id: 2")["seq"] == 4
    assert world.publish("S.x", b"", "Nats-Msg-Id: 2")["duplicate"]
