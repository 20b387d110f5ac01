"""Shards and hints change where and when a test runs, but never whether it runs."""

from __future__ import annotations

import argparse
import json
import re
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support import hints
from tests.support.inner_suite import like_ours
from tests.support.schedule import parse_shard, slowest_first

_SUITE = """
import pytest
from tests.support.hints import any_seed

@pytest.mark.slow
def test_control():
    assert any_seed(lambda seed: seed > 2, range(9))
"""


@given(st.lists(st.tuples(st.integers(1, 9), st.integers(0, 3))), st.integers(1, 6))
def test_the_order_has_each_test_once(sizes: list[tuple[int, int]], workers: int) -> None:
    files = {str(n): [(n, test) for test in range(size)] for n, (size, _) in enumerate(sizes)}
    seconds = {str(n): time for n, (_, time) in enumerate(sizes)} | {"deleted": 9}
    ordered = slowest_first(files, seconds, workers)
    assert sorted(ordered) == [test for tests in files.values() for test in tests]


def test_all_workers_but_the_last_begin_with_slow_files() -> None:
    files = {name: [*name] for name in ("abcd", "Z", "XX", "efgh", "Y")}
    ordered = slowest_first(files, {"XX": 9, "Y": 5, "Z": 3}, 3)
    assert re.findall("....", "".join(ordered)) == ["XXab", "YZcd", "efgh"]


def test_shards_run_each_test_once_and_record_their_seeds(pytester: pytest.Pytester) -> None:
    like_ours(pytester, _SUITE)
    for name in "abcdef":
        (pytester.path / f"tests/test_{name}.py").write_text(_SUITE)
    found = []
    for options in (["--shard=1/2"], ["--shard=2/2", "-n1"]):
        assert not pytester.runpytest_subprocess("--slow", "--record-hints=new", *options).ret
        found += json.loads((pytester.path / "new").read_text())["seeds"].items()
    expected = [(f"tests/test_{name}.py::test_control", 3) for name in (*"abcdef", "suite")]
    assert sorted(found) == expected


@pytest.mark.parametrize("text", ["", "1", "0/2", "3/2", "1/0", "a/b"])
def test_a_shard_that_does_not_exist_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError):
        parse_shard(text)


@pytest.mark.parametrize(
    ("last", "good", "expected"),
    [(None, 1, [0, 1]), (2, 2, [2]), (2, 1, [2, 0, 1]), (1, 7, [1, 0, 2]), (7, 7, [0, 1, 2])],
)
def test_a_remembered_seed_is_only_the_first_try(last, good, expected) -> None:
    tried = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(hints, "recorded", lambda table: {"test": last})
        patch.setattr(hints, "_running", [SimpleNamespace(nodeid="test", user_properties=[])])
        found = hints.any_seed(lambda seed: tried.append(seed) or seed == good, iter(range(3)))
    assert (found, tried) == (good < 3, expected)
