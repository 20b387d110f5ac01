"""Compiled code handles the messages in the middle of a batch, and Python code all others."""

from __future__ import annotations

import tracemalloc
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from pubsub.interfaces import RouterSettings
from pubsub.jetstream.streams.batches import AtomicBatches
from pubsub.jetstream.streams.checks import Staging
from pubsub.jetstream.streams.fast_batches import FastBatches
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.native.agreement import Publish, play
from tests.jetstream.world import World
from tests.support.needs.router import native_backend


def message(
    batch: str,
    number: object,
    *others: str,
    reply: bool = False,
    size: int = 3,
    subject: str = "S.a",
) -> Publish:
    """A message of a batch."""
    lines = [f"Nats-Batch-Id: {batch}", f"Nats-Batch-Sequence: {number}", *others]
    return Publish(subject, bytes(size), "\r\n".join(lines), reply)


_COMMIT = "Nats-Batch-Commit: 1"
#: Messages that follow each other in one or two batches, and now and then something else.
_MESSAGES = st.lists(
    st.one_of(
        st.tuples(st.sampled_from("ab"), st.just(())),
        st.tuples(st.sampled_from("ab"), st.just(())),
        st.tuples(
            st.sampled_from(("a", "b", "", "c" * 65)),
            st.sampled_from(
                (
                    (_COMMIT,),
                    ("Nats-Batch-Commit: eob",),
                    ("A: b",),
                    ("Nats-Msg-Id: 1",),
                    ("Nats-Batch-Id: z",),
                    ("Nats-Batch-Sequence: 7",),
                    ("Nats-Expected-Stream: S",),
                    ("Nats-Required-Api-Level: 99",),
                )
            ),
        ),
        st.sampled_from((None, 0, 99, "x")),
    ),
    max_size=40,
)
_CONFIGS = st.fixed_dictionaries(
    {"allow_atomic": st.just(True)},
    optional={
        "max_msg_size": st.just(80),
        "max_msgs": st.just(5),
        "discard": st.just("new"),
        "storage": st.just("memory"),
        "subject_transform": st.just({"src": "S.a", "dest": "S.longer"}),
    },
)


def _publishes(messages: list[Any], replies: list[bool]) -> list[Publish]:
    """Number the messages of each batch."""
    found, last = [], {"a": 0, "b": 0}
    for each, reply in zip(messages, replies, strict=False):
        if each is None:
            found.append(Publish("S.b", b"x", "", reply))
        elif not isinstance(each, tuple):
            found.append(message("a", each, reply=reply))
        else:
            name, others = each
            last[name] = last.get(name, 0) + 1
            found.append(message(name, last[name], *others, reply=reply))
            if any("Commit" in line for line in others):
                last[name] = 0
    return found


@given(_CONFIGS, _MESSAGES, st.lists(st.booleans(), min_size=40, max_size=40), st.integers(1, 40))
@settings(deadline=None, max_examples=100)
def test_atomic_batches_are_handled_alike(
    config: dict[str, Any], messages: list[Any], replies: list[bool], together: int
) -> None:
    sent = _publishes(
        messages, [each and each != number % 3 for number, each in enumerate(replies)]
    )
    turns = [sent[start : start + together] for start in range(0, len(sent), together)]
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


#: The messages of a complete batch: subject, a header, size of the payload.
_COMPLETE = st.lists(
    st.tuples(
        st.sampled_from(("S.a", "S.b", "S.c.d")),
        st.one_of(
            st.just("A: b"),
            st.sampled_from(
                (
                    "Nats-Msg-Id: 1",
                    "Nats-Msg-Id: 2",
                    "Nats-Msg-Id: 3",
                    "Nats-Expected-Last-Subject-Sequence: 0",
                    "Nats-Expected-Last-Subject-Sequence: 1",
                    "Nats-Expected-Last-Subject-Sequence: 02",
                    "Nats-Expected-Last-Sequence: 0",
                    "Nats-Expected-Last-Sequence: 2",
                    "Nats-Expected-Last-Sequence: 3",
                    "Nats-Expected-Last-Msg-Id: 1",
                    "Nats-Expected-Stream: S",
                    "Nats-Expected-Stream: T",
                    "Nats-Rollup: sub",
                    "Nats-TTL: 1s",
                )
            ),
        ),
        st.integers(0, 60),
    ),
    min_size=1,
    max_size=5,
)
_COMMIT_CONFIGS = st.fixed_dictionaries(
    {},
    optional={
        "max_msgs": st.integers(2, 8),
        "max_bytes": st.integers(300, 900),
        "max_msgs_per_subject": st.integers(1, 3),
        "discard": st.just("new"),
        "discard_new_per_subject": st.just(True),
        "retention": st.just("interest"),
        "duplicate_window": st.just(10**9),
        "allow_msg_schedules": st.just(True),
        "allow_msg_ttl": st.just(True),
        "storage": st.just("memory"),
        "subject_transform": st.just({"src": "S.a", "dest": "S.b"}),
        "republish": st.just({"src": ">", "dest": "again.>"}),
    },
).filter(
    lambda config: (
        ("discard" not in config or not config.get("allow_msg_schedules"))
        and (
            not config.get("discard_new_per_subject")
            or ("discard" in config and "max_msgs_per_subject" in config)
        )
    )
)


