"""PROFILEZ: the names of profiles, and nats-server's errors."""

from __future__ import annotations

import gzip
import signal
from base64 import b64decode
from typing import Any

import pytest

from pubsub.monitor import live_objects
from pubsub.monitor.cpu_samples import CpuSamples
from pubsub.monitor.profilez import PROFILES, ProfilezOptions, profilez
from pubsub.steps import Slices
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished

CPU = ProfilezOptions("cpu", duration=2_500_000_000)


@pytest.fixture(autouse=True)
def any_number_of_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    """The test process has more objects than a server."""
    monkeypatch.setattr(live_objects, "MAX_BLOCKS", 10**9)


def content(answer: dict[str, Any]) -> bytes:
    assert answer["error"] == ""
    return b64decode(answer["profile"])


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (ProfilezOptions(), "Profile name not specified"),
        (ProfilezOptions('a"b'), r'Profile "a\"b" not found'),
        (ProfilezOptions("cpu"), "Duration 0s should be between 0s and 15s"),
        (ProfilezOptions("cpu", 0, -5), "Duration -5ns should be between 0s and 15s"),
        (ProfilezOptions("cpu", 0, 16 * 10**9), "Duration 16s should be between 0s and 15s"),
    ],
)  # fmt: skip
def test_errors_are_those_of_nats_server(
    server: FakeServer, options: ProfilezOptions, error: str
) -> None:
    assert finished(profilez(server, options)) == {"profile": None, "error": error}


@pytest.mark.parametrize("name", PROFILES)
def test_each_profile_is_a_file_for_pprof_or_a_text(server: FakeServer, name: str) -> None:
    data = gzip.decompress(content(finished(profilez(server, ProfilezOptions(name)))))
    assert b"count" in data
    text = content(finished(profilez(server, ProfilezOptions(name, 1))))
    assert text.startswith(f"{name} profile: total ".encode())


def test_goroutines_are_threads_and_delayed_calls(server: FakeServer) -> None:
    server.clock.callLater(5, server.now)
    text = content(finished(profilez(server, ProfilezOptions("goroutine", 1))))
    assert b"#\tpubsub.monitor.stacks.thread_stacks\t/" in text
    assert b"1 @\n#\ttests.monitor.fakes.FakeServer.now" in text
    text = content(finished(profilez(server, ProfilezOptions("goroutine", 2))))
    assert text.startswith(b"thread MainThread:\n")


def test_heap_of_a_large_process_is_an_error(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live_objects, "MAX_BLOCKS", 1)
    error = finished(profilez(server, ProfilezOptions("heap")))["error"]
    assert error.startswith('Profile "heap" error: ')


def test_cpu_is_measured_while_the_server_works(server: FakeServer) -> None:
    answers: list[Any] = []
    Slices(server.clock).run(profilez(server, CPU)).addCallback(answers.append)
    server.clock.advance(0)
    assert signal.getitimer(signal.ITIMER_PROF)[0] > 0
    second = finished(profilez(server, CPU))
    assert second["error"] == "Failed to start CPU profile: cpu profiling already in use"
    server.clock.pump([0.1] * 24)
    assert answers == []
    server.clock.pump([0.1] * 3)
    assert b"nanoseconds" in gzip.decompress(content(answers[0]))
    assert signal.getitimer(signal.ITIMER_PROF)[0] == 0


def test_cancelled_measurement_ends(server: FakeServer) -> None:
    request = Slices(server.clock).run(profilez(server, CPU))
    request.addErrback(lambda reason: None)
    server.clock.advance(0)
    request.cancel()
    server.clock.advance(0.1)
    assert server.clock.getDelayedCalls() == []
    cpu = CpuSamples()
    cpu.start()
    cpu.stop()
