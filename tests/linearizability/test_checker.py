"""The model that Porcupine gets allows what a bucket may do, and nothing else."""

import pytest

from tests.linearizability.checker import Operation, needs_go, violation

pytestmark = needs_go

FIRST = Operation("put", "k", "a", 0, 1, revision=1)
SECOND = Operation("put", "k", "b", 2, 3, revision=2)
SILENT = Operation("put", "k", "b", 2, 3, "unknown")


def get(value, revision, at):
    return Operation("get", "k", value, at, at + 1, revision=revision)


def update(value, expected, at, outcome="ok", revision=0):
    return Operation("update", "k", value, at, at + 1, outcome, revision, expected)


ALLOWED = {
    "in order": [get("", 0, -2), FIRST, SECOND, get("b", 2, 4)],
    "overlapping": [FIRST, SECOND._replace(ended=9), get("a", 1, 4), get("b", 2, 6)],
    "silent and late": [FIRST, SILENT, get("a", 1, 4), get("b", 7, 6)],
    "silent and lost": [FIRST, SILENT, update("c", "a", 4, revision=2), get("c", 2, 6)],
    "refused for a silent write": [FIRST, SILENT, update("c", "a", 4, "refused")],
}
FORBIDDEN = {
    "stale read": [FIRST, SECOND, get("a", 1, 4)],
    "lost write": [FIRST, get("", 0, 2)],
    "read undone": [FIRST, SILENT, get("b", 2, 4), get("a", 1, 6)],
    "two winners": [FIRST, update("b", "a", 2, revision=2), update("c", "a", 2, revision=3)],
    "stale refusal": [FIRST, SECOND, update("c", "b", 4, "refused")],
    "refused but stored": [FIRST, SECOND, update("c", "a", 4, "refused"), get("c", 3, 6)],
    "revision used again": [FIRST, SECOND._replace(revision=1)],
    "revision changed": [FIRST, get("a", 2, 2)],
}


def test_allowed_histories():
    history = [op._replace(key=name) for name, ops in ALLOWED.items() for op in ops]
    assert violation(history) == ""


@pytest.mark.parametrize("name", FORBIDDEN)
def test_forbidden_history(name):
    assert violation(FORBIDDEN[name]).startswith("key k is not linearizable")


def test_both_ends_of_a_long_report_show_the_operation_at_fault():
    puts = [Operation("put", "k", f"v{n}", 4 * n, 4 * n + 1, revision=n) for n in range(1, 200)]
    lines = violation([FIRST._replace(key="other"), *puts, get("v3", 3, 402)]).splitlines()
    assert lines[0] == "key k is not linearizable at get k v3 402 403 ok 3 "
    assert {lines[0], "put k v3 12 13 ok 3 ", "put k v100 400 401 ok 100 "} <= {*lines[-20:]}