# the earlier messages of a batch count for the conditions and limits of the later ones
@example({}, [[("S.a", "A: b", 1), ("S.a", "Nats-Expected-Last-Subject-Sequence: 0", 1)]], False)
@example({"max_bytes": 400, "discard": "new"}, [[("S.a", "A: b", 60)] * 5], False)
@example(
    {"max_msgs": 2, "republish": {"src": ">", "dest": "again.>"}},
    [[(subject, "A: b", 1) for subject in ("S.a", "S.b", "S.c.d", "S.a")]],
    False,
)
# a message that makes the stream too large is replaced by a later one
@example(
    {"max_msgs_per_subject": 1, "max_bytes": 399},
    [
        [("S.c.d", "A: b", 52)],
        [("S.a", "Nats-Msg-Id: 1", 28), ("S.b", "A: b", 51), ("S.a", "A: b", 0)],
    ],
    False,
)
@given(_COMMIT_CONFIGS, st.lists(_COMPLETE, min_size=1, max_size=6), st.booleans())
@settings(deadline=None, max_examples=150)
def test_complete_batches_are_stored_alike(
    config: dict[str, Any], batches: list[list[tuple[str, str, int]]], selects: bool
) -> None:
    """All messages are stored or none, with the same answers and the same bytes on disk."""
    config = {"allow_atomic": True, **config}
    turns: list[Any] = [{"filter_subject": "S.a"} if selects else {}]
    for number, parts in enumerate(batches):
        turns.append([Publish("S.b", b"x", "", False)] if number % 3 == 2 else 0.5)
        turns.append(
            [
                message(
                    "b",
                    place,
                    header,
                    *([_COMMIT] if place == len(parts) else []),
                    reply=place == len(parts),
                    size=size,
                    subject=subject,
                )
                for place, (subject, header, size) in enumerate(parts, 1)
            ]
        )
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


@pytest.mark.parametrize("header", ["A: b", "Nats-Msg-Id: {}", "Nats-Expected-Stream: S"])
@pytest.mark.parametrize(
    "config", [{}, {"max_msgs": 5}, {"max_msgs": 500, "discard": "new"}, {"storage": "memory"}]
)
def test_python_code_stores_no_message_of_an_ordinary_batch(
    config: dict[str, Any], header: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Staging, "check", None)
    sent = [message("b", number, header.format(number)) for number in range(1, 100)]
    end = message("b", 100, "Nats-Expected-Last-Subject-Sequence: 0", _COMMIT, reply=True)
    answers, _, state, _ = play(
        native_backend(),
        {"allow_atomic": True, **config},
        [[*sent, end._replace(subject="S.b")]],
    )
    assert [each.json["seq"] for each in answers] == [100]
    assert state["messages"] == min(100, config.get("max_msgs", 100))


def test_python_code_sees_only_the_ends_of_a_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    seen, add = [], AtomicBatches.add

    def note(self: AtomicBatches, *arguments: Any) -> Any:
        seen.append(arguments[3][b"Nats-Batch-Sequence"])
        return add(self, *arguments)

    monkeypatch.setattr(AtomicBatches, "add", note)
    sent = [message("b", number) for number in range(1, 100)]
    answers, _, state, _ = play(
        native_backend(), {"allow_atomic": True}, [[*sent, message("b", 100, _COMMIT, reply=True)]]
    )
    assert seen == [b"1", b"100"]
    assert [each.json["count"] for each in answers] == [100]
    assert state["messages"] == 100


