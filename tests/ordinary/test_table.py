"""The table is consistent with the code, and its verdict detects each kind of failure."""

import re
from pathlib import Path

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.streams.memory_budget import budget_for
from tests.ordinary.deployments import SMALL
from tests.ordinary.limits import NEAR, OUT_OF_REACH
from tests.ordinary.rows import BESIDE, ORIGINS, ROWS, WORK
from tests.ordinary.verdict import Figures, faults

_HERE = Path(__file__).parent
_GOOD = Figures(offered=100, completed=100, seconds=1.0, wait=0.2)


def test_each_listed_limit_exists():
    missing = []
    for key in (*NEAR, *OUT_OF_REACH):
        module, names = key.split(": ")
        text = (_HERE.parents[1] / "pubsub" / f"{module.replace('.', '/')}.py").read_text()
        for name in names.split():
            if not re.search(rf"(?m)^(class |(\w+, )*){name}\b(, \w+)*( =|:)", text):
                missing.append(f"{module}.{name}")
    assert missing == []


def test_each_listed_row_exists_once():
    names = [row.name for row in ROWS]
    assert len(names) == len({*names})
    assert {name for rows in NEAR.values() for name in rows.split()} <= {*names}


def test_each_value_of_each_dimension_has_a_row():
    assert {row.client for row in ROWS} == {each for clients in WORK.values() for each in clients}
    assert {row.work for row in ROWS} == {*WORK}
    assert {row.beside for row in ROWS} == {*BESIDE}
    assert {row.origin for row in ROWS} == {*ORIGINS}


def test_each_row_has_a_layout():
    """The command goes through the layouts, so it would leave out a row with another one."""
    layouts = (_HERE / "deployments.py").read_text().partition("LAYOUTS = ")[2]
    assert {row.layout for row in ROWS} == {*re.findall(r'"([\w-]+)":', layouts)}


@pytest.mark.skipif(not COMPILED, reason="keys take more memory without the compiled modules")
@pytest.mark.parametrize(
    "row", [row for row in ROWS if "small" in row.layout], ids=lambda r: r.name
)
def test_the_rows_of_a_small_container_are_just_below_its_budget(row):
    # the bytes in the table of docs/topics/overload.rst, each with a row of 20
    each = {
        "registry": 104 + 48 + 20,
        "cache": 88 + len(f"{row.name}.999") + 100,
        "invoices": 40 + len(f"invoice-{0:014}") + 20,
    }
    budget = budget_for(SMALL, is_member=row.layout.startswith("cluster"))
    assert 0.9 < row.sizes["count"] * each[row.client] / budget < 0.97


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        ({}, {}),
        ({"seconds": 20.0, "wait": 1.0}, {}),
        ({"wait": 6.0}, {"wait": 4.0}),
        ({}, {"completed": 50}),
        ({"completed": 48}, {"completed": 50}),
        ({"bystander_errors": {"timeout": 1}}, {"bystander_errors": {"timeout": 1}}),
    ],
)
def test_a_row_passes_if_this_server_does_about_as_well(ours, theirs):
    assert faults(_GOOD._replace(**ours), _GOOD._replace(**theirs)) == []


@pytest.mark.parametrize(
    ("ours", "theirs", "reason"),
    [
        ({"completed": 99}, {}, "refuses or loses"),
        ({"completed": 40}, {"completed": 50}, "refuses or loses"),
        ({"wait": 2.0}, {}, "waits much longer"),
        ({"wait": 22.0}, {"wait": 4.0}, "waits much longer"),
        ({"bystander_errors": {"429": 1}}, {}, "calls of the bystander fail"),
        ({}, {"completed": 0}, "completes nothing"),
        ({"offered": 0, "completed": 0}, {"offered": 0, "completed": 0}, "completes nothing"),
        ({"offered": 200}, {}, "different work"),
        ({"breakdown": "hung"}, {}, "with this server: hung"),
        ({}, {"breakdown": "hung"}, "with nats-server: hung"),
    ],
)
def test_a_row_fails_for_each_kind_of_harm_and_without_a_comparison(ours, theirs, reason):
    [fault] = faults(_GOOD._replace(**ours), _GOOD._replace(**theirs))
    assert reason in fault
