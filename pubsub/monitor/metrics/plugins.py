"""The metrics of plugins, from their :class:`~pubsub.interfaces.IMetricsSource`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.errors import UnfitPlugin
from pubsub.monitor.metrics.table import SERVER

if TYPE_CHECKING:
    from pubsub.state.interfaces import IServerState

__all__ = ["merged", "plugin_metrics"]

#: Prometheus rejects a page that describes a name twice.
_RESERVED = ("gnatsd_", "jetstream_", "process_", "pubsub_", "python_")


def plugin_metrics(state: IServerState, worker: str = "") -> list[Any]:
    """Return name, description, type and samples of each metric, as JSON can carry them. So
    values are texts, since they may be infinite."""
    labels = {SERVER: state.info.server_name, **({"worker": worker} if worker else {})}
    return [*state.collect_from_plugins(partial(_described, labels))]


def _described(labels: dict[str, str], plugin: str, family: Any) -> list[Any]:
    if family.name.startswith(_RESERVED):
        raise UnfitPlugin(f"the name of the metric {family.name} has a prefix of the server")
    samples = [
        (each.name, {**_texts(each.labels), **labels, "plugin": plugin}, str(float(each.value)))
        for each in family.samples
    ]
    return [family.name, family.documentation, family.type, samples]


def _texts(labels: dict[str, str]) -> dict[str, str]:
    # a name from a client may have bytes that are not valid UTF-8
    return {key: value.encode("utf-8", "replace").decode() for key, value in labels.items()}


def merged(described: Iterable[Any]) -> Iterator[tuple[str, str, str, list[Any]]]:
    """Join the samples that several plugins or workers have for a name."""
    found: dict[str, tuple[str, str, str, list[Any]]] = {}
    for name, description, kind, samples in described:
        found.setdefault(name, (name, description, kind, []))[3].extend(samples)
    return iter(found.values())
