"""Medians, quartiles and ratios of a few runs."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

__all__ = ["Quotient", "Spread", "quantile", "quotient", "spread"]


@dataclass(frozen=True)
class Spread:
    """Five numbers that summarize several runs."""

    minimum: float
    lower_quartile: float
    median: float
    upper_quartile: float
    maximum: float


def quantile(values: Sequence[float], fraction: float) -> float:
    """Return a quantile, interpolated between the two nearest values (method "inclusive" of
    ``statistics``).

    :raises ValueError: there are no values.
    """
    if not values:
        raise ValueError("no values")
    ordered = sorted(values)
    position = fraction * (len(ordered) - 1)
    below = math.floor(position)
    above = math.ceil(position)
    return ordered[below] + (ordered[above] - ordered[below]) * (position - below)


def spread(values: Sequence[float]) -> Spread:
    """Return the five numbers for ``values``.

    :raises ValueError: there are no values.
    """
    return Spread(
        min(values, default=math.nan),
        quantile(values, 0.25),
        quantile(values, 0.5),
        quantile(values, 0.75),
        max(values, default=math.nan),
    )


@dataclass(frozen=True)
class Quotient:
    """A ratio, and the range of the ratios within single rounds, which shows the noise."""

    value: float
    minimum: float
    maximum: float


def quotient(ours: Sequence[float], theirs: Sequence[float]) -> Quotient | None:
    """Divide the median of our rounds by the median of theirs; ``None`` if there is no such number.

    Every ratio comes from here, so a reader can check it against the two figures beside it.
    """
    if not ours or not theirs or quantile(theirs, 0.5) <= 0:
        return None
    value = quantile(ours, 0.5) / quantile(theirs, 0.5)
    seen = [value, *(a / b for a, b in zip(ours, theirs, strict=False) if b > 0)]
    return Quotient(value, min(seen), max(seen))
