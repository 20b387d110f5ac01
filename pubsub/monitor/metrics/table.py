"""The shape of the tables of metrics, from which the page and its reference are made."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from pubsub.histogram import Histogram
    from pubsub.monitor.healthz import HealthFinding
    from pubsub.monitor.metrics.pauses import PauseMeter
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = [
    "COUNTER",
    "GAUGE",
    "HISTOGRAM",
    "SERVER",
    "Metric",
    "MetricGroup",
    "Labelled",
    "Rows",
    "Scrape",
    "field_of",
    "one_row",
]

GAUGE, COUNTER, HISTOGRAM = "gauge", "counter", "histogram"

#: The label with the name of the server, which the page adds itself.
SERVER = "server_id"


@dataclass(frozen=True)
class Scrape:
    """What the rows of one page are made from."""

    state: IServerState
    pauses: PauseMeter
    #: the number of series that the page leaves out, by the key of their group
    left_out: Mapping[str, int]
    #: the page /varz
    varz: Mapping[str, Any]
    #: the errors and warnings of /healthz
    findings: Sequence[HealthFinding] = ()
    #: no label may have a subject or the name of a user, see :mod:`pubsub.monitor.public`
    is_public: bool = False


class Labelled(NamedTuple):
    """An object with metrics, such as a stream."""

    #: the values of the group's labels, except :data:`SERVER`
    labels: Sequence[str]
    #: the argument of :attr:`Metric.value`
    source: Any


#: Anything but a row is a step: other clients are served before the next row, see
#: :data:`pubsub.steps.Steps`.
Rows: TypeAlias = Iterator[Any]


@dataclass(frozen=True)
class Metric:
    """One metric. Its series differ in their labels."""

    name: str
    #: one sentence
    description: str
    #: reads the value from the source of a row; ``None`` if there is none
    value: Callable[[Any], float | Histogram | None]
    kind: str = GAUGE


@dataclass(frozen=True)
class MetricGroup:
    """The metrics of one kind of object.

    :ivar count: returns the number of objects; ``None`` for a group that is always complete, since
        its size is fixed.
    """

    #: names the group in the metric of the series that were left out
    key: str
    #: the heading in the reference
    title: str
    labels: tuple[str, ...]
    metrics: tuple[Metric, ...]
    rows: Callable[[Scrape], Rows]
    count: Callable[[IServerState], int | Steps[int]] | None = None


def one_row(source: Callable[[Scrape], Any]) -> Callable[[Scrape], Rows]:
    """The rows of a group about the whole server: a single one."""

    def rows(scrape: Scrape) -> Rows:
        yield Labelled((), source(scrape))

    return rows


def field_of(path: str) -> Callable[[Mapping[str, Any]], Any]:
    """Read a number from nested dictionaries; ``None`` if it is missing."""
    keys = path.split(".")

    def read(found: Any) -> Any:
        for key in keys:
            found = found.get(key) if found else None
        return found

    return read
