"""The pages of prof_port."""

from __future__ import annotations

import gzip
import json
import sys
from typing import Any

import pytest

from pubsub.monitor import live_objects
from pubsub.monitor.pages import Answer
from pubsub.monitor.profile_pages import ProfilePages
from pubsub.steps import Slices
from tests.monitor.browsing import Links
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def get(server: FakeServer, path: str, query: bytes = b"") -> Answer:
    return finished(ProfilePages(server).answer(path, query))


def body(answer: Answer) -> bytes:
    return b"".join(answer.body)


@pytest.mark.parametrize("path", ["/debug/pprof/", "/debug/pprof"])
def test_index_lists_pages_that_exist(
    server: FakeServer, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live_objects, "MAX_BLOCKS", 10**9)
    answer = get(server, path)
    assert answer.content_type == "text/html; charset=utf-8"
    targets = Links(body(answer).decode()).targets
    assert len(targets) > 8
    for target in targets:
        page, _, query = target.partition("?")
        if page != "/debug/pprof/profile":
            assert get(server, page, query.encode()).code == 200


def test_profile_is_a_file_or_a_text(server: FakeServer) -> None:
    answer = get(server, "/debug/pprof/goroutine")
    assert answer.content_type == "application/octet-stream"
    assert answer.headers["Content-Disposition"] == 'attachment; filename="goroutine"'
    assert b"goroutine" in gzip.decompress(body(answer))
    assert get(server, "/debug/pprof/goroutine", b"debug=x").headers == answer.headers
    answer = get(server, "/debug/pprof/goroutine", b"debug=1")
    assert answer.content_type == "text/plain; charset=utf-8"
    assert body(answer).startswith(b"goroutine profile: total ")


@pytest.mark.parametrize(
    ("path", "query", "code", "text"),
    [
        ("/debug/pprof/nope", b"", 404, b"Unknown profile\n"),
        ("/debug/pprof/symbol", b"", 404, b"Unknown profile\n"),
        ("/debug/pprof/block", b"seconds=1", 400, b'"seconds" parameter is not supported'),
        ("/", b"", 404, b"404 page not found\n"),
        ("/varz", b"", 404, b"404 page not found\n"),
    ],
)
def test_errors_are_those_of_go(
    server: FakeServer, path: str, query: bytes, code: int, text: bytes
) -> None:
    answer = get(server, path, query)
    assert answer.code == code
    assert body(answer).startswith(text)


def test_command_line_has_no_secrets(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["server", "--pass", "x"])
    assert body(get(server, "/debug/pprof/cmdline")) == b"server\0--pass\0[REDACTED]"
    assert json.loads(body(get(server, "/debug/vars")))["cmdline"][2] == "[REDACTED]"


@pytest.mark.parametrize(("query", "seconds"), [(b"seconds=2", 2), (b"", 30), (b"seconds=-1", 30)])
def test_cpu_is_measured_for_some_seconds(server: FakeServer, query: bytes, seconds: int) -> None:
    answers: list[Any] = []
    work = ProfilePages(server).answer("/debug/pprof/profile", query)
    Slices(server.clock).run(work).addCallback(answers.append)
    server.clock.advance(0)
    error = get(server, "/debug/pprof/profile", query)
    assert (error.code, error.headers["X-Go-Pprof"]) == (500, "1")
    assert body(error) == b"Could not enable profiling: cpu profiling already in use\n"
    server.clock.pump([0.1] * (seconds * 10 - 1))
    assert answers == []
    server.clock.pump([0.1] * 3)
    assert answers[0].headers["Content-Disposition"] == 'attachment; filename="profile"'
    assert b"nanoseconds" in gzip.decompress(body(answers[0]))
