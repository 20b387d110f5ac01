"""Compiled and Python code give the same answers to direct gets of many messages."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.interfaces import IRouterBackend, RouterSettings
from pubsub.jetstream.streams.pages import AnswerPage
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.world import Received, World, file_store
from tests.support.needs.router import native_backend

_REQUESTS = st.fixed_dictionaries(
    {"batch": st.integers(-1, 60)},
    optional={
        "seq": st.integers(1, 50),
        "max_bytes": st.integers(1, 400),
        "no_hdr": st.booleans(),
        "next_by_subj": st.sampled_from(("S.a", "S.*", "S.none", "")),
        "multi_last": st.sampled_from((["S.a", "S.b"], ["S.>"], ["S.none"])),
        "up_to_seq": st.integers(1, 50),
    },
)


def ask(
    backend: IRouterBackend,
    storage: str,
    messages: list[tuple[str, str, int]],
    removed: set[int],
    requests: list[dict[str, Any]],
) -> list[list[Received]]:
    """Return the answers to each request."""
    world = World(files=file_store, router=backend.create(RouterSettings(seed=1)))
    world.stream(allow_direct=True, storage=storage)
    for number, (subject, header, size) in enumerate(messages):
        headers = f"NATS/1.0\r\n{header}\r\n\r\n".encode() if ":" in header else header.encode()
        world.client().publish(subject.encode(), bytes(size), b"", headers)
        if number % 7 == 0:
            world.advance((0.25, 0.0123456, 0.75)[number % 3])
    world.advance()
    for seq in removed:
        world.request("STREAM.MSG.DELETE.S", {"seq": seq})
    return [world.send("$JS.API.DIRECT.GET.S", json.dumps(each).encode()) for each in requests]


@given(
    st.sampled_from(("file", "memory")),
    st.lists(
        st.tuples(
            st.sampled_from(("S.a", "S.b", "S.c")),
            # a client can send any text as headers
            st.sampled_from(("", "A: b", "N", "NA")),
            st.integers(0, 50),
        ),
        max_size=50,
    ),
    st.sets(st.integers(1, 50), max_size=8),
    st.lists(_REQUESTS, min_size=1, max_size=4),
)
@settings(deadline=None, max_examples=60)
def test_answers_are_the_same(
    storage: str,
    messages: list[tuple[str, str, int]],
    removed: set[int],
    requests: list[dict[str, Any]],
) -> None:
    expected = ask(PythonBackend(), storage, messages, removed, requests)
    assert ask(native_backend(), storage, messages, removed, requests) == expected


def test_python_code_sees_no_message_of_a_page(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AnswerPage, "add", None)
    ((*answers, end),) = ask(
        native_backend(), "file", [("S.a", "", 9)] * 100, set(), [{"seq": 1, "batch": 100}]
    )
    assert [each.payload for each in answers] == [bytes(9)] * 100
    assert end.headers[0] == "NATS/1.0 204 EOB"
