"""With constant live data, ten times as many operations leave no more in any server's memory.

A row is a function that repeats its work in ``for numbers in app.rounds()``. Those of streams,
consumers and MQTT run on three servers and on a single one. Streams are in memory in one of these
runs, and in files in the other; ``PUBSUB_THOROUGH`` adds the other combinations.

A failure names the attributes that have grown. If that is a cache with a limit, add the limit to
``_BOUNDS``.
"""

from __future__ import annotations

from array import array
from typing import Any

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.lazy_heap import LazyHeap
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import rollover
from pubsub.mqtt.channel import NEARBY
from tests.simulation.cluster import Cluster
from tests.simulation.memory import clients, consumers, devices, streams
from tests.simulation.memory.app import App, Growth, Row, rows_of
from tests.simulation.mqtt.connection import PORT
from tests.support.needs.engine import needs_engine
from tests.support.thorough import THOROUGH

pytestmark = needs_engine

#: The bounds of caches, made so small that the first operations fill them.
_BOUNDS = {
    "cluster.routes.markers._REMEMBERED": 4,
    "connection.deadlines._SWEEP_AT": 4,
    "hooks.limits.MAX_METERS": 4,
    "hooks.limits._MAX_LAST_ERRORS": 4,
    "jetstream.routing.ordering._MAX_ORIGINALS": 4,
    "jetstream.consumers.push._FIRST_WINDOW": 4096,
    "jetstream.consumers.push._LARGEST_WINDOW": 4096,
    "jetstream.consumers.receivers.MAX_REMEMBERED": 1,
    "jetstream.consumers.receivers._LATEST": 1,
    "jetstream.consumers.receivers._SPARE": 0,
    "jetstream.lazy_heap._SLACK": 4,
    "jetstream.replicas.balance._LASTING": 0.0,
    "jetstream.store.blocks._SMALLEST": BLOCK,
    "jetstream.store.files.cold_reads._KEPT": 256,
    "jetstream.store.files.disk.READ_AHEAD": 64,
    "jetstream.streams.epochs._MOST": 3,
    "jetstream.streams.republishing._REMEMBERED": 4,
    "mqtt.clients.store_channel._COMMITS": 2,
    "mqtt.store.filters.CACHED": 4,
    "mqtt.store.queues._CACHE": 0,
    "mqtt.store.sweeper._PAUSE": 0.5,
    "router.python.cache.ResultCache.__init__.__defaults__": (2,),
    "router.python.fast_path.MAX_PLANS": 1,
    "router.python.permissions.MAX_DECISIONS": 2,
    "router.python.permissions.PRUNE_AFTER": 2,
    "wire.connect._MOST_REMEMBERED": 4,
}


def _run(row: Row, size: int = 3, storage: str = "memory") -> None:
    more = "max_closed_clients: 1\n"
    if row.__module__ == devices.__name__:
        more += f"mqtt {{ port: {PORT}, stream_replicas: {size} }}"
    with Cluster(size, more=more, start=False) as cluster:
        for name, value in _BOUNDS.items():
            cluster.patch.setattr(f"pubsub.{name}", value)
        if row.__module__ == devices.__name__:
            # a segment has a number for each commit that removes messages, and these have many
            cluster.patch.setattr(rollover, "SMALLEST_SEGMENT", 1024)
        if COMPILED:
            cluster.patch.setattr("pubsub.mqtt.native.runs.CACHED", 4)
            cluster.patch.setattr("pubsub.jetstream.native.intake.REMEMBERED", 4)
        if size == 1:
            cluster["n1"].config = cluster["n1"].config.replace("cluster {", "# cluster {")
        app = App(cluster, storage)
        if row.__module__ != clients.__name__:
            app.start()
        row(app)
        assert app.is_checked


def _table() -> list[Any]:
    cases = [
        (row, size, storage)
        for number, row in enumerate([*rows_of(streams), *rows_of(consumers)])
        for size in (3, 1)
        for storage in ("memory", "file")
        if THOROUGH or (number + (size == 1)) % 2 == (storage == "file")
    ]
    cases += [(row, size, "file") for row in rows_of(devices) for size in (3, 1)]
    cases += [(row, 2, "core") for row in rows_of(clients)]
    return [pytest.param(*case, id=f"{case[0].__name__}-{case[1]}-{case[2]}") for case in cases]


@pytest.mark.parametrize(("row", "size", "storage"), _table())
def test_memory_follows_what_is_stored(row: Row, size: int, storage: str) -> None:
    _run(row, size, storage)


@pytest.mark.parametrize(
    ("row", "servers"),
    [
        (streams.overwritten_keys_with_a_ttl, 3),
        (consumers.jobs_that_report_progress, 1),
    ],
)
def test_it_shows_on_leaders_and_followers_if_heaps_are_not_pruned(
    row: Row, servers: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LazyHeap, "prune", lambda *_: None)
    with pytest.raises(Growth) as growth:
        _run(row)
    assert str(growth.value).count("more words") == servers


@pytest.mark.parametrize("place", ["list", "array", "bytes", "timers", "module"])
def test_it_shows_one_number_for_each_operation(place: str) -> None:
    def row(app: App) -> None:
        machine = app.cluster["n1"]
        kept: Any = {"array": array("Q"), "bytes": bytearray()}.get(place, [])
        if place == "timers":
            machine.process.callLater(10**6, lambda: kept)
        else:
            machine.server.leak = kept if place != "module" else None
        for numbers in app.rounds():
            if place == "module":
                for number in numbers:
                    app.patch.setitem(NEARBY, (number, b""), None)
            else:
                kept.extend(bytes(8 * len(numbers)) if place == "bytes" else numbers)

    with pytest.raises(Growth):
        _run(row, 1)
