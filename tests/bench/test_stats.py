from __future__ import annotations

import statistics

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bench.stats import Quotient, quantile, quotient, spread

numbers = st.lists(st.floats(-1e6, 1e6), min_size=2, max_size=20)


@given(numbers)
def test_quartiles_are_those_of_the_standard_library(values: list[float]) -> None:
    lower, median, upper = statistics.quantiles(values, n=4, method="inclusive")
    found = spread(values)
    assert found.lower_quartile == pytest.approx(lower, abs=1e-6)
    assert found.median == pytest.approx(median, abs=1e-6)
    assert found.upper_quartile == pytest.approx(upper, abs=1e-6)
    assert (found.minimum, found.maximum) == (min(values), max(values))


def test_quartiles_of_one_value_are_that_value() -> None:
    assert set(vars(spread([7.0])).values()) == {7.0}


def test_quantile_of_no_values_is_an_error() -> None:
    with pytest.raises(ValueError, match="no values"):
        quantile([], 0.5)
    with pytest.raises(ValueError, match="no values"):
        spread([])


def test_ratio_is_the_quotient_of_the_medians_with_the_range_of_the_rounds() -> None:
    assert quotient([2.0, 9.0, 12.0], [1.0, 3.0, 2.0]) == Quotient(4.5, 2.0, 6.0)


def test_range_leaves_out_rounds_without_a_ratio() -> None:
    assert quotient([2.0, 9.0, 4.0], [1.0, 0.0]) == Quotient(8.0, 2.0, 8.0)


@pytest.mark.parametrize(("ours", "theirs"), [([], [1.0]), ([1.0], []), ([1.0], [0.0])])
def test_ratio_needs_two_medians(ours: list[float], theirs: list[float]) -> None:
    assert quotient(ours, theirs) is None
