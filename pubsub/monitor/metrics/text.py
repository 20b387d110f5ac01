"""Writes Prometheus' text format with the library prometheus-client.

The library needs about 20 µs for a line. So it only writes the parts that repeat: the head of each
metric, and each set of labels, which all metrics of a stream share. A line is then put together in
less than a microsecond.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Any

from pubsub.histogram import BOUNDS, Histogram
from pubsub.monitor.metrics.table import COUNTER, HISTOGRAM

if TYPE_CHECKING:
    from prometheus_client.core import Metric as Family

    from pubsub.monitor.metrics.table import Metric

__all__ = ["CONTENT_TYPE", "MetricsText"]

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
#: The samples that the library writes at once, in 3 ms.
_SAMPLES = 128


class _One:
    """A registry with one metric."""

    def __init__(self, family: Family) -> None:
        self._family = family

    def collect(self) -> Iterator[Family]:
        yield self._family


class MetricsText:
    """Creates the parts of the text, and keeps those that the next page needs, too."""

    def __init__(self) -> None:
        # an optional library, which is slow to import
        from prometheus_client import generate_latest
        from prometheus_client.core import Metric as Family

        self._create = Family
        self._write: Callable[[Any], bytes] = generate_latest
        self._heads: dict[str, str] = {}
        self._labels: dict[tuple[str, ...], str] = {}
        self._used: dict[tuple[str, ...], str] = {}

    def head(self, metric: Metric) -> str:
        """The lines in front of the samples of a metric: description and type."""
        known = self._heads.get(metric.name)
        if known is None:
            name = metric.name.removesuffix("_total") if metric.kind == COUNTER else metric.name
            family = self._create(name, metric.description, metric.kind)
            known = self._heads[metric.name] = self._write(_One(family)).decode()
        return known

    def labels(self, names: Sequence[str], values: Sequence[str]) -> str:
        """The labels of a series, with the braces; ``""`` if there are none."""
        key = (*names, *values)
        known = self._used.get(key, self._labels.get(key))
        if known is None:
            family = self._create("a", "", "gauge")
            # a name may have bytes that are not valid UTF-8
            valid = [value.encode("utf-8", "replace").decode() for value in values]
            family.add_sample("a", dict(zip(names, valid, strict=True)), 0)
            line = self._write(_One(family)).decode().split("\n", 2)[2]
            known = line[1 : line.rindex(" ")]
        self._used[key] = known
        return known

    def lines(self, metric: Metric, labels: str, value: Any) -> str:
        """The lines of one series.

        :param labels: see :meth:`labels`.
        """
        if metric.kind != HISTOGRAM:
            return f"{metric.name}{labels} {value}\n"
        return "".join(_histogram(metric.name, labels, value))

    def family(
        self, name: str, description: str, kind: str, samples: Sequence[Any]
    ) -> Iterator[str]:
        """The text of a plugin's metric, in pieces that take a few milliseconds each."""
        # The library would make a gauge of each, with a description in the middle of the others.
        kept = [each for each in samples if each[0] != f"{name}_created"]
        for at in range(0, len(kept), _SAMPLES):
            family = self._create(name, description, kind)
            for series, labels, value in kept[at : at + _SAMPLES]:
                family.add_sample(series, labels, float(value))
            lines = self._write(_One(family)).decode()
            yield lines.split("\n", 2)[2] if at else lines

    def end(self) -> dict[tuple[str, ...], str]:
        """End a page, and return the labels of the one before, which can be many."""
        before, self._labels, self._used = self._labels, self._used, {}
        return before


def _histogram(name: str, labels: str, value: Histogram) -> Iterator[str]:
    """A line for each class, which also counts all shorter durations, then the total."""
    others = f"{labels[1:-1]}," if labels else ""
    sums = list(accumulate(value.counts))
    for bound, count in zip((*BOUNDS, "+Inf"), sums, strict=True):
        yield f'{name}_bucket{{{others}le="{bound}"}} {count}\n'
    yield f"{name}_count{labels} {sums[-1]}\n{name}_sum{labels} {value.total}\n"
