"""Compiled and Python streams send the same answers, and write the same bytes to disk."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.router.python.backend import PythonBackend
from tests.jetstream.native.agreement import Publish, play
from tests.support.needs.router import native_backend
from tests.support.thorough import rounds

#: ordinary headers, and those that need more work than storing the message
_HEADERS = (
    "",
    "A: b",
    "Nats-Msg-Id: 1",
    "Nats-Msg-Id: 2",
    "Nats-Expected-Last-Msg-Id: 1",
    "Nats-Expected-Last-Sequence: 3",
    "Nats-Expected-Last-Subject-Sequence: 1",
    "Nats-Expected-Last-Subject-Sequence: 0",
    "Nats-Expected-Stream: S",
    "Nats-Expected-Stream: T",
    "Nats-Rollup: sub",
    "Nats-Rollup: all",
    "Nats-TTL: 1s",
    "Nats-Incr: 5",
    "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: S.b",
    "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1",
    "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 2",
    "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 2\r\nNats-Batch-Commit: 1",
)


#: ``None`` deletes the consumer.
_CONSUMERS = st.sampled_from(
    (
        None,
        {},
        {"filter_subject": "S.a"},
        {"filter_subjects": ["S.b", "T.a.x"]},
        {"deliver_policy": "by_start_sequence", "opt_start_seq": 4093},
    )
)
#: Each turn is a list of messages, the seconds until the next turn, or a new consumer.
_TURNS = st.lists(
    st.one_of(
        st.lists(
            st.builds(
                Publish,
                st.sampled_from(("S.a", "S.b", "S.c.d")),
                st.binary(max_size=200),
                st.sampled_from(("", "", "", *_HEADERS)),
                st.booleans(),
            ),
            max_size=12,
        ),
        st.sampled_from((0.5, 3.0)),
        _CONSUMERS,
    ),
    max_size=12,
)
_CONFIGS = st.fixed_dictionaries(
    {},
    optional={
        "max_msgs": st.integers(1, 8),
        "max_bytes": st.integers(200, 2000),
        "max_msgs_per_subject": st.integers(1, 3),
        "max_msg_size": st.integers(0, 100),
        "max_age": st.just(2 * 10**9),
        "duplicate_window": st.just(10**9),
        "discard": st.sampled_from(("old", "new")),
        "retention": st.sampled_from(("limits", "workqueue", "interest")),
        "allow_rollup_hdrs": st.booleans(),
        "allow_msg_ttl": st.booleans(),
        "allow_atomic": st.booleans(),
        "allow_msg_schedules": st.booleans(),
        "no_ack": st.booleans(),
        "storage": st.sampled_from(("file", "memory")),
        "first_seq": st.sampled_from((1, 4090)),
        "republish": st.sampled_from(
            (
                {"src": "S.a", "dest": "again.{{partition(3)}}.a"},
                {"src": ">", "dest": "again.>", "headers_only": True},
            )
        ),
        "subject_transform": st.sampled_from(
            ({"src": "S.*", "dest": "T.{{wildcard(1)}}.x"}, {"src": "S.a", "dest": "S.b"})
        ),
    },
).filter(
    # a stream with schedules cannot refuse new messages
    lambda config: not config.get("allow_msg_schedules") or config.get("discard") != "new"
)


@given(_CONFIGS, _TURNS)
@settings(deadline=None, max_examples=100)
def test_answers_and_files_are_the_same(config: dict[str, Any], turns: list[Any]) -> None:
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


@pytest.mark.parametrize("limit", [{"max_bytes": 200}, {"max_msgs": 2}])
def test_small_stream_is_trimmed_at_once_across_two_blocks(limit: dict[str, int]) -> None:
    config = {**limit, "storage": "file", "first_seq": 4090}
    turns = [[Publish("S.a", b"12345", "", False)] * 12]
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


_TO = "\r\nNats-Schedule-Target: "
#: for each feature: its configuration, its usual headers, and those at or beyond their bounds
_FEATURES: dict[str, tuple[dict[str, Any], list[str], list[str]]] = {
    "ttl": (
        {"allow_msg_ttl": True},
        [f"Nats-TTL: {each}" for each in ("1s", "2", "5s", "1h", "never")],
        [f"Nats-TTL:{each}" for each in ("", "0", "00", "-1", "5ms", "x", "NEVER", "9" * 18)],
    ),
    "markers": (
        {"allow_msg_ttl": True, "subject_delete_marker_ttl": 2 * 10**9, "max_age": 5 * 10**9},
        ["", "Nats-TTL: 1s", "Nats-TTL: 2s", "Nats-TTL: 3s"],
        ["Nats-Marker-Reason: x", "KV-Operation: PURGE", "Nats-TTL: never"],
    ),
    "schedule": (
        {"allow_msg_schedules": True, "allow_msg_ttl": True, "discard": "old"},
        [
            f"Nats-Schedule: {each}{_TO}S.0"
            for each in ("@every 2s", "@at 2026-01-02T03:04:09Z", "*/3 * * * * *", "@daily")
        ],
        [
            *(f"Nats-Schedule: @hourly{_TO}{each}" for each in ("", "T", "S.*", "S.a b", "S.1")),
            *(f"Nats-Schedule: {each}{_TO}S.0" for each in ("", "x", "@at 1970-01-01T00:00:00Z")),
            "Nats-Schedule: @daily",
            "Nats-Schedule-Target: S.0",
            "Nats-Schedule-TTL: 1s",
            "Nats-Scheduler: S.1\r\nNats-Schedule-Next: purge",
        ],
    ),
    "counter": (
        {"allow_msg_counter": True, "discard": "old", "retention": "limits"},
        [f"Nats-Incr: {each}" for each in ("1", "+20", "-300", "9" * 18)],
        [
            *(f"Nats-Incr:{each}" for each in ("", "+", "-0", "007", "+-1", "1.0", "9" * 19)),
            'Nats-Counter-Sources: {"O":{"a":"1"}}',
        ],
    ),
}
_LIMITS: list[dict[str, Any]] = [
    {},
    {"max_msgs": 1},
    {"max_msgs": 5},
    {"max_bytes": 700},
    {"max_msg_size": 85},
    {"max_msgs_per_subject": 1},
    {"max_msgs_per_subject": 2, "max_msgs": 9},
    {"max_msgs_per_subject": 1, "max_msgs": 6, "discard": "new"},
    {"storage": "memory", "allow_direct": True},
    {"retention": "interest"},
    {"republish": {"src": ">", "dest": "again.>"}},
    {"subject_transform": {"src": "S.1", "dest": "S.2"}},
]


@pytest.mark.parametrize("limits", _LIMITS, ids=lambda limits: "+".join(limits))
@pytest.mark.parametrize("feature", _FEATURES)
def test_features_have_the_same_effects(feature: str, limits: dict[str, Any]) -> None:
    own, usual, unusual = _FEATURES[feature]
    config = {"allow_rollup_hdrs": True, "allow_atomic": True, **limits, **own}

    def message(chance: random.Random) -> Publish:
        lines = [chance.choice(usual)] if chance.random() < 0.85 else []
        if chance.random() < 0.3 or not lines:
            lines.append(chance.choice(chance.choice([unusual, [*_HEADERS]])))
        payload = b"x" * 9 if chance.random() < 0.1 else b""
        return Publish(f"S.{chance.randrange(8)}", payload, "\r\n".join(filter(None, lines)), True)

    for seed in range(rounds(1, 20)):
        chance = random.Random(f"{seed} {limits}")
        turns: list[Any] = [{"filter_subjects": ["S.0", "S.1", "S.2", "S.3"]}]
        for _ in range(10):
            turns += [message(chance) for _ in range(15)], chance.choice((0.5, 1.5, 3.0))
        assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns), seed


@pytest.mark.parametrize("sign", "+-")
def test_totals_grow_beyond_64_bits(sign: str) -> None:
    step = sign + "9" * 18
    turns = [[Publish("S.a", b"", f"Nats-Incr: {step}", True)] * 20]
    answers, *_ = play(native_backend(), {"allow_msg_counter": True}, turns)
    assert [int(each.json["val"]) for each in answers] == [int(step) * n for n in range(1, 21)]


@pytest.mark.parametrize("earlier", [0, 4200])
@pytest.mark.parametrize("limit", [{"max_msgs": 1}, {"max_bytes": 120}])
@pytest.mark.parametrize("is_counter", [False, True])
def test_a_message_that_the_turn_has_evicted_is_gone(
    limit: dict[str, int], earlier: int, is_counter: bool
) -> None:
    """That also holds after more messages than are removed at once."""
    header, payload = ("Nats-Incr: 1", b"") if is_counter else ("", b"x" * 50)
    last = header or f"Nats-Expected-Last-Subject-Sequence: {earlier + 1}"
    turn = [Publish(f"S.{each}", payload, header, False) for each in "c" * earlier + "ab"]
    turn.append(Publish("S.a", b"", last, True))
    for backend in [native_backend()] if earlier else [native_backend(), PythonBackend()]:
        (answer,), *_ = play(backend, {**limit, "allow_msg_counter": is_counter}, [turn])
        if is_counter:
            assert answer.json["val"] == "1"
        else:
            assert answer.json["error"]["description"] == "wrong last sequence: 0"


@pytest.mark.parametrize("subjects", [1, 7, 5000])
def test_many_messages_fill_blocks_and_segments(subjects: int) -> None:
    turns = [
        [
            Publish(f"S.{number % subjects}", b"x" * 40, "A: b" if number % 3 else "", False)
            for number in range(start, start + 3000)
        ]
        for start in range(0, 15000, 3000)
    ]
    assert play(native_backend(), {}, turns) == play(PythonBackend(), {}, turns)


@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.parametrize(
    "config",
    [
        {"max_msgs_per_subject": 1},
        {"max_msgs_per_subject": 3},
        {"max_msgs": 100, "max_bytes": 5000},
    ],
)
def test_streams_at_their_limits_keep_the_same(config: dict[str, int], storage: str) -> None:
    turns = [
        [
            # some subjects get two messages in a turn, and others none
            Publish(f"S.{number % 70}", b"x" * (number % 50), "", False)
            for number in range(start, start + 100)
        ]
        for start in range(0, 1500, 100)
    ]
    given_config = {**config, "storage": storage}
    expected = play(PythonBackend(), given_config, turns)
    assert play(native_backend(), given_config, turns) == expected
