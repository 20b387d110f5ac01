"""Consecutive messages in the progress of a consumer take as much space as one."""

from __future__ import annotations

import importlib.util
import struct
from functools import cache
from types import ModuleType

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream import extensions
from pubsub.jetstream.store.files import runs
from pubsub.store_interfaces import PendingAck


@pytest.fixture(params=["python", "compiled"])
def module(request: pytest.FixtureRequest) -> ModuleType:
    """The module with the functions in Python, and with the compiled ones."""
    if request.param == "compiled":
        if not extensions.COMPILED:
            pytest.skip("the compiled modules are not built: pip install -e .")
        return runs
    return _in_python()


@cache
def _in_python() -> ModuleType:
    """The module without its compiled functions."""
    spec = importlib.util.find_spec(runs.__name__)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(extensions, "COMPILED", False)
        spec.loader.exec_module(module)
    return module


def test_consecutive_deliveries_are_one_run(module: ModuleType) -> None:
    numbers: list[int] = []
    module.add_delivered(numbers, 5, 1, 100, 1)
    module.add_delivered(numbers, 6, 2, 100, 1)
    module.add_delivered(numbers, 7, 3, 100, 1, 10)
    assert numbers == [5, 1, 100, 1 | 11 << 32]
    assert [*runs.each_delivered(numbers)] == [(5 + n, 1 + n, 100, 1) for n in range(12)]


@pytest.mark.parametrize("other", [(7, 2, 100, 1), (6, 3, 100, 1), (6, 2, 101, 1), (6, 2, 100, 2)])
def test_other_deliveries_begin_a_run(module: ModuleType, other: tuple[int, ...]) -> None:
    numbers: list[int] = []
    module.add_delivered(numbers, 5, 1, 100, 1)
    module.add_delivered(numbers, *other, 3)
    assert len(numbers) == 8
    expected = [
        tuple(each + (n if at < 2 else 0) for at, each in enumerate(other)) for n in (0, 1, 2)
    ]
    assert [*runs.each_delivered(numbers)][1:] == expected


def test_acknowledged_messages_are_runs(module: ModuleType) -> None:
    assert module.acknowledged_runs({9, 3, 4, 5, 11}) == [3 | 2 << 48, 9, 11]
    assert module.acknowledged_runs(set()) == []


def test_a_run_has_at_most_65536_acknowledged_messages(module: ModuleType) -> None:
    found = module.acknowledged_runs({*range(1, 65_538 + 1)})
    assert found == [1 | 65_535 << 48, 65_537 | 1 << 48]
    assert [*runs.each_acknowledged(found)] == [*range(1, 65_538 + 1)]


@given(st.sets(st.integers(1, 60)))
def test_acknowledged_messages_come_back(seqs: set[int]) -> None:
    assert [*runs.each_acknowledged(runs.acknowledged_runs(seqs))] == sorted(seqs)


@given(
    st.dictionaries(st.integers(1, 30), st.tuples(st.integers(1, 30), st.integers(5, 6))),
    st.dictionaries(st.integers(1, 40), st.integers(1, 3)),
)
def test_the_complete_progress_comes_back(
    pending: dict[int, tuple[int, int]], counts: dict[int, int]
) -> None:
    made = {seq: PendingAck(*each) for seq, each in pending.items()}
    numbers = [struct.unpack(f"<{len(each) // 8}Q", each) for each in _both(made, counts)]
    assert numbers[0] == numbers[1]
    expected = {seq: (*each, counts.get(seq, 1)) for seq, each in pending.items()}
    expected.update({seq: (0, 0, count) for seq, count in counts.items() if seq not in pending})
    assert {seq: tuple(rest) for seq, *rest in runs.each_delivered(numbers[0])} == expected


def _both(pending: dict[int, PendingAck], counts: dict[int, int]) -> tuple[bytes, bytes]:
    """The result of the Python code, and that of the compiled code if it is built."""
    return _in_python().pending_runs(pending, counts), runs.pending_runs(pending, counts)


def test_consecutive_pending_messages_are_one_run(module: ModuleType) -> None:
    pending = {seq: PendingAck(seq, 7) for seq in range(1, 1001)}
    assert len(module.pending_runs(pending, {})) == 32
    assert module.pending_runs({}, {}) == b""
