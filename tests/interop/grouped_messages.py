"""Messages that streams store in groups, add up, or publish later, to which all servers must give
the same answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from random import Random
from typing import NamedTuple

from tests.interop.jetstream_requests import Step, api, create, put, remove, update

__all__ = ["FAST_PLAYS", "PLAYS", "Fast"]


def batched(
    number: object, *headers: str, subject: str = "S.a", payload: str = "x", name: str = "b"
) -> Step:
    """Return a message of an atomic batch."""
    fields = (f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}")
    return put(subject, payload, *fields, *headers)


def batch(*messages: Sequence[str], end: str = "1", name: str = "b") -> Iterator[Step]:
    """Yield a whole batch: a subject and headers for each message."""
    for number, (subject, *headers) in enumerate(messages, 1):
        last = [f"Nats-Batch-Commit: {end}"] if number == len(messages) else []
        yield batched(number, *headers, *last, subject=subject, payload=f"{number}", name=name)


def _atomic_batches() -> Iterator[Step]:
    """Test complete and incomplete batches, and each rule for their headers."""
    yield create(max_msg_size=200)
    yield batched(1)
    yield update(max_msg_size=200, allow_atomic=True, allow_rollup_hdrs=True, allow_msg_ttl=True)
    yield from batch(["S.a"], ["S.b", "A: b"], ["S.a"])
    yield from batch(["S.a"], ["S.b"], ["S.a"], end="eob")
    yield from batch(["S.a"], end="eob")
    yield from batch(["S.a"])
    yield from batch(["S.a"], ["S.a"], end="x")
    yield from batch(["S.a"], ["S.a"], end="")
    yield from batch(["S.a"], name="n" * 64)
    yield from batch(["S.a"], name="n" * 65)
    yield from batch(["S.a"], name='quoted "b" \\ ö <&>')
    yield from batch(["S.a"], name="")
    for number in ("", "x", "0", "-1", "2", "1001", "1002", "18446744073709551616"):
        yield batched(number)
        yield batched(number, "Nats-Batch-Commit: eob")
    yield put("S.a", "x", "Nats-Batch-Id: b")
    # gaps, repeated numbers, and a message after the end
    yield from (batched(number) for number in (1, 3, 3, 1, 2, 2, 3, 1))
    yield from (batched(number, name=name) for number in (1, 2) for name in "bcd")
    yield batched(3, "Nats-Batch-Commit: 1", name="c")
    yield batched(3, "Nats-Batch-Commit: 1", name="b")
    for level in ("0", "2", "99", "x"):
        yield from batch(["S.a"], ["S.a", f"Nats-Required-Api-Level: {level}"])
    yield batched(1, payload="x" * 300)
    yield batched(1)
    yield batched(2, payload="x" * 300)
    yield batched(2, "Nats-Batch-Commit: 1")
    yield api("STREAM.INFO.S", {"subjects_filter": ">"})
    for seq in range(1, 30):
        yield api("STREAM.MSG.GET.S", {"seq": seq})
    yield update(max_msg_size=200, allow_rollup_hdrs=True, allow_msg_ttl=True)
    yield batched(3)


def _conditions_in_batches() -> Iterator[Step]:
    """Test headers that depend on other messages."""
    yield create(allow_atomic=True, allow_rollup_hdrs=True)
    yield put("S.a", "x", "Nats-Msg-Id: 1")
    yield put("S.b", "x")
    last, subject = "Nats-Expected-Last-Sequence", "Nats-Expected-Last-Subject-Sequence"
    batches: Sequence[Sequence[Sequence[str]]] = (
        [["S.a", f"{last}: 2"], ["S.a"]],
        [["S.a", f"{last}: 2"], ["S.a"]],
        [["S.a", f"{last}: x"], ["S.a"]],
        [["S.a"], ["S.a", f"{last}: 5"]],
        [["S.a"], ["S.a", f"{last}: 4"]],
        [["S.a", f"{subject}: 4"], ["S.b", f"{subject}: 2"]],
        [["S.a", f"{subject}: 4"], ["S.b", f"{subject}: 2"]],
        [["S.a"], ["S.a", f"{subject}: 7"]],
        [["S.c", f"{subject}: 0"], ["S.d", f"{subject}: 0", f"{subject}-Subject: S.e"]],
        [["S.d", f"{subject}-Subject: S.e"]],
        [["S.f", f"{subject}: 0", f"{subject}-Subject: S.g"], ["S.h", f"{subject}: 1",
          f"{subject}-Subject: S.g"]],
        [["S.f", f"{subject}: 0", f"{subject}-Subject: S.g"], ["S.h", f"{subject}: 0",
          f"{subject}-Subject: S.g"]],
        [["S.a", "Nats-Msg-Id: 1"], ["S.b"]],
        [["S.a", "Nats-Msg-Id: 2"], ["S.b", "Nats-Msg-Id: 2"]],
        [["S.a", "Nats-Msg-Id: 2"], ["S.b", "Nats-Msg-Id: 3"]],
        [["S.a", "Nats-Msg-Id: 3"]],
        [["S.a"], ["S.a", "Nats-Expected-Last-Msg-Id: 3"]],
        [["S.a", "Nats-Expected-Stream: T"]],
        [["S.a", "Nats-Expected-Stream: S"]],
        [["S.a", "Nats-TTL: 5s"]],
        [["S.a", "Nats-Incr: 5"]],
        [["S.a", "Nats-Incr: x"]],
        [["S.a", "Nats-Schedule: @at 2126-01-01T00:00:00Z"]],
        [["S.a", "Nats-Stream-Source: x"]],
        [["S.a", "Nats-Rollup: x"]],
        [["S.a"], ["S.a", "Nats-Rollup: sub"]],
        [["S.a"], ["S.b", "Nats-Rollup: sub"]],
        [["S.a"], ["S.b", "Nats-Rollup: all"]],
        [["S.b", "Nats-Rollup: SUB"], ["S.b"], ["S.b"]],
        [["S.c", "Nats-Rollup: all"], ["S.a"], ["S.b"]],
    )  # fmt: skip
    for messages in batches:
        yield from batch(*messages)
        yield api("STREAM.INFO.S", {"subjects_filter": ">"})
    # the id of the last message of a batch
    yield put("S.a", "x", "Nats-Expected-Last-Msg-Id: 3")
    yield put("S.a", "x", "Nats-Msg-Id: 2")


def _limits_of_batches() -> Iterator[Step]:
    """Test batches in streams at their limits, and too many or too large batches."""
    for number, fields in enumerate(
        (
            {"max_msgs": 2}, {"max_msgs": 2, "discard": "new"}, {"max_bytes": 300},
            {"max_bytes": 300, "discard": "new"}, {"max_msgs_per_subject": 1},
            {"max_msgs_per_subject": 1, "discard": "new"},
            {"max_msgs_per_subject": 1, "discard": "new", "discard_new_per_subject": True},
            {"retention": "interest"}, {"retention": "workqueue"}, {"no_ack": False},
            {"subject_transform": {"src": "*.a", "dest": "T.a"}},
        )
    ):  # fmt: skip
        name = f"L{number}"
        yield create(name, subjects=["S.>"], allow_atomic=True, **fields)
        yield from batch(["S.a"], ["S.b"])
        yield from batch(["S.a"], ["S.b"], ["S.a"])
        yield from batch(["S.c"])
        if "retention" not in fields:
            yield api(f"STREAM.INFO.{name}", {"subjects_filter": ">", "deleted_details": True})
        yield remove(name)
    yield create("M", subjects=["S.>"], allow_atomic=True, storage="memory")
    yield from (batched(1, name=f"{number}") for number in range(51))
    yield batched(2, "Nats-Batch-Commit: 1", name="7")
    yield from (batched(number, name="new") for number in range(1, 1002))
    yield from (batched(number, name="new") for number in range(1, 1001))
    yield batched(1001, "Nats-Batch-Commit: eob", name="new")
    yield api("STREAM.INFO.M")


def _random_batches() -> Iterator[Step]:
    """Test random messages of several batches at the same time."""
    chance = Random(1)
    yield create(allow_atomic=True, allow_rollup_hdrs=True, max_msgs=50)
    numbers = dict.fromkeys("abc", 0)
    headers = (
        "Nats-Msg-Id: 1", "Nats-Msg-Id: 2", "Nats-Expected-Last-Sequence: 5",
        "Nats-Expected-Last-Subject-Sequence: 0", "Nats-Rollup: sub", "Nats-Rollup: all",
        "Nats-Batch-Commit: 1", "Nats-Batch-Commit: eob", "A: b",
    )  # fmt: skip
    for _ in range(600):
        name = chance.choice([*numbers])
        numbers[name] += chance.choices((1, 0, 2), (30, 1, 1))[0]
        more = [chance.choice(headers)] if chance.random() < 0.4 else []
        yield batched(numbers[name], *more, subject=f"S.{chance.choice('abc')}", name=name)
        if "Commit" in "".join(more) or chance.random() < 0.05:
            numbers[name] = 0
            yield put("S.a")
    yield api("STREAM.INFO.S", {"subjects_filter": ">", "deleted_details": True})


def _counters() -> Iterator[Step]:
    """Test streams whose messages add up."""
    for fields in (
        {"discard": "new"}, {"allow_msg_ttl": True}, {"allow_msg_schedules": True},
        {"retention": "interest"}, {"retention": "workqueue"}, {"subject_delete_marker_ttl": 5},
    ):  # fmt: skip
        yield create(allow_msg_counter=True, **fields)
    yield create()
    yield put("S.a", "", "Nats-Incr: 5")
    yield put("S.a", "", "Nats-Incr: x")
    yield update(allow_msg_counter=True)
    yield remove()
    fields = {"allow_rollup_hdrs": True, "allow_atomic": True, "max_msg_size": 300}
    yield create(allow_msg_counter=True, **fields)
    yield put("S.a", "", "Nats-Rollup: sub")
    yield put("S.a", "")
    yield put("S.a", "5")
    for value in (
        "5", "+5", "-12", "0", "-0", "007", "x", "", "1.5", "1e3", " 4", "1_000", "--1", "+",
        "9" * 40, "-" + "8" * 120, "0x10",
    ):  # fmt: skip
        yield put("S.a", "", f"Nats-Incr: {value}")
        yield put("S.b", "", f"Nats-Incr: {value}", "A: b")
    yield put("S.a", "x", "Nats-Incr: 1")
    for header in (
        "Nats-Rollup: sub", "Nats-Expected-Stream: S", "Nats-Expected-Last-Msg-Id: 1",
        "Nats-Expected-Last-Sequence: 1", "Nats-Expected-Last-Subject-Sequence: 1",
        "Nats-Expected-Last-Subject-Sequence-Subject: S.a", "Nats-TTL: 5s", "Nats-Msg-Id: 1",
        "Nats-Msg-Id: 1", "Nats-Stream-Source: T", "Nats-Counter-Sources: {}",
        "Nats-Counter-Sources: x",
    ):  # fmt: skip
        yield put("S.a", "", "Nats-Incr: 1", header)
    yield put("S.a", "", "Nats-Incr: 1")
    yield put("S.c", "", "Nats-Incr: 1", 'Nats-Counter-Sources: {"T":{"b":"1","a":"2"},"R":{}}')
    yield put("S.c", "", "Nats-Incr: 1")
    yield put("S.c", "", "Nats-Incr: 1", "Nats-Counter-Sources: 5")
    yield from batch(["S.a", "Nats-Incr: 1"], ["S.a", "Nats-Incr: 2"])
    for subjects in (("S.d", "S.d", "S.b"), ("S.d", "S.d", "S.d")):
        for number, subject in enumerate(subjects, 1):
            more = ["Nats-Batch-Commit: 1"] if number == 3 else []
            yield batched(number, "Nats-Incr: 7", *more, subject=subject, payload="")
    yield batched(1, "Nats-Batch-Commit: 1", payload="")
    yield api("STREAM.INFO.S", {"subjects_filter": ">"})
    for seq in range(1, 60):
        yield api("STREAM.MSG.GET.S", {"seq": seq})
    yield api("STREAM.PURGE.S", {"filter": "S.a"})
    yield put("S.a", "", "Nats-Incr: 3")
    yield update(**fields)


_LATER = "Nats-Schedule: @at 2126-01-01T00:00:00Z"
_TARGET = "Nats-Schedule-Target: S.t"


def _schedules() -> Iterator[Step]:
    """Test the headers of schedules. None of them publishes a message during the test."""
    yield create(discard="new", allow_msg_schedules=True)
    yield create()
    yield put("S.a", "x", _LATER, _TARGET)
    yield put("S.a", "x", "Nats-Schedule: x", _TARGET)
    yield put("S.a", "x", "Nats-Schedule-Time-Zone: x")
    yield put("S.a", "x", "Nats-Schedule-Time-Zone: UTC")
    yield put("S.a", "x", "Nats-Schedule-Next: purge", "Nats-Scheduler: S.b")
    yield put("S.a", "x", "Nats-Scheduler: S.b")
    yield update(allow_msg_schedules=True)
    yield update()
    for pattern in (
        "", "x", "@at", "@at x", "@at 2126-01-01", "@at 2126-01-01T00:00:00+05:30",
        "@at 2126-01-01T00:00:00.123456789Z", "@every", "@every x", "@every 1", "@every 999ms",
        "@every 1h", "@every -1h", "@every  1h", "@every 1h30m0.5s", "@yearly", "@annually",
        "@reboot", "@Yearly", "0 0 0 1 1 *", "0 0 1 1 *", "0 0 0 1 1 * *", "0 0 0 30 2 *",
        "0 0 0 1 jan ?", "0 0 0 1 JAN-Feb ?", "0 0 0 1 foo ?", "60 0 0 1 1 *", "0 0 24 1 1 *",
        "0 0 0 0 1 *", "0 0 0 1 13 *", "0 0 0 1 1 7", "0 0 0 1 1 sun", "0 0 0 1/0 1 *",
        "0 0 0 1-2-3 1 *", "0 0 0 5-1 1 *", "0 0 0 1/2/3 1 *", "0 0 0 -1 1 *", "0 0 0 , 1 *",
        "0 0 0 1,2,,3 1 *", "0 0 0 *-5 1 *", "0 0 0 1-x 1 *",
    ):  # fmt: skip
        yield put("S.a", "x", f"Nats-Schedule: {pattern}", _TARGET)
        yield put(
            "S.a", "x", f"Nats-Schedule: {pattern}", _TARGET, "Nats-Schedule-Time-Zone: Asia/Tokyo"
        )
    yearly = "Nats-Schedule: @yearly"
    for zone in ("", "UTC", "Europe/Berlin", "Europe", "Nowhere", "../UTC", "/UTC", "CET", "Local"):
        yield put("S.a", "x", yearly, _TARGET, f"Nats-Schedule-Time-Zone: {zone}")
    for target in ("", "S.a", "S.*", "S.>", "T.x", "S..x", "S.x y", "S"):
        yield put("S.a", "x", yearly, f"Nats-Schedule-Target: {target}")
        yield put("S.a", "x", yearly, _TARGET, f"Nats-Schedule-Source: {target}")
    yield put("S.a", "x", yearly)
    yield put("S.a", "x", yearly, _TARGET, "Nats-Schedule-Source: S.t")
    for header in (
        "Nats-Schedule-TTL: 5s", "Nats-Schedule-TTL: x", "Nats-Schedule-Rollup: sub",
        "Nats-Schedule-Rollup: all", "Nats-Rollup: sub", "Nats-Rollup: SUB", "Nats-Rollup: all",
        "Nats-Rollup: x", "Nats-TTL: 5s", "Nats-Msg-Id: 1", "Nats-Expected-Last-Sequence: 0",
        "Nats-Scheduler: S.b", "Nats-Schedule-Next: purge", "Nats-Schedule-Next: x",
    ):  # fmt: skip
        yield put("S.a", "x", yearly, _TARGET, header)
    yield put("S.b", "x")
    for scheduler in ("", "S.a", "S.b", "S.none", "S.*", "T.a"):
        for then in ("", "purge", "2126-01-01T00:00:00Z"):
            headers = f"Nats-Scheduler: {scheduler}", f"Nats-Schedule-Next: {then}"
            yield put("S.c", "x", *headers)
            yield api("STREAM.INFO.S", {"subjects_filter": ">"})
            yield put("S.a", "x", yearly, _TARGET)
    yield put("S.a", "x", "Nats-Scheduler: S.a", "Nats-Schedule-Next: purge")
    yield api("STREAM.MSG.GET.S", {"last_by_subj": "S.a"})


def _schedules_in_batches() -> Iterator[Step]:
    """Test schedules that a batch creates and ends."""
    yield create(allow_msg_schedules=True, allow_atomic=True)
    stop = ["Nats-Scheduler: S.a", "Nats-Schedule-Next: purge"]
    for messages in (
        [["S.a", _LATER, _TARGET], ["S.b", _LATER, _TARGET]],
        [["S.a", _LATER, _TARGET], ["S.a", _LATER, _TARGET]],
        [["S.a", _LATER, _TARGET], ["S.c", *stop]],
        [["S.a"], ["S.c", *stop]],
        [["S.c", *stop]],
        [["S.a", "Nats-Schedule: x", _TARGET]],
    ):
        yield from batch(*messages)
        yield api("STREAM.INFO.S", {"subjects_filter": ">"})


#: plays by topic
PLAYS: Mapping[str, Sequence[Step]] = {
    "atomic batches": tuple(_atomic_batches()),
    "conditions in batches": tuple(_conditions_in_batches()),
    "limits of batches": tuple(_limits_of_batches()),
    "random batches": tuple(_random_batches()),
    "counters": tuple(_counters()),
    "schedules": tuple(_schedules()),
    "schedules in batches": tuple(_schedules_in_batches()),
}


class Fast(NamedTuple):
    """A message of a fast batch, whose reply subject contains all instructions."""

    number: object
    #: 0 to 4: start, append, commit, end, ping
    operation: object
    headers: tuple[str, ...] = ()
    gap: str = "fail"
    flow: object = 10
    name: str = "b"
    subject: str = "S.a"
    payload: str = "x"

    @property
    def reply(self) -> str:
        """The reply subject without its prefix."""
        return f"{self.name}.{self.flow}.{self.gap}.{self.number}.{self.operation}.$FI"


def _fast_batches() -> Iterator[Step | Fast]:
    """Test complete batches, gaps, refused messages, and each rule for reply subjects."""
    yield create()
    yield Fast(1, 0)
    yield update(allow_batched=True, max_msg_size=300, allow_rollup_hdrs=True)
    for gap in ("fail", "ok"):
        yield from (Fast(number, min(number - 1, 1), (), gap, 4) for number in range(1, 20))
        yield Fast(19, 4, (), gap, 4)
        yield Fast(20, 2, (), gap, 4)
        yield Fast(1, 2, (), gap)
        yield from (Fast(number, min(number - 1, 1), (), gap) for number in range(1, 5))
        yield Fast(5, 3, (), gap)
        # gaps forwards and backwards, by messages and by pings
        for numbers in ((1, 2, 5, 6), (1, 2, 2, 3), (1, 3, 2, 4)):
            yield from (Fast(number, min(number - 1, 1), (), gap) for number in numbers)
            yield Fast(7, 2, (), gap)
        yield Fast(1, 0, (), gap)
        yield Fast(1, 4, (), gap)
        yield Fast(4, 4, (), gap)
        yield Fast(5, 1, (), gap)
        yield Fast(6, 3, (), gap)
        # refused and repeated messages
        for header in (
            "Nats-Expected-Last-Sequence: 1", "Nats-Msg-Id: 1", "Nats-Rollup: x", "Nats-Incr: 1",
            "Nats-Required-Api-Level: 99", "Nats-Required-Api-Level: 1",
        ):  # fmt: skip
            yield Fast(1, 0, (header,), gap)
            yield Fast(2, 1, (header,), gap)
            yield Fast(3, 2, (header,), gap)
            yield Fast(1, 2, (header,), gap)
    yield Fast(1, 0, name="n" * 64)
    yield Fast(1, 0, name="n" * 65)
    for flow in ("", "0", "x", "-5", "1", "600", "99999"):
        yield Fast(1, 0, flow=flow or "none", name=f"flow{flow}")
    for number, operation in product((0, 1, 2, "x", 2**64 - 1, 2**64), (0, 1, 2, 3, 4, 5, "x")):
        yield Fast(number, operation, name="rules")
    yield Fast(1, 0, gap="maybe")
    yield Fast(1, 0, payload="x" * 301)
    yield Fast(1, 0, subject="S.b", headers=("Nats-Batch-Id: atomic",))
    yield api("STREAM.INFO.S", {"subjects_filter": ">"})


def _random_fast_batches() -> Iterator[Step | Fast]:
    """Test random messages of several batches at the same time."""
    chance = Random(1)
    yield create(allow_batched=True, max_msgs=50, retention="limits")
    numbers = dict.fromkeys("abcd", 0)
    for _ in range(800):
        name = chance.choice([*numbers])
        numbers[name] += chance.choices((1, 0, 2), (40, 1, 1))[0]
        operation = chance.choices((1, 2, 3, 4), (40, 1, 1, 2))[0] if numbers[name] > 1 else 0
        headers = ("Nats-Msg-Id: 1",) if chance.random() < 0.05 else ()
        gap = "ok" if name in "ab" else "fail"
        yield Fast(numbers[name], operation, headers, gap, chance.choice((3, 8)), name)
        if operation in (2, 3) or chance.random() < 0.01:
            numbers[name] = 0
    yield api("STREAM.INFO.S", {"subjects_filter": ">"})


#: plays with fast batches, whose messages have any number of answers
FAST_PLAYS: Mapping[str, Sequence[Step | Fast]] = {
    "fast batches": tuple(_fast_batches()),
    "random fast batches": tuple(_random_fast_batches()),
}
