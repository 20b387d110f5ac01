"""A get with the header ``Pubsub-Search`` finds the messages with a text, the newest first."""

from __future__ import annotations

import json
import random
from urllib.parse import quote

import pytest

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.streams import text_search
from tests.grants.shop import User, shop
from tests.jetstream.world import World

GET = "STREAM.MSG.GET.S"


@pytest.fixture
def world(world: World) -> World:
    world.stream()
    return world


def part(world: World, text: str, **body: object):
    got = world.send(
        f"$JS.API.{GET}",
        json.dumps({"next_by_subj": ">", **body}).encode(),
        [f"Pubsub-Search: {quote(text)}"],
    )
    for _ in range(2000):
        if got:
            break
        world.advance()
    return got[0].json["search"]


def search(world: World, text: str, **body: object) -> tuple[list[int], int]:
    """All matches, and the number of searched messages."""
    parts = [part(world, text, **body)]
    while seq := parts[-1]["next_seq"]:
        parts.append(part(world, text, **{**body, "up_to_time": None, "up_to_seq": seq}))
    return [seq for it in parts for seq in it["matches"]], sum(it["searched"] for it in parts)


def test_text_is_found_in_payloads_headers_and_subjects(world: World) -> None:
    world.publish("S.a", '{"Order": "10042 für Müller"}'.encode())
    world.publish("S.a", b"\xff\x00", "Order: 10042")
    world.publish("S.10042")
    world.publish("S.a", b"10043")
    assert search(world, "10042") == ([3, 2, 1], 4)
    assert search(world, "ORDER") == ([2, 1], 4)
    assert search(world, " für müller") == ([1], 4)
    assert search(world, "NATS/1.0") == ([], 4)
    assert world.request("STREAM.INFO.S")["state"]["consumer_count"] == 0


def test_parts_cover_a_filter_and_a_time_range_exactly_once(world: World) -> None:
    chance, stored = random.Random(1), {}
    times = []
    for seq in range(1, 1501):
        if seq % 300 == 1:
            world.advance(10)
            times.append(render_moment(world.now()))
        stored[seq] = chance.choice("aab"), chance.choice([b"hit", b"no", b"not"])
        world.client().publish(f"S.{stored[seq][0]}".encode(), stored[seq][1])
        if seq % 300 == 0:
            world.advance()
    for seq in chance.sample([*stored], 40):
        world.request("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
        del stored[seq]
    hits = [seq for seq in reversed(stored) if stored[seq][1] == b"hit"]
    assert part(world, "hit")["matches"] == hits[:25]
    assert search(world, "hit") == (hits, len(stored))
    selected = [seq for seq in stored if stored[seq][0] == "b" and 300 < seq <= 1200]
    found = search(world, "hit", next_by_subj="S.b", start_time=times[1], up_to_time=times[4])
    assert found == ([seq for seq in hits if seq in selected], len(selected))
    assert search(world, "hit", up_to_time=times[0]) == ([], 0)


@pytest.mark.parametrize("subject", [">", "S.old"])
def test_one_request_crosses_a_huge_gap(subject: str) -> None:
    world = World()
    world.stream()
    for _ in range(1000):
        world.client().publish(b"S.old", b"no")
    world.publish("S.old", b"hit")
    world.jetstream.accounts["A"].streams["S"].stream.store.skip(2**60)
    last = world.publish("S.new", b"hit")["seq"]
    assert last > 2**59
    found = part(world, "hit", next_by_subj=subject)
    assert (found["matches"], found["next_seq"]) == ([last, 1001][subject != ">" :], 0)


def test_large_message_is_searched_in_steps_while_other_requests_go_on(monkeypatch) -> None:
    world = World()
    world.stream()
    step = text_search._STEP
    for at in (0, step - 2, 3 * step):
        world.publish("S.a", b"x" * at + b"Hit" + b"x" * step)
    world.publish("S.a", b"x" * 3 * step)
    assert search(world, "hit") == ([3, 2, 1], 4)
    steps, advance = [], text_search._advance
    info = []

    def counted(*work):
        steps.append(len(info and info[0]))
        if len(steps) == 2:
            info.append(world.begin("$JS.API.STREAM.INFO.S"))
        return advance(*work)

    monkeypatch.setattr(text_search, "_advance", counted)
    assert search(world, "none") == ([], 4)
    assert steps.count(1) > 10, "the info is answered long before the search"


def test_request_ends_after_its_time_with_progress(world: World) -> None:
    for _ in range(400):
        world.client().publish(b"S.a", b"no")
    world.advance()
    world.clock.passes = 0.05
    found = part(world, "hit")
    assert 0 < found["searched"] == 400 - found["next_seq"] < 400


def test_search_ends_with_its_stream(world: World, monkeypatch) -> None:
    world.publish("S.a", b"x" * 900_000)
    deleted, advance = [], text_search._advance

    def delete(*work):
        if not deleted:
            deleted.append(world.begin("$JS.API.STREAM.DELETE.S"))
        return advance(*work)

    monkeypatch.setattr(text_search, "_advance", delete)
    assert world.refused(GET, {"seq": 1}, "Pubsub-Search: y") == 10059


@pytest.mark.parametrize(
    ("text", "body"),
    [
        *((text, {"seq": 1}) for text in ("", "x" * 257, "%41" * 257)),
        ("x", {"last_by_subj": "S.a"}),
        ("x", {"seq": 1, "batch": 2}),
        ("x", {"up_to_seq": 1, "up_to_time": "2026-01-01T00:00:00Z"}),
    ],
)
def test_invalid_search_is_refused(text: str, body) -> None:
    world = World()
    world.stream()
    assert world.refused(GET, body, f"Pubsub-Search: {text}") == 10003


def test_grants_narrow_a_search() -> None:
    world = shop()
    user = User(world)

    def find(text: str, stream: str = "S", **body: object):
        subject = f"$JS.API.STREAM.MSG.GET.{stream}"
        return user.send(subject, {"seq": 1, **body}, f"Pubsub-Search: {text}")[0].json

    assert search(world, "secret") == ([6, 3], 6)
    assert (find("secret")["search"]["matches"], find("secret")["search"]["searched"]) == ([], 4)
    assert find("own")["search"]["matches"] == [4, 1]
    for denied in (find("secret", next_by_subj="S.b.1"), find("secret", "H")):
        assert denied["error"]["code"] == 403
