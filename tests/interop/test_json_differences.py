"""The comparison of JSON documents finds all differences, and only these."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.json_differences import (
    MISSING,
    Allowed,
    Difference,
    Names,
    assert_alike,
    differences,
)

NAMES = Names({"NAB": "a1"}, {4333: "a1 client"})


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ({"a": 1}, {"a": 1.0}, []),
        ({"a": 1}, {}, [Difference("a", 1, MISSING)]),
        ({}, {"a": None}, [Difference("a", MISSING, None)]),
        ({"a": 1}, {"a": True}, [Difference("a", 1, True)]),
        ({"a": ""}, {"a": None}, [Difference("a", "", None)]),
        ({"a": {"b": [1, 2]}}, {"a": {"b": [2, 1]}}, []),
        ({"a": [1]}, {"a": [1, 1]}, [Difference("a[1 #2]", MISSING, 1)]),
        ([{"name": "x", "n": 1}], [{"name": "x", "n": 2}], [Difference("[x].n", 1, 2)]),
        (
            [{"name": "x"}],
            [{"name": "y"}],
            [Difference("[x]", {"name": "x"}, MISSING), Difference("[y]", MISSING, {"name": "y"})],
        ),
        ({"a": []}, {"a": {}}, [Difference("a", [], {})]),
    ],
)
def test_differences_are_found_with_their_paths(
    ours: Any, theirs: Any, expected: list[Difference]
) -> None:
    assert sorted(differences(ours, theirs), key=lambda each: each.path) == expected


def test_only_in_value_distinguishes_values_from_types() -> None:
    assert Difference("a", 1, 2.5).only_in_value
    assert not Difference("a", 1, "1").only_in_value
    assert not Difference("a", 1, MISSING).only_in_value


def test_allowed_differences_are_ignored() -> None:
    ours, theirs = {"varz": {"cid": 1, "go": "CPython"}}, {"varz": {"cid": 2, "go": "go1"}}
    runtime = Allowed("v*", ".go", "the runtime is another one")
    assert_alike(ours, theirs, ["*.cid *.rid"], [runtime])
    with pytest.raises(AssertionError, match='varz: go: ours "CPython", theirs "go1"'):
        assert_alike(ours, theirs, ["*.cid"])
    with pytest.raises(AssertionError, match="varz: cid: ours 1, theirs 2"):
        assert_alike(ours, theirs, [], [runtime])
    with pytest.raises(AssertionError, match=r"cid: ours 1, theirs \(missing\)"):
        assert_alike(ours, {"varz": {"go": "CPython"}}, ["*.cid"])
    with pytest.raises(AssertionError, match="do not differ any more"):
        assert_alike(ours, ours, [], [runtime])
    with pytest.raises(AssertionError, match=r"connz: : ours \(missing\), theirs 1"):
        assert_alike({}, {"connz": 1})


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({"id": "NAB", "x.NAB.y": 1}, {"id": "<id of a1>", "x.<id of a1>.y": 1}),
        ({"port": 4333}, {"port": "<port a1 client>"}),
        ({"port": 50000}, {"port": "<port of the kernel>"}),
        ({"port": 0, "other": 4333}, {"port": 0, "other": 4333}),
        (
            ["127.0.0.1:4333", "[::1]:4333"],
            ["127.0.0.1:<port a1 client>", "[::1]:<port a1 client>"],
        ),
        ("2026-08-21T14:50:11.25Z", "<time>"),
        ("2026-08-21 14:50:11", "2026-08-21 14:50:11"),
        ("0001-01-01T00:00:00Z", "<no time>"),
        (["0s", "1m5s", "1.25ms", "387µs"], ["<duration>"] * 4),
        (["", "s", "5 s", "5"], ["", "s", "5 s", "5"]),
    ],
)
def test_names_are_replaced_by_placeholders(value: Any, expected: Any) -> None:
    assert NAMES.replaced(value) == expected
