"""The endurance run detects loss and growth, and tolerates what a busy machine causes."""

from __future__ import annotations

import asyncio
import itertools
import os
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from nats.js.errors import NotFoundError

from tests.soak.endurance import ledger
from tests.soak.endurance.ledger import sequence_of
from tests.soak.endurance.run import excuse
from tests.soak.endurance.schedule import WATCHED, Restart, Surge, schedule
from tests.soak.endurance.usage import Sample, judge, measure

_MAX_MSGS = 5


class _Stream:
    """A bounded stream with its consumer, which drops the first answer to each publish."""

    def __init__(self) -> None:
        self.messages: dict[int, bytes] = {}
        self.ids: dict[str, int] = {}
        self.last = self.floor = 0
        self.deduplicates = True
        self.undoes_delivery = False
        self.late: list[int] = []
        self.pull_subscribe = AsyncMock(return_value=self)

    async def restore(self, config, messages) -> None:
        self.messages = {each.sequence: each.payload for each in messages}
        self.last = self.floor = messages[-1].sequence
        self.limited = [each.sequence for each in messages if each.subject == config["name"]]
        assert len(self.limited) == config["max_msgs_per_subject"]

    async def publish(self, _: str, payload: bytes, headers: dict[str, str]) -> object:
        key = headers["Nats-Msg-Id"]
        if (is_new := key not in self.ids) or not self.deduplicates:
            self.ids[key] = self.last = self.last + 1
            self.messages[self.last] = payload
            self.limited.append(self.last)
            self.messages.pop(self.limited.pop(0), None)
        if is_new:
            raise TimeoutError
        return SimpleNamespace(seq=self.ids[key])

    async def get_msg(self, _: str, sequence: int) -> object:
        if sequence not in self.messages:
            raise NotFoundError(err_code=10037)
        return SimpleNamespace(data=self.messages[sequence])

    async def fetch(self, *_: object) -> list[object]:
        sequence = self.late.pop() if self.late else self.floor + 1
        if sequence > self.last:
            raise TimeoutError
        metadata = SimpleNamespace(sequence=SimpleNamespace(stream=sequence))
        ack = AsyncMock(side_effect=lambda _: setattr(self, "floor", sequence))
        if self.undoes_delivery:
            self.undoes_delivery, ack.side_effect = False, asyncio.TimeoutError
        return [SimpleNamespace(data=self.messages[sequence], metadata=metadata, ack_sync=ack)]

    async def consumer_info(self) -> object:
        return SimpleNamespace(num_ack_pending=0, num_pending=self.last - self.floor)


@pytest.fixture(autouse=True)
def _fast_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "_RETRY_DELAY", 0)
    monkeypatch.setattr(ledger, "time", SimpleNamespace(monotonic=itertools.count().__next__))


async def _write(fault: Callable[[_Stream], object]) -> int:
    """Write twelve messages, with a fault after the tenth; return how many were consumed."""
    stream = _Stream()
    writer = ledger.Ledger(stream, "L", _MAX_MSGS)
    await writer.create(stream.restore)
    for number in range(12):
        if number == 10:
            fault(stream)
        await writer.advance()
    await writer.audit()
    return stream.floor - sequence_of(0)


def test_timeouts_and_late_or_undone_deliveries_are_no_loss() -> None:
    assert asyncio.run(_write(lambda stream: stream.late.append(sequence_of(10)))) == 12
    assert asyncio.run(_write(lambda stream: setattr(stream, "undoes_delivery", True))) == 12


_FAULTS = {
    **{
        f"lost message {each}": lambda stream, each=each: stream.messages.pop(each)
        for each in map(sequence_of, (-9, -5, *range(6, 11)))
    },
    "changed message 7": lambda stream: stream.messages.update({sequence_of(7): b""}),
    "changed message -7": lambda stream: stream.messages.update({sequence_of(-7): b""}),
    f"11 at sequence {sequence_of(10)}": lambda stream: setattr(stream, "last", sequence_of(9)),
    f"11 at sequence {sequence_of(12)}": lambda stream: setattr(stream, "deduplicates", False),
    "lost an acknowledgement": lambda stream: setattr(stream, "floor", sequence_of(9)),
    "consuming message 11 of L": lambda stream: setattr(stream, "floor", sequence_of(11)),
}


