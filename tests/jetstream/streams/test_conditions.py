"""``Nats-Expected-Last-Subject-Sequence`` with wildcards, and headers at the edges."""

from __future__ import annotations

from random import Random
from typing import Any
from unittest import mock

import pytest

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store import queries
from pubsub.jetstream.streams import last_sequences, search
from tests.jetstream.world import World
from tests.support.thorough import rounds

_SEQ = "Nats-Expected-Last-Subject-Sequence"
_WRONG = 10071


@pytest.fixture(params=["at once", "in steps", "with an index"])
def either_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also search as for a pattern with which the tree of subjects gives up."""
    if request.param != "at once":
        monkeypatch.setattr(queries, "last_at_once", lambda index, selected, briefly=False: None)
    if request.param == "with an index":
        monkeypatch.setattr(last_sequences, "_SEARCHES", 1)


def expect(seq: int, pattern: str) -> tuple[str, str]:
    return f"{_SEQ}: {seq}", f"{_SEQ}-Subject: {pattern}"


def publish_carts(world: World, count: int) -> None:
    for number in range(count):
        world.client().publish(b"S.%d.opened" % number, b"")
    world.advance()


def send_alone(world: World, *headers: str) -> Any:
    return world.publish("S.1.paid", b"", *headers)


def send_atomic(world: World, *headers: str) -> Any:
    world.send("S.1.paid", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", *headers])
    end = "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: eob"
    return world.publish("S.end", b"", *end)


def send_fast(world: World, *headers: str) -> Any:
    answers = world.listen("in.>")
    block = "\r\n".join(["NATS/1.0", *headers, "", ""]).encode()
    world.client().publish(b"S.1.paid", b"", b"in.b.10.fail.1.2.$FI", block)
    world.advance()
    return answers[-1].json


@pytest.mark.parametrize("carts", [3, 500])
@pytest.mark.parametrize("send", [send_alone, send_atomic, send_fast])
@pytest.mark.parametrize("pattern", ["S.1.*", "S.1.>", "*.1.*"])
def test_the_last_message_of_all_matching_subjects_counts(
    world: World, pattern: str, send: Any, carts: int
) -> None:
    world.stream(allow_atomic=True, allow_batched=True)
    publish_carts(world, carts)
    assert send(world, *expect(0, pattern))["error"]["description"] == "wrong last sequence: 2"
    assert send(world, *expect(2, pattern))["seq"] == carts + 1
    assert send(world, *expect(2, pattern))["error"]["err_code"] == _WRONG
    assert send(world, *expect(0, "S.none.*"))["seq"] == carts + 2


def test_the_subject_of_the_message_itself_can_have_wildcards(world: World) -> None:
    world.stream()
    world.publish("S.a")
    assert world.publish("S.*", b"", f"{_SEQ}: 0")["error"]["err_code"] == _WRONG
    assert world.publish("S.*", b"", f"{_SEQ}: 1")["seq"] == 2


@pytest.mark.usefixtures("either_way")
def test_later_messages_wait_while_the_subjects_are_searched(world: World) -> None:
    world.stream()
    publish_carts(world, 500)
    answers = [
        world.begin("S.7.before"),
        world.begin("S.7.paid", b"", expect(501, "S.7.*")),
        world.begin("S.7.paid", b"", expect(501, "S.7.*")),
        world.begin("S.7.after"),
    ]
    world.advance()
    assert [each.json["seq"] for (each,) in answers] == [501, 502, 0, 503]


@pytest.mark.usefixtures("either_way")
def test_a_server_that_stops_answers_the_messages_that_wait(world: World) -> None:
    world.stream()
    publish_carts(world, 500)
    answers = [world.begin("S.7.paid", b"", expect(8, "S.7.*")), world.begin("S.7.after")]
    world.router.flush()
    world.close()
    assert [each.json["seq"] for (each,) in answers] == [501, 502]


def test_a_condition_does_not_compare_all_subjects(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.stream()
    publish_carts(world, 500)
    world.publish("S.0.paid", b"", *expect(1, "S.0.*"))
    monkeypatch.setattr(queries, "subject_parts", None)
    for cart in range(1, 20):
        answer = world.publish(f"S.{cart}.paid", b"", *expect(cart + 1, f"S.{cart}.*"))
        assert answer["seq"] == 501 + cart


@pytest.mark.parametrize("conditions", [40, 200])
def test_a_rare_token_between_wildcards_takes_a_bounded_number_of_searches(
    world: World, conditions: int
) -> None:
    world.stream()
    for number in range(2000):
        world.client().publish(b"S.%d.k%d.a" % (number, number), b"")
    world.advance()
    with (
        mock.patch.object(last_sequences, "last_sequence", wraps=search.last_sequence) as searches,
        mock.patch.object(last_sequences, "each_subject", wraps=search.each_subject) as passes,
    ):
        for key in range(conditions):
            answer = world.publish(f"S.new.k{key}.b", b"", *expect(key + 1, f"S.*.k{key}.*"))
            assert answer["seq"] == 2001 + key
    assert (searches.call_count, passes.call_count) == (31, 1)


@pytest.mark.usefixtures("either_way")
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(2, 5)))
def test_the_condition_follows_all_changes_of_the_stream(world: World, seed: int) -> None:
    random, last = Random(seed), 0
    world.stream(max_msgs=12)
    store = world.jetstream.accounts["A"].streams["S"].stream.store
    for _ in range(150):
        tokens = ["S", *random.choices("ab", k=random.randint(1, 3))]
        pattern = [random.choice([token, token, "*"]) for token in tokens]
        text = ".".join(random.choice([pattern, [*pattern[:-1], ">"]]))
        lasts = [state.last for _, state in store.subjects(SubjectFilter([text]))]
        last = world.publish(".".join(tokens), b"", *expect(max(lasts, default=0), text))["seq"]
        assert last
        if random.random() < 0.4:
            world.request("STREAM.MSG.DELETE.S", {"seq": max(1, last - random.randrange(4))})


@pytest.mark.parametrize(
    "name", [_SEQ, "Nats-Expected-Last-Sequence", "Nats-TTL", "Nats-Stream-Source", "Nats-Rollup"]
)
def test_a_header_without_a_value_is_no_instruction(world: World, name: str) -> None:
    world.stream()
    world.publish("S.a")
    assert world.publish("S.a", b"", f"{name}: ")["seq"] == 2


@pytest.mark.parametrize(("value", "number"), [("1s", 10166), ("1ms", 10165), ("0", 10165)])
def test_only_a_valid_ttl_is_refused_as_disabled(world: World, value: str, number: int) -> None:
    world.stream()
    assert world.publish("S.a", b"", f"Nats-TTL: {value}")["error"]["err_code"] == number


@pytest.mark.parametrize("config", [{}, {"max_age": 3600 * 10**9}])
def test_a_short_ttl_does_not_wait_for_messages_that_expire_later(
    world: World, config: dict[str, int]
) -> None:
    world.stream(allow_msg_ttl=True, **config)
    world.publish("S.a", b"", "Nats-TTL: 1h")
    world.publish("S.b", b"", "Nats-TTL: 2.9s")
    world.advance(2)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 1


def test_the_maximum_age_does_not_wait_for_the_ttl_of_a_removed_message(world: World) -> None:
    world.stream(allow_msg_ttl=True, max_age=5 * 10**9)
    world.publish("S.a", b"", "Nats-TTL: 1h")
    world.advance(5)
    world.publish("S.b")
    world.advance(5)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0


def test_the_longest_ages_set_no_timer_that_the_reactor_cannot_wait_for(world: World) -> None:
    world.stream(allow_msg_ttl=True, max_age=2**63 - 1)
    assert world.publish("S.a", b"", f"Nats-TTL: {10**17}")["seq"] == 1
    assert max(call.getTime() for call in world.clock.getDelayedCalls()) <= 24 * 3600


@pytest.mark.parametrize(("kind", "left"), [("sub", 1), ("all", 0)])
def test_a_rollup_that_no_consumer_needs_still_removes_messages(
    world: World, kind: str, left: int
) -> None:
    world.stream(retention="interest", allow_rollup_hdrs=True)
    world.consumer()
    world.publish("S.a")
    world.publish("S.b")
    stream = world.jetstream.accounts["A"].streams["S"].stream
    # compiled code remembers the wanted subjects until the consumers change
    world.consumer("other", filter_subject="S.c")
    stream.retention.has_interest = lambda subject: False  # type: ignore[method-assign]
    assert world.publish("S.a", b"", f"Nats-Rollup: {kind}")["seq"] == 3
    assert stream.store.messages == left
