"""Compiled and Python streams send the same answers, and write the same bytes to disk."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.interfaces import IRouterBackend, RouterSettings
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.store.disk import TestDisk
from tests.jetstream.world import Received, World, file_store
from tests.router.recording import native_backend

#: ordinary headers, and those that need more work than storing the message
_HEADERS = (
    "",
    "A: b",
    "Nats-Msg-Id: 1",
    "Nats-Msg-Id: 2",
    "Nats-Expected-Last-Msg-Id: 1",
    "Nats-Expected-Last-Sequence: 3",
    "Nats-Expected-Last-Subject-Sequence: 1",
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


class Publish(NamedTuple):
    """One message."""

    subject: str
    payload: bytes
    header: str
    #: the reply subject, or whether to have one
    reply: bool | bytes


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


def play(
    backend: IRouterBackend, config: dict[str, Any], turns: list[Any]
) -> tuple[list[Received], list[Received], Any, dict[str, bytes]]:
    """Return the answers, the republished messages, the state of the stream, and the files."""
    disk = TestDisk()
    world = World(
        files=lambda clock: file_store(clock, disk), router=backend.create(RouterSettings(seed=1))
    )
    world.stream(**config)
    answers, again = world.listen("answer.>"), world.listen("again.>")
    for turn in turns:
        if isinstance(turn, float):
            world.advance(turn)
            continue
        if turn is None or isinstance(turn, dict):
            world.request("CONSUMER.DELETE.S.c")
            if turn is not None:
                fields = {"durable_name": "c", "ack_policy": "explicit", **turn}
                request = {"stream_name": "S", "config": fields}
                world.request("CONSUMER.CREATE.S.c", request)
            continue
        for number, each in enumerate(turn):
            headers = f"NATS/1.0\r\n{each.header}\r\n\r\n".encode() if each.header else b""
            reply = b"answer.%d" % number if each.reply is True else each.reply or b""
            world.client().publish(each.subject.encode(), each.payload, reply, headers)
        world.advance()
    state = world.request("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"})[
        "state"
    ]
    world.close()
    files = {path: bytes(file.data) for path, file in disk.tree.items() if file is not None}
    return answers, again, state, files


@given(_CONFIGS, _TURNS)
@settings(deadline=None, max_examples=100)
def test_answers_and_files_are_the_same(config: dict[str, Any], turns: list[Any]) -> None:
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


@pytest.mark.parametrize("limit", [{"max_bytes": 200}, {"max_msgs": 2}])
def test_small_stream_is_trimmed_at_once_across_two_blocks(limit: dict[str, int]) -> None:
    config = {**limit, "storage": "file", "first_seq": 4090}
    turns = [[Publish("S.a", b"12345", "", False)] * 12]
    assert play(native_backend(), config, turns) == play(PythonBackend(), config, turns)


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