def test_the_sizes_of_waiting_messages_are_counted() -> None:
    world = World(router=native_backend().create(RouterSettings(seed=1)))
    world.stream(allow_atomic=True)
    totals = world.jetstream.usage.open_batches

    def send(*numbers: int, more: str = "") -> int:
        """Publish messages of the batch; return the bytes that wait afterwards."""
        for number in numbers:
            lines = f"Nats-Batch-Id: b\r\nNats-Batch-Sequence: {number}\r\n{more}"
            world.client().publish(b"S.a", bytes(1000), b"", f"NATS/1.0\r\n{lines}\r\n".encode())
        world.advance()
        return int(totals.size)

    one = send(1)
    assert one > 1000
    assert send(2, 3, 4) == 4 * one
    assert send(5, more=f"{_COMMIT}\r\n") == 0


def test_the_memory_for_a_batch_of_large_messages_is_released() -> None:
    world = World(router=native_backend().create(RouterSettings(seed=1)))
    world.stream(allow_atomic=True, storage="memory")

    def store(size: int) -> None:
        """Store a batch, and remove its messages."""
        for each in (message("b", 1, size=size), message("b", 2, _COMMIT, size=size)):
            headers = f"NATS/1.0\r\n{each.header}\r\n\r\n".encode()
            world.client().publish(b"S.a", each.payload, b"", headers)
        world.advance()
        assert world.request("STREAM.PURGE.S")["purged"] == 2
        world.advance()

    tracemalloc.start()
    try:
        store(4_000_000)
        assert tracemalloc.get_traced_memory()[0] < 1_000_000
    finally:
        tracemalloc.stop()


def fast(
    number: int, operation: int = 1, header: str = "", gap: str = "ok", subject: str = "S.a"
) -> Publish:
    """A message of a fast batch."""
    reply = f"answer.b.4.{gap}.{number}.{operation if number > 1 else 0}.$FI"
    return Publish(subject, b"xyz", header, reply.encode())


#: the next messages of a batch, and now and then one that is missing, or an end
_FAST = st.lists(
    st.one_of(
        st.builds(dict, subject=st.sampled_from(("S.a", "S.b", "S.c.d"))),
        st.builds(dict, subject=st.sampled_from(("S.a", "S.b", "S.c.d"))),
        st.sampled_from(
            (
                {"header": "A: b"},
                {"header": "Nats-Msg-Id: 1"},
                {"operation": 2},
                {"operation": 4},
                None,
            )
        ),
    ),
    max_size=40,
)
_FAST_CONFIGS = st.fixed_dictionaries(
    {"allow_batched": st.just(True)},
    optional={
        "max_msgs": st.integers(2, 8),
        "max_bytes": st.just(200),
        "max_msgs_per_subject": st.integers(1, 3),
        "discard": st.just("new"),
        "discard_new_per_subject": st.just(True),
        "storage": st.just("memory"),
    },
).filter(
    lambda config: (
        not config.get("discard_new_per_subject")
        or ("discard" in config and "max_msgs_per_subject" in config)
    )
)


@given(_FAST_CONFIGS, _FAST, st.sampled_from(("ok", "fail")), st.integers(1, 40))
@settings(deadline=None, max_examples=100)
def test_fast_batches_are_handled_alike(
    config: dict[str, Any], messages: list[dict[str, Any] | None], gap: str, together: int
) -> None:
    sent = [
        fast(number, gap=gap, **fields)
        for number, fields in enumerate(messages, 1)
        if fields is not None
    ]
    turns = [sent[start : start + together] for start in range(0, len(sent), together)]
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


@pytest.mark.parametrize("discard", ["old", "new"])
def test_python_code_sees_only_acknowledged_messages(
    discard: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen, receive = [], FastBatches.receive

    def note(self: FastBatches, subject: bytes, reply: bytes, *others: Any) -> None:
        seen.append(int(reply.split(b".")[-3]))
        receive(self, subject, reply, *others)

    monkeypatch.setattr(FastBatches, "receive", note)
    config = {"allow_batched": True, "max_msgs": 1000, "discard": discard}
    play(native_backend(), config, [[fast(number) for number in range(1, 100)]])
    assert seen == [1, *range(4, 100, 4)]
