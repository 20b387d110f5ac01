"""Nothing is handed out long after its end, and one wrong time has no lasting effect."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams import expiry
from pubsub.jetstream.streams.timeline import Setback, Timeline
from tests.jetstream.consumers.servers import Restartable
from tests.jetstream.streams.clocks import Server
from tests.jetstream.world import START, SlowClock, World

SECOND, DAY = 10**9, 86400
#: two ways to let messages expire after 10 s
lifetimes = pytest.mark.parametrize(
    ("config", "header"),
    [({"max_age": 10 * SECOND}, "A: b"), ({"allow_msg_ttl": True}, "Nats-TTL: 10")],
)
restarts = pytest.mark.parametrize("restart", [False, True])


@lifetimes
@pytest.mark.parametrize("count", [1, 20])
def test_what_has_expired_during_a_stop_is_not_handed_out(
    config: Any, header: str, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(expiry, "_AT_ONCE", 4)
    world = Server()
    world.stream(allow_direct=True, **config)
    world.consumer(ack_wait=SECOND)
    for _ in range(count):
        world.publish("S.old", b"old", header)
    world.pull()
    world.run(5)
    world.publish("S.new", b"new", header)
    # each step takes a turn
    monkeypatch.setattr(SlowClock, "passes", 0.0005)
    world = world.restarted(after=6)
    direct = world.begin("$JS.API.DIRECT.GET.S.S.old")
    got = world.begin("$JS.API.STREAM.MSG.GET.S", b'{"last_by_subj":"S.old"}')
    pulled = world.begin("$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"batch":1,"no_wait":true}')
    world.advance()
    assert [each.payload for each in (*direct, *pulled)] == [b"", b"new"]
    assert got[0].json["error"]["err_code"] == 10037


@lifetimes
def test_an_update_or_a_new_mirror_hands_out_nothing_that_is_too_old(
    world: World, config: Any, header: str
) -> None:
    world.skew = -60
    world.stream(allow_msg_ttl=True)
    world.publish("S.a", b"old", header)
    world.request("STREAM.CREATE.U", {"name": "U", "mirror": {"name": "S"}})
    world.advance(0.5)
    assert world.request("STREAM.INFO.U")["state"]["messages"] == 1
    world.skew = 0
    update = {"name": "U", "mirror": {"name": "S"}, **config}
    assert world.request("STREAM.UPDATE.U", update)["state"]["messages"] == 0
    world.request("STREAM.CREATE.M", {**update, "name": "M"})
    world.consumer(stream="M")
    pulled = world.pull(stream="M")
    world.advance(0.2)
    state = world.request("STREAM.INFO.M")["state"]
    assert (state["last_seq"], state["messages"], pulled) == (1, 0, [])


@lifetimes
@restarts
@pytest.mark.parametrize("skew", [DAY, -DAY, -START // SECOND + 1])
def test_messages_around_a_wrong_time_expire_neither_early_nor_late(
    config: Any, header: str, restart: bool, skew: int
) -> None:
    world = Server()
    world.stream(**config)
    world.publish("S.before", b"", header)
    world.skew = skew
    world.publish("S.wrong", b"", header)
    world.run(2)
    world = world.corrected(restart)
    world.run(4)
    world.publish("S.after", b"", header)
    world = world.corrected(restart)
    world.run(3)
    assert len(world.subjects()) == 3
    world.run(5)
    assert [*world.subjects()] == ["after"]
    world.run(3)
    assert not world.subjects()


@lifetimes
def test_start_with_a_clock_that_is_behind_changes_no_lifetime(config: Any, header: str) -> None:
    world = Server()
    world.stream(subject_delete_marker_ttl=3 * SECOND, **config)
    world.publish("S.a", b"value", header)
    world = world.restarted(after=5, skew=-DAY)
    world.run(1)
    world.skew = 0
    for seconds, seq in ((3, 1), (2, 2), (3, None)):
        world.run(seconds)
        got = world.request("STREAM.MSG.GET.S", {"last_by_subj": "S.a"})
        assert got.get("message", {}).get("seq") == seq


@lifetimes
def test_a_restore_brings_back_nothing_expired(config: Any, header: str, tmp_path: Path) -> None:
    server = Restartable("file-restore", tmp_path, **config)
    for skew in (0, DAY, 0):
        server.world.skew = skew
        server.world.publish("S.a", b"", header)
    assert server.interrupt(9).request("STREAM.INFO.S")["state"]["messages"] == 3
    assert server.interrupt(2).request("STREAM.INFO.S")["state"]["messages"] == 0


def test_wrong_time_in_the_data_of_an_earlier_release_stops_no_expiry() -> None:
    world = Server()
    world.stream(max_age=3 * SECOND)
    store = world.jetstream.accounts["A"].streams["S"].stream.store
    for days in (1, 1, 1, 0):
        store.append(START + days * DAY * SECOND, b"S.%d" % days, b"", b"")
    world = world.restarted(after=5)
    assert world.subjects() == {"1": 3}
    world.run(4)
    assert not world.subjects()


@restarts
@pytest.mark.parametrize("skew", [DAY, -DAY])
def test_searches_by_time_and_ids_follow_the_corrected_clock(restart: bool, skew: int) -> None:
    world = Server()
    world.stream(duplicate_window=5 * SECOND)
    for number in range(1, 6):
        world.skew = skew if number == 2 else 0
        world.publish("S.a", b"", *["Nats-Msg-Id: a"][: number == 2])
        world.skew = 0
        world.advance(0.5)
    world = world.corrected(restart)
    assert world.publish("S.a", b"", "Nats-Msg-Id: a").get("duplicate")
    world.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    world.run(5)
    for name in "SM":
        for seq in (1, 4, 5):
            time = render_moment(START + (seq - 1) * SECOND // 2)
            got = world.request(f"STREAM.MSG.GET.{name}", {"start_time": time})
            assert got["message"]["seq"] == seq
            made = world.consumer(
                f"c{seq}", name, deliver_policy="by_start_time", opt_start_time=time
            )
            assert made["num_pending"] == 6 - seq
    assert world.publish("S.a", b"", "Nats-Msg-Id: a")["seq"] == 6
    world.consumer(replay_policy="original")
    pulled = world.pull({"batch": 5})
    world.run(4)
    assert len(pulled) == 5


@restarts
@pytest.mark.parametrize("skew", [DAY, -DAY])
@pytest.mark.parametrize("pattern", ["@every 2s", "*/2 * * * * *"])
def test_schedules_go_on(restart: bool, skew: int, pattern: str) -> None:
    world = Server()
    world.stream(allow_msg_schedules=True)
    for name, when in (("often", pattern), ("daily", "@daily")):
        world.publish(
            f"S.s.{name}", b"", f"Nats-Schedule: {when}", f"Nats-Schedule-Target: S.{name}"
        )
    world.skew = skew
    world.run(4)
    before = world.subjects()["often"]
    world = world.corrected(restart)
    world.run(8)
    assert 3 <= world.subjects()["often"] - before <= 5
    assert world.subjects().get("daily", 0) == (skew > 0)


@pytest.mark.parametrize("skew", [DAY, -DAY])
def test_pause_ends_by_the_corrected_clock(skew: int) -> None:
    world = Server(skew=skew)
    world.stream()
    world.consumer(pause_until=render_moment(START + 5 * SECOND))
    pulled = world.pull()
    world.skew = min(skew, 0)
    world.publish("S.a")
    world.skew = 0
    world.run(4)
    assert not pulled
    world.run(2)
    assert pulled


def test_ack_wait_from_a_wrong_clock_ends_after_a_restart_but_a_delay_stays() -> None:
    world = Server()
    world.stream()
    world.publish("S.a")
    for name in ("wrong", "delayed"):
        world.consumer(name, ack_wait=2 * SECOND)
    world.send(world.pull(name="delayed")[0].reply, b'-NAK {"delay":%d}' % (DAY * SECOND))
    world.skew = DAY
    assert world.pull(name="wrong")
    world = world.restarted()
    pulled = [world.pull(name=name) for name in ("wrong", "delayed")]
    world.run(3)
    assert [*map(len, pulled)] == [1, 0]


def test_ages_are_in_order_within_each_span() -> None:
    for chance in map(Random, range(60)):
        store = MemoryStream("S", b"{}", 0, 1)
        timeline, time = Timeline(store), START
        for _ in range(25):
            time += chance.choice((1, 1, 2, 5, 30, 100, -20, -90)) * SECOND
            if time < store.last_time:
                timeline.add(Setback(store.last_seq, store.last_time, time))
            store.append(time, b"a", b"", b"")
        for seq in chance.sample(range(1, 26), 8):
            store.remove(seq)
        now = time + chance.randrange(-100, 100) * SECOND
        spans = Timeline(store).spans(now)
        assert [seq for span in spans for seq in span] == [*range(26)]
        for span in spans:
            ages = [timeline.born(seq, store.time_of(seq), now) for seq in span if store.load(seq)]
            assert ages == sorted(ages)


@pytest.mark.parametrize(
    ("method", "test", "arguments"),
    [
        ("clock_watch.ClockWatch.add", test_pause_ends_by_the_corrected_clock, [-DAY]),
        ("streams.scheduler.Scheduler.set_back", test_schedules_go_on, [True, DAY, "@every 2s"]),
        (
            "streams.timeline.Timeline.add",
            test_messages_around_a_wrong_time_expire_neither_early_nor_late,
            [{"max_age": 10 * SECOND}, "A: b", False, DAY],
        ),
    ],
)
def test_these_tests_notice_a_missing_part(
    method: str, test: Any, arguments: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"pubsub.jetstream.{method}", lambda *_: None)
    with pytest.raises(AssertionError):
        test(*arguments)


def test_without_the_wait_a_consumer_gets_expired_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(expiry.Expiry, "hold", lambda self: None)
    with pytest.raises(AssertionError):
        test_what_has_expired_during_a_stop_is_not_handed_out(
            {"max_age": 10 * SECOND}, "A: b", 20, monkeypatch
        )