@pytest.mark.parametrize("finding", _FAULTS)
def test_each_kind_of_loss_is_found(finding: str) -> None:
    with pytest.raises(ledger.Finding, match=finding):
        asyncio.run(_write(_FAULTS[finding]))


def _samples(name: str, value: Callable[[int], float], minutes: int = 120) -> list[Sample]:
    return [Sample(60 * n, 0, 0, 0, 0)._replace(**{name: value(n)}) for n in range(minutes)]


@pytest.mark.parametrize(
    ("name", "value", "grows"),
    [
        pytest.param("memory", lambda n: n / 6, True, id="10 MiB an hour"),
        pytest.param("memory", lambda n: n / 6 + 500 * (n % 20 == 5), True, id="leak and peaks"),
        pytest.param("memory", lambda n: 100 * (n > 95), True, id="large step"),
        pytest.param("descriptors", lambda n: 3 * (n // 20), True, id="3 for each restart"),
        pytest.param("disk", lambda n: n / 10, True, id="6 MiB an hour"),
        pytest.param("raft_log", lambda n: 3 * n, True, id="no recycling"),
        pytest.param("memory", lambda n: 10 * min(n, 30), False, id="warm-up"),
        pytest.param("memory", lambda n: 5 * n * (n % 20 == 5), False, id="peaks"),
        pytest.param("memory", lambda n: 30 * (n > 65), False, id="one larger surge"),
        pytest.param("disk", lambda n: n % 7, False, id="segments"),
        pytest.param("raft_log", lambda n: min(3 * n, 256), False, id="recycling"),
    ],
)
def test_only_growth_fails(name: str, value: Callable[[int], float], grows: bool) -> None:
    passed, lines = judge(_samples(name, value), 7200)
    assert passed != grows
    assert [line.split()[0] for line in lines if "GROWS" in line] == [name] * grows


def test_too_few_samples_are_never_called_level() -> None:
    samples = _samples("memory", float, 79)
    assert judge(samples, 79 * 60) == (True, ["growth NOT JUDGED: that takes at least 80 minutes"])
    assert judge(samples, 7200) == (False, ["a quarter of the run has no samples"])


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="needs /proc")
def test_the_raft_log_is_measured_apart(tmp_path: Path) -> None:
    for name, size in ("1.raft", 2), ("1.log", 1):
        (tmp_path / name).write_bytes(os.urandom(size << 20))
    sample = measure(0, os.getpid(), tmp_path)
    assert (round(sample.disk), round(sample.raft_log)) == (1, 2)
    assert min(sample.memory, sample.descriptors) > 0


def test_only_an_election_or_a_refusal_excuses_the_application() -> None:
    assert excuse(["timeout"], {"a": 1, "b": 1}, {"a": 1, "b": 2}) == "new leaders of b"
    assert excuse(["too many requests"], {}, {}) == "overload"
    assert not excuse(["too many requests", "timeout"], {"a": 1, "old": 1}, {"a": 1, "new": 2})


@pytest.mark.parametrize(("minutes", "count"), [(120, 12), (60, 8), (8, 8), (2, 4), (0.01, 2)])
def test_surges_and_restarts_take_turns(minutes: float, count: int) -> None:
    times, events = zip(*schedule(7, 60 * minutes), strict=True)
    assert [*map(type, events)] == [Surge, Restart] * (count // 2)
    assert times[1] - times[0] == pytest.approx(60 * minutes / count)
    assert WATCHED not in {event.server for event in events[1::2]}
    assert [*schedule(7, 60 * minutes)] == [*zip(times, events, strict=True)]
