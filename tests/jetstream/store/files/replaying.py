"""Random histories of a stream and its consumers, for replicas to repeat."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from hypothesis import strategies as st

from tests.jetstream.store.files.following import Scene

SECOND = 1_000_000_000
EVERY_SECOND = "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: S.t"
ONCE = (
    "Nats-Schedule: @at 2026-01-02T03:04:07Z\r\nNats-Schedule-Target: S.t\r\nNats-Schedule-TTL: 2s"
)
MIRROR = {"mirror": {"name": "S"}}
SOURCE = {"sources": [{"name": "S"}]}
#: The name of a method of ``Scene``, and its arguments.
Step = tuple[Any, ...]
_COPIES = (
    ("M", MIRROR),
    ("M", {"mirror": {"name": "S", "filter_subject": "S.a"}, "max_msgs": 3}),
    ("T", SOURCE),
    ("T", {**SOURCE, "max_msgs_per_subject": 1}),
)
_FREQUENT = ("large", "header", "pull", "pull", "answer", "answer", "wait")


def play(live: Scene, steps: list[Step]) -> None:
    """Take steps, each after the server has finished the one before."""
    for name, *arguments in steps:
        getattr(live, name)(*arguments)
        live.wait()


def step(
    method: Callable[..., None], *arguments: st.SearchStrategy[Any]
) -> st.SearchStrategy[Step]:
    return st.tuples(st.just(method.__name__), *arguments)


def among(*values: Any) -> st.SearchStrategy[Any]:
    return st.sampled_from(values)


_LIMITS = {
    "max_msgs": among(-1, 2, 12),
    "max_bytes": among(-1, 700, 4000),
    "max_msgs_per_subject": among(-1, 1, 3),
    "max_age": among(0, 3 * SECOND),
    "retention": among("limits", "interest", "workqueue"),
    "compression": among("none", "s2"),
}
_CONFIGS = st.fixed_dictionaries(
    {"duplicate_window": st.just(2 * SECOND)},
    optional={
        **_LIMITS,
        "first_seq": st.just(4090),
        "subject_delete_marker_ttl": st.just(SECOND),
    },
)
_SUBJECTS = among("a", "b", "abc", "bbb", "cabbca", "aaaaaaaab")
_HEADERS = among(
    *("", "Nats-Msg-Id: 1", "Nats-Msg-Id: 2", "Nats-Rollup: sub", "Nats-Rollup: all"),
    *("Nats-TTL: 1s", "Nats-TTL: never", EVERY_SECOND, ONCE),
)
_NAMES = among("c", "d")
_CONSUMERS = among(
    {},
    {"max_deliver": 2},
    {"filter_subject": "S.a"},
    {"filter_subject": "S.b", "deliver_subject": "deliver"},
    {"ack_policy": "all", "deliver_subject": "deliver"},
    {"ack_policy": "none", "ack_wait": 0},
    {"filter_subject": "S.*", "deliver_policy": "last_per_subject"},
    {"inactive_threshold": 2 * SECOND},
)
_VERBS = among("+ACK", "-NAK", '-NAK {"delay":1000000000}', "+TERM", "+WPI")
_BACK = among([0], [1], [2, 0], [3, 1, 4], range(9))
_PURGES = among({}, {"keep": 2}, {"filter": "S.a"}, {"seq": 2}, {"seq": 30})
_REQUESTS = among("CONSUMER.DELETE.S.d", "CONSUMER.RESET.S.c", "STREAM.PURGE.T", "STREAM.DELETE.M")
#: Kinds of steps; those that are named twice are more frequent.
_KINDS = {
    "small": step(Scene.publish, _SUBJECTS),
    "large": step(Scene.publish, _SUBJECTS, st.just(""), among(100, 500)),
    "header": step(Scene.publish, _SUBJECTS, _HEADERS),
    "atomic": step(Scene.atomic_batch, _SUBJECTS, _HEADERS, among("1", "eob", "")),
    "fast": step(Scene.fast_batch, _SUBJECTS),
    "count": step(Scene.count, _SUBJECTS, among(1, -3)),
    "copy": among(*(("create", *each) for each in _COPIES)),
    "update": step(Scene.update, st.fixed_dictionaries({}, optional=_LIMITS)),
    "purge": step(Scene.purge, _PURGES),
    "delete": step(Scene.delete, st.integers(0, 4), st.booleans()),
    "consumer": step(Scene.consumer, _NAMES, _CONSUMERS),
    "request": step(Scene.request, _REQUESTS),
    "pull": step(Scene.pull, _NAMES, among(1, 3, 20)),
    "answer": step(Scene.answer, _VERBS, _BACK),
    "wait": step(Scene.wait, among(0.1, 1.1, 2.5)),
    "hold": step(Scene.hold),
    "write": step(Scene.fail_writes, among(1, 3), among(0, 50, 300)),
    "stop": step(Scene.restart, st.booleans()) | step(Scene.fail_sync, _SUBJECTS),
}
_STEPS = among(*_KINDS, *_FREQUENT).flatmap(_KINDS.__getitem__)
#: each step with the turns until the next one; ``None`` for as many as the server needs
_HISTORIES = st.lists(st.tuples(_STEPS, among(None, 0, 1, 3)), min_size=25, max_size=80)
